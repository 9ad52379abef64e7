package wal

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

const directoryVariable = "WAL_TEST_DIRECTORY"

// TestMain acts as the child process if directoryVariable is set. It then appends to that log and prints
// each index, until it is killed.
func TestMain(m *testing.M) {
	dir := os.Getenv(directoryVariable)
	if dir == "" {
		testenv.Begin()
		os.Exit(m.Run())
	}
	log, contents, err := Open(vfs.OS(), dir, Options{SegmentBytes: 4 << 10})
	for i := contents.Last.Index + 1; err == nil; i++ {
		if err = log.Append(batchOf(i, 100).batch); err == nil {
			fmt.Println(i)
		}
	}
	fmt.Println(err)
}

// A process locks its open log. After it is killed, another one can open the log and finds all
// acknowledged entries.
//
// Scenario D18.
func TestKilledProcess(t *testing.T) {
	dir := filepath.ToSlash(t.TempDir())
	acked := 0
	for range testenv.Size(2, 3) {
		process := exec.Command(os.Args[0])
		process.Env = append(os.Environ(), directoryVariable+"="+dir)
		output, err := process.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, process.Start())
		lines := bufio.NewScanner(output)
		for range testenv.Size(10, 40) {
			require.True(t, lines.Scan())
		}
		_, _, err = Open(vfs.OS(), dir, Options{})
		require.ErrorIs(t, err, vfs.ErrLocked)
		require.NoError(t, process.Process.Kill())
		for ok := true; ok; ok = lines.Scan() {
			_, err := fmt.Sscan(lines.Text(), &acked)
			require.NoError(t, err)
		}
		_ = process.Wait() // it was killed
		log, contents, err := Open(vfs.OS(), dir, Options{})
		require.NoError(t, err)
		require.GreaterOrEqual(t, contents.Last.Index, uint64(acked))
		require.LessOrEqual(t, contents.Last.Index, uint64(acked)+1)
		_, err = observe(log, contents, 1<<20)
		require.NoError(t, err)
		require.NoError(t, log.Close())
	}
}
