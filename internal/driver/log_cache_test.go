package driver

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// Entries that are not in memory: how they are read, and what happens meanwhile.

// withPendingRead returns a rig in which the leader b has a read out for the stub a,
// whose log agrees with b's in the first entry. None of b's log is in memory,
// but for its no-op, entry 6 of term 3.
func withPendingRead(t *testing.T) (*rig, core.LogRead) {
	r := following(t, nodeState{log: "1 1 1 2 2", term: 2, cold: true})
	r.node("b").readsStalled = true
	r.appoint("b")
	r.finishWrite("b")
	r.take("b", "a")
	r.take("b", "c")
	r.reject("b", "a", 5, 1, 1)
	probe := takeSent[*proto.AppendEntries](r, "b", "a")
	require.Len(t, probe, 1)
	require.Zero(t, probe[0].Entries.Len(), "nothing is read for a probe")
	require.Equal(t, proto.Index(1), probe[0].PrevLogIndex)
	r.acknowledge("b", "a", 1)
	require.Empty(t, takeSent[*proto.AppendEntries](r, "b", "a"))
	require.Equal(t, []core.LogRead{{Peer: "a", Term: 3, First: 2, Last: 5, MaxBytes: 1 << 20}}, r.node("b").reads)
	return r, r.node("b").reads[0]
}

var errReadInRig = errors.New("input/output error")

// L8: a failed read stops the node with the reason, and no malformed message leaves.
//
// Scenario L8.
func TestFailedReadStopsTheLeader(t *testing.T) {
	other := entry(2, 1)
	for words, result := range map[string]core.EntriesRead{
		"input/output error":    {Err: errReadInRig},
		"nothing was read":      {},
		"entries 3 to 3":        {Entries: entry(3, 1)},
		"of term 2":             {Entries: entry(2, 2)},
		"entries 3 to 3 of ter": {Entries: proto.EntriesOfRuns(append(proto.RunsOf(other), proto.RunsOf(entry(3, 2))...))},
		"entries 4 to 4 of ter": {Entries: proto.EntriesOfRuns(append(proto.RunsOf(other), proto.RunsOf(entry(4, 2))...))},
		"entries 6 to 6":        {Entries: tooManyEntries(t)},
	} {
		r, out := withPendingRead(t)
		result.LogRead = out
		r.do("b", result)
		require.False(t, r.up("b"), words)
		require.ErrorContains(t, r.node("b").failure, "node b cannot read entries 2 to 5 of its log: ")
		require.ErrorContains(t, r.node("b").failure, words)
		require.Empty(t, takeSent[*proto.AppendEntries](r, "b", "a"))
	}
	r, _ := withPendingRead(t)
	r.node("b").readErr = errReadInRig
	r.read("b")
	require.ErrorIs(t, r.node("b").failure, errReadInRig)
}

// tooManyEntries returns more of the log of withPendingRead than was asked for.
func tooManyEntries(t *testing.T) proto.Entries {
	r := newRig(t, "a b c")
	return proto.EntriesOfRuns(append(proto.RunsOf(r.tail("1 1 1 2 2", 2)), proto.RunsOf(entry(6, 3))...))
}

// otherEntries is a storage that returns the entries of another one.
type otherEntries struct {
	store.Storage
	other store.Storage
}

func (s otherEntries) Entries(first, last proto.Index, maxBytes int) (proto.Entries, error) {
	return s.other.Entries(first, last, maxBytes)
}

// An applier that cannot read stops the node, too.
func TestFailedReadOfTheApplierStopsTheNode(t *testing.T) {
	for words, change := range map[string]func(n *rigNode){
		"input/output error": func(n *rigNode) { n.readErr = errReadInRig },
		"of term 1": func(n *rigNode) {
			other := store.NewMemoryStorage()
			require.NoError(t, other.Save(proto.SaveBatch{Entries: n.rig.log("1 1")}))
			n.storage = otherEntries{n.storage, other}
		},
		"compacted": func(n *rigNode) {
			require.NoError(t, n.storage.Save(proto.SaveBatch{Compacted: proto.EntryID{Index: 2, Term: 2}}))
		},
	} {
		r := newRig(t, "a b c")
		r.startAt("b", nodeState{log: "1 2 2", term: 2, commit: 2, cold: true})
		change(r.node("b"))
		r.apply("b")
		require.False(t, r.up("b"))
		require.ErrorContains(t, r.node("b").failure, "cannot read the log to apply entries")
		require.ErrorContains(t, r.node("b").failure, words)
	}
}

// A log may be compacted while a read is pending. The node keeps running, and pauses before it reads again.
func TestReadOfWhatIsCompactedIsTriedAgainLater(t *testing.T) {
	r, _ := withPendingRead(t)
	r.node("b").readErr = fmt.Errorf("%w: gone", proto.ErrCompacted)
	r.read("b")
	require.True(t, r.up("b"))
	require.Empty(t, r.node("b").reads)
	require.Contains(t, r.node("b").driver.status(r.now).Peers[0].Trouble, "compacted: gone")
	r.now += heartbeatInterval
	r.do("b")
	require.Len(t, r.node("b").reads, 1)
	r.node("b").readErr = nil
	r.read("b")
	require.Len(t, takeSent[*proto.AppendEntries](r, "b", "a"), 1+1, "what was read, and the no-op")
}
