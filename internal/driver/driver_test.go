package driver

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// The late end of a write says nothing about what has replaced its entries.
func TestLateWriteDoesNotAcknowledgeWhatReplacedIt(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", nodeState{log: "1", term: 2})
	r.stall("b")
	send := func(from proto.NodeID, term proto.Term, entries proto.Entries) *pendingResponse {
		return r.ask(from, "b", &proto.AppendEntries{Term: term, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entries})
	}
	send("a", 2, r.tail("1 2 2", 2))
	third := send("c", 3, entry(2, 3))
	r.finishWrite("b") // of 2@2 and 3@2
	require.Equal(t, proto.Index(1), r.core("b").Log().Durable())
	require.False(t, third.done)
	fourth := send("a", 4, entry(2, 2)) // a leads again, and has 2@2 still
	require.Equal(t, "1 2", r.terms("b"))
	r.finishWrite("b") // of 2@3, and term 3
	require.Equal(t, proto.Index(1), r.core("b").Log().Durable())
	require.False(t, fourth.done)
	r.finishWrite("b")
	require.Equal(t, proto.Index(2), answerOf[*proto.AppendResponse](r, fourth).Match)
	require.False(t, answerOf[*proto.AppendResponse](r, third).Success, "it was another leader's")
	require.Equal(t, "1 2", r.saved("b"))
}

// A vote request that waits for the disk does not outlive its candidacy.
func TestVoteRequestDoesNotOutliveItsCandidacy(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	r.stall("b")
	r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 1, Entries: entry(3, 2)})
	r.now += electionTimeout / 2
	r.timeOut("b")
	r.grant("b")
	require.Equal(t, proto.Candidate, r.core("b").Role())
	r.take("b", "c")
	r.ask("c", "b", &proto.AppendEntries{Term: 3, PrevLogIndex: 2, PrevLogTerm: 1, Entries: entry(3, 3)})
	r.resume("b")
	require.Empty(t, takeSent[*proto.VoteRequest](r, "b", "c"))
	require.Equal(t, "1 1 3", r.saved("b"))
}

// Proposals wait in their queue while too much is not applied.
func TestUnappliedEntriesHoldBackProposals(t *testing.T) {
	r := newRig(t, "a")
	r.maxUnappliedBytes = 200
	r.start("a")
	r.drain()
	r.node("a").slow = true
	require.Positive(t, r.node("a").driver.ProposalCapacity())
	r.propose("a", strings.Repeat("x", 300))
	r.drain()
	require.LessOrEqual(t, r.node("a").driver.ProposalCapacity(), 0)
	r.node("a").slow = false
	r.drain()
	require.Positive(t, r.node("a").driver.ProposalCapacity())
	r.propose("a")
	require.Equal(t, proto.Index(3), r.core("a").Log().Last(), "an empty batch is nothing")
}

// Answers to entries come in the order of the entries; heartbeats pass them.
func TestAppendAnswersKeepTheirOrder(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	r.stall("b")
	first := r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 1, Entries: entry(3, 2)})
	second := r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 9, PrevLogTerm: 2})
	require.True(t, r.ask("a", "b", &proto.Heartbeat{Term: 2, NoLease: true}).done, "which waits for no disk")
	require.False(t, first.done)
	require.False(t, second.done, "though it promises nothing that is not durable")
	r.resume("b")
	require.True(t, first.done)
	require.False(t, answerOf[*proto.AppendResponse](r, second).Success)
}

// Replies do not pile up without bound while the disk hangs.
func TestHeldRepliesAreBounded(t *testing.T) {
	r := following(t, nodeState{log: "1", term: 2})
	r.stall("b")
	r.ask("c", "b", &proto.Heartbeat{Term: 3}) // the write of term 3 hangs
	refusals := func(times int, request proto.PeerRequest) (count int) {
		r.fillHeader("c", "b", request)
		var event core.Event = &core.RequestReceived{Request: request, Respond: func(_ proto.PeerResponse, err error) {
			require.Error(t, err)
			count++
		}}
		r.do("b", slices.Repeat([]core.Event{event}, times)...)
		return count
	}
	require.Equal(t, 5, refusals(proto.MaxWindow+5, &proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1}), "the largest window fits")
	require.Equal(t, 5, refusals(core.MaxHeldReplies+5, &proto.Heartbeat{Term: 3}))
}

