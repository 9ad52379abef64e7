package vfs

import (
	iofs "io/fs"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLazyDirectoryIsMadeForItsFirstFile(t *testing.T) {
	disk := NewMemory()
	require.NoError(t, disk.MkdirAll("root"))
	before, fs := disk.Operations(), Lazy(disk, "root")
	require.NoError(t, fs.MkdirAll("root/a/b"))
	names, err := fs.List("root/a/b")
	require.NoError(t, err)
	require.Empty(t, names)
	require.Equal(t, before, disk.Operations())
	require.NoError(t, fs.SyncDir("root/a/b"))

	file, err := fs.Create("root/a/b/file")
	require.NoError(t, err)
	require.NoError(t, file.Close())
	require.NoError(t, fs.SyncDir("root/a/b"))
	names, err = disk.CrashClone(CrashLose, 0).List("root/a/b")
	require.NoError(t, err)
	require.Equal(t, []string{"file"}, names)

	require.NoError(t, RemoveAll(disk, "root/a"))
	require.ErrorIs(t, fs.SyncDir("root/a/b"), iofs.ErrNotExist, "the loss of a directory that was made is not hidden")
}

func TestRemoveAllFollowsNoLink(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.MkdirAll(root+"/gone/deep", 0o777))
	require.NoError(t, os.MkdirAll(root+"/kept", 0o777))
	require.NoError(t, os.WriteFile(root+"/gone/deep/file", nil, 0o666))
	require.NoError(t, os.WriteFile(root+"/kept/file", nil, 0o666))
	require.NoError(t, os.Symlink(root+"/kept", root+"/gone/link"))
	for range 2 {
		require.NoError(t, RemoveAll(OS(), root+"/gone"))
	}
	require.NoDirExists(t, root+"/gone")
	require.FileExists(t, root+"/kept/file")
}
