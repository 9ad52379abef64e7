package core

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/test/testenv"
)

// How a leader treats followers that lose messages, are slow, or have a full stream.

// One lost message does not cause the whole log to be resent. The follower is probed at the same index again.
func TestOneLostMessageDoesNotSendTheLogAgain(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	for range 200 {
		r.propose("a", strings.Repeat("x", 100))
		r.settle()
	}
	last := r.core("c").log.last()
	require.Equal(t, last, r.core("a").log.last())
	r.crash("a")
	r.elect("b")
	r.pass(2 * beat)
	require.Equal(t, last+1, r.core("b").peer("a").next, "what a has is not known, but it was not refused either")

	sent := 0
	r.restart("a")
	r.watch = func(n *rigNode, _ step, w Work) {
		for _, request := range w.Requests {
			if m, ok := request.Message.(*proto.AppendEntries); ok && request.To == "a" {
				sent += m.Entries.Len()
			}
		}
	}
	r.pass(10 * beat)
	require.Equal(t, r.core("b").log.last(), r.core("a").log.last())
	require.LessOrEqual(t, sent, 3)
}

// A follower that exceeds the usual timeout gets a longer one and smaller batches, until it acknowledges faster.
func TestSlowFollowerGetsMorePatience(t *testing.T) {
	r := leading(t, at{log: "1 1", term: 2})
	r.settle()
	r.core("b").settings.MaxBatchBytes = 1000
	c := r.core("b")
	p := c.peer("a")
	stuck := func() time.Duration { // until a new stream is asked for
		began := r.now
		for streams := 0; streams == 0; r.now += beat {
			r.watch = func(_ *rigNode, _ step, w Work) {
				for _, id := range w.Resets {
					if id == "a" {
						streams++
					}
				}
			}
			for _, id := range []proto.NodeID{"a", "c"} {
				r.do("b", heartbeatAnswered(id, c.currentTerm, &proto.HeartbeatResponse{Term: c.currentTerm, Incarnation: r.node(id).incarnation}, nil))
			}
			r.acknowledge("b", "c", c.log.last())
			require.Less(t, r.now, began+time.Minute)
		}
		return r.now - began
	}
	first := stuck()
	require.InDelta(t, 2*wait, first, float64(2*beat))
	require.Contains(t, r.trouble("b", "a"), "were not acknowledged for")
	require.Equal(t, 250, c.batchBytes(p))
	require.Equal(t, 2*wait+2*time.Second, c.ackTimeout(p, 512<<10), "half as fast a link")
	second := stuck()
	require.InDelta(t, 2*wait, second, float64(2*beat), "what is small does not wait for longer")
	require.Equal(t, 1000/16, c.batchBytes(p))
	p.slow = 4

	// It acknowledges fast: once for each step back.
	for n := 4; n > 0; n-- {
		require.Equal(t, n, p.slow)
		r.propose("b", fmt.Sprint("x", n))
		r.do("b")
		r.acknowledge("b", "a", c.log.last())
	}
	require.Zero(t, p.slow)
	require.Empty(t, r.trouble("b", "a"))
}

// Entries that a full stream had no room for are sent once it has room. Those already in the stream are kept.
func TestFullStreamHoldsBackOnly(t *testing.T) {
	r := leading(t, at{log: "1 1", term: 2})
	r.settle()
	r.core("b").settings.MaxBatchBytes = 1
	c := r.core("b")
	p := c.peer("a")
	r.acknowledge("b", "a", c.log.last())
	r.do("b")
	r.acknowledge("b", "a", c.log.last()) // the message that announced the commit index
	for i := range 4 {
		r.propose("b", fmt.Sprint(i))
	}
	r.do("b")
	last := c.log.last()
	require.Len(t, p.inflight, 4)
	mail[*proto.AppendEntries](r, "b", "a")

	r.do("b", AppendUnsent{"a", c.currentTerm - 1, last - 2})
	require.Len(t, p.inflight, 4, "that was another leadership's")
	r.do("b", AppendUnsent{"a", c.currentTerm, last - 2}, AppendUnsent{"a", c.currentTerm, last - 1})
	require.Len(t, p.inflight, 2)
	require.Equal(t, p.inflight[0].bytes+p.inflight[1].bytes, p.bytes, "what was not sent takes no room of the window")
	require.Equal(t, last-1, p.next)
	require.False(t, p.probing)
	require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"), "there is no room yet")
	r.acknowledge("b", "a", last-3)
	sent := mail[*proto.AppendEntries](r, "b", "a")
	require.Len(t, sent, 2, "now there is")
	require.Equal(t, last-2, sent[0].PrevLogIndex)
	require.Equal(t, last-1, sent[1].PrevLogIndex)
	require.Len(t, p.inflight, 3)
}

