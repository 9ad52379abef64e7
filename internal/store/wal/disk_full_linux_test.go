package wal

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// smallDiskVariable names the directory where the child process mounts a small file system, in its own
// namespaces.
const smallDiskVariable = "RAFT_TEST_SMALL_DISK"

// mountRefused is the exit code of a child that may not mount.
const mountRefused = 3

// Scenario D10.
func TestOnARealFileSystem(t *testing.T) {
	if dir := os.Getenv(smallDiskVariable); dir != "" {
		err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=4m")
		if os.IsPermission(err) { // Ubuntu grants the namespaces, but no rights in them
			os.Exit(mountRefused)
		}
		require.NoError(t, err)
		fillDisk(t, dir+"/a.raft", func() {
			require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_REMOUNT, "size=16m"))
		})
		return
	}
	child := exec.Command(os.Args[0], "-test.run=^TestOnARealFileSystem$", "-test.v")
	child.Env = append(os.Environ(), smallDiskVariable+"="+t.TempDir())
	child.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
	}
	output, err := child.CombinedOutput()
	if (len(output) == 0 || child.ProcessState.ExitCode() == mountRefused) && os.Getuid() != 0 {
		t.Skipf("only root may mount a file system here: %v", err)
	}
	require.NoError(t, err, "%s", output)
	require.Contains(t, string(output), "--- PASS: TestOnARealFileSystem")
}

// fillDisk appends until the disk is full, frees space, and reads the log back.
func fillDisk(t *testing.T, dir string, makeRoom func()) {
	options := Options{SegmentBytes: 256 << 10}
	log, _, err := Open(vfs.OS(), dir, options)
	require.NoError(t, err)
	entry := func(index uint64) Batch {
		body := make([]byte, 10<<10)
		body[0], body[1] = byte(index), byte(index>>8)
		return Batch{Runs: []Run{{Term: 1, First: index, Count: 1, Body: body}}}
	}
	acknowledged := uint64(0)
	for err == nil {
		if err = log.Append(entry(acknowledged + 1)); err == nil {
			acknowledged++
		}
		require.Less(t, acknowledged, uint64(1000), "the disk never becomes full")
	}
	require.ErrorIs(t, err, vfs.ErrNoSpace)
	require.Greater(t, acknowledged, uint64(300))
	require.Error(t, log.Append(entry(acknowledged+1)), "a failed write is final")
	require.ErrorIs(t, log.Close(), vfs.ErrNoSpace)
	makeRoom()
	log, contents, err := Open(vfs.OS(), dir, options)
	require.NoError(t, err)
	require.Contains(t, []uint64{acknowledged, acknowledged + 1}, contents.Last.Index)
	for index := uint64(1); index <= acknowledged; index++ {
		runs, err := log.Read(index, index, 1)
		require.NoError(t, err)
		require.Equal(t, entry(index).Runs[0].Body, runs[0].Body)
	}
	require.NoError(t, log.Append(entry(contents.Last.Index+1)))
	require.NoError(t, log.Close())
}
