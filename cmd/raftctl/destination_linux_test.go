package main

import (
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBackupFollowsLinksAndPipes(t *testing.T) {
	t.Chdir(t.TempDir())
	stdout, err := os.Create("out")
	require.NoError(t, err)
	defer stdout.Close()
	write := func(name string) (bool, error) {
		return (&tool{stdout: stdout}).writeBackup(name, func(w io.Writer) error { _, err := io.WriteString(w, name); return err })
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
		require.Equal(t, c.link, string(content))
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
	require.Equal(t, pipe, string(content))

	require.NoError(t, os.Symlink("loop", "loop"))
	_, err = write("loop")
	require.ErrorContains(t, err, "too many")
	stdout, err = os.Open("/dev/zero") // a character device, as a terminal is
	require.NoError(t, err)
	defer stdout.Close()
	_, err = write("-")
	require.ErrorContains(t, err, "terminal")
}
