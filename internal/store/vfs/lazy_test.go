package vfs

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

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
