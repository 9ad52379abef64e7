package core

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/vfs"
)

// The rules of Resolve, one by one: a log of which entries 1 to 3 are compacted, 4 to 6 are
// committed and 7 is not.
func TestResolveTellsWhatTheLogTells(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("a", at{log: "1 1 2 2 4 4 4", term: 4, commit: 6, compacted: 3})
	const committed, never, forgotten, open = "committed", "never", "forgotten", "open"
	for id, want := range map[proto.EntryID]string{
		{Index: 4, Term: 2}: committed, {Index: 5, Term: 4}: committed, {Index: 6, Term: 4}: committed,
		{Index: 4, Term: 1}: never, {Index: 4, Term: 3}: never, {Index: 5, Term: 2}: never, {Index: 6, Term: 5}: never,
		{Index: 7, Term: 3}: never, {Index: 9, Term: 2}: never, // behind a committed entry of a later term
		{Index: 7, Term: 4}: open, {Index: 7, Term: 5}: open, {Index: 9, Term: 4}: open,
		{Index: 3, Term: 2}: committed, // the last of what is compacted is known
		{Index: 3, Term: 1}: never,
		{Index: 2, Term: 1}: forgotten, {Index: 2, Term: 2}: forgotten, {Index: 1, Term: 1}: forgotten,
		{Index: 2, Term: 3}: never, {Index: 1, Term: 4}: never, // before a committed entry of an earlier term
	} {
		ended, at := open, proto.Index(0)
		wait := &Resolution{EntryID: id, Done: func(index proto.Index, err error) {
			require.Equal(t, open, ended, "it ends once")
			switch at = index; {
			case err != nil:
				require.ErrorIs(t, err, proto.ErrCompacted)
				ended = forgotten
			case index > 0:
				ended = committed
			default:
				ended = never
			}
		}}
		r.do("a", ResolveRequested{wait})
		require.Equal(t, want, ended, "entry %d of term %d", id.Index, id.Term)
		if want == committed {
			require.Equal(t, id.Index, at)
		}
		if want == open {
			require.Len(t, r.node("a").driver.resolutions, 1)
			r.do("a", ResolveCancelled{wait})
		}
		require.Empty(t, r.node("a").driver.resolutions, "nothing is left of a wait")
	}
}

// Waiting callers of Resolve are bounded, and all of them end when the node stops.
func TestResolutionsAreBounded(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("a", at{log: "1 1 2", term: 2, commit: 2})
	var events []Event
	overloaded, stopped := 0, 0
	for range maxResolutions + 10 {
		events = append(events, ResolveRequested{&Resolution{EntryID: proto.EntryID{Index: 3, Term: 2}, Done: func(_ proto.Index, err error) {
			if errors.Is(err, proto.ErrOverloaded) {
				overloaded++
			}
			if errors.Is(err, proto.ErrStopped) {
				stopped++
			}
		}}})
	}
	r.do("a", events...)
	require.Equal(t, 10, overloaded)
	d := r.node("a").driver
	require.Len(t, d.resolutions, maxResolutions)
	d.endResolutions(proto.ErrStopped)
	for _, o := range d.work.Outcomes {
		o.Done(o.Index, o.Err)
	}
	require.Equal(t, maxResolutions, stopped)
	require.Empty(t, d.resolutions)
}

// The step that commits an entry decides the open outcomes.
func TestResolveWaitsForTheCommit(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("a", at{log: "1 1 2", term: 2, commit: 2})
	outcomes := map[proto.Index]proto.Index{}
	wait := func(index proto.Index) {
		r.do("a", ResolveRequested{&Resolution{EntryID: proto.EntryID{Index: index, Term: 2}, Done: func(at proto.Index, err error) {
			require.NoError(t, err)
			outcomes[index] = at
		}}})
	}
	wait(3)
	wait(4)
	wait(8)
	require.Empty(t, outcomes)
	request := &proto.AppendEntries{Term: 3, PrevLogIndex: 3, PrevLogTerm: 2, Entries: entry(4, 3), LeaderCommit: 4}
	r.askAppend("b", "a", *request)
	r.settle()
	require.Equal(t, map[proto.Index]proto.Index{3: 3, 4: 0, 8: 0}, outcomes)
}

