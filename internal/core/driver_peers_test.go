package core

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/test/testenv"
)

// Which disks count according to the log: foundings, abandoned foundings, and replaced disks.

// named returns the disks that a node's configuration in force names.
func (r *rig) named(id proto.NodeID) map[proto.NodeID]uint64 {
	disks := map[proto.NodeID]uint64{}
	for other, from := range r.core(id).configuration.Origins {
		disks[other] = from.Disk
	}
	return disks
}

// The first leader names its own disk and those of its voters, and then those of the members that answer. A member
// that has not answered does not count, and is named whenever it starts.
func TestFoundersAreNamedAsTheyAreHeard(t *testing.T) {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("a")
	r.start("b")
	r.elect("a")
	r.pass(beat)
	want := map[proto.NodeID]uint64{"a": 0xa0, "b": 0xa1, "c": 0}
	require.Equal(t, want, r.named("a"))
	require.Equal(t, want, r.named("b"))
	require.Equal(t, []proto.Contact{{ID: "a", Incarnation: 0xa0}}, r.hardState("b").Contacts, "for version 0.1.0")
	require.Contains(t, r.node("a").driver.status(r.now).Peers[1].Trouble, "not been heard from")
	number := r.core("a").configuration.Founding
	require.NotZero(t, number)

	o := r.propose("a", "x")[0]
	r.pass(beat)
	require.True(t, o.ended && o.err == nil)
	r.start("c") // years later
	r.pass(2 * beat)
	want["c"] = 0xa2
	for _, id := range r.ids {
		require.Equal(t, want, r.named(id))
		require.Equal(t, number, r.core(id).configuration.Founding)
	}
	r.elect("c")
	require.Equal(t, number, r.core("c").configuration.Founding, "only the first leader draws a number")
	r.requireHealthy()
}

// W3: a wrong address leads the first candidate to a founder of another cluster, which refuses its
// vote. That does not put its disk into the log, in the place of the one that never started.
func TestW3RefusedVoteNamesNoFounder(t *testing.T) {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("a")
	r.start("b")
	r.elect("a")
	term := r.core("a").currentTerm
	r.do("a", voteAnswered("c", term, false, &proto.VoteResponse{Term: term, Refusal: proto.RefusalLongerLog, Incarnation: 0xcc}, nil))
	r.settle()
	require.Zero(t, r.named("a")["c"])
	r.start("c")
	r.pass(2 * beat)
	require.Equal(t, uint64(0xa2), r.named("a")["c"])
	r.requireHealthy()
}

// W1: a founder that never answered may still have promised something. So a node that waits to be added never
// takes its place.
func TestW1JoinerIsNoFounder(t *testing.T) {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("a")
	r.start("b")
	r.node("c").joins = true
	r.start("c")
	for _, request := range []proto.PeerRequest{
		&proto.VoteRequest{Header: proto.Header{Disk: proto.AnyFounder}, Term: 5, LastLogIndex: 9, LastLogTerm: 4},
		&proto.Heartbeat{Header: proto.Header{Disk: proto.AnyFounder}, Term: 5},
		&proto.AppendEntries{Header: proto.Header{Disk: proto.AnyFounder}, Term: 5},
	} {
		require.ErrorIs(t, r.ask("a", "c", request).err, proto.ErrOtherDisk)
	}
	require.Zero(t, r.core("c").currentTerm)
	require.Contains(t, r.reason("c"), "a is turned away")
	require.True(t, r.up("c"), "it keeps waiting")
	require.Equal(t, [16]byte{}, r.hardState("c").Fingerprint, "it belongs to no cluster yet")
}

// foundingEntry returns entry 2 of a founding with a number. It names all disks.
func founded(r *rig, number uint64) proto.LogEntry {
	c := r.core("b").ConfigurationAt(1)
	c.Origins = map[proto.NodeID]proto.Origin{"a": {Disk: 0xa0}, "b": {Disk: 0xa1}, "c": {Disk: 0xa2}}
	c.Founding = number
	return proto.LogEntry{Term: 2, Index: 2, Kind: proto.EntryConfiguration, Data: c.Encode()}
}

