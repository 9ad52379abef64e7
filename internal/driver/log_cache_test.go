package driver

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// Entries that are not in memory: how they are read, and what happens meanwhile.

// withoutCache returns a rig in which a leads b and c, and nothing durable stays in
// memory.
func withoutCache(t *testing.T) *rig {
	r := newRig(t, "a b c")
	r.cache = 1
	r.tune = func(s *core.Settings) { s.MaxBatchBytes = 100 }
	r.startAll()
	r.elect("a")
	return r
}

func (r *rig) proposeMany(id proto.NodeID, n int, what string) []*outcome {
	var outcomes []*outcome
	for i := range n {
		outcomes = append(outcomes, r.propose(id, fmt.Sprintf("%s %d", what, i))...)
		r.drain()
	}
	return outcomes
}

func requireSuccess(t *testing.T, outcomes []*outcome) {
	t.Helper()
	for _, o := range outcomes {
		require.True(t, o.ended)
		require.NoError(t, o.err)
	}
}

// A follower that lags is caught up from the storage, and while that takes its
// time the leader goes on, with commands and with heartbeats.
func TestSlowFollowerIsCaughtUpFromTheStorage(t *testing.T) {
	r := withoutCache(t)
	r.isolate("c")
	r.node("a").readsStalled = true
	requireSuccess(t, r.proposeMany("a", 40, "while c is away"))
	r.pass(10 * heartbeatInterval)
	require.Empty(t, r.node("a").reads, "nothing is read for an unreachable follower")
	r.heal()
	r.pass(5 * heartbeatInterval)
	require.Len(t, r.node("a").reads, 1, "one read for a follower at a time")
	behind := r.core("c").Log().Last()
	require.Less(t, behind, proto.Index(10))
	for i := range 10 {
		requireSuccess(t, r.proposeMany("a", 1, fmt.Sprint("meanwhile ", i)))
		r.pass(electionTimeout)
		require.Equal(t, proto.NodeID("a"), r.leader())
		require.Less(t, r.now-r.core("c").LeaderHeardAt(), 2*heartbeatInterval, "heartbeats flow")
		require.Len(t, r.node("a").reads, 1)
	}
	require.Equal(t, behind, r.core("c").Log().Last())
	reads := 0
	r.watch = func(_ *rigNode, _ []core.Event, w Work) { reads += len(w.Reads) }
	r.node("a").readsStalled = false
	r.pass(heartbeatInterval)
	require.Greater(t, reads, 5, "it takes several reads")
	r.requireEqual()
}

// A node that comes back with more than fits into memory applies all of it, in
// order: the rig compares.
func TestRestartedNodeAppliesWhatIsNotInMemory(t *testing.T) {
	r := withoutCache(t)
	requireSuccess(t, r.proposeMany("a", 40, "x"))
	for _, id := range r.ids {
		r.crash(id)
	}
	for _, id := range r.ids {
		r.restart(id)
	}
	require.Equal(t, proto.Index(1), r.node("b").task.First)
	require.Equal(t, r.core("b").Commit(), r.node("b").task.Last, "one task for all that is to be read")
	r.passUntil(5*electionTimeout, "a leader", func() bool { return r.leader() != "" })
	r.pass(electionTimeout)
	require.Len(t, r.node("b").machine.commands, 40)
	r.requireEqual()
}

// The bound holds whenever everything is durable.
func TestLogCacheIsBounded(t *testing.T) {
	r := newRig(t, "a b c")
	r.cache = 500
	most := 0
	r.watch = func(n *rigNode, _ []core.Event, _ Work) {
		log := n.driver.core.Log()
		most = max(most, log.CachedBytes())
		require.True(t, log.CachedBytes() <= r.cache || proto.RunsOf(log.Cached())[0].Last() > log.Durable(), "%d bytes in memory", log.CachedBytes())
	}
	r.startAll()
	r.elect("a")
	requireSuccess(t, r.proposeMany("a", 50, "x"))
	require.Positive(t, r.core("a").Log().CachedBytes(), "what fits stays in memory")
	require.Greater(t, most, 400)
	r.requireEqual()
}

// What is not on disk cannot be read back: it stays in memory.
func TestOnlyDurableEntriesLeaveTheMemory(t *testing.T) {
	r := withoutCache(t)
	durable := r.core("a").Log().Last()
	require.Equal(t, durable+1, r.core("a").Log().CachedFrom())
	r.stall("a")
	requireSuccess(t, r.proposeMany("a", 10, "x")) // b and c have them on disk
	require.Equal(t, durable+1, r.core("a").Log().CachedFrom())
	require.Equal(t, durable+10, r.core("a").Log().Last())
	r.resume("a")
	require.Equal(t, durable+11, r.core("a").Log().CachedFrom())
	r.requireEqual()
}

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

func TestWhatWasReadIsSent(t *testing.T) {
	r, _ := withPendingRead(t)
	r.propose("b", "x")
	require.Empty(t, takeSent[*proto.AppendEntries](r, "b", "a"), "entries keep their order")
	r.read("b")
	sent := takeSent[*proto.AppendEntries](r, "b", "a")
	require.Len(t, sent, 2)
	require.Equal(t, proto.Index(1), sent[0].PrevLogIndex)
	require.Equal(t, proto.Term(1), sent[0].PrevLogTerm)
	require.Equal(t, "1 1 2 2", termsOf(sent[0].Entries))
	require.Equal(t, proto.Index(5), sent[1].PrevLogIndex)
	require.Equal(t, "3 3", termsOf(sent[1].Entries), "what is in memory follows at once")
	require.Equal(t, proto.Index(8), r.core("b").Peer("a").Next())
	require.Equal(t, sent[0].Entries.Size()+sent[1].Entries.Size(), r.core("b").Peer("a").Status(r.now).InflightBytes)
}

