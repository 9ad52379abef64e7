package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// Which disks count according to the log: foundings, abandoned foundings, and replaced disks.

// namedDisks returns the disks that a node's configuration in force names.
func (r *rig) namedDisks(id proto.NodeID) map[proto.NodeID]uint64 {
	disks := map[proto.NodeID]uint64{}
	for other, from := range r.core(id).Configuration().Origins {
		disks[other] = from.Incarnation
	}
	return disks
}

// newFoundingWithoutC returns three founders, of which a leads, b has voted, and c has never started.
func newFoundingWithoutC(t *testing.T) *rig {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("a")
	r.start("b")
	r.elect("a")
	return r
}

// The first leader names its own disk and those of its voters, and then those of the members that answer. A member
// that has not answered does not count, and is named whenever it starts.
func TestFoundersAreNamedAsTheyAnswer(t *testing.T) {
	r := newFoundingWithoutC(t)
	r.pass(heartbeatInterval)
	want := map[proto.NodeID]uint64{"a": 0xa0, "b": 0xa1, "c": 0}
	require.Equal(t, want, r.namedDisks("a"))
	require.Equal(t, want, r.namedDisks("b"))
	require.Equal(t, []proto.Contact{{ID: "a", Incarnation: 0xa0}}, r.hardState("b").Contacts, "for version 0.1.0")
	require.Contains(t, r.node("a").driver.status(r.now).Peers[1].Trouble, "not been heard from")
	number := r.core("a").Configuration().Founding
	require.NotZero(t, number)

	o := r.propose("a", "x")[0]
	r.pass(heartbeatInterval)
	require.True(t, o.ended && o.err == nil)
	r.start("c") // years later
	r.pass(2 * heartbeatInterval)
	want["c"] = 0xa2
	for _, id := range r.ids {
		require.Equal(t, want, r.namedDisks(id))
		require.Equal(t, number, r.core(id).Configuration().Founding)
	}
	r.elect("c")
	require.Equal(t, number, r.core("c").Configuration().Founding, "only the first leader draws a number")
	r.requireHealthy()
}

// A node that looks for its leader may ask any incarnation. That is no sign that its cluster has added this one.
func TestPingGivesANewNodeNoCluster(t *testing.T) {
	r := newCluster(t, "a b c")
	r.addJoiners("d")
	r.start("d")
	require.ErrorIs(t, r.askAndDrain("a", "d", &proto.VoteRequest{Term: 2, PreVote: true}).err, proto.ErrWrongCluster)
	require.True(t, r.core("d").IsNew())
}

// Its lost incarnation may have voted in the election that the other initial members know of.
func TestNodeThatFollowsABlankEntryHasNoVoteInALostElection(t *testing.T) {
	r := newRig(t, "a b c")
	r.node("b").joins = true
	r.start("b")
	r.do("b", core.BlankEntryFound{Members: core.FirstMembers(r.founders()), Term: 7})
	r.drain()
	r.fingerprint = r.core("b").Settings().Fingerprint
	vote := r.askVote("a", "b", proto.VoteRequest{Term: 7, LastLogIndex: 1, LastLogTerm: 1, Transfer: true})
	require.Equal(t, proto.RefusalVoted, vote.Refusal)
}

// W3: a wrong address leads the first candidate to a founder of another cluster, which refuses its
// vote. That does not put its disk into the log, in the place of the one that never started.
//
// Scenario W3.
func TestRefusedVoteNamesNoFounder(t *testing.T) {
	r := newFoundingWithoutC(t)
	term := r.core("a").Term()
	r.do("a", voteAnswered("c", term, false, &proto.VoteResponse{Term: term, Refusal: proto.RefusalLongerLog, Incarnation: 0xcc}, nil))
	r.drain()
	require.Zero(t, r.namedDisks("a")["c"])
	r.start("c")
	r.pass(2 * heartbeatInterval)
	require.Equal(t, uint64(0xa2), r.namedDisks("a")["c"])
	r.requireHealthy()
}

// foundingEntry returns entry 2 of a founding with a number. It names all disks.
func foundingEntry(r *rig, number uint64) proto.LogEntry {
	c := r.core("b").ConfigurationAt(1)
	c.Origins = map[proto.NodeID]proto.Origin{"a": {Incarnation: 0xa0}, "b": {Incarnation: 0xa1}, "c": {Incarnation: 0xa2}}
	c.Founding = number
	return proto.LogEntry{Term: 2, Index: 2, Kind: proto.EntryConfiguration, Data: c.Encode()}
}

