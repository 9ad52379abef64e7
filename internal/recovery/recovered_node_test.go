package recovery_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/test/testenv"
)

const survivorDir = "a.raft"

// survivorDisk describes the disk of b, one of three voters. Entry 1 is the first configuration.
type survivorDisk struct {
	log       []raft.Term
	term      raft.Term
	vote      raft.NodeID
	commit    raft.Index
	snapshot  []raft.Term // the entries that it covers
	compacted raft.Index
}

var survivors = map[string]survivorDisk{
	"log":                   {log: []raft.Term{1, 1, 1, 2, 2}, term: 4, vote: "c", commit: 3},
	"log behind a snapshot": {log: []raft.Term{1, 1, 1, 2, 2, 3}, term: 3, commit: 5, snapshot: []raft.Term{1, 1, 1, 2}, compacted: 2},
	"snapshot alone":        {log: []raft.Term{1, 1, 2}, term: 7, commit: 3, snapshot: []raft.Term{1, 1, 2}, compacted: 3},
	"snapshot ahead of log": {log: []raft.Term{1, 1, 1, 2, 2}, term: 4, commit: 2, snapshot: []raft.Term{1, 1, 1, 3, 3, 3, 3}},
}

// entries returns the terms of all that the survivor has.
func (s survivorDisk) entries() []raft.Term {
	if len(s.snapshot) > len(s.log) {
		return s.snapshot
	}
	return s.log
}

// commandAt returns the command of an entry.
func commandAt(i int, term raft.Term) string { return fmt.Sprintf("%d@%d;", i+1, term) }

// stateOf returns the state of a transcript that has applied a log.
func stateOf(log []raft.Term) (state string) {
	for i := 1; i < len(log); i++ {
		state += commandAt(i, log[i])
	}
	return state
}

// transcript is a state machine that appends its commands to a text.
type transcript struct{ text string }

func (m *transcript) Apply(command []byte) ([]byte, error) {
	m.text += string(command)
	return nil, nil
}
func (m *transcript) Snapshot() ([]byte, error)  { return []byte(m.text), nil }
func (m *transcript) Restore(state []byte) error { m.text = string(state); return nil }

func openSurvivor(t *testing.T, disk vfs.FS) *store.DiskStorage {
	storage, err := store.OpenDiskStorage(disk, survivorDir, wal.Options{SegmentBytes: 64 << 10, Inline: true})
	require.NoError(t, err)
	return storage
}

func oddNumber() uint64 { return rand.Uint64() | 1 }

// write returns a disk with the directory of a process that was killed.
func (s survivorDisk) write(t *testing.T) *vfs.Memory {
	disk := vfs.NewMemory()
	storage := openSurvivor(t, disk)
	batch := core.Bootstrap("b", "", 0, map[raft.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}, 5)
	entries := slices.Collect(batch.Entries.All())
	for i := 1; i < len(s.log); i++ {
		entries = append(entries, raft.LogEntry{Term: s.log[i], Index: raft.Index(i + 1), Kind: raft.EntryCommand, Data: []byte(commandAt(i, s.log[i]))})
	}
	batch.Entries, batch.Commit, batch.HardState.Term = raft.MakeEntries(entries...), s.commit, s.term
	batch.HardState.VotedFor = s.vote
	require.NoError(t, storage.Save(batch))
	if n := len(s.snapshot); n > 0 {
		m := raft.SnapshotMetadata{Index: raft.Index(n), Term: s.snapshot[n-1], Configuration: batch.HardState.Configurations[0]}
		require.NoError(t, store.SnapshotsOf(storage).CopyFrom(strings.NewReader(stateOf(s.snapshot)), batch.HardState.Fingerprint, m))
	}
	if s.compacted > 0 {
		require.NoError(t, storage.Save(raft.SaveBatch{Compacted: raft.EntryID{Index: s.compacted, Term: s.log[s.compacted-1]}}))
	}
	require.NoError(t, storage.Save(raft.SaveBatch{HardState: batch.HardState})) // damage to the last write would pass for a torn one
	return disk.CrashClone(vfs.CrashKill, 0)
}

