package main

import (
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
)

// fullDiskVariable tells the test below that it is the process which must end.
const fullDiskVariable = "PEBBLE_STORE_TEST_FULL_DISK"

func TestFullDiskEndsTheProcess(t *testing.T) {
	t.Parallel()
	if os.Getenv(fullDiskVariable) != "" {
		applyOnFullDisk(t)
		return
	}
	program, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(testContext(t), program, "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), fullDiskVariable+"=1")
	output, err := cmd.CombinedOutput()
	require.Error(t, err)
	// If the error first shows while Pebble switches to a new log, Pebble's own panic is fatal.
	require.Regexp(t, "the database has failed: "+syscall.ENOSPC.Error()+"|(?s)fatal error.*rotateWAL", string(output))
}

func applyOnFullDisk(t *testing.T) {
	var isFull atomic.Bool
	s, err := openStore("db", errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if isFull.Load() && op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".log") {
			return syscall.ENOSPC
		}
		return nil
	})))
	require.NoError(t, err)
	isFull.Store(true)
	defer func() { _ = recover() }() // as a host does
	for m := (&machine{db: s.db, group: 1}); ; {
		apply(t, m, put("key", "value"))
	}
}