// A peer that repeatedly addresses another disk is logged once a minute.
func TestTurningAwayIsLoggedOnceAMinute(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", at{log: "1", term: 2})
	lines := func() (n int) {
		for _, note := range r.node("b").notes {
			if note.Action == "turn peer away" {
				n++
			}
		}
		return n
	}
	for range 1200 { // two minutes of heartbeats by c, and of pre-votes by a process that knows another b
		r.now += beat
		r.askHeartbeat("c", "b", proto.Heartbeat{Term: 2})
		r.ask("c", "b", &proto.VoteRequest{Header: proto.Header{Disk: 7}, Term: 3, LastLogIndex: 1, LastLogTerm: 1, PreVote: true})
	}
	require.Equal(t, 2, lines())
	require.Equal(t, uint64(1200), r.node("b").driver.status(r.now).Refused)
}

// Replies do not pile up without bound while the disk hangs.
func TestParkedRepliesAreBounded(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", at{log: "1", term: 2})
	r.stall("b")
	r.ask("c", "b", &proto.Heartbeat{Term: 3}) // the write of term 3 hangs
	d := r.node("b").driver
	d.verify = false // the checks would dominate the run time
	for range proto.MaxWindow {
		r.ask("c", "b", &proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1})
	}
	require.Len(t, d.appendReplies, proto.MaxWindow, "all that the largest window allows")
	for range 2 * maxHeldReplies {
		r.ask("c", "b", &proto.Heartbeat{Term: 3})
		r.ask("c", "b", &proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1})
	}
	require.Len(t, d.replies, maxHeldReplies)
	require.Len(t, d.appendReplies, proto.MaxWindow)
}

// peerTrouble returns what a leader's status says about a peer.
func (r *rig) trouble(leader, peer proto.NodeID) string {
	for _, p := range r.node(leader).driver.status(r.now).Peers {
		if p.ID == peer {
			return p.Trouble
		}
	}
	return "it is no peer"
}

// Entries that accumulate while a disk hangs are written in bounded pieces.
func TestWritesAreBounded(t *testing.T) {
	r := newCluster(t, "a b c")
	r.queue = 1 << 30
	r.restart("a")
	r.elect("a")
	r.stall("a")
	r.propose("a", "x")
	last := r.core("a").log.last() + 2*maxWriteRuns + 100
	for r.core("a").log.last() < last { // a run each
		index := r.core("a").log.last() + 1
		r.core("a").log.appendRun(proto.EntryRun{Term: r.core("a").currentTerm, First: index, Count: 1, Body: proto.AppendEntry(nil, proto.EntryCommand, nil)})
	}
	writes := 0
	r.node("a").driver.verify = false // which would copy it all for each step
	for r.node("a").saving != nil {
		require.LessOrEqual(t, len(proto.RunsOf(r.node("a").saving.Entries)), maxWriteRuns)
		require.LessOrEqual(t, r.node("a").saving.Commit, proto.LastIndex(r.node("a").saving.Entries))
		r.finishWrite("a")
		writes++
	}
	require.Equal(t, 3+1, writes, "the first was under way with what was there then")
	require.Equal(t, last, r.core("a").log.durable)
	require.Equal(t, last, loaded(r.node("a").storage).Last)
}

// A candidate's own vote may be durable before its whole log, if that does not fit into one write. Its requests
// wait for the rest.
func TestCandidacyWaitsForTheWholeLog(t *testing.T) {
	r := follower(t, at{log: "1 1", term: 2})
	r.stall("b")
	r.timeOut("b")
	r.node("b").driver.verify = false // which would copy it all for each step
	for range maxWriteRuns + 2 {      // a run each
		r.core("b").log.appendRun(proto.EntryRun{Term: 1, First: r.core("b").log.last() + 1, Count: 1, Body: proto.AppendEntry(nil, proto.EntryCommand, nil)})
	}
	r.grant("b")
	require.Equal(t, proto.Candidate, r.core("b").role)
	r.take("b", "c")
	for r.core("b").durableChange < r.core("b").candidacy {
		r.finishWrite("b")
	}
	require.Empty(t, mail[*proto.VoteRequest](r, "b", "c"))
	for r.node("b").saving != nil {
		r.finishWrite("b")
	}
	require.Len(t, mail[*proto.VoteRequest](r, "b", "c"), 1)
}