// runSurvivor runs b on a disk while inspect is called.
func runSurvivor(t *testing.T, disk *vfs.Memory, inspect func(*testing.T, *raft.Node, *transcript)) {
	synctest.Test(t, func(t *testing.T) {
		storage, machine := openSurvivor(t, disk), new(transcript)
		config := raft.NewConfig("b", "b:1", map[raft.NodeID]string{"b": "b:1"})
		config.Storage = storage
		node, err := raft.NewNode(config, machine, raft.NewMemoryNetwork().Transport("b"))
		require.NoError(t, err)
		require.NoError(t, node.Start(t.Context()))
		defer func() { require.NoError(t, errors.Join(node.Stop(t.Context()), storage.Close())) }()
		synctest.Wait()
		inspect(t, node, machine)
	})
}

func hasLeftovers(disk *vfs.Memory) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(disk.Files())), func(name string) bool {
		return strings.HasSuffix(name, ".copy") || strings.HasSuffix(name, ".tmp")
	})
}

// requireRecovered starts a recovered node. It must lead at once, with all that it had.
func requireRecovered(t *testing.T, disk *vfs.Memory, s survivorDisk, before recovery.Survivor, want proto.Member) {
	after, err := recovery.InspectDir(disk, survivorDir)
	require.NoError(t, err)
	require.NotEqual(t, before.Fingerprint, after.Fingerprint)
	require.Positive(t, proto.HistoryOf(after.Term))
	require.Equal(t, after.Term, after.LastTerm)
	require.Equal(t, before.LastIndex+1, after.LastIndex)
	require.Equal(t, after.LastIndex, after.CommitIndex)
	require.Equal(t, after.LastIndex, after.ConfigurationIndex)
	require.Equal(t, before.SnapshotIndex, after.SnapshotIndex)
	require.Equal(t, []proto.Member{want}, after.Members)

	state, err := openSurvivor(t, disk.CrashClone(vfs.CrashKill, 0)).Load()
	require.NoError(t, err)
	last := state.HardState.Configurations[len(state.HardState.Configurations)-1]
	alone, err := proto.DecodeConfiguration(last.Index, last.Data)
	require.NoError(t, err)
	require.Equal(t, map[raft.NodeID]proto.Origin{"b": {Incarnation: state.HardState.Incarnation}}, alone.Origins, "the log names no other member")

	runSurvivor(t, disk, func(t *testing.T, node *raft.Node, machine *transcript) {
		status := node.Status()
		require.Equal(t, raft.Leader, status.Role)
		require.Equal(t, after.Term+1, status.Term)
		require.Greater(t, status.AppliedIndex, after.LastIndex)
		require.Equal(t, stateOf(s.entries()), machine.text)
		index, err := node.TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.Equal(t, status.AppliedIndex, index)
	})
	require.False(t, hasLeftovers(disk))
}

// The power fails at each operation of a recovery. Afterwards the directory is either recovered, or unchanged and
// still recoverable.
func TestCrashInRecovery(t *testing.T) {
	t.Parallel()
	seeds := testenv.Size[uint64](1, 5)
	member := proto.Member{ID: "b"}
	for _, s := range survivors {
		old := s.write(t)
		before, err := recovery.InspectDir(old, survivorDir)
		require.NoError(t, err)
		want, _ := proto.Configuration{Members: before.Members}.Member("b")
		whole := old.CrashClone(vfs.CrashKill, 0)
		_, err = recovery.RecoverDir(whole, survivorDir, member, oddNumber)
		require.NoError(t, err)
		operations := whole.Operations()
		require.Greater(t, operations, 5)
		recovered := 0
		for i, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashKill, vfs.CrashTear, vfs.CrashScatter} {
			for at := 1; at <= operations; at++ {
				if (i+at)%testenv.Size(3, 1) != 0 {
					continue
				}
				for seed := range seeds {
					disk := old.CrashClone(vfs.CrashKill, 0)
					disk.FailAfter(at)
					_, err := recovery.RecoverDir(disk, survivorDir, member, oddNumber)
					require.Error(t, err)
					disk = disk.CrashClone(mode, seed)
					files := disk.Files()
					found, err := recovery.InspectDir(disk, survivorDir)
					require.NoError(t, err, "%v at %d", mode, at)
					require.Equal(t, files, disk.Files(), "%v at %d: inspection does not complete a recovery", mode, at)
					if found.Fingerprint == before.Fingerprint {
						require.Equal(t, before, found, "%v at %d", mode, at)
						_, err = recovery.RecoverDir(disk, survivorDir, member, oddNumber)
						require.NoError(t, err)
					} else {
						recovered++
					}
					requireRecovered(t, disk, s, before, want)
					if mode == vfs.CrashLose || mode == vfs.CrashKeep || mode == vfs.CrashKill {
						break // nothing depends on the seed
					}
				}
			}
		}
		require.Positive(t, recovered, "some crashes came late enough")
	}
}