// Clusters whose nodes keep their state in files, on disks that lose power.

// inFiles gives every node that was not started yet a disk of its own.
func (r *rig) inFiles() {
	for _, id := range r.ids {
		r.nodes[id].disk = vfs.NewMemory()
	}
}

// open opens the storage on a node's disk, if it has one.
func (n *rigNode) open() {
	if n.disk == nil {
		return
	}
	s, err := openRigStorage(n.disk)
	require.NoError(n.rig.t, err)
	store.SnapshotsOf(s).Options = n.rig.fileOptions()
	n.storage = s
}

// lostPower ends a node whose disk came to the operation at which the power goes,
// and reports whether it did.
func (n *rigNode) lostPower() bool {
	lost := n.disk != nil && n.disk.Crashed()
	if lost {
		n.rig.forget(n.id)
	}
	return lost
}

// cutPower ends a node and loses some or all of what its disk has not synced. The operation under way stops at a
// random point.
func (r *rig) cutPower(id proto.NodeID, random *rand.Rand) {
	n := r.nodes[id]
	if n.driver != nil && n.saving != nil && random.IntN(4) > 0 {
		n.disk.FailAfter(n.disk.Operations() + 1 + random.IntN(3))
		_ = n.storage.Save(*n.saving) // the node never learns the result
	} else if n.driver != nil && random.IntN(4) > 0 {
		n.disk.FailAfter(n.disk.Operations() + 1 + random.IntN(8))
		n.beginSnapshotWork()
	}
	modes := []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter}
	n.disk = n.disk.CrashClone(modes[random.IntN(len(modes))], random.Uint64())
	r.forget(id)
}

// Acknowledged commands survive a power cut of all nodes at the same instant. The cluster elects, replicates and
// loses messages and nodes between repeated cuts.
func TestD16WholeClusterPowerCut(t *testing.T) {
	instants := 1000
	if testenv.Brief() {
		instants = testenv.Size(10, 60)
	}
	for _, names := range []string{"a b c", "a b c d e"} {
		t.Run(fmt.Sprint(len(names)/2+1), func(t *testing.T) {
			t.Parallel()
			const cuts = 10
			for seed := range uint64(instants / cuts) {
				darkWalk(t, seed, names, cuts)
				if t.Failed() {
					t.Fatalf("seed %d", seed)
				}
			}
		})
	}
}

func darkWalk(t *testing.T, seed uint64, names string, cuts int) {
	w := newWalkInFiles(t, seed, names)
	acknowledged := 0
	for range cuts {
		for range 100 + w.random.IntN(400) {
			w.act()
		}
		for _, id := range w.ids {
			w.cutPower(id, w.random)
		}
		w.table = nil
		for _, id := range w.ids {
			w.restart(id)
		}
		w.pass(2 * wait) // usually enough to elect a leader
	}
	w.finish()
	for _, o := range w.proposals {
		if o.ended && o.err == nil {
			acknowledged++
		}
	}
	require.Positive(t, acknowledged, "nothing was ever acknowledged")
}

func newWalkInFiles(t *testing.T, seed uint64, names string) *walk {
	r := newRig(t, names)
	r.inFiles()
	return startWalk(r, seed)
}