// A leader whose own disk is slow holds its callers back, though its followers
// commit and everything is applied.
func TestLeadersSlowDiskHoldsBackProposals(t *testing.T) {
	r := newCluster(t, "a b c")
	r.queue = 1000
	r.restart("a")
	r.elect("a")
	r.stall("a")
	r.propose("a", strings.Repeat("x", 2000))
	r.settle()
	require.Contains(t, r.node("a").machine.commands, strings.Repeat("x", 2000))
	require.LessOrEqual(t, r.node("a").driver.ProposalRoom(), 0)
	r.resume("a")
	require.Positive(t, r.node("a").driver.ProposalRoom())
}

// Proposals that a leader has lost do not count once it leads again, because they will never be applied.
func TestLostProposalsTakeNoRoomOfTheNextLeadership(t *testing.T) {
	r := newCluster(t, "a b c")
	r.queue = 10_000
	r.restart("a")
	r.elect("a")
	r.settle()
	require.Equal(t, r.queue, r.node("a").driver.ProposalRoom())
	r.isolate("a")
	for range 10 {
		r.propose("a", strings.Repeat("x", 100))
	}
	r.do("a")
	require.Less(t, r.node("a").driver.ProposalRoom(), r.queue-1000)
	r.elect("b")
	r.heal()
	r.passUntil(time.Minute, "what only a has to be gone", func() bool { return r.core("a").log.last() == r.core("b").log.last() })
	require.Equal(t, proto.Follower, r.core("a").role)
	r.elect("a")
	require.Less(t, r.core("a").log.last(), proto.Index(10), "their places are not taken again")
	require.Equal(t, r.queue, r.node("a").driver.ProposalRoom())
}

// Entries that are not in memory: how they are read, and what happens meanwhile.

// forgetful returns a rig in which a leads b and c, and nothing durable stays in
// memory.
func forgetful(t *testing.T) *rig {
	r := newRig(t, "a b c")
	r.cache = 1
	r.tune = func(s *Settings) { s.MaxBatchBytes = 100 }
	for _, id := range r.ids {
		r.start(id)
	}
	r.elect("a")
	return r
}