// W3: two foundings from the same Peers may both have a leader in term 2. A node that switches to the other
// founding treats none of its entries as common, although their terms are equal. Once its founding is committed it
// follows no other, even after a crash.
func TestW3FoundingsDoNotMix(t *testing.T) {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("b")
	send := func(from proto.NodeID, number uint64, m proto.AppendEntries) *given {
		m.Header = proto.Header{Disk: 0xa1, Founding: number}
		return r.ask(from, "b", &m)
	}
	own := proto.MakeEntries(founded(r, 7), proto.LogEntry{Term: 2, Index: 3, Kind: proto.EntryCommand, Data: []byte("of 7")})
	other := proto.MakeEntries(founded(r, 9), proto.LogEntry{Term: 2, Index: 3, Kind: proto.EntryCommand, Data: []byte("of 9")}, proto.LogEntry{Term: 3, Index: 4, Kind: proto.EntryNoop, Data: nil})
	require.Equal(t, proto.Index(3), answerOf[*proto.AppendResponse](r, send("a", 7, proto.AppendEntries{Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, Entries: own})).Match)

	refusal := answerOf[*proto.AppendResponse](r, send("c", 9, proto.AppendEntries{Term: 3, PrevLogIndex: 3, PrevLogTerm: 2, LeaderCommit: 3}))
	require.False(t, refusal.Success)
	require.Equal(t, proto.Index(1), refusal.ConflictIndex, "the first entry is common, and no other")
	require.Equal(t, proto.Index(1), r.core("b").commitIndex)
	r.entries = map[place]content{} // two clusters: what stands at an index and term differs
	require.Equal(t, proto.Index(4), answerOf[*proto.AppendResponse](r, send("c", 9, proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1, Entries: other, LeaderCommit: 4})).Match)
	require.Equal(t, uint64(9), r.core("b").configuration.Founding)
	r.settle()
	require.Equal(t, []string{"of 9"}, r.node("b").machine.commands)
	for range 2 {
		require.ErrorIs(t, send("a", 7, proto.AppendEntries{Term: 8, PrevLogIndex: 1, PrevLogTerm: 1, Entries: own}).err, proto.ErrWrongCluster)
		require.Equal(t, proto.Term(3), r.core("b").currentTerm)
		r.restart("b")
	}
}

// W3: nothing is applied, and so no caller is answered, before the disk records that the founding is committed.
// Otherwise the node could follow another founding after a crash.
func TestW3FoundingIsCommittedBeforeAnythingIsApplied(t *testing.T) {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("b")
	r.stall("b")
	r.ask("a", "b", &proto.AppendEntries{Header: proto.Header{Founding: 7}, Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, LeaderCommit: 3,
		Entries: proto.MakeEntries(founded(r, 7), proto.LogEntry{Term: 2, Index: 3, Kind: proto.EntryCommand, Data: []byte("x")})})
	r.settle()
	require.Equal(t, proto.Index(3), r.core("b").commitIndex)
	require.Empty(t, r.node("b").machine.commands)
	r.resume("b")
	r.settle()
	require.Equal(t, proto.Index(3), loaded(r.node("b").storage).Commit)
	require.Equal(t, []string{"x"}, r.node("b").machine.commands)
}

// W1: a member stops once it is certain that another disk has replaced it. That takes a later configuration than
// the one that names its disk, because a message about an earlier one may be late.
func TestW1ReplacedDiskStops(t *testing.T) {
	r := newFounding(t, "a b c")
	r.elect("a")
	r.pass(beat)
	r.change("a", 0, removes("c"))
	r.pass(beat)
	r.restart("b")
	term, present := r.core("b").currentTerm, r.core("b").configuration
	beats := func(term proto.Term, configuration proto.Index, founding uint64) *given {
		return r.ask("a", "b", &proto.Heartbeat{
			Header: proto.Header{Disk: 0xbb, Founding: founding}, Contacts: []proto.Contact{{ID: "b", Incarnation: 0xbb}}, Term: term, Configuration: configuration,
		})
	}
	require.ErrorIs(t, beats(term, present.Index, present.Founding).err, proto.ErrOtherDisk)
	require.ErrorIs(t, beats(term-1, present.Index+1, present.Founding).err, proto.ErrOtherDisk, "that leader does not know that it was deposed")
	require.ErrorIs(t, beats(term, present.Index+1, 0).err, proto.ErrOtherDisk, "another cluster that version 0.1.0 has founded")
	farewell := &proto.Heartbeat{Header: proto.Header{Disk: 0xbb, Founding: present.Founding}, Term: term, Configuration: present.Index + 1}
	require.ErrorIs(t, r.ask("a", "b", farewell).err, proto.ErrOtherDisk, "the other disk has left, and this one was to be added")
	require.True(t, r.up("b"))
	require.ErrorIs(t, beats(term, present.Index+1, present.Founding).err, proto.ErrOtherDisk)
	require.ErrorIs(t, r.node("b").failure, proto.ErrOtherDisk)
}