// W3: two foundings from the same Peers may both have a leader in term 2. A node that switches to the other
// founding treats none of its entries as common, although their terms are equal. Once its founding is committed it
// follows no other, even after a crash.
//
// Scenario W3.
func TestFoundingsDoNotMix(t *testing.T) {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("b")
	send := func(from proto.NodeID, number uint64, m proto.AppendEntries) *pendingResponse {
		m.Header = proto.Header{Disk: 0xa1, Founding: number}
		return r.ask(from, "b", &m)
	}
	own := proto.MakeEntries(foundingEntry(r, 7), proto.LogEntry{Term: 2, Index: 3, Kind: proto.EntryCommand, Data: []byte("of 7")})
	other := proto.MakeEntries(foundingEntry(r, 9), proto.LogEntry{Term: 2, Index: 3, Kind: proto.EntryCommand, Data: []byte("of 9")},
		proto.LogEntry{Term: 3, Index: 4, Kind: proto.EntryNoop, Data: nil})
	require.Equal(t, proto.Index(3), answerOf[*proto.AppendResponse](r,
		send("a", 7, proto.AppendEntries{Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, Entries: own})).Match)

	refusal := answerOf[*proto.AppendResponse](r, send("c", 9, proto.AppendEntries{Term: 3, PrevLogIndex: 3, PrevLogTerm: 2, LeaderCommit: 3}))
	require.False(t, refusal.Success)
	require.Equal(t, proto.Index(1), refusal.ConflictIndex, "the first entry is common, and no other")
	require.Equal(t, proto.Index(1), r.core("b").Commit())
	r.entries = map[entryPosition]content{} // two clusters: what stands at an index and term differs
	require.Equal(t, proto.Index(4), answerOf[*proto.AppendResponse](r,
		send("c", 9, proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1, Entries: other, LeaderCommit: 4})).Match)
	require.Equal(t, uint64(9), r.core("b").Configuration().Founding)
	r.drain()
	require.Equal(t, []string{"of 9"}, r.node("b").machine.commands)
	for range 2 {
		require.ErrorIs(t, send("a", 7, proto.AppendEntries{Term: 8, PrevLogIndex: 1, PrevLogTerm: 1, Entries: own}).err, proto.ErrWrongCluster)
		require.Equal(t, proto.Term(3), r.core("b").Term())
		r.restart("b")
	}
}

// W3: nothing is applied, and so no caller is answered, before the disk records that the founding is committed.
// Otherwise the node could follow another founding after a crash.
//
// Scenario W3.
func TestFoundingIsCommittedBeforeAnythingIsApplied(t *testing.T) {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("b")
	r.stall("b")
	r.ask("a", "b", &proto.AppendEntries{Founding: 7, Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, LeaderCommit: 3,
		Entries: proto.MakeEntries(foundingEntry(r, 7), proto.LogEntry{Term: 2, Index: 3, Kind: proto.EntryCommand, Data: []byte("x")})})
	r.drain()
	require.Equal(t, proto.Index(3), r.core("b").Commit())
	require.Empty(t, r.node("b").machine.commands)
	r.resume("b")
	r.drain()
	require.Equal(t, proto.Index(3), loaded(r.node("b").storage).Commit)
	require.Equal(t, []string{"x"}, r.node("b").machine.commands)
}

// W1: a founder that lost its disk learns that before it can lead, even if it was the only founder and the others
// joined later.
//
// Scenario W1.
func TestSoleFounderComesBackEmpty(t *testing.T) {
	r := newRig(t, "a")
	r.founding = true
	r.addJoiners("b c")
	r.startAll()
	r.pass(heartbeatInterval)
	for _, id := range []proto.NodeID{"b", "c"} {
		o := r.change("a", 0, r.adds(id))
		r.pass(2 * heartbeatInterval)
		require.True(t, o.ended && o.err == nil, "%v", o)
	}
	r.transfer("a", "b")
	r.pass(heartbeatInterval)
	r.wipe("a")
	r.start("a")
	r.pass(2 * heartbeatInterval)
	require.ErrorIs(t, r.node("a").failure, proto.ErrOtherDisk)
	require.Empty(t, r.node("a").machine.commands)
}