func (r *rig) proposeMany(id proto.NodeID, n int, what string) []*outcome {
	var outcomes []*outcome
	for i := range n {
		outcomes = append(outcomes, r.propose(id, fmt.Sprintf("%s %d", what, i))...)
		r.settle()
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
	r := forgetful(t)
	r.isolate("c")
	r.node("a").unread = true
	requireSuccess(t, r.proposeMany("a", 40, "while c is away"))
	r.pass(10 * beat)
	require.Empty(t, r.node("a").reads, "nothing is read for an unreachable follower")
	r.heal()
	r.pass(5 * beat)
	require.Len(t, r.node("a").reads, 1, "one read for a follower at a time")
	behind := r.core("c").log.last()
	require.Less(t, behind, proto.Index(10))
	for i := range 10 {
		requireSuccess(t, r.proposeMany("a", 1, fmt.Sprint("meanwhile ", i)))
		r.pass(wait)
		require.Equal(t, proto.NodeID("a"), r.leader())
		require.Less(t, r.now-r.core("c").leaderContact, 2*beat, "heartbeats flow")
		require.Len(t, r.node("a").reads, 1)
	}
	require.Equal(t, behind, r.core("c").log.last())
	reads := 0
	r.watch = func(_ *rigNode, _ step, w Work) { reads += len(w.Reads) }
	r.node("a").unread = false
	r.pass(beat)
	require.Greater(t, reads, 5, "it takes several reads")
	r.requireEqual()
}

// A node that comes back with more than fits into memory applies all of it, in
// order: the rig compares.
func TestRestartedNodeAppliesWhatIsNotInMemory(t *testing.T) {
	r := forgetful(t)
	requireSuccess(t, r.proposeMany("a", 40, "x"))
	for _, id := range r.ids {
		r.crash(id)
	}
	for _, id := range r.ids {
		r.restart(id)
	}
	require.Equal(t, proto.Index(1), r.node("b").task.First)
	require.Equal(t, r.core("b").commitIndex, r.node("b").task.Last, "one task for all that is to be read")
	r.passUntil(5*wait, "a leader", func() bool { return r.leader() != "" })
	r.pass(wait)
	require.Len(t, r.node("b").machine.commands, 40)
	r.requireEqual()
}

// The bound holds whenever everything is durable.
func TestLogCacheIsBounded(t *testing.T) {
	r := newRig(t, "a b c")
	r.cache = 500
	most := 0
	r.watch = func(n *rigNode, _ step, _ Work) {
		log := &n.driver.core.log
		most = max(most, log.cachedBytes)
		require.True(t, log.cachedBytes <= r.cache || log.runs[0].Last() > log.durable, "%d bytes in memory", log.cachedBytes)
	}
	for _, id := range r.ids {
		r.start(id)
	}
	r.elect("a")
	requireSuccess(t, r.proposeMany("a", 50, "x"))
	require.Positive(t, r.core("a").log.cachedBytes, "what fits stays in memory")
	require.Greater(t, most, 400)
	r.requireEqual()
}

// What is not on disk cannot be read back: it stays in memory.
func TestOnlyDurableEntriesLeaveTheMemory(t *testing.T) {
	r := forgetful(t)
	durable := r.core("a").log.last()
	require.Equal(t, durable+1, r.core("a").log.cachedFrom())
	r.stall("a")
	requireSuccess(t, r.proposeMany("a", 10, "x")) // b and c have them on disk
	require.Equal(t, durable+1, r.core("a").log.cachedFrom())
	require.Equal(t, durable+10, r.core("a").log.last())
	r.resume("a")
	require.Equal(t, durable+11, r.core("a").log.cachedFrom())
	r.requireEqual()
}

// reader returns a rig in which the leader b has a read out for the puppet a,
// whose log agrees with b's in the first entry. None of b's log is in memory,
// but for its no-op, entry 6 of term 3.
func reader(t *testing.T) (*rig, LogRead) {
	r := follower(t, at{log: "1 1 1 2 2", term: 2, cold: true})
	r.node("b").unread = true
	r.crown("b")
	r.finishWrite("b")
	r.take("b", "a")
	r.take("b", "c")
	r.reject("b", "a", 5, 1, 1)
	probe := mail[*proto.AppendEntries](r, "b", "a")
	require.Len(t, probe, 1)
	require.Zero(t, probe[0].Entries.Len(), "nothing is read for a probe")
	require.Equal(t, proto.Index(1), probe[0].PrevLogIndex)
	r.acknowledge("b", "a", 1)
	require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"))
	require.Equal(t, []LogRead{{"a", 3, 2, 5, 1 << 20}}, r.node("b").reads)
	return r, r.node("b").reads[0]
}

func TestWhatWasReadIsSent(t *testing.T) {
	r, _ := reader(t)
	r.propose("b", "x")
	require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"), "entries keep their order")
	r.read("b")
	sent := mail[*proto.AppendEntries](r, "b", "a")
	require.Len(t, sent, 2)
	require.Equal(t, proto.Index(1), sent[0].PrevLogIndex)
	require.Equal(t, proto.Term(1), sent[0].PrevLogTerm)
	require.Equal(t, "1 1 2 2", termsOf(sent[0].Entries))
	require.Equal(t, proto.Index(5), sent[1].PrevLogIndex)
	require.Equal(t, "3 3", termsOf(sent[1].Entries), "what is in memory follows at once")
	require.Equal(t, proto.Index(8), r.core("b").peer("a").next)
	require.Equal(t, sent[0].Entries.Size()+sent[1].Entries.Size(), r.core("b").peer("a").bytes)
}

// The result of an outdated read is ignored.
func TestStaleReadIsIgnored(t *testing.T) {
	t.Run("another place", func(t *testing.T) {
		r, _ := reader(t)
		r.do("b", AppendLost{"a", 3, nil})
		r.read("b")
		require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"), "it is probed anew, after a pause")
		r.now += beat
		r.do("b")
		require.Len(t, mail[*proto.AppendEntries](r, "b", "a"), 1)
		r.acknowledge("b", "a", 3)
		require.Len(t, r.node("b").reads, 1)
		require.Equal(t, proto.Index(4), r.node("b").reads[0].First)
		r.acknowledge("b", "a", 4) // from an answer that was under way
		r.read("b")
		require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"))
		require.Equal(t, proto.Index(5), r.node("b").reads[0].First, "and read again from where it stands")
		r.read("b")
		require.Equal(t, "2", termsOf(mail[*proto.AppendEntries](r, "b", "a")[0].Entries))
	})
	t.Run("another term", func(t *testing.T) {
		r, old := reader(t)
		require.True(t, r.askHeartbeat("c", "b", proto.Heartbeat{Term: 4}).Term == 4)
		r.now += 2 * wait
		r.crown("b")
		require.Equal(t, proto.Term(5), r.core("b").currentTerm)
		r.take("b", "a")
		r.reject("b", "a", 6, 1, 1)
		r.take("b", "a")
		r.acknowledge("b", "a", 1)
		require.Len(t, r.node("b").reads, 2)
		entries, err := r.node("b").Entries(old.First, old.Last, old.MaxBytes)
		require.NoError(t, err)
		for _, event := range []EntriesRead{{old, entries, nil}, {old, proto.Entries{}, errors.New("of another log")}} {
			r.do("b", event)
			require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"))
			require.True(t, r.core("b").peer("a").reading)
			require.True(t, r.up("b"))
		}
	})
	t.Run("another disk", func(t *testing.T) {
		r, _ := reader(t)
		r.do("b", heartbeatAnswered("a", 3, &proto.HeartbeatResponse{Term: 3, Incarnation: 0xbad}, nil))
		r.read("b")
		require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"))
	})
}

// The leader of a later term may replace entries while they are read. The read then finds other entries, or none.
func TestLogIsTruncatedWhileAReadIsOut(t *testing.T) {
	for _, late := range []bool{false, true} {
		r, _ := reader(t)
		if late {
			r.askAppend("c", "b", proto.AppendEntries{Term: 4, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entry(2, 4)})
			require.Equal(t, "1 4", r.saved("b"))
		} else {
			r.stall("b")
			r.ask("c", "b", &proto.AppendEntries{Term: 4, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entry(2, 4)})
		}
		r.read("b")
		require.True(t, r.up("b"))
		require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"))
		r.resume("b")
		require.Equal(t, "1 4", r.terms("b"))
	}
}

var errReadInRig = errors.New("input/output error")

// L8: a failed read stops the node with the reason, and no malformed message leaves.
func TestL8FailedReadStopsTheLeader(t *testing.T) {
	other := entry(2, 1)
	for words, result := range map[string]EntriesRead{
		"input/output error":    {Err: errReadInRig},
		"nothing was read":      {},
		"entries 3 to 3":        {Entries: entry(3, 1)},
		"of term 2":             {Entries: entry(2, 2)},
		"entries 3 to 3 of ter": {Entries: proto.EntriesOfRuns(append(proto.RunsOf(other), proto.RunsOf(entry(3, 2))...))},
		"entries 4 to 4 of ter": {Entries: proto.EntriesOfRuns(append(proto.RunsOf(other), proto.RunsOf(entry(4, 2))...))},
		"entries 6 to 6":        {Entries: r6(t)},
	} {
		r, out := reader(t)
		result.LogRead = out
		r.do("b", result)
		require.False(t, r.up("b"), words)
		require.ErrorContains(t, r.node("b").failure, "node b cannot read entries 2 to 5 of its log: ")
		require.ErrorContains(t, r.node("b").failure, words)
		require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"))
	}
	r, _ := reader(t)
	r.node("b").readErr = errReadInRig
	r.read("b")
	require.ErrorIs(t, r.node("b").failure, errReadInRig)
}

// tooManyEntries returns more of the log of withPendingRead than was asked for.
func r6(t *testing.T) proto.Entries {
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
		r.startAt("b", at{log: "1 2 2", term: 2, commit: 2, cold: true})
		change(r.node("b"))
		r.apply("b")
		require.False(t, r.up("b"))
		require.ErrorContains(t, r.node("b").failure, "of the log cannot be read to apply them")
		require.ErrorContains(t, r.node("b").failure, words)
	}
}