// W1: a leader is no exception: it counts itself only if the log names its disk.
func TestW1LeaderCountsByItsDisk(t *testing.T) {
	r := leading(t, at{log: "1 1", term: 2})
	r.finishWrite("b")
	r.core("b").configuration.Origins["b"] = proto.Origin{Disk: 0xbb}
	r.acknowledge("b", "a", 3)
	require.Zero(t, r.core("b").commitIndex)
	r.acknowledge("b", "c", 3)
	require.Equal(t, proto.Index(3), r.core("b").commitIndex)
}

// W1: a founder that lost its disk learns that before it can lead, even if it was the only founder and the others
// joined later.
func TestW1SoleFounderComesBackEmpty(t *testing.T) {
	r := newRig(t, "a")
	r.founding = true
	r.addJoiners("b c")
	for _, id := range r.ids {
		r.start(id)
	}
	r.pass(beat)
	for _, id := range []proto.NodeID{"b", "c"} {
		o := r.change("a", 0, r.adds(id))
		r.pass(2 * beat)
		require.True(t, o.ended && o.err == nil, "%v", o)
	}
	r.transfer("a", "b")
	r.pass(beat)
	r.wipe("a")
	r.start("a")
	r.pass(2 * beat)
	require.ErrorIs(t, r.node("a").failure, proto.ErrOtherDisk)
	require.Empty(t, r.node("a").machine.commands)
}

// W1: a founder that lost its disk stops at any request for the old one. A candidate may be the only node left
// that knows of the cluster, and the next node that it asks may know nothing.
func TestW1LostFounderIsToldByACandidate(t *testing.T) {
	r := newFounding(t, "a b c")
	r.isolate("c")
	r.elect("a")
	r.pass(beat)
	r.wipe("b")
	r.start("b")
	preVote := &proto.VoteRequest{Header: proto.Header{Disk: 0xa1}, Term: 3, LastLogIndex: 9, LastLogTerm: 2, PreVote: true}
	require.ErrorIs(t, r.ask("a", "b", preVote).err, proto.ErrOtherDisk)
	require.ErrorIs(t, r.node("b").failure, proto.ErrOtherDisk)

	// Its supervisor restarts it, and no peer contacts it again.
	r.restart("b")
	r.pass(4 * wait)
	require.ErrorIs(t, r.node("b").failure, proto.ErrOtherDisk)

	// Started with Join, it remembers that its disk is lost, and does not vote for a founder.
	r.node("b").joins = true
	r.restart("b")
	r.pass(4 * wait)
	require.Equal(t, proto.Follower, r.core("b").role)
	stranger := &proto.VoteRequest{Header: proto.Header{Disk: proto.AnyFounder}, Term: 9, LastLogIndex: 1, LastLogTerm: 1}
	require.ErrorIs(t, r.ask("c", "b", stranger).err, proto.ErrOtherDisk)
	require.True(t, r.up("b"))
}

// W1: a founder that came back empty may give its disk up at any time, once it hears of the cluster.
// So it is not added before it was started with Join: a joint phase of two such voters never ends.
func TestW1FounderIsNotAdded(t *testing.T) {
	r := newFounding(t, "a b c")
	r.elect("a")
	r.pass(beat)
	r.change("a", 0, removes("c"))
	r.pass(11 * wait)
	r.wipe("c")
	r.start("c")
	question := &proto.VoteRequest{Header: proto.Header{Disk: proto.WhichDisk}, Term: 9, PreVote: true}
	err := r.ask("a", "c", question).err
	require.ErrorIs(t, err, proto.ErrOtherDisk)
	require.ErrorContains(t, err, "start it with Join")
	require.True(t, r.up("c"))

	r.wipe("c")
	r.node("c").joins = true
	r.start("c")
	require.Equal(t, r.node("c").incarnation, answerOf[*proto.VoteResponse](r, r.ask("a", "c", question)).Incarnation)
}

// W3: a voter's log may name no other disk, because the others were removed or never answered. It has still
// committed entries that others rely on, so a heartbeat of another cluster does not stop it.
func TestW3HeartbeatOfAnotherClusterStopsNoVoter(t *testing.T) {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("a")
	r.start("b")
	r.elect("b")
	r.pass(beat)
	r.change("b", 0, proto.MemberChange{Kind: proto.ChangeRemove, Member: proto.Member{ID: "a"}, Force: true})
	r.pass(beat)
	require.Equal(t, "b c", r.membersOf("b"))
	stray := &proto.Heartbeat{Header: proto.Header{Disk: 0xbb, Founding: 9}, Term: 7, Configuration: 99}
	require.ErrorIs(t, r.ask("c", "b", stray).err, proto.ErrWrongCluster)
	require.True(t, r.up("b"))
}