// W1: a founder that lost its disk stops at any request for the old one. A candidate may be the only node left
// that knows of the cluster, and the next node that it asks may know nothing.
//
// Scenario W1.
func TestVoteRequestStopsAWipedFounder(t *testing.T) {
	r := newFounding(t, "a b c")
	r.isolate("c")
	r.elect("a")
	r.pass(heartbeatInterval)
	r.wipe("b")
	r.start("b")
	preVote := &proto.VoteRequest{Disk: 0xa1, Term: 3, LastLogIndex: 9, LastLogTerm: 2, PreVote: true}
	require.ErrorIs(t, r.ask("a", "b", preVote).err, proto.ErrOtherDisk)
	require.ErrorIs(t, r.node("b").failure, proto.ErrOtherDisk)

	// Its supervisor restarts it, and no peer contacts it again.
	r.restart("b")
	r.pass(4 * electionTimeout)
	require.ErrorIs(t, r.node("b").failure, proto.ErrOtherDisk)

	// Started with Join, it remembers that its disk is lost, and does not vote for a founder.
	r.node("b").joins = true
	r.restart("b")
	r.pass(4 * electionTimeout)
	require.Equal(t, proto.Follower, r.core("b").Role())
	nonMember := &proto.VoteRequest{Disk: proto.AnyInitialMember, Term: 9, LastLogIndex: 1, LastLogTerm: 1}
	require.ErrorIs(t, r.ask("c", "b", nonMember).err, proto.ErrOtherDisk)
	require.True(t, r.up("b"))
}

// W1: entries for its lost disk may be all that a founder hears from its cluster, before it meets another founder
// that has never heard of it.
//
// Scenario W1.
func TestEntriesKeepAWipedFounderFromFounding(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		r := newFoundingWithoutC(t)
		r.pass(heartbeatInterval)
		r.isolate("a")
		r.wipe("b")
		r.start("b")
		entries := &proto.AppendEntries{Disk: 0xa1, Term: 2, PrevLogIndex: 2, PrevLogTerm: 2}
		require.ErrorIs(t, r.ask("a", "b", entries).err, proto.ErrOtherDisk)
		r.pass(heartbeatInterval)
		if restarts {
			r.restart("b")
		}
		r.start("c")
		r.pass(10 * electionTimeout)
		require.Equal(t, core.BootstrapTerm, r.core("c").Term(), "restarts: %v", restarts)

		if !restarts {
			beat := &proto.Heartbeat{Disk: 0xa1, Term: 2, Members: r.core("a").MemberIncarnations()}
			require.ErrorIs(t, r.ask("a", "b", beat).err, proto.ErrOtherDisk)
			require.ErrorIs(t, r.node("b").failure, proto.ErrOtherDisk, "the heartbeat shows that it is a member")
		}
	}
}

// Otherwise a restart, while its log still names the lost disk, would take it for an older copy of that.
func TestStoppedFounderForgetsItsRemovalWhenItIsAdded(t *testing.T) {
	r := newFounding(t, "a b c")
	r.elect("a")
	r.pass(heartbeatInterval)
	r.wipe("c")
	r.start("c")
	r.pass(2 * heartbeatInterval)
	require.ErrorIs(t, r.node("c").failure, proto.ErrOtherDisk)
	r.restart("c")
	require.True(t, r.hardState("c").Removed)
	called := proto.Header{Disk: r.hardState("c").Incarnation}
	r.stall("c")
	r.ask("a", "c", &proto.Heartbeat{Header: called, Term: 2})
	r.requireChunkWaits("a", "c", proto.InstallSnapshot{Header: called, Term: 2, LastIndex: 3, LastTerm: 2, Size: 1000})
	require.False(t, r.hardState("c").Removed)
}

// W1: a founder that came back empty may give its disk up at any time, once it hears of the cluster.
// So it is not added before it was started with Join: a joint phase of two such voters never ends.
//
// Scenario W1.
func TestFounderIsNotAdded(t *testing.T) {
	r := newFounding(t, "a b c")
	r.elect("a")
	r.pass(heartbeatInterval)
	r.change("a", 0, removes("c"))
	r.pass(11 * electionTimeout)
	r.wipe("c")
	r.start("c")
	question := &proto.VoteRequest{Disk: proto.WhichIncarnation, Term: 9, PreVote: true}
	err := r.ask("a", "c", question).err
	require.ErrorIs(t, err, proto.ErrOtherDisk)
	require.ErrorContains(t, err, "run it with Join")
	require.True(t, r.up("c"))

	r.wipe("c")
	r.node("c").joins = true
	r.start("c")
	require.Equal(t, r.node("c").incarnation, answerOf[*proto.VoteResponse](r, r.ask("a", "c", question)).Incarnation)
}

