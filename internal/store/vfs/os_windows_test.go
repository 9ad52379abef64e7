package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A virus scanner or a backup program has a file open, which blocks renaming and removing it.
func TestHeldFileIsWaitedFor(t *testing.T) {
	fs, name := OS(), filepath.Join(t.TempDir(), "file")
	file, err := fs.Create(name)
	require.NoError(t, err)
	require.NoError(t, file.Close())
	hold := func(name string) {
		held, err := createFile("open", name, os.O_RDWR, 0, syscall.OPEN_EXISTING)
		require.NoError(t, err)
		time.AfterFunc(50*time.Millisecond, func() { held.Close() })
	}
	hold(name)
	require.NoError(t, fs.Rename(name, name+"2"))
	hold(name + "2")
	require.NoError(t, fs.Remove(name+"2"))
}

func TestReadOnlyFilesAreLockedAndOpened(t *testing.T) {
	fs, dir := OSForReading(), t.TempDir()
	for _, name := range []string{LockName, "file"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o444))
	}
	held, err := fs.Lock(dir)
	require.NoError(t, err)
	file, err := fs.Open(dir + "/file")
	require.NoError(t, err)
	require.NoError(t, errors.Join(file.Close(), held.Close()))
}