// W1: a member is removed and added again at once, with another disk. A late refusal of a heartbeat for the old
// disk does not count against the new one.
func TestW1LateRefusalOfTheDiskBefore(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	refusal := heartbeatAnswered("c", 2, nil, &proto.RemoteError{Peer: "c", Code: proto.CodeOtherDisk})
	r.change("a", 0, removes("c"))
	r.settle()
	r.node("c").incarnation += 2
	r.change("a", 0, r.adds("c"))
	r.do("a", refusal)
	require.False(t, r.core("a").peer("c").otherDisk)
	r.now += 2 * wait
	r.do("a", refusal)
	require.False(t, r.core("a").role == proto.Leader && !r.core("a").peer("c").otherDisk, "a later refusal counts")
}

// A member that returns with an older copy of its disk is detected by the match index of its leader. That disk
// never counts again.
func TestW6OlderCopyStops(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.propose("a", "x")
	r.pass(beat)
	before := r.hardState("b").Incarnation
	r.stall("b")
	refusal := r.ask("a", "b", &proto.Heartbeat{Term: 2, Match: 4, Configuration: 1})
	require.ErrorIs(t, refusal.err, proto.ErrOtherDisk)
	require.True(t, r.up("b"), "its disk must get a new incarnation first")
	r.finishWrite("b")
	require.ErrorIs(t, r.node("b").failure, proto.ErrOtherDisk)
	require.ErrorContains(t, r.node("b").failure, "older copy")
	require.NotEqual(t, before, r.hardState("b").Incarnation)
}

// A sole voter need not wait after a restart, unless another node has led since. That leader may rely on its quiet
// period.
func TestSoleVoterAfterARestart(t *testing.T) {
	r := newFounding(t, "a")
	r.pass(beat)
	require.Equal(t, proto.Leader, r.core("a").role)
	r.restart("a")
	r.settle()
	require.Equal(t, proto.Leader, r.core("a").role, "it was alone before")

	r = newCluster(t, "a b")
	r.elect("a")
	r.change("a", 0, removes("a"))
	r.settleUntil(func() bool { return r.core("b").soleVoter() && r.core("b").log.durable == 3 })
	r.isolate("b")
	r.restart("b")
	r.settle()
	require.Equal(t, proto.Follower, r.core("b").role, "it has voted for a")
	r.pass(2 * wait)
	require.Equal(t, proto.Leader, r.core("b").role)
}

// A leader that removes itself has no lease from then on, although the voters that granted it still answer.
func TestLeaderThatIsNoVoterHasNoLease(t *testing.T) {
	r := leasingAlive(t)
	r.hold("a", "b")
	r.hold("a", "c")
	r.change("a", 0, removes("a"))
	r.release("a", "b")
	r.release("a", "c")
	c := r.core("a")
	c.lease.under, c.lease.held, c.lease.since = c.reconfigured, true, r.now
	require.Zero(t, c.leaseEnd())
}

// A snapshot transfer ends when its receiver is removed. The file is closed, and the leader has no deadline for
// it.
func TestSnapshotEndsWithItsReceiver(t *testing.T) {
	r := newRig(t, "a b c d")
	r.tune = func(s *Settings) { s.ChunkBytes = 20 }
	for _, id := range r.ids {
		r.start(id)
	}
	r.elect("a")
	r.isolate("d")
	r.propose("a", "1", "2", "3", "4", "5")
	r.pass(2 * wait)
	r.takeSnapshot("a")
	r.heal()
	r.now += beat
	r.do("a")
	r.settleUntil(func() bool { return store.SnapshotsOf(r.node("a")).OpenFiles() > 0 })
	r.change("a", 0, removes("d"))
	r.settle()
	require.Nil(t, r.core("a").peer("d").transfer)
	require.Zero(t, store.SnapshotsOf(r.node("a")).OpenFiles())
	require.Greater(t, r.core("a").deadline(), r.now)
}

// A change after which too few voters work is refused, with the reason, unless it is forced.
func TestChangeThatLeavesNoMajority(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	r.isolate("d")
	r.isolate("e")
	r.pass(2 * wait)
	o := r.change("a", 0, removes("b"), removes("c"))
	require.ErrorIs(t, o.err, proto.ErrInvalidChange)
	require.ErrorContains(t, o.err, "d has not answered for 1s")
	require.NoError(t, r.change("a", 0, removes("d"), removes("e")).err)
	r.settle()
	require.Equal(t, "a b c", r.membersOf("a"))

	r.isolate("b")
	r.pass(2 * wait)
	require.ErrorIs(t, r.change("a", 0, removes("c")).err, proto.ErrInvalidChange)
	forced := removes("c")
	forced.Force = true
	r.change("a", 0, forced)
	require.Equal(t, "a b", r.membersOf("a"), "the cluster waits for b")
}