// A vote counts once it is on disk. A voter that loses power earlier has not voted, and one that loses it later
// keeps its vote.
func TestE1VoteReplyWaitsForTheDisk(t *testing.T) {
	for operation := 1; operation <= 3; operation++ { // the power fails before the write, before the sync, or after it
		for _, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashTear, vfs.CrashScatter, vfs.CrashKeep, vfs.CrashKill} {
			for seed := range testenv.Size[uint64](2, 20) {
				r := newRig(t, "a b c")
				r.inFiles()
				r.start("b")
				b := r.node("b")
				r.now += 2 * wait
				r.stall("b")
				ask := func(candidate proto.NodeID) *given {
					return r.ask(candidate, "b", &proto.VoteRequest{Term: 6, LastLogIndex: 9, LastLogTerm: 5})
				}
				a := ask("a")
				require.False(t, a.done, "it left before it was durable")
				b.disk.FailAfter(b.disk.Operations() + operation)
				err := b.storage.Save(*b.saving)
				require.Equal(t, operation < 3, err != nil)
				b.disk = b.disk.CrashClone(mode, seed)
				r.forget("b")
				b.boot(true)
				r.now += 2 * wait // it is quiet at first
				b.stalled = false
				c := answerOf[*proto.VoteResponse](r, r.askAndSettle("c", "b", &proto.VoteRequest{Term: 6, LastLogIndex: 9, LastLogTerm: 5}))
				voted := r.hardState("b")
				require.Equal(t, proto.Term(6), voted.Term)
				require.Equal(t, c.VoteGranted, voted.VotedFor == "c")
				if operation == 3 || mode == vfs.CrashKeep && operation == 2 {
					require.False(t, c.VoteGranted, "it voted for a, durably")
				}
			}
		}
	}
}

// askAndDrain sends a request to a node, and runs everything that takes no time.
func (r *rig) askAndSettle(from, to proto.NodeID, request proto.PeerRequest) *given {
	answer := r.ask(from, to, request)
	r.settle()
	return answer
}

// C4: what a sole voter has acknowledged survives a power cut. What was only written may be lost.
func TestC4AcknowledgedMeansOnDisk(t *testing.T) {
	for seed := range testenv.Size[uint64](10, 50) {
		r := newRig(t, "a")
		r.inFiles()
		r.start("a")
		r.settle()
		r.pass(beat)
		acknowledged := r.propose("a", "acknowledged")[0]
		r.settle()
		require.True(t, acknowledged.ended)
		r.stall("a")
		pending := r.propose("a", "pending")[0]
		r.settle()
		require.False(t, pending.ended)
		r.cutPower("a", chance(seed))
		r.restart("a")
		r.pass(beat)
		require.Contains(t, r.node("a").machine.commands, "acknowledged")
	}
}

// The defects of the program that this library descends from. Each comment describes the defect.

// 1: a candidate of an earlier term gets the vote, whatever its log.
func TestSeedDefect01VoteForAnEarlierTermOrAShorterLog(t *testing.T) {
	r := follower(t, at{log: "1 1 3", term: 5, vote: "c"})
	require.False(t, r.askVote("a", "b", proto.VoteRequest{Term: 4, LastLogIndex: 9, LastLogTerm: 4}).VoteGranted)
	require.Equal(t, proto.NodeID("c"), r.core("b").votedFor)
	require.False(t, r.askVote("a", "b", proto.VoteRequest{Term: 6, LastLogIndex: 9, LastLogTerm: 2}).VoteGranted, "a longer log of an earlier term")
	require.Empty(t, r.core("b").votedFor, "a new term: the old vote is over")
	require.True(t, r.askVote("a", "b", proto.VoteRequest{Term: 6, LastLogIndex: 1, LastLogTerm: 4}).VoteGranted, "a shorter log of a later term")
}

