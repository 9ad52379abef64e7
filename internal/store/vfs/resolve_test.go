//go:build !windows

package vfs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestResolve(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	t.Chdir(root)
	require.NoError(t, os.MkdirAll("disk/sub", 0o755))
	require.NoError(t, os.Symlink("disk/sub", "link"))
	require.NoError(t, os.Symlink("loop", "loop"))
	for name, want := range map[string]string{
		".": "", "link": "/disk/sub", "link/": "/disk/sub", "link/..": "/disk", "link/../new/data": "/disk/new/data",
		"new": "/new", "new//data/": "/new/data", "new/../data": "/data", "link/new/../../data": "/disk/data", root + "/link/x": "/disk/sub/x",
	} {
		got, err := Resolve(name)
		require.NoError(t, err, name)
		require.Equal(t, root+want, got, name)
	}
	_, err = Resolve("loop/data")
	require.Error(t, err)
}
