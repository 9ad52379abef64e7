package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// waitLimit ends a wait for a condition that never comes.
const waitLimit = time.Minute

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	t.Cleanup(cancel)
	return ctx
}

func put(key, value string) command { return command{opPut, []byte(key), []byte(value)} }

// memoryStore is a store on a disk that can lose power.
type memoryStore struct {
	*store
	t  *testing.T
	fs *vfs.MemFS
}

func newMemoryStore(t *testing.T) memoryStore { return openMemoryStore(t, vfs.NewCrashableMem()) }

func openMemoryStore(t *testing.T, fs *vfs.MemFS) memoryStore {
	s, err := openStore("db", fs)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.close()) }) // it fails if a view or an iterator is still open
	return memoryStore{s, t, fs}
}

// afterPowerLoss opens a copy of what was synced.
func (s memoryStore) afterPowerLoss() memoryStore {
	return openMemoryStore(s.t, s.fs.CrashClone(vfs.CrashCloneCfg{}))
}

func (s memoryStore) replica(group raft.GroupID) *machine {
	m, err := s.open(group, false, nil)
	require.NoError(s.t, err)
	return m.(*machine)
}

// apply applies commands as one batch, at the next indexes.
func apply(t *testing.T, m *machine, commands ...command) []raft.ApplyResult {
	var batch []raft.Command
	applied := appliedIndex(t, m)
	for _, c := range commands {
		applied++
		batch = append(batch, raft.Command{Index: applied, Data: c.encode()})
	}
	results := make([]raft.ApplyResult, len(batch))
	require.NoError(t, m.ApplyTransaction(batch, results))
	return results
}

func appliedIndex(t *testing.T, m *machine) raft.Index {
	applied, err := m.AppliedIndex()
	require.NoError(t, err)
	return applied
}

// largeState returns commands for a state that fills this many batches of a restore.
func largeState(batches int) (commands []command) {
	value := make([]byte, restoreBatchBytes/16)
	for i := range 16 * batches {
		commands = append(commands, command{opPut, fmt.Appendf(nil, "large%03d", i), value})
	}
	return commands
}

func snapshotOf(t *testing.T, m *machine) []byte {
	v, err := m.CaptureSnapshot()
	require.NoError(t, err)
	var snapshot bytes.Buffer
	require.NoError(t, v.WriteTo(t.Context(), &snapshot))
	require.NoError(t, v.Close())
	return snapshot.Bytes()
}

// halfway returns a reader that calls f once half of data has been read. An error of f ends the stream.
func halfway(data []byte, f func() error) io.Reader {
	return io.MultiReader(bytes.NewReader(data[:len(data)/2]), hook(f), bytes.NewReader(data[len(data)/2:]))
}

type hook func() error

func (f hook) Read([]byte) (int, error) {
	if err := f(); err != nil {
		return 0, err
	}
	return 0, io.EOF
}

// contents returns the data of a group, by the client's keys.
func contents(t *testing.T, db *pebble.DB, group raft.GroupID) map[string]string {
	pairs := map[string]string{}
	prefix, upper := dataRange(group)
	require.NoError(t, scan(db, prefix, upper, func(key, value []byte) error {
		pairs[string(key[len(prefix):])] = string(value)
		return nil
	}))
	return pairs
}

// recompute returns the checksum of the keys, without a look at the header.
func recompute(r pebble.Reader, group raft.GroupID) (checksum uint64, err error) {
	prefix, upper := dataRange(group)
	err = scan(r, prefix, upper, func(key, value []byte) error {
		checksum += hashPair(key[len(prefix):], value)
		return nil
	})
	return checksum, err
}

// storedGroups returns the groups that have any key in the database, of any kind.
func storedGroups(db *pebble.DB) (map[raft.GroupID]bool, error) {
	groups := map[raft.GroupID]bool{}
	return groups, scan(db, nil, nil, func(key, _ []byte) error {
		groups[raft.GroupID(binary.BigEndian.Uint64(key[1:]))] = true
		return nil
	})
}

// startAlone starts a host that has no peers. It bootstraps the given groups.
func startAlone(t *testing.T, dir string, groups ...raft.GroupID) *server {
	config := raft.Config{ID: "alone", Address: "alone", Cluster: "test", ElectionTimeout: 100 * time.Millisecond, DiskStallLimit: waitLimit, MaxSessions: 2}
	s, err := startServer(testContext(t), dir, config, raft.NewMemoryNetwork().Transport(config.ID))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.stop()) })
	for _, group := range groups {
		_, err := s.host.Create(testContext(t), group, map[raft.NodeID]string{config.ID: config.Address})
		require.NoError(t, err)
	}
	return s
}

func nodeOf(t *testing.T, s *server, group raft.GroupID) *raft.Node {
	node, ok := s.host.Node(group)
	require.True(t, ok)
	return node
}

func mustWrite(t *testing.T, s *server, group raft.GroupID, c command) string {
	response, err := s.write(testContext(t), group, c)
	require.NoError(t, err)
	return string(response)
}

func mustGet(t *testing.T, s *server, group raft.GroupID, key string) string {
	value, _, err := s.get(testContext(t), group, []byte(key), linearizable)
	require.NoError(t, err)
	return string(value)
}

func backupOf(t *testing.T, s *server, group raft.GroupID) io.Reader {
	var backup bytes.Buffer
	_, err := nodeOf(t, s, group).Backup(testContext(t), &backup)
	require.NoError(t, err)
	return &backup
}