// 2: a failed or won election forgets the vote, and votes are counted across
// elections.
func TestSeedDefect02VotesOutliveTheirElection(t *testing.T) {
	r := newRig(t, "a b c d e")
	r.startAt("b", at{log: "1", term: 1})
	r.timeOut("b")
	r.grant("b")
	r.finishWrite("b")
	r.grantFrom("b", "a")
	require.Equal(t, proto.Candidate, r.core("b").role, "two of five")
	r.askHeartbeat("c", "b", proto.Heartbeat{Term: 2})
	require.Equal(t, proto.NodeID("b"), r.core("b").votedFor, "a lost election does not give the vote back")
	r.now += 2 * wait
	require.Equal(t, proto.RefusalVoted, r.askVote("d", "b", proto.VoteRequest{Term: 2, LastLogIndex: 1, LastLogTerm: 1}).Refusal)
	r.timeOut("b")
	r.grantFrom("b", "c")
	require.Equal(t, proto.PreCandidate, r.core("b").role)
	r.grantFrom("b", "d")
	r.finishWrite("b")
	r.grantFrom("b", "c")
	require.Equal(t, proto.Candidate, r.core("b").role, "a's vote was for another term")
	r.grantFrom("b", "d")
	require.Equal(t, proto.Leader, r.core("b").role)
	require.Equal(t, proto.NodeID("b"), r.core("b").votedFor, "nor does a won election")
}

// 3: a heartbeat of any term succeeds, and sets the term back.
func TestSeedDefect03HeartbeatOfLowerTerm(t *testing.T) {
	r := follower(t, at{log: "1 1", term: 5})
	response := r.askHeartbeat("a", "b", proto.Heartbeat{Term: 4, Commit: 2})
	require.Equal(t, proto.Term(5), response.Term, "which ends a's leadership")
	require.Equal(t, proto.Term(5), r.core("b").currentTerm)
	require.Empty(t, r.core("b").leader)
	require.Zero(t, r.core("b").commitIndex)
}

// 4: heartbeats carry what was known at the election, and uncommitted entries
// as committed.
func TestSeedDefect04HeartbeatsCarryWhatIsCommittedNow(t *testing.T) {
	r := follower(t, at{log: "1 1", term: 2, commit: 1})
	r.crown("b")
	r.finishWrite("b")
	require.Zero(t, mail[*proto.Heartbeat](r, "b", "a")[0].Commit)
	r.acknowledge("b", "a", 3)
	require.Equal(t, proto.Index(3), r.core("b").commitIndex)
	r.now += beat
	r.do("b")
	require.Equal(t, proto.Index(3), mail[*proto.Heartbeat](r, "b", "a")[0].Commit)
	for _, m := range mail[*proto.Heartbeat](r, "b", "c") {
		require.Zero(t, m.Commit, "c has acknowledged nothing")
	}
}

// 5: a deposed leader goes on sending.
func TestSeedDefect05DeposedLeaderFallsSilent(t *testing.T) {
	for name, request := range map[string]proto.PeerRequest{
		"heartbeat": &proto.Heartbeat{Term: 9},
		"append":    &proto.AppendEntries{Term: 9, PrevLogIndex: 2, PrevLogTerm: 1},
		"vote":      &proto.VoteRequest{Term: 9, LastLogIndex: 9, LastLogTerm: 8, Transfer: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := leading(t, at{log: "1 1", term: 2})
			r.ask("a", "b", request)
			require.Equal(t, proto.Follower, r.core("b").role)
			r.take("b", "a")
			r.take("b", "c")
			r.pass(wait - 1)
			require.Empty(t, r.take("b", "a"))
			require.Empty(t, r.take("b", "c"))
		})
	}
}

// 6: replication needs all followers.
func TestSeedDefect06OneOfTwoFollowersIsEnough(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.crash("b")
	o := r.propose("a", "x")[0]
	r.settle()
	require.NoError(t, o.err)
	require.True(t, o.ended)
}

// 7: the second command does not fit behind the first.
func TestSeedDefect07ManyCommandsOneAfterAnother(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	for _, command := range []string{"set", "get", "get again"} {
		o := r.propose("a", command)[0]
		r.settle()
		require.NoError(t, o.err)
		require.Equal(t, "did "+command, string(o.result.Response))
	}
	r.pass(beat)
	r.requireEqual()
}

