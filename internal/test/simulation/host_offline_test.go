package simulation

import (
	"errors"
	iofs "io/fs"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// checkOfflineJobs deletes all replicas on a copy of a stopped host's disk, as a recovery may, and restores their groups there.
func (m *hostMachine) checkOfflineJobs() {
	if m.hasDamagedRecords() {
		return
	}
	disk, last := m.copyDisk(), proto.EntryID{Index: 1 << 40, Term: 1}
	disk.SetCapacity(0)
	h, err := host.OpenOfflineHost(disk, hostDir, wal.Options{Inline: true, SegmentBytes: 64 << 10, Random: m.salts.Uint64})
	require := func(err, want error, step string) {
		if !errors.Is(err, want) {
			m.judge.Failf("offline jobs work on any log", "on %s, %s ends with %v, want %v", m.id, step, err, want)
		}
	}
	if require(err, nil, "the opening"); err != nil {
		return
	}
	replicas, err := h.Replicas()
	require(err, nil, "the listing")
	alone := proto.Configuration{Members: []proto.Member{{ID: m.id, Address: "restored", Role: proto.Voter}}, Incoming: []proto.NodeID{m.id}}
	state := &proto.HardState{ID: m.id, Term: proto.NextHistory(last.Term, 1), Incarnation: m.salts.Uint64() | 1,
		Configurations: []proto.ConfigurationEntry{{Index: last.Index, Data: alone.Encode()}}}
	first := proto.EntryID{Index: last.Index + proto.GapIndexes, Term: state.Term}
	var batches []proto.SaveBatch
	for _, o := range replicas {
		require(o.CheckRestore(last), iofs.ErrExist, "a restore over a replica")
		batches = append(batches, proto.SaveBatch{HardState: state, Compacted: first, Commit: first.Index})
	}
	require(h.Discard(replicas, nil), nil, "the deletion")
	for _, o := range replicas {
		require(o.CheckReplica(), proto.ErrNoData, "the use of a deleted replica")
		require(o.CheckRestore(last), nil, "a restore over a tombstone")
	}
	require(h.BeginRestore(m.id, replicas), nil, "the beginning of a restore")
	for _, o := range replicas {
		require(o.CheckReplica(), proto.ErrChangeInProgress, "the use of an unfinished restore")
		require(o.BeginAdoption(proto.StorageState{HardState: *state}, 1), iofs.ErrExist, "an adoption over an unfinished restore")
	}
	require(errors.Join(h.EndRestore(replicas, batches), h.Close()), nil, "the end of a restore")
	m.checkRestored(disk.CrashClone(vfs.CrashLose, 0), replicas, last)
}

func (m *hostMachine) checkRestored(disk *vfs.Memory, replicas []*host.Offline, last proto.EntryID) {
	for _, was := range replicas {
		o, err := host.OpenOffline(disk, hostDir, was.Number(), wal.Options{ReadOnly: true})
		var state proto.StorageState
		if err == nil {
			state, err = o.Storage().Load()
			err = errors.Join(err, o.CheckReplica(), o.CheckRestore(last), o.Abandon())
		}
		if err != nil || state.Compacted.Index != state.Last || state.Last != last.Index+proto.GapIndexes {
			m.judge.Failf("offline jobs work on any log", "after a restore, group %d on %s has the entries up to %d: %v", was.Number(), m.id, state.Last, err)
		}
	}
}
