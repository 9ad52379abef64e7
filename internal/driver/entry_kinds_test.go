package driver

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// An entry of a kind that this version does not know stops a follower before it is on its disk.
func TestUnknownKindStopsTheNode(t *testing.T) {
	r := newCluster(t, "a b c")
	entries := proto.MakeEntries(proto.LogEntry{Term: 2, Index: 2, Kind: proto.EntryCommand, Data: []byte("x")},
		proto.LogEntry{Term: 2, Index: 3, Kind: proto.KindOfSessionNames, Data: []byte("y")})
	answer := r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entries})
	require.ErrorIs(t, answer.err, proto.ErrUnsupported)
	require.ErrorContains(t, r.node("b").failure, "entry 3 is of kind 10")
	require.Equal(t, proto.Index(1), loaded(r.node("b").storage).Last)
}

// An id with a colon needs no word of the members.
func TestAddressesAsIDs(t *testing.T) {
	r := withJoiners(t, "a b c", "db1:7000")
	r.statesLastKind("c", 0)
	require.NoError(t, r.change("a", 0, r.adds("db1:7000")).err)
	r.drain()
	for entry := range r.stored("b", 1).All() {
		require.Equal(t, entry.Kind == proto.EntryWideConfiguration, strings.Contains(string(entry.Data), "db1:7000"))
	}
}

// An entry of an unknown kind that a later release has written to the disk is not skipped either.
func TestUnknownKindOnTheDiskStopsTheNode(t *testing.T) {
	r := newRig(t, "a b c")
	batch := r.firstBatch("b")
	entries := append(slices.Collect(batch.Entries.All()), proto.LogEntry{Term: 2, Index: 2, Kind: proto.EntryCommand, Data: []byte("x")},
		proto.LogEntry{Term: 2, Index: 3, Kind: proto.LastKind + 1, Data: []byte("y")},
		proto.LogEntry{Term: 2, Index: 4, Kind: proto.EntryCommand, Data: []byte("z")})
	batch.Entries = proto.MakeEntries(entries...)
	batch.HardState.Term, batch.Commit = 2, 4
	require.NoError(t, r.node("b").storage.Save(batch))
	r.node("b").boot(false)
	r.drain()
	require.ErrorIs(t, r.node("b").failure, proto.ErrUnsupported, "it has applied %q", r.node("b").machine.commands)
}