// Dead members whose ids are never reused do not pile up. Each added voter must leave room for one more failure,
// and a dead member uses that room.
func TestDeadMembersDoNotPileUp(t *testing.T) {
	r := withJoiners(t, "a b c", "d e")
	r.isolate("c")
	o := r.change("a", 0, r.adds("d"))
	r.pass(beat)
	require.True(t, o.ended && o.err == nil, "c may be back soon: %v", o)
	r.pass(11 * wait)
	o = r.change("a", 0, r.adds("e"))
	require.NoError(t, o.err, "of five, four work")
	r.pass(beat)
	r.isolate("e")
	r.pass(11 * wait)
	r.addJoiners("f")
	r.start("f")
	o = r.change("a", 0, r.adds("f"))
	require.ErrorIs(t, o.err, proto.ErrInvalidChange)
	require.ErrorContains(t, o.err, "remove dead members first")
	require.NoError(t, r.change("a", 0, removes("c")).err)
	r.settle()
	require.NoError(t, r.change("a", 0, removes("e")).err)
	r.settle()
	require.NoError(t, r.change("a", 0, r.adds("f")).err)
}

// An entry of a kind that this version does not know stops a follower before it is on its disk.
func TestUnknownKindStopsTheNode(t *testing.T) {
	r := newCluster(t, "a b c")
	entries := proto.MakeEntries(proto.LogEntry{Term: 2, Index: 2, Kind: proto.EntryCommand, Data: []byte("x")}, proto.LogEntry{Term: 2, Index: 3, Kind: proto.LastKind + 1, Data: []byte("y")})
	answer := r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entries})
	require.ErrorIs(t, answer.err, proto.ErrUnsupported)
	require.ErrorContains(t, r.node("b").failure, "entry 3 is of kind 8")
	require.Equal(t, proto.Index(1), loaded(r.node("b").storage).Last)
}

// A leader knows which kinds of entries all members understand. A member that has not reported any runs version
// 0.1.0.
func TestMembersSayWhichKindsTheyUnderstand(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.pass(beat)
	for _, p := range r.core("a").peers {
		require.Equal(t, proto.LastKind, p.lastKind)
	}
	require.Equal(t, proto.LastKind, r.core("a").commonKind())
	r.core("a").peers[1].lastKind = 0
	require.Equal(t, proto.EntryCloseSession, r.core("a").commonKind())
}

// An id with a colon is added only once all members understand it. Further ones need no check.
func TestAddressesAsIDs(t *testing.T) {
	r := withJoiners(t, "a b c", "db1:7000 db2:7000")
	add := func(id proto.NodeID) *decision { return r.change("a", 0, r.adds(id)) }
	r.pass(beat)
	p := r.core("a").peers[1]
	p.lastKind = 0 // version 0.1.0
	o := add("db1:7000")
	require.ErrorIs(t, o.err, proto.ErrUnsupported)
	require.ErrorContains(t, o.err, string(p.id))
	r.pass(2 * beat)
	require.NoError(t, add("db1:7000").err)
	r.settle()
	for entry := range r.stored("b", 1).All() {
		require.Equal(t, entry.Kind == proto.EntryWideConfiguration, strings.Contains(string(entry.Data), "db1:7000"))
	}
	p.lastKind = 0
	require.NoError(t, add("db2:7000").err)
}

// The disks that version 0.1.0 kept beside the log count until the next leader writes them into the log. A member
// that was seen with two disks has none that counts.
func TestRecordsOfTheFirstVersion(t *testing.T) {
	const twoDisks = 1<<64 - 1
	r := newRig(t, "a b c d")
	r.founding = true
	batch := r.first("b")
	batch.Entries = r.log("1 2 2")
	batch.HardState.Term = 2
	batch.HardState.Contacts = []proto.Contact{{ID: "a", Incarnation: 0xa0}, {ID: "c", Incarnation: 0xa2}, {ID: "d", Incarnation: twoDisks}}
	require.NoError(t, r.node("b").storage.Save(batch))
	r.node("b").boot(false)
	c := r.core("b")
	require.NoError(t, c.checkAnswer("c", 0xa2))
	require.ErrorIs(t, c.checkAnswer("c", 0xcc), proto.ErrOtherDisk)
	require.ErrorIs(t, c.checkAnswer("d", 0xa3), proto.ErrOtherDisk)

	r.crown("b")
	r.finishWrite("b")
	require.Equal(t, map[proto.NodeID]uint64{"a": 0xa0, "b": 0xa1, "c": 0xa2, "d": twoDisks}, r.named("b"))
	require.Equal(t, proto.Index(4), c.configuration.Index)
	require.Zero(t, c.configuration.Founding, "it was founded without a number")
	r.restart("b")
	require.ErrorIs(t, r.core("b").checkAnswer("c", 0xcc), proto.ErrOtherDisk)

	beat := &proto.Heartbeat{Term: 3, Contacts: []proto.Contact{{ID: "b", Incarnation: 0xbb}}}
	require.ErrorIs(t, r.ask("a", "b", beat).err, proto.ErrOtherDisk, "a leader of that version lists the disks that it has seen")
}

