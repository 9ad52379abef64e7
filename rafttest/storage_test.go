package rafttest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestStorageMustRemember(t *testing.T) {
	kept := raft.NewMemoryStorage()
	TestStorage(t, func(string) (raft.Storage, error) { return kept, nil })
	require.Contains(t, reportOf(t, func(t testing.TB) {
		TestStorage(t, func(string) (raft.Storage, error) { return raft.NewMemoryStorage(), nil })
	}), "and a restart")
}
