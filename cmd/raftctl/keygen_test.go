package main

import (
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestKeygenMakesNewKeysAndOverwritesNone(t *testing.T) {
	const line = `\A[0-9a-f]{64}\n\z`
	s := newShell(t)
	assert.NotEqual(t, s.run("keygen", 0, line), s.run("keygen -", 0, line))
	s.run("keygen -o json", 0, `\A\{"key":"[0-9a-f]{64}"\}\n\z`)
	s.run("keygen missing/raft.key", exitFailed, "missing")

	s.run("keygen raft.key", 0, `\AWrote a key to raft.key.\n\z`)
	key, err := os.ReadFile("raft.key")
	require.NoError(t, err)
	assert.Regexp(t, line, string(key))
	s.run("keygen raft.key", exitFailed, "raft.key exists")
	after, err := os.ReadFile("raft.key")
	require.NoError(t, err)
	assert.Equal(t, key, after)
	if runtime.GOOS == "windows" {
		return // it has no modes, and links need a privilege
	}

	info, err := os.Stat("raft.key")
	require.NoError(t, err)
	assert.EqualValues(t, 0o600, info.Mode().Perm())
	require.NoError(t, os.Symlink("elsewhere", "link.key"))
	s.run("keygen link.key", exitFailed, "link.key exists")
	assert.NoFileExists(t, "elsewhere")
}