// 8: several entries in one message end in one slot, the rest stays, and the
// commit index moves one by one.
func TestSeedDefect08ManyEntriesInOneMessage(t *testing.T) {
	r := follower(t, at{log: "1 1 2 2 2 2 2 2", term: 3})
	response := r.askAppend("a", "b", proto.AppendEntries{Term: 3, PrevLogIndex: 2, PrevLogTerm: 1, Entries: r.tail("1 1 3 3 3", 3), LeaderCommit: 5})
	require.Equal(t, proto.Index(5), response.Match)
	require.Equal(t, "1 1 3 3 3", r.terms("b"))
	require.Equal(t, proto.Index(5), r.core("b").commitIndex)
}

// 9: a single node never wins, and a lost election ends the node.
func TestSeedDefect09SingleNodeLeads(t *testing.T) {
	r := newCluster(t, "a")
	r.settle()
	require.Equal(t, proto.Leader, r.core("a").role)
	o := r.propose("a", "x")[0]
	r.settle()
	require.NoError(t, o.err)

	lonely := newCluster(t, "a b c")
	lonely.isolate("a")
	lonely.crash("b")
	lonely.pass(20 * wait)
	require.True(t, lonely.up("a"), "it goes on trying")
	require.NotEmpty(t, lonely.reason("a"))
}

// 10: two candidates wait for each other. A driver never waits for an answer. The tests of the node check that for
// the event loop.
func TestSeedDefect10TwoCandidatesAnswerEachOther(t *testing.T) {
	for seed := range uint64(20) {
		r := newRig(t, "a b c")
		r.seed = seed
		for _, id := range r.ids {
			r.start(id)
		}
		r.timeOut("a")
		r.timeOut("b")
		r.passUntil(10*wait, "one of them leads", func() bool { return r.leader() != "" })
	}
}

// 11: an unknown peer makes a task panic. Here its responses, requests and losses change nothing. The tests of the
// transports and the codec cover sockets that cannot be bound, and false lengths.
func TestSeedDefect11UnknownPeersAreHarmless(t *testing.T) {
	for _, role := range []proto.Role{proto.Follower, proto.PreCandidate, proto.Candidate, proto.Leader} {
		r := inRole(t, role)
		term := r.core("b").currentTerm
		r.do("b",
			appendAnswered("x", term, &proto.AppendResponse{Term: term, Success: true, Match: 3, Incarnation: 7}),
			heartbeatAnswered("x", term, &proto.HeartbeatResponse{Term: term}, nil),
			heartbeatAnswered("x", term, nil, errUnreachableInRig),
			voteAnswered("x", term, false, nil, errUnreachableInRig),
			voteAnswered("x", term, false, &proto.VoteResponse{Term: 99, VoteGranted: true}, nil),
			AppendLost{"x", term, errUnreachableInRig})
		require.Equal(t, role, r.core("b").role)
		require.Equal(t, term, r.core("b").currentTerm)
		require.NotContains(t, r.core("b").configuration.Origins, proto.NodeID("x"))
		answer := r.ask("x", "b", &proto.VoteRequest{Term: 1})
		require.Equal(t, proto.RefusalStaleTerm, answerOf[*proto.VoteResponse](r, answer).Refusal)
	}
}

// A leader confirms reads with as few voters as suffice, and picks the fastest.

// heartbeatReceivers takes the heartbeats that a leader has sent, and returns their receivers.
func (r *rig) beats(leader proto.NodeID) string {
	var names []string
	for _, id := range r.ids {
		if len(mail[*proto.Heartbeat](r, leader, id)) > 0 {
			names = append(names, string(id))
		}
	}
	return strings.Join(names, " ")
}

// requireConfirmedBy requires that a read ends when all given voters have answered its round, and not earlier.
func (r *rig) requireConfirmedBy(o *decision, leader proto.NodeID, voters []string) {
	r.t.Helper()
	for _, id := range voters {
		require.False(r.t, o.ended)
		r.answerRound(leader, proto.NodeID(id), r.core(leader).round)
	}
	require.True(r.t, o.ended)
	require.NoError(r.t, o.err)
}