// A member that does not answer at its address in the log is tried at the address that it advertises. Otherwise
// all known addresses are tried in turn.
func TestAddressesAreTriedInTurns(t *testing.T) {
	a := newAddresses(map[proto.NodeID]string{"b": "configured"}, false)
	require.Equal(t, "logged", a.pick("b", "logged"))
	fail := func(times int) {
		for range times {
			a.answered("b", errUnreachableInRig, triesOfAnAddress)
		}
	}
	fail(triesOfAnAddress - 1)
	require.Equal(t, "logged", a.pick("b", "logged"))
	a.answered("b", nil, triesOfAnAddress)
	fail(triesOfAnAddress)
	require.Equal(t, "configured", a.pick("b", "logged"))
	a.hear("b", "heard")
	require.Equal(t, "heard", a.pick("b", "logged"))
	fail(triesOfAnAddress)
	require.Equal(t, "configured", a.pick("b", "logged"))
	fail(triesOfAnAddress)
	require.Equal(t, "logged", a.pick("b", "logged"))

	r := newCluster(t, "a b c")
	r.elect("a")
	r.pass(2 * beat)
	book := &r.node("a").driver.addresses
	r.core("c").settings.Address = "0.0.0.0:1"
	r.pass(2 * beat)
	r.core("b").settings.Address = "moved:1"
	book.answered("b", errUnreachableInRig, 1)
	book.hear("b", "moved:1")
	r.pass(beat)
	require.Equal(t, "moved:1", book.current["b"])
	r.pass(wait)
	for id, address := range map[proto.NodeID]string{"b": "moved:1", "c": "c.example:1"} {
		m, _ := r.core("c").configuration.Member(id)
		require.Equal(t, address, m.Address, "the log says where each was found")
	}

	// A caller sets the future address of b, while b still advertises the present one.
	there := r.promotes("b")
	there.Member.Address = "soon:1"
	o := r.change("a", 0, there)
	r.pass(wait)
	require.True(t, o.ended && o.err == nil)
	m, _ := r.core("c").configuration.Member("b")
	require.Equal(t, "soon:1", m.Address)
	require.Equal(t, "soon:1", book.current["b"])
}

// A member has moved, and was away so long that it does not know the leader. A voter's refusal gives it the
// leader's address, and its request gives the leader its own. A learner does not campaign, but sends that request
// too.
func TestMovedMemberAsksTheLeader(t *testing.T) {
	r := newCluster(t, "a b c")
	r.timeOut("c")
	refusal := &proto.VoteResponse{Term: 1, PreVote: true, Refusal: proto.RefusalHasLeader, Leader: "g", LeaderAddress: "g.example:1", Incarnation: 0xa0}
	r.take("c", "g")
	r.do("c", voteAnswered("a", 2, true, refusal, nil))
	questions := mail[*proto.VoteRequest](r, "c", "g")
	require.Len(t, questions, 1)
	require.True(t, questions[0].PreVote)
	require.Equal(t, "c.example:1", questions[0].Address)
	require.Equal(t, "g.example:1", r.node("c").driver.addresses.current["g"])

	r = withJoiners(t, "a b c", "g")
	r.change("a", 0, r.addsLearner("g"))
	r.pass(beat)
	delete(r.node("a").driver.addresses.said, "g")
	r.hold("a", "g")
	r.pass(2 * wait)
	require.Equal(t, "g.example:1", r.node("a").driver.addresses.said["g"])
}

// The address of an unknown leader is dropped once the log names that leader, because it may be removed and return
// elsewhere.
func TestAddressOfALeaderThatBecameKnown(t *testing.T) {
	r := withJoiners(t, "a b c", "g")
	r.node("c").driver.addresses.newLeader = proto.Member{ID: "g", Address: "before:1"}
	r.change("a", 0, r.addsLearner("g"))
	r.pass(2 * beat)
	require.Equal(t, "g.example:1", r.node("c").driver.addresses.current["g"])
	require.Zero(t, r.node("c").driver.addresses.newLeader)
}

