package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestBackupFollowsLinksAndPipes(t *testing.T) {
	t.Chdir(t.TempDir())
	stdout, err := os.Create("out")
	require.NoError(t, err)
	defer stdout.Close()
	write := func(name string) (bool, error) {
		return (&tool{stdout: stdout, stderr: io.Discard}).writeBackup(name, func(w io.Writer) error {
			return raft.WriteBackup(w, raft.EntryID{Index: 1, Term: 1}, strings.NewReader(name))
		})
	}
	require.NoError(t, os.Mkdir("nas", 0o700))
	for _, c := range []struct{ link, target, file string }{
		{"nas/dangling", "real", "nas/real"},
		{"chained", "nas/dangling", "nas/real"},
		{"stdout", fmt.Sprint("/proc/self/fd/", stdout.Fd()), "out"},
	} {
		require.NoError(t, os.Symlink(c.target, c.link))
		isStdout, err := write(c.link)
		require.NoError(t, err)
		require.Equal(t, c.file == "out", isStdout)
		content, _ := os.ReadFile(c.file)
		require.Contains(t, string(content), c.link)
		target, _ := os.Readlink(c.link)
		require.Equal(t, c.target, target)
	}

	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	pipe := fmt.Sprint("/proc/self/fd/", w.Fd())
	_, err = write(pipe)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	content, _ := io.ReadAll(r)
	require.Contains(t, string(content), pipe)

	require.NoError(t, os.Symlink("loop", "loop"))
	_, err = write("loop")
	require.ErrorContains(t, err, "too many")
	stdout, err = os.Open("/dev/zero") // a character device, as a terminal is
	require.NoError(t, err)
	defer stdout.Close()
	_, err = write("-")
	require.ErrorContains(t, err, "terminal")
}