// W3: a voter's log may name no other disk, because the others were removed or never answered. It has still
// committed entries that others rely on, so a heartbeat of another cluster does not stop it.
//
// Scenario W3.
func TestHeartbeatOfAnotherClusterStopsNoVoter(t *testing.T) {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("a")
	r.start("b")
	r.elect("b")
	r.pass(heartbeatInterval)
	r.change("b", 0, proto.MemberChange{Kind: proto.ChangeRemove, Member: proto.Member{ID: "a"}, Force: true})
	r.pass(heartbeatInterval)
	require.Equal(t, "b c", r.membersOf("b"))
	stray := &proto.Heartbeat{Disk: 0xbb, Founding: 9, Term: 7, Configuration: 99}
	require.ErrorIs(t, r.ask("c", "b", stray).err, proto.ErrWrongCluster)
	require.True(t, r.up("b"))
}

// newUncommittedFounding returns a rig in which b has entries 2 and 3 of founding 7.
func newUncommittedFounding(t *testing.T) *rig {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("b")
	own := proto.MakeEntries(foundingEntry(r, 7), proto.LogEntry{Term: 2, Index: 3, Kind: proto.EntryCommand, Data: []byte("of 7")})
	r.ask("a", "b", &proto.AppendEntries{Founding: 7, Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, Entries: own})
	return r
}

// W3: a snapshot of another founding does not commit entries of this one.
//
// Scenario W3.
func TestSnapshotOfAnotherFoundingCommitsNothing(t *testing.T) {
	r := newUncommittedFounding(t)
	r.ask("c", "b", &proto.InstallSnapshot{Founding: 9, Term: 3, LastIndex: 3, LastTerm: 2, Size: 1000})
	require.Equal(t, proto.Term(3), r.core("b").Term())
	require.Equal(t, proto.Index(1), r.core("b").Commit())
}

// A leader names no founder once it has asked a successor, so the founder's answer to a chunk does not count.
func TestSnapshotReachesAFounderThatIsNamedLate(t *testing.T) {
	r := newFoundingWithoutC(t)
	r.start("c")
	r.hold("c", "a")
	r.propose("a", "x", "y", "z")
	r.pass(heartbeatInterval)
	covered := r.takeSnapshot("a")
	r.core("a").CompactLog(covered) // although a follower needs the entries
	p := r.core("a").Peer("c")
	r.passUntil(electionTimeout, "a chunk", func() bool { return p.Transfer() != nil && p.Transfer().IsBusy() })

	r.hold("a", "b")
	handover := r.transfer("a", "b")
	r.drain()
	require.Len(t, takeSent[*proto.TimeoutNow](r, "a", "b"), 1)
	r.release("a", "b")
	r.release("c", "a")
	r.drain()
	require.Zero(t, r.namedDisks("a")["c"])

	r.pass(5 * electionTimeout)
	require.Error(t, handover.err)
	require.Equal(t, proto.NodeID("a"), r.leader())
	r.requireHealthy()
}

// After a crash the abandoned entries would be back, and the snapshot could not replace them.
func TestSnapshotWaitsUntilAnAbandonedFoundingIsReplaced(t *testing.T) {
	r := newUncommittedFounding(t)
	r.stall("b")
	r.entries = map[entryPosition]content{} // two clusters: what stands at an index and term differs
	other := proto.Header{Founding: 9}
	r.ask("c", "b", &proto.AppendEntries{Header: other, Term: 3, PrevLogIndex: 1, PrevLogTerm: 1, Entries: proto.MakeEntries(foundingEntry(r, 9))})
	r.requireChunkWaits("c", "b", proto.InstallSnapshot{Header: other, Term: 3, LastIndex: 3, LastTerm: 2, Size: 1000})
}

// requireChunkWaits checks that a stalled node accepts a chunk only after its write.
func (r *rig) requireChunkWaits(from, to proto.NodeID, chunk proto.InstallSnapshot) {
	r.ask(from, to, &chunk)
	require.Nil(r.t, r.core(to).Incoming())
	r.resume(to)
	r.drain()
	r.ask(from, to, &chunk)
	require.NotNil(r.t, r.core(to).Incoming())
}

func TestNewNodeFollowsNoLeaderWithoutFingerprint(t *testing.T) {
	r := newRig(t, "a c")
	r.addJoiners("b")
	r.start("b")
	r.fingerprint = [16]byte{}
	for _, request := range []proto.PeerRequest{r.snapshotOf(2, r.log("1 2 2")), &proto.AppendEntries{Term: 2}, &proto.Heartbeat{Term: 2}} {
		require.ErrorIs(t, r.ask("a", "b", request).err, proto.ErrInvalidMessage)
		require.True(t, r.core("b").IsNew())
	}
}
