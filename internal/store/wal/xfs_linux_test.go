package wal

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// xfsVariable names the directory where the child process mounts an image, in its own namespace.
const xfsVariable = "RAFT_TEST_XFS"

func run(t *testing.T, name string, arguments ...string) {
	output, err := exec.Command(name, arguments...).CombinedOutput()
	require.NoError(t, err, "%s", output)
}

// What sharingDisk assumes of XFS is true.
func TestFullXFSAfterACopy(t *testing.T) {
	if dir := os.Getenv(xfsVariable); dir != "" {
		run(t, "truncate", "-s", "320M", dir+"/image")
		run(t, "mkfs.xfs", "-q", dir+"/image")
		if exec.Command("mount", "-o", "loop", dir+"/image", dir).Run() != nil {
			os.Exit(mountRefused)
		}
		copyOnFullXFS(t, dir)
		return
	}
	testenv.FullOnly(t, "it makes a file system")
	if _, err := exec.LookPath("mkfs.xfs"); err != nil || os.Getuid() != 0 {
		t.Skip("it needs root and mkfs.xfs")
	}
	child := exec.Command(os.Args[0], "-test.run=^TestFullXFSAfterACopy$", "-test.v")
	child.Env = append(os.Environ(), xfsVariable+"="+t.TempDir())
	child.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	output, err := child.CombinedOutput()
	if len(output) == 0 || child.ProcessState.ExitCode() == mountRefused {
		t.Skipf("this process may not mount a file system: %v", err)
	}
	require.NoError(t, err, "%s", output)
	require.Contains(t, string(output), "--- PASS: TestFullXFSAfterACopy")
}

// copyOnFullXFS copies a log that is closed, and then one that is open.
func copyOnFullXFS(t *testing.T, dir string) {
	filler, err := vfs.OS().Create(dir + "/filler")
	require.NoError(t, err)
	defer filler.Close()
	copyAndFill := func(to string) {
		run(t, "cp", "-a", "--reflink=always", dir+"/log", dir+to)
		size := int64(0)
		for step := int64(64 << 20); step >= 4<<10; step /= 2 {
			for filler.Allocate(size+step) == nil {
				size += step
			}
		}
		require.Less(t, vfs.OS().Space(dir).Free, int64(256<<10), "a file cannot grow to the end of the volume")
		for err := error(nil); err == nil; size += 4 << 10 {
			_, err = filler.WriteAt(zeros[:4<<10], size)
		}
	}
	options := Options{SegmentBytes: 4 << 20, KeepsReserve: true, Prewrite: true}
	log, _, err := Open(vfs.OS(), dir+"/log", options)
	require.NoError(t, err)
	for range 8 {
		require.NoError(t, appendNext(log, 200<<10))
	}
	require.NoError(t, log.Close())
	copyAndFill("/closed")
	log, _, err = Open(vfs.OS(), dir+"/log", options)
	require.NoError(t, err)
	require.NoError(t, appendNext(log, int(log.MeasureSpace(false).Reserve)))

	for copies := "/open"; err == nil; copies += "+" { // until the ballast is used up
		require.Less(t, len(copies), 20)
		require.NoError(t, filler.Truncate(0))
		copyAndFill(copies)
		err = appendNext(log, 100<<10)
		require.True(t, err == nil || copies != "/open", "%v", err)
	}
	require.ErrorIs(t, err, ErrNoSpace)
	require.NoError(t, filler.Truncate(0))
	require.NoError(t, appendNext(log, 100<<10))
	last := log.Contents().Last
	require.NoError(t, log.Close())
	log, contents, err := Open(vfs.OS(), dir+"/log", options)
	require.NoError(t, err)
	require.Equal(t, last, contents.Last)
	require.NoError(t, log.Close())
}