// timedLeader is like committedLeader, after a has answered in 1 ms and c in 2 ms.
func pacedLeader(t *testing.T) *rig {
	r := settledLeader(t)
	for _, id := range []proto.NodeID{"a", "c"} {
		r.now += time.Millisecond
		r.answerRound("b", id, r.core("b").round)
	}
	return r
}

func TestReadsAskWhoAnswersSoonest(t *testing.T) {
	r := pacedLeader(t)
	o := r.readIndex("b")
	require.Equal(t, "a", r.beats("b"))
	r.now += 10 * time.Millisecond
	r.answerRound("b", "a", r.core("b").round)
	require.True(t, o.ended)
	r.take("b", "c")

	o = r.readIndex("b")
	require.Equal(t, "c", r.beats("b"), "the late answer has raised a's average to 2.1 ms")
	r.answerRound("b", "c", r.core("b").round)
	require.True(t, o.ended)
}

// The voter that is asked first may have just died. The others then confirm this round and the next.
func TestReadsAskTheOthersAfterAWhile(t *testing.T) {
	r := pacedLeader(t)
	o := r.readIndex("b")
	require.Equal(t, "a", r.beats("b"))
	require.Equal(t, r.now+hedgeAfter, r.node("b").driver.Deadline())
	r.now += hedgeAfter - 1
	r.do("b")
	require.Empty(t, r.beats("b"))
	r.now++
	r.do("b")
	require.Equal(t, "c", r.beats("b"))
	r.answerRound("b", "c", r.core("b").round)
	require.True(t, o.ended)
	require.NoError(t, o.err)

	o = r.readIndex("b")
	require.Equal(t, "c", r.beats("b"), "a has not answered for longer than c takes")
	r.answerRound("b", "c", r.core("b").round)
	require.True(t, o.ended)
	r.now += 2 * hedgeAfter
	r.do("b")
	require.Empty(t, r.beats("b"), "the round is confirmed")
	require.Zero(t, r.core("b").hedgeAt)
}

// A distant voter gets the time that it needs before the others are asked.
func TestReadsGiveFarVotersTheirTime(t *testing.T) {
	r := settledLeader(t)
	for _, id := range []proto.NodeID{"a", "c"} {
		r.now += 10 * time.Millisecond
		r.answerRound("b", id, r.core("b").round)
	}
	r.readIndex("b")
	require.Equal(t, "a", r.beats("b"))
	require.Equal(t, r.now+20*time.Millisecond, r.core("b").hedgeAt)
}

// Overlapping heartbeats are timed separately, so each takes as long as the first.
func TestHeartbeatsUnderWayTogetherAreTimedApart(t *testing.T) {
	p := newProgress("a", 1, 0)
	const took, every, rounds = 60 * time.Millisecond, 5 * time.Millisecond, 200
	for i := range time.Duration(rounds) {
		p.ask(i*every, uint64(i)+1)
		if late := i - took/every; late >= 0 {
			p.answer(i*every, uint64(late)+1, time.Second)
			require.Equal(t, took, p.took)
			require.GreaterOrEqual(t, p.latency(i*every), took)
		}
	}
}

// A member that returns after a long silence is not considered slow.
func TestSilenceIsNotTakenForSlowness(t *testing.T) {
	r := pacedLeader(t)
	for range 600 {
		r.now += beat
		r.answerRound("b", "c", r.core("b").round)
		r.do("b")
	}
	r.answerRound("b", "a", r.core("b").round)
	require.LessOrEqual(t, r.core("b").peer("a").took, beat)
}

// A cluster of real members loses either follower amid reads.
func TestReadsOutliveEitherFollower(t *testing.T) {
	for _, dead := range []proto.NodeID{"b", "c"} {
		r := newCluster(t, "a b c")
		r.elect("a")
		r.settle()
		r.crash(dead)
		for range 3 {
			o := r.readIndex("a")
			r.settle()
			r.pass(hedgeAfter)
			require.True(t, o.ended, "without %s", dead)
			require.NoError(t, o.err)
		}
	}
}

