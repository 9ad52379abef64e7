package rafttest

import (
	"testing"

	"github.com/raft/raft"
)

// TestStorage runs [raft.CheckStorage], the suite that the library's own storages pass. Every call of
// open gets the same directory, which is empty at first.
func TestStorage(t testing.TB, open func(dir string) (raft.Storage, error)) {
	t.Helper()
	dir := t.TempDir()
	if open == nil {
		t.Fatalf("rafttest: open is nil")
	} else if err := raft.CheckStorage(func() (raft.Storage, error) { return open(dir) }); err != nil {
		t.Fatalf("rafttest: %v", err)
	}
}