// An entry of an unknown kind that a later release has written to the disk is not skipped either.
func TestUnknownKindOnTheDiskStopsTheNode(t *testing.T) {
	r := newRig(t, "a b c")
	batch := r.first("b")
	entries := append(slices.Collect(batch.Entries.All()), proto.LogEntry{Term: 2, Index: 2, Kind: proto.EntryCommand, Data: []byte("x")}, proto.LogEntry{Term: 2, Index: 3, Kind: proto.LastKind + 1, Data: []byte("y")}, proto.LogEntry{Term: 2, Index: 4, Kind: proto.EntryCommand, Data: []byte("z")})
	batch.Entries = proto.MakeEntries(entries...)
	batch.HardState.Term, batch.Commit = 2, 4
	require.NoError(t, r.node("b").storage.Save(batch))
	r.node("b").boot(false)
	r.settle()
	require.ErrorIs(t, r.node("b").failure, proto.ErrUnsupported, "it has applied %q", r.node("b").machine.commands)
}

// A new member loses its disk between two attempts to add it. Its answer to the first attempt arrives during the
// second, and names a disk that is gone.
func TestW1LateAnswerOfANewcomer(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.addJoiners("d")
	r.start("d")
	r.do("a", ChangeRequested{Changes: []proto.MemberChange{r.adds("d")}, Done: new(decision).end(t)})
	first := r.node("a").driver.reconfiguration.inquiries[0].number
	r.isolate("d")
	r.pass(11 * wait)
	require.Empty(t, r.node("a").driver.reconfiguration.inquiries)
	before := r.node("d").incarnation
	r.wipe("d")
	r.start("d")
	r.heal()

	o := new(decision)
	r.do("a", ChangeRequested{Changes: []proto.MemberChange{r.adds("d")}, Done: o.end(t)})
	r.do("a", diskAnswered("d", first, &proto.VoteResponse{PreVote: true, Incarnation: before}))
	r.tellDisks("a")
	r.pass(2 * beat)
	require.True(t, o.ended && o.err == nil, "%v", o)
	require.Equal(t, r.node("d").incarnation, r.named("a")["d"])
}

// A member is removed, and added again with another disk. A late answer of the old disk does not count against the
// new one.
func TestLateAnswerDoesNotTurnANewcomerAway(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.pass(beat)
	late := heartbeatAnswered("c", 2, &proto.HeartbeatResponse{Term: 2, Round: 1, Incarnation: 0xa2, Quiet: uint64(wait)}, nil)
	r.change("a", 0, removes("c"))
	r.settle()
	r.node("c").incarnation += 2
	r.change("a", 0, r.addsLearner("c"))
	o := new(decision)
	r.do("a", ObservationRequested{"c", DiskKnown, o.end(t)})
	r.do("a", late)
	require.NoError(t, o.err, "AddVoter would fail and remove the new member")
	require.False(t, r.core("a").peer("c").otherDisk)
}

// Many founding members answer for the first time at once. Each answer creates a configuration, and the hard state
// holds all uncommitted ones. It must still fit into a log.
func TestManyFoundersAreNamedInTurns(t *testing.T) {
	const founders = 35
	names := ""
	for i := range founders {
		names += fmt.Sprintf("n%02d ", i)
	}
	r := newRig(t, names)
	r.founding = true
	up := founders/2 + 1
	for _, id := range r.ids[:up] {
		r.start(id)
	}
	r.elect("n00")
	r.pass(2 * beat)
	var changes []proto.MemberChange
	for _, id := range r.ids {
		m := r.memberCalled(id, proto.Voter)
		m.Metadata = make([]byte, 4<<10)
		changes = append(changes, proto.MemberChange{Kind: proto.ChangeUpdate, Member: m})
	}
	o := r.change("n00", 0, changes...)
	r.pass(2 * wait)
	require.True(t, o.ended && o.err == nil, "%v", o.err)
	most := 0
	r.watch = func(n *rigNode, _ step, w Work) {
		if w.Save != nil && w.Save.HardState != nil {
			size := 0
			for _, one := range w.Save.HardState.Configurations {
				size += len(one.Data)
			}
			most = max(most, size)
		}
	}
	for _, id := range r.ids[up:] {
		r.start(id)
	}
	r.pass(2 * wait)
	require.Less(t, most, 1<<20, "a log takes a hard state of 1 MiB")
}

// A dead member makes way for another one in one change.
func TestDeadMemberIsReplacedInOneStep(t *testing.T) {
	r := withJoiners(t, "a b c", "d")
	r.isolate("c")
	r.pass(11 * wait)
	o := r.change("a", 0, r.addsLearner("d"))
	r.pass(beat)
	require.True(t, o.ended && o.err == nil, "%v", o.err)
	o = r.change("a", 0, removes("c"), r.promotes("d"))
	r.pass(beat)
	require.NoError(t, o.err)
	require.Equal(t, "a b d", r.membersOf("a"))
}

