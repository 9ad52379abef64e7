package testenv

import (
	"os"
	"testing"
)

// TempDir is t.TempDir for small data directories. The default run keeps them in memory if it can,
// because these tests spend much of their time in fsync and do not simulate power failures.
func TempDir(t testing.TB) string {
	root, ok := memoryRoot()
	if Full() || !ok {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(root, "raft-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
