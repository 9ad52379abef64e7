package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
)

// corrupt changes the first byte of the last occurrence of text in a file.
func (s *shell) corrupt(name, text string) {
	data, err := os.ReadFile(name)
	require.NoError(s, err)
	data[bytes.LastIndex(data, []byte(text))]++
	require.NoError(s, os.WriteFile(name, data, 0o600))
}

// snapshotTwice gives node a two snapshots, with a command after each, and returns their files.
func (s *shell) snapshotTwice(a *raft.Node) []string {
	for range 2 {
		_, err := a.TakeSnapshot(s.Context())
		require.NoError(s, err)
		s.propose(a)
	}
	files, _ := filepath.Glob("a/snapshots/*.snap")
	require.Len(s, files, 2)
	return files
}

func TestLastSurvivorWithADamagedLog(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		files := s.snapshotTwice(a)
		s.propose(a)
		last := a.Status().LastIndex
		require.NoError(t, a.Stop(t.Context()))
		s.corrupt("a/0000000000000001.wal", "hello")
		s.run("inspect a", exitDamaged, "raftctl salvage")
		s.run("recover a a -yes", exitDamaged, "raftctl salvage")
		s.run("restore a z z z:1", exitFailed, "raftctl salvage")
		s.run("log a", exitDamaged, fmt.Sprintf(`\n%d .*hello.*\nraftctl: .*damaged`, last-1))
		s.run("salvage a file", 0, fmt.Sprint("lacks every command after entry ", last-2))
		s.run("verify file", 0, "is intact")
		s.run("snapshot inspect "+files[0], 0, "is intact")
		s.run("restore file z z z:1", 0, "^Restored")
		require.Equal(t, last-2+1<<40, s.start("z", false).Status().SnapshotIndex)
		whole, err := os.ReadFile("file")
		require.NoError(t, err)
		s.stdin = string(whole) + "\x00\x00"
		s.run("verify -", 0, "is intact")
		s.stdin = string(whole) + string(whole)
		s.run("verify -", exitDamaged, "other bytes follow")
		s.run("restore - y y y:1", exitDamaged, "other bytes follow")
		s.run("verify a/0000000000000001.wal", exitFailed, "it is a log file")
		s.stdin = s.run("salvage a -", 0, "^raft.bak")[:100]
		s.run("verify - -o json", exitDamaged, `^{"damage":\[{"file":"-"`)

		for _, file := range files {
			s.corrupt(file, "data")
		}
		s.run("verify a", exitDamaged, `^FILE.*\n.*\.wal .*\n.*\.snap .*\n.*\.snap .*\n.*3 damaged files`)
		s.run("verify a -o json", exitDamaged, `^{"damage":\[({"file":"[^"]+","offset":\d+,"reason":"[^"]+"},?){3}\]}\n`)
		s.run("salvage a file", exitDamaged, "damaged")
		s.run("inspect file", 0, "is intact")
	})
}

func TestWrongPathsAreNamed(t *testing.T) {
	s := newShell(t)
	for _, line := range []string{"inspect nope", "verify nope", "log nope", "recover nope a", "salvage nope file"} {
		s.run(line, exitFailed, "nope: no such directory\n$")
	}
	require.NoError(t, os.WriteFile("file", nil, 0o600))
	s.run("log file", exitFailed, "it is a file")
}

func TestInspectSaysWhichSurvivorToRecover(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		other, b, c, a := s.start("x", false), s.start("b", true), s.start("c", true), s.start("a", false)
		s.run("add b b:1 -addr pipe:4/raft", 0, "b is a member")
		s.run("add c c:1 -addr pipe:4/raft", 0, "c is a member")
		require.NoError(t, b.Stop(t.Context()))
		s.snapshotTwice(a)
		require.NotContains(t, s.run("inspect b a", exitFailed, "in use"), "raftctl recover")
		require.NoError(t, errors.Join(c.Stop(t.Context()), a.Stop(t.Context()), other.Stop(t.Context())))
		s.run("inspect b a", 0, "raftctl recover a a\n$")
		s.run("inspect a b -o json", 0, `"dir":"b","id":"b".*"recover":"a"`)
		require.NotContains(t, s.run("inspect a x", exitFailed, "different clusters"), "raftctl recover")
		s.corrupt("c/0000000000000001.wal", "hello")
		s.run("inspect c b", exitDamaged, "(?s)c is damaged.*raftctl recover b b")
		s.run("recover a a -yes", 0, "only member")
		s.run("verify a", 0, "no damage") // the older snapshot keeps the fingerprint from before
	})
}