// Nodes of other clusters call a node that waits to be added. What it records about them is bounded.
func TestWaitingNodeForgetsStrangers(t *testing.T) {
	r := newRig(t, "a b c")
	r.addJoiners("d")
	r.start("d")
	for i := range testenv.Size(1500, 5000) {
		h := &proto.Heartbeat{Header: proto.Header{From: proto.NodeID(fmt.Sprintf("stranger-%d", i)), To: "d", Disk: 7, Incarnation: 9}, Term: 2, Configuration: 1}
		r.do("d", RequestReceived{h, func(proto.PeerResponse, error) {}})
	}
	require.Less(t, len(r.node("d").driver.loggedAt), 1000)
}

// W3: a snapshot of another founding does not commit entries of this one.
func TestW3SnapshotOfAnotherFoundingCommitsNothing(t *testing.T) {
	r := newRig(t, "a b c")
	r.founding = true
	r.start("b")
	own := proto.MakeEntries(founded(r, 7), proto.LogEntry{Term: 2, Index: 3, Kind: proto.EntryCommand, Data: []byte("of 7")})
	r.ask("a", "b", &proto.AppendEntries{Header: proto.Header{Founding: 7}, Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, Entries: own})
	r.ask("c", "b", &proto.InstallSnapshot{Header: proto.Header{Founding: 9}, Term: 3, LastIndex: 3, LastTerm: 2, Size: 1000})
	require.Equal(t, proto.Term(3), r.core("b").currentTerm)
	require.Equal(t, proto.Index(1), r.core("b").commitIndex)
}

// W1: the address of a disk that does not count is not recorded.
func TestW1AddressOfAReplacedDisk(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.pass(beat)
	r.node("c").incarnation = 0xcc
	r.ask("c", "a", &proto.VoteRequest{Header: proto.Header{Disk: 0xa0}, Term: 3, PreVote: true, Address: "elsewhere:1"})
	require.Equal(t, "c.example:1", r.node("a").driver.addresses.said["c"])
}

// M3: the disk of a leader has each configuration before the next one begins, so that it never has
// to hold more of them than there is room for.
func TestM3ChangeWaitsForTheLeadersOwnDisk(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.pass(beat)
	r.stall("a")
	update := func(metadata string) *decision {
		m := r.promotes("b")
		m.Member.Metadata = []byte(metadata)
		return r.change("a", 0, m)
	}
	first := update("1")
	r.settle()
	require.Equal(t, decision{true, 3, nil}, *first, "the others have it")
	second := update("2")
	r.settle()
	require.Equal(t, proto.Index(3), r.core("a").configuration.Index)
	r.resume("a")
	r.settle()
	require.Equal(t, decision{true, 4, nil}, *second)
}

// W1: a vote is for an id and a disk. A member that does not know of its removal and its replacement may campaign
// in the same term. So may two processes of a founder.
func TestW1VoteIsForOneDisk(t *testing.T) {
	r := newFounding(t, "a b c")
	r.pass(beat)
	first := r.node("b").incarnation
	for range 2 {
		asks := func(disk uint64) bool {
			r.node("b").incarnation = disk
			return r.askVote("b", "c", proto.VoteRequest{Term: 2, LastLogIndex: 1, LastLogTerm: 1, Header: proto.Header{Disk: proto.AnyFounder}, Transfer: true}).VoteGranted
		}
		require.True(t, asks(first))
		require.True(t, asks(first), "it asks again")
		require.False(t, asks(0xbb), "another disk asks, which knows nothing of the first one's vote")
		r.restart("c")
	}
}

// W1: three nodes are added to one at once. Two of them answer the leader, and lose their disks while it waits for
// the third. They must be asked again, or the joint phase would never end.
func TestW1NewcomersThatLostTheirDisks(t *testing.T) {
	r := newCluster(t, "a")
	r.elect("a")
	r.addJoiners("d e f")
	r.start("d")
	r.start("e")
	o := new(decision)
	r.do("a", ChangeRequested{Changes: []proto.MemberChange{r.adds("d"), r.adds("e"), r.adds("f")}, Done: o.end(t)})
	r.pass(2 * beat)
	require.False(t, o.ended, "%v", o)
	for _, id := range []proto.NodeID{"d", "e"} {
		r.wipe(id)
		r.start(id)
	}
	r.pass(5 * beat) // time for the leader to ask both again
	r.start("f")
	r.pass(20 * wait)
	require.True(t, o.ended && o.err == nil, "%v", o)
	r.requireHealthy()
}