// refusedMembers are the members that RecoverCluster refuses for the directory of b.
var refusedMembers = map[string]proto.Member{
	"no id":            {},
	"another id":       {ID: "a"},
	"a learner":        {ID: "b", Role: raft.Learner},
	"no role":          {ID: "b", Role: 9},
	"a long address":   {ID: "b", Address: strings.Repeat("x", proto.MaxAddressBytes+1)},
	"large metadata":   {ID: "b", Metadata: make([]byte, proto.MaxMetadataBytes+1)},
	"id in upper case": {ID: "B"},
}

// A refused recovery changes no file.
func TestRecoveryIsRefused(t *testing.T) {
	for name, member := range refusedMembers {
		t.Run(name, func(t *testing.T) {
			disk := survivors["log"].write(t)
			files := disk.Files()
			_, err := recovery.RecoverDir(disk, survivorDir, member, oddNumber)
			require.ErrorIs(t, err, raft.ErrInvalidChange)
			require.Equal(t, files, disk.Files())
		})
	}

	t.Run("in use", func(t *testing.T) {
		disk := survivors["log"].write(t)
		openSurvivor(t, disk)
		files := disk.Files()
		_, err := recovery.RecoverDir(disk, survivorDir, proto.Member{ID: "b"}, oddNumber)
		require.ErrorIs(t, err, raft.ErrDataDirInUse)
		_, err = recovery.InspectDir(disk, survivorDir)
		require.ErrorIs(t, err, raft.ErrDataDirInUse)
		require.Equal(t, files, disk.Files())
	})

	t.Run("no data", func(t *testing.T) {
		for _, dir := range []string{"nowhere", "empty"} {
			disk := vfs.NewMemory()
			require.NoError(t, disk.MkdirAll("empty"))
			_, err := recovery.RecoverDir(disk, dir, proto.Member{ID: "b"}, oddNumber)
			require.ErrorIs(t, err, raft.ErrNoData)
			require.Empty(t, disk.Files())
		}
	})
}

// Damage in any file is reported, and no file is changed.
func TestRecoveryRefusesDamage(t *testing.T) {
	whole := survivors["log behind a snapshot"].write(t)
	for _, name := range slices.Sorted(maps.Keys(whole.Files())) {
		size := len(whole.Files()[name])
		for _, offset := range []int{20, 100, 150, 250, 300} {
			if offset >= size {
				continue
			}
			disk := whole.CrashClone(vfs.CrashKill, 0)
			require.NoError(t, disk.Corrupt(name, int64(offset), 0x40))
			files := disk.Files()
			_, err := recovery.RecoverDir(disk, survivorDir, proto.Member{ID: "b"}, oddNumber)
			if err == nil {
				require.Fail(t, "damage went unnoticed", "%s at %d", name, offset)
			}
			require.ErrorIs(t, err, raft.ErrCorrupt, "%s at %d", name, offset)
			require.Equal(t, files, disk.Files(), "%s at %d", name, offset)
		}
	}
}
