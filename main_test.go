package raft

import (
	"os"
	"testing"

	"github.com/raft/raft/internal/invariants"
	"github.com/raft/raft/internal/testenv"
)

// Every driver of every test checks its invariants after every step.
func TestMain(m *testing.M) {
	invariants.Checked = true
	testenv.Begin()
	os.Exit(m.Run())
}