// A log may be compacted while a read is pending. The node keeps running, and pauses before it reads again.
func TestReadOfWhatIsCompactedIsTriedAgainLater(t *testing.T) {
	r, _ := reader(t)
	r.node("b").readErr = fmt.Errorf("%w: gone", proto.ErrCompacted)
	r.read("b")
	require.True(t, r.up("b"))
	require.Empty(t, r.node("b").reads)
	require.Contains(t, r.node("b").driver.status(r.now).Peers[0].Trouble, "compacted: gone")
	r.now += beat
	r.do("b")
	require.Len(t, r.node("b").reads, 1)
	r.node("b").readErr = nil
	r.read("b")
	require.Len(t, mail[*proto.AppendEntries](r, "b", "a"), 1+1, "what was read, and the no-op")
}

// A storage whose log was compacted, and whose log ends there.
func TestLogOfNothingButWhatIsCompacted(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", at{log: "1 1 2", term: 2, commit: 3, compacted: 3})
	status := r.node("b").driver.status(r.now)
	require.Zero(t, status.FirstIndex)
	require.Equal(t, proto.Index(3), status.LastIndex)
	require.True(t, r.askVote("a", "b", proto.VoteRequest{Term: 3, LastLogIndex: 3, LastLogTerm: 2}).VoteGranted)
	require.True(t, r.askAppend("a", "b", proto.AppendEntries{Term: 3, PrevLogIndex: 3, PrevLogTerm: 2, Entries: entry(4, 3), LeaderCommit: 4}).Success)
	r.settle()
	require.Equal(t, []string{"2@1", "3@2", "4@3"}, r.node("b").machine.commands)
	require.Equal(t, proto.Index(4), r.node("b").driver.status(r.now).FirstIndex)
}