// With more than three voters all remaining ones are asked, because one more is no majority.
func TestReadsAskAllOthersAfterAWhile(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	r.settle()
	for _, p := range r.core("a").peers {
		p.took = time.Millisecond
	}
	o := r.readIndex("a")
	require.Len(t, strings.Fields(r.beats("a")), 2)
	r.now += hedgeAfter
	r.do("a")
	others := strings.Fields(r.beats("a"))
	require.Len(t, others, 2)
	r.requireConfirmedBy(o, "a", others)
}

// Answers to rounds for reads do not trigger a resend of lost entries, because there may be thousands in a second.
// Answers to regular heartbeats do.
func TestReadsTryNothingAgain(t *testing.T) {
	r := pacedLeader(t)
	r.readIndex("b")
	later := r.now + time.Hour
	p := r.core("b").peer("a")
	p.retryAt = later
	r.answerRound("b", "a", r.core("b").round)
	require.Equal(t, later, p.retryAt)
	r.now += beat
	r.do("b")
	r.answerRound("b", "a", r.core("b").round)
	require.Equal(t, r.now, p.retryAt)
}

// Rounds for reads do not replace those that keep followers from campaigning.
func TestReadsDelayNoHeartbeats(t *testing.T) {
	r := pacedLeader(t)
	start, heard := r.now, 0
	for r.now < start+10*beat {
		r.now += time.Millisecond
		r.readIndex("b")
		if strings.Contains(r.beats("b"), "c") {
			heard++
		}
		r.answerRound("b", "a", r.core("b").round)
	}
	require.Equal(t, 10, heard, "c is asked for no read, and hears the leader as often as ever")
}

// Learners confirm nothing, so they are not asked; and of five voters two others are enough.
func TestReadsAskNoMoreThanAMajority(t *testing.T) {
	r := withJoiners(t, "a b c d e", "f")
	r.change("a", 0, r.addsLearner("f"))
	r.settle()
	for _, p := range r.core("a").peers {
		p.took = time.Millisecond
	}
	r.core("a").peer("f").took = 0
	o := r.readIndex("a")
	asked := strings.Fields(r.beats("a"))
	require.Len(t, asked, 2)
	require.NotContains(t, asked, "f")
	r.requireConfirmedBy(o, "a", asked)
}

// M6: in a joint phase a majority of either half is asked.
func TestM6ReadsAskBothHalves(t *testing.T) {
	for quickest, asked := range map[string]string{"d b e c": "b d", "d e b c": "b d e", "b c e d": "b c e"} {
		r := jointLeader(t)
		r.heal()
		r.core("a").sendHeartbeats(r.now)
		r.do("a")
		for i, id := range strings.Fields(quickest) {
			p := r.core("a").peer(proto.NodeID(id))
			p.answered, p.timed, p.took = p.asked, p.asked, time.Duration(i)*time.Millisecond
		}
		r.beats("a")
		r.readIndex("a")
		require.Equal(t, asked, r.beats("a"), "%s", quickest)
	}
}

// Whichever survivor notices first and has the longest log, one election is enough.
func TestE16SurvivorsNeedOneElection(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Size[uint64](16, 200) {
		r := newCluster(t, []string{"a b c", "a b c d e"}[seed%2])
		w := &walk{rig: r, random: chance(seed)}
		r.elect("a")
		for range 3 {
			r.block("a", w.someone())
			r.propose("a", "x")
			r.settle()
		}
		term := r.core("a").currentTerm
		r.crash("a")
		for _, i := range w.random.Perm(len(r.ids) - 1) {
			r.mourn(r.ids[i+1])
			r.pass(time.Duration(w.random.IntN(3)) * wait / turnsPerTimeout)
		}
		r.pass(4 * wait / turnsPerTimeout)
		require.NotEmpty(t, r.leader(), "seed %d", seed)
		require.Equal(t, term+1, r.core(r.leader()).currentTerm, "seed %d", seed)
	}
}