// The result of an outdated read is ignored.
func TestStaleReadIsIgnored(t *testing.T) {
	t.Run("another place", func(t *testing.T) {
		r, _ := withPendingRead(t)
		r.do("b", core.AppendLost{To: "a", Term: 3, Err: nil})
		r.read("b")
		require.Empty(t, takeSent[*proto.AppendEntries](r, "b", "a"), "it is probed anew, after a pause")
		r.now += heartbeatInterval
		r.do("b")
		require.Len(t, takeSent[*proto.AppendEntries](r, "b", "a"), 1)
		r.acknowledge("b", "a", 3)
		require.Len(t, r.node("b").reads, 1)
		require.Equal(t, proto.Index(4), r.node("b").reads[0].First)
		r.acknowledge("b", "a", 4) // from an answer that was under way
		r.read("b")
		require.Empty(t, takeSent[*proto.AppendEntries](r, "b", "a"))
		require.Equal(t, proto.Index(5), r.node("b").reads[0].First, "and read again from where it stands")
		r.read("b")
		require.Equal(t, "2", termsOf(takeSent[*proto.AppendEntries](r, "b", "a")[0].Entries))
	})
	t.Run("another term", func(t *testing.T) {
		r, old := withPendingRead(t)
		require.True(t, r.askHeartbeat("c", "b", proto.Heartbeat{Term: 4}).Term == 4)
		r.now += 2 * electionTimeout
		r.appoint("b")
		require.Equal(t, proto.Term(5), r.core("b").Term())
		r.take("b", "a")
		r.reject("b", "a", 6, 1, 1)
		r.take("b", "a")
		r.acknowledge("b", "a", 1)
		require.Len(t, r.node("b").reads, 2)
		entries, err := r.node("b").Entries(old.First, old.Last, old.MaxBytes)
		require.NoError(t, err)
		for _, event := range []core.EntriesRead{{LogRead: old, Entries: entries, Err: nil}, {LogRead: old, Entries: proto.Entries{}, Err: errors.New("of another log")}} {
			r.do("b", event)
			require.Empty(t, takeSent[*proto.AppendEntries](r, "b", "a"))
			require.True(t, r.core("b").Peer("a").IsReading())
			require.True(t, r.up("b"))
		}
	})
	t.Run("another disk", func(t *testing.T) {
		r, _ := withPendingRead(t)
		r.do("b", heartbeatAnswered("a", 3, &proto.HeartbeatResponse{Term: 3, Incarnation: 0xbad}, nil))
		r.read("b")
		require.Empty(t, takeSent[*proto.AppendEntries](r, "b", "a"))
	})
}

// The leader of a later term may replace entries while they are read. The read then finds other entries, or none.
func TestLogIsTruncatedWhileAReadIsOut(t *testing.T) {
	for _, late := range []bool{false, true} {
		r, _ := withPendingRead(t)
		if late {
			r.askAppend("c", "b", proto.AppendEntries{Term: 4, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entry(2, 4)})
			require.Equal(t, "1 4", r.saved("b"))
		} else {
			r.stall("b")
			r.ask("c", "b", &proto.AppendEntries{Term: 4, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entry(2, 4)})
		}
		r.read("b")
		require.True(t, r.up("b"))
		require.Empty(t, takeSent[*proto.AppendEntries](r, "b", "a"))
		r.resume("b")
		require.Equal(t, "1 4", r.terms("b"))
	}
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

// A storage whose log was compacted, and whose log ends there.
func TestFullyCompactedLog(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", nodeState{log: "1 1 2", term: 2, commit: 3, compacted: 3})
	status := r.node("b").driver.status(r.now)
	require.Zero(t, status.FirstIndex)
	require.Equal(t, proto.Index(3), status.LastIndex)
	require.True(t, r.askVote("a", "b", proto.VoteRequest{Term: 3, LastLogIndex: 3, LastLogTerm: 2}).VoteGranted)
	require.True(t, r.askAppend("a", "b", proto.AppendEntries{Term: 3, PrevLogIndex: 3, PrevLogTerm: 2, Entries: entry(4, 3), LeaderCommit: 4}).Success)
	r.drain()
	require.Equal(t, []string{"2@1", "3@2", "4@3"}, r.node("b").machine.commands)
	require.Equal(t, proto.Index(4), r.node("b").driver.status(r.now).FirstIndex)
}

// Entries that are applied before they are durable here come from memory.
func TestEntriesAreAppliedBeforeTheyAreDurable(t *testing.T) {
	r := withoutCache(t)
	r.stall("a")
	r.node("a").readErr = errReadInRig
	o := r.propose("a", strings.Repeat("x", 200))
	r.drain()
	requireSuccess(t, o)
	require.Less(t, r.core("a").Log().Durable(), r.core("a").Log().Last())
}