// withBacklogOfRuns returns a rig whose follower b has got many entries, each in a run of its own, while its disk hangs.
func withBacklogOfRuns(t *testing.T, count int) *rig {
	r := following(t, nodeState{log: "1 1", term: 2})
	r.stall("b")
	var runs []proto.EntryRun
	for i := range proto.Index(count) {
		runs = append(runs, proto.EntryRun{Term: 2, First: 3 + i, Count: 1, Body: proto.AppendEntry(nil, proto.EntryNoop, nil)}.WithChecksum())
	}
	r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 1, Entries: proto.EntriesOfRuns(runs), LeaderCommit: proto.Index(count)})
	return r
}

// Entries that accumulate while a disk hangs are written in bounded pieces.
func TestWritesAreBounded(t *testing.T) {
	t.Parallel()
	r := withBacklogOfRuns(t, raftlog.MaxWriteRuns+100)
	b := r.node("b")
	for range 2 {
		require.LessOrEqual(t, len(proto.RunsOf(b.saving.Entries)), raftlog.MaxWriteRuns)
		require.LessOrEqual(t, b.saving.Commit, proto.LastIndex(b.saving.Entries))
		r.finishWrite("b")
	}
	require.Equal(t, r.core("b").Log().Last(), loaded(b.storage).Last)
}

// A candidate's own vote may be durable before its whole log, if that does not fit into one write. Its requests
// wait for the rest.
func TestCandidacyWaitsForTheWholeLog(t *testing.T) {
	t.Parallel()
	r := withBacklogOfRuns(t, 2*raftlog.MaxWriteRuns+2)
	r.timeOut("b")
	r.grant("b")
	r.take("b", "c")
	for r.hardState("b").VotedFor != "b" {
		r.finishWrite("b")
	}
	require.Empty(t, takeSent[*proto.VoteRequest](r, "b", "c"))
	r.finishWrite("b")
	require.Len(t, takeSent[*proto.VoteRequest](r, "b", "c"), 1)
}

// A leader whose own disk is slow holds its callers back, though its followers
// commit and everything is applied.
func TestLeadersSlowDiskHoldsBackProposals(t *testing.T) {
	r := newCluster(t, "a b c")
	r.maxUnappliedBytes = 1000
	r.restart("a")
	r.elect("a")
	r.stall("a")
	r.propose("a", strings.Repeat("x", 2000))
	r.drain()
	require.Contains(t, r.node("a").machine.commands, strings.Repeat("x", 2000))
	require.LessOrEqual(t, r.node("a").driver.ProposalCapacity(), 0)
	r.resume("a")
	require.Positive(t, r.node("a").driver.ProposalCapacity())
}

// Proposals that a leader has lost do not count once it leads again, because they will never be applied.
func TestLostProposalsTakeNoRoomOfTheNextLeadership(t *testing.T) {
	r := newCluster(t, "a b c")
	r.maxUnappliedBytes = 10_000
	r.restart("a")
	r.elect("a")
	r.drain()
	require.Equal(t, r.maxUnappliedBytes, r.node("a").driver.ProposalCapacity())
	r.isolate("a")
	for range 10 {
		r.propose("a", strings.Repeat("x", 100))
	}
	r.do("a")
	require.Less(t, r.node("a").driver.ProposalCapacity(), r.maxUnappliedBytes-1000)
	r.elect("b")
	r.heal()
	r.passUntil(time.Minute, "what only a has to be gone", func() bool { return r.core("a").Log().Last() == r.core("b").Log().Last() })
	require.Equal(t, proto.Follower, r.core("a").Role())
	r.elect("a")
	require.Less(t, r.core("a").Log().Last(), proto.Index(10), "their places are not taken again")
	require.Equal(t, r.maxUnappliedBytes, r.node("a").driver.ProposalCapacity())
}
