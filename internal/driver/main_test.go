package driver

import (
	"os"
	"testing"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/test/testenv"
)

// Every driver of every test checks its invariants after every step.
func TestMain(m *testing.M) {
	core.CheckInvariants = true
	testenv.Begin()
	os.Exit(m.Run())
}