// Between distant members the turns are shorter than a round trip, so the requests cross.
func TestE16CrossingRequestsElectTheFirstInTurn(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	r.crash("a")
	for turn, id := range r.ids[1:] {
		r.mourn(id)
		require.Equal(t, turn == 0, r.core(id).role == proto.PreCandidate, "%s waits for its turn", id)
	}
	r.now += beat / 2
	for _, id := range r.ids[2:] {
		r.do(id)
	}
	slices.Reverse(r.table)
	r.settle()
	require.Equal(t, proto.NodeID("b"), r.leader())
}

func TestE17QuietThatWasPromisedIsKept(t *testing.T) {
	for name, mislead := range map[string]func(*rig, proto.NodeID){
		"the leader uses leases, or is of version 0.1.0": func(r *rig, _ proto.NodeID) {
			r.core("a").settings.Lease = wait / 2
			r.pass(beat)
			r.mourn("b")
			r.mourn("c")
		},
		"the report is about an earlier leader": func(r *rig, id proto.NodeID) { r.do(id, LeaderEnded{r.core(id).currentTerm - 1}) },
		"the leader was heard from since": func(r *rig, id proto.NodeID) {
			r.mourn(id)
			r.pass(2 * beat)
		},
	} {
		r := newCluster(t, "a b c")
		r.elect("a")
		mislead(r, "b")
		mislead(r, "c")
		r.pass(wait)
		require.Equal(t, proto.NodeID("a"), r.leader(), name)
	}
}

func TestHeldRequestsAreBoundedAndAnsweredAtTheEnd(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	answers := 0
	request := &proto.VoteRequest{Header: r.core("b").header("c", 0), Term: r.core("b").currentTerm + 1, PreVote: true, Early: true}
	for range 10 {
		r.do("c", RequestReceived{request, func(proto.PeerResponse, error) { answers++ }})
	}
	require.Equal(t, 7, answers)
	SendReplies(r.node("c").driver.Stop(nil).Replies)
	require.Equal(t, 10, answers)
}

func TestR3QuestionOfAVoterIsHalfOfARound(t *testing.T) {
	needsRound := func(r *rig, change func(*proto.ForwardRequest)) bool {
		question := &proto.ForwardRequest{Kind: proto.ForwardReadIndex, SenderTerm: r.core("b").currentTerm}
		r.fillHeader("a", "b", question)
		change(question)
		var answer proto.PeerResponse
		r.do("b", RequestReceived{question, func(response proto.PeerResponse, _ error) { answer = response }})
		if answer != nil {
			require.Equal(t, &proto.ForwardResponse{Index: 4}, answer)
		}
		return answer == nil
	}
	asItIs := func(*proto.ForwardRequest) {}
	r := settledLeader(t)
	own := r.readIndex("b")
	require.False(t, needsRound(r, asItIs))
	require.False(t, own.ended, "it may have begun after the question was sent")
	require.True(t, needsRound(r, func(q *proto.ForwardRequest) { q.SenderTerm++ }), "it may have voted for another leader")
	require.True(t, needsRound(r, func(q *proto.ForwardRequest) { q.Incarnation += 2 }), "another disk")
	require.True(t, needsRound(r, func(q *proto.ForwardRequest) { q.From = "x" }), "no voter")
	require.True(t, needsRound(leading(t, at{log: "1 1 2", term: 2, commit: 1}), asItIs), "nothing is committed in this term")

	r = newCluster(t, "a b c")
	r.elect("a")
	round, read := r.core("a").round, r.readIndex("b")
	r.settle()
	require.True(t, read.ended && read.err == nil)
	require.Equal(t, round, r.core("a").round)
}