// F5: the memory of evicted entries is freed, whatever their sizes.
func TestF5EvictedEntriesAreFree(t *testing.T) {
	const bound = 1 << 20
	total := testenv.Size(12<<20, 64<<20)
	for _, size := range []int{100, 10_000, 3 << 20} {
		var l raftLog
		given := proto.Entries{}
		before := testenv.HeapBytes()
		for written := 0; written < total; written += size {
			l.appendRun(proto.EntryRun{Term: 1, First: l.last() + 1, Count: 1, Body: proto.AppendEntry(nil, proto.EntryCommand, make([]byte, size))})
			if l.last() == 1 {
				given = l.from(1, 1)
			}
			l.nextWrite()
			l.written()
			l.evict(bound, l.last())
		}
		require.LessOrEqual(t, testenv.HeapBytes()-before, 4*bound, "of %d bytes in entries of %d", total, size)
		require.Equal(t, 1, given.Len())
		runtime.KeepAlive(&l)
	}
}

// F5: unapplied entries stay in memory unless the state machine is far behind.
func TestF5UnappliedEntriesStayForAWhile(t *testing.T) {
	const bound, size = 1 << 10, 100
	var l raftLog
	for l.cachedBytes <= unappliedCaches*bound-size {
		l.appendRun(proto.EntryRun{Term: 1, First: l.last() + 1, Count: 1, Body: proto.AppendEntry(nil, proto.EntryCommand, make([]byte, size))})
		l.nextWrite()
		l.written()
		l.evict(bound, 3)
		require.True(t, l.cachedBytes <= bound || l.cachedFrom() <= 4, "from %d on", l.cachedFrom())
	}
	require.Equal(t, proto.Index(4), l.cachedFrom())
	for range 100 {
		l.appendRun(proto.EntryRun{Term: 1, First: l.last() + 1, Count: 1, Body: proto.AppendEntry(nil, proto.EntryCommand, make([]byte, size))})
		l.nextWrite()
		l.written()
		l.evict(bound, 3)
		require.Less(t, l.cachedBytes, (unappliedCaches+1)*bound)
	}
	l.evict(bound, l.last())
	require.LessOrEqual(t, l.cachedBytes, bound)
}