func TestRecoveryWithoutTheSnapshotNeedsForce(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		s.start("x", false)
		s.run("backup file", 0, "is intact")
		s.run("restore file a a a:1", 0, "^Restored") // its log starts after a snapshot
		clear(s.env)
		b, a := s.start("b", true), s.start("a", false)
		s.run("add b b:1", 0, "b is a member")
		require.NoError(t, errors.Join(b.Stop(t.Context()), a.Stop(t.Context()), os.RemoveAll("a/snapshots")))
		require.NotContains(t, s.run("verify a", 0, "lacks a snapshot"), "no damage")
		s.run("recover a a -yes", exitFailed, "nothing is changed.*-force")
		s.run("recover a a -yes -force", 0, "only member")
	})
}

func TestCheckpointTakesThePlaceOfASnapshot(t *testing.T) {
	golden, err := filepath.Abs("../../internal/test/acceptance/testdata/golden/durable-checkpoint-1")
	require.NoError(t, err)
	withDataDirs(t, func(t *testing.T, s *shell) {
		require.NoError(t, os.CopyFS(".", os.DirFS(golden)))
		s.run("verify a", 0, "no damage")
		s.run("recover a a -yes", 0, "only member")
		s.corrupt("b/snapshots/checkpoint", "last")
		s.run("verify b", exitDamaged, "checkpoint")
		s.run("recover b b -yes", exitFailed, "nothing is changed.*-force")
	})
}

func TestSecondRestoreIsToldToWait(t *testing.T) {
	s := newShell(t)
	require.NoError(t, os.Mkdir("a", 0o700))
	lock, err := vfs.OS().Lock("a")
	require.NoError(t, err)
	defer lock.Close()
	s.run("restore - a a a:1", exitFailed, "another restore is under way in a: wait for it to end\n$")
}

func TestVerifyFindsDamageInAnOlderSnapshot(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		s.run("snapshot", 0, "of a covers entry")
		s.propose(a)
		s.run("snapshot -o json", 0, fmt.Sprintf(`{"id":"a","index":%d}`, a.Status().AppliedIndex))
		s.propose(a)
		last := a.Status().LastIndex
		s.propose(a)
		require.NoError(t, a.Stop(t.Context()))
		s.run("log a", 0, `command +6 +"hello\\x1b"`)
		s.run(fmt.Sprint("logs a -o json -n 1 -from ", last), 0, fmt.Sprintf(`^{"data":"aGVsbG8b","index":%d,.*\n$`, last))
		s.run("log a -from 99", 0, "No entries")
		s.run("verify a", 0, "no damage")
		files, _ := filepath.Glob("a/snapshots/*.snap")
		require.Len(t, files, 2)
		data, err := os.ReadFile(files[0])
		require.NoError(t, err)
		data[len(data)/2]++
		require.NoError(t, os.WriteFile(files[0], data, 0o600))
		s.run("inspect a", 0, "Last index")
		s.run("verify a", exitDamaged, filepath.Base(files[0])+".*\n.*help verify")
		s.run("verify -- -missing", exitFailed, "-missing")
		assert.NoDirExists(t, "-missing")
	})
}

func TestLogShowsMembersAndSessionsInWords(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		session, err := a.OpenSession(t.Context())
		require.NoError(t, err)
		result, err := session.Propose(t.Context(), []byte(strings.Repeat("x", 49)))
		require.NoError(t, err)
		require.NoError(t, session.Close(t.Context()))
		require.NoError(t, a.Stop(t.Context()))
		s.run("log a", 0, fmt.Sprintf(`session %d\n.*session %[1]d, sequence 1: "x{48}"\.\.\.\n.*session %[1]d\n`, result.Index-1))
		s.run("log a -n 1 -o json", 0, `"summary":"a \(voter\)"`)
	})
	for _, kind := range []raft.EntryKind{raft.EntryConfiguration, raft.EntrySessionCommand, raft.EntryCloseSession} {
		assert.Equal(t, `"malformed"`, raft.LogEntry{Kind: kind, Data: []byte("malformed")}.Summary())
	}
}

func TestAdoptedNodeIsAGroupForTheOfflineCommands(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		s.snapshotTwice(a)
		s.run("adopt a host 7", exitFailed, "in use")
		require.NoError(t, a.Stop(t.Context()))
		s.run("adopt a host seven", exitUsage, "want a number")
		s.run("adopt a host 7", 0, "^Adopted")
		s.run("inspect a", exitFailed, "has moved to group 7")
		s.run("inspect host", 0, `\na +7 `)
		s.run("log host", exitFailed, "host/groups/<number>")
		s.run("verify host/groups/7", 0, "no damage")
		s.run("log host/groups/7", 0, "hello")
		s.run("salvage host/groups/7 host/file", exitFailed, "is inside host,")
		s.run("salvage host/groups/7 file", 0, "covers entry")
		s.run("recover host/groups/7 a -yes", 0, "only member.*Keep their directories")
	})
}