// An inconsistent storage state is refused.
func TestStorageStateIsChecked(t *testing.T) {
	good := proto.StorageState{HardState: proto.HardState{Term: 3}, Commit: 5, Compacted: proto.EntryID{Index: 4, Term: 2}, Last: 7, Terms: []proto.TermStart{{First: 5, Term: 2}, {First: 6, Term: 3}}}
	require.NoError(t, proto.CheckStorageState(good))
	require.NoError(t, proto.CheckStorageState(proto.StorageState{}))
	require.NoError(t, proto.CheckStorageState(proto.StorageState{HardState: proto.HardState{Term: 3}, Commit: 4, Compacted: proto.EntryID{Index: 4, Term: 2}, Last: 4}))
	for name, change := range map[string]func(s *proto.StorageState){
		"commit index beyond the log":      func(s *proto.StorageState) { s.Commit = 8 },
		"commit index before the log":      func(s *proto.StorageState) { s.Commit = 3 },
		"log of a later term":              func(s *proto.StorageState) { s.HardState.Term = 2 },
		"no terms":                         func(s *proto.StorageState) { s.Terms = nil },
		"terms that start late":            func(s *proto.StorageState) { s.Terms[0].First = 6; s.Terms[1].First = 7 },
		"terms that start early":           func(s *proto.StorageState) { s.Terms[0].First = 4 },
		"a term twice":                     func(s *proto.StorageState) { s.Terms[1].Term = 2 },
		"a term that falls":                func(s *proto.StorageState) { s.Terms[0].Term = 1 },
		"two terms at one index":           func(s *proto.StorageState) { s.Terms[1].First = 5 },
		"a term behind the end":            func(s *proto.StorageState) { s.Terms[1].First = 8 },
		"an end before what was compacted": func(s *proto.StorageState) { s.Last, s.Commit, s.Terms = 3, 3, nil },
	} {
		state := good
		state.Terms = []proto.TermStart{{First: 5, Term: 2}, {First: 6, Term: 3}}
		change(&state)
		require.Error(t, proto.CheckStorageState(state), name)
	}
}

// Entries that are applied before they are durable here come from memory.
func TestEntriesAreAppliedBeforeTheyAreDurable(t *testing.T) {
	r := forgetful(t)
	r.stall("a")
	r.node("a").readErr = errReadInRig
	o := r.propose("a", strings.Repeat("x", 200))
	r.settle()
	requireSuccess(t, o)
	require.Less(t, r.core("a").log.durable, r.core("a").log.last())
}

// What a follower's driver allocates for a batch of entries does not depend on how many
// there are, from the message until its acknowledgement may leave.
func TestFollowerAllocatesForBatchesOnly(t *testing.T) {
	allocations := func(count int) float64 {
		r := follower(t, at{log: "1 1 2", term: 2, commit: 1})
		d, incarnation := r.node("b").driver, r.nodes["a"].incarnation
		d.verify = false
		last := d.core.log.last()
		runs := testenv.Size(50, 200)
		var messages [][]byte
		for i := range runs + 1 { // one more is made
			first := last + 1 + proto.Index(i*count)
			var entries []proto.LogEntry
			for j := range count {
				entries = append(entries, proto.LogEntry{Term: 2, Index: first + proto.Index(j), Kind: proto.EntryCommand, Data: []byte("command")})
			}
			header := proto.Header{Fingerprint: d.core.settings.Fingerprint, From: "a", To: "b", Incarnation: incarnation}
			messages = append(messages, testenv.Encode(t, &proto.AppendEntries{
				Header: header, Term: 2, PrevLogIndex: first - 1, PrevLogTerm: 2, LeaderCommit: first - 1, Entries: proto.MakeEntries(entries...),
			}))
		}
		acknowledged := proto.Index(0)
		now, events := r.now, make([]Event, 1)
		respond := func(response proto.PeerResponse, err error) {
			require.NoError(t, err)
			acknowledged = response.(*proto.AppendResponse).Match
		}
		return testenv.AllocsPerRun(runs, func() {
			m := new(proto.AppendEntries)
			if err := m.UnmarshalBinary(messages[0]); err != nil {
				t.Error(err)
			}
			messages = messages[1:]
			now += time.Millisecond
			events[0] = RequestReceived{m, respond}
			d.Advance(now, events, nil)
			events[0] = SaveDone{}
			w := d.Advance(now, events, nil)
			for _, reply := range w.Replies {
				reply.send()
			}
			if acknowledged != m.PrevLogIndex+proto.Index(count) {
				t.Error("not acknowledged")
			}
		})
	}
	few, many := allocations(2), allocations(2000)
	t.Logf("%v allocations for 2 entries, %v for 2000", few, many)
	require.InDelta(t, few, many, 0.5)
	require.Less(t, max(few, many), 7.0, "and connection and disk need some more")
}
