package driver

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// Version 0.1.0 adds a member without naming its disk, and keeps the disks beside the log.

// withUnnamedMember starts the node id with a log whose entry 2 has added d in that way. The other
// members are stubs.
func withUnnamedMember(t *testing.T, id proto.NodeID, role proto.MemberRole, contacts ...proto.Contact) *rig {
	r := newRig(t, "a b")
	r.founding = true
	r.addJoiners("d")
	added := proto.Configuration{
		Members: []proto.Member{r.member("a", proto.Voter), r.member("b", proto.Voter), r.member("d", role)},
		Origins: map[proto.NodeID]proto.Origin{"d": {Added: 2}},
	}
	r.configuration = proto.ConfigurationEntry{Index: 2, Data: added.Encode()}
	batch := r.firstBatch("a")
	batch.Entries = proto.MakeEntries(r.logEntries("1")[0],
		proto.LogEntry{Term: 2, Index: 2, Kind: proto.EntryConfiguration, Data: r.configuration.Data})
	state := batch.HardState
	state.ID, state.Incarnation, state.Joined = id, r.node(id).incarnation, r.node(id).joins
	state.Term, state.Contacts, state.Configurations = 2, contacts, append(state.Configurations, r.configuration)
	require.NoError(t, r.node(id).storage.Save(batch))
	r.node(id).boot(false)
	return r
}

// Scenario V1.
func TestSnapshotKeepsTheDisksThatNoEntryNames(t *testing.T) {
	want := map[proto.NodeID]uint64{"a": 0xa0, "b": 0, "d": 0xa2}
	for _, id := range []proto.NodeID{"b", "d"} {
		r := withUnnamedMember(t, id, proto.Voter, proto.Contact{ID: "a", Incarnation: 0xa0}, proto.Contact{ID: "d", Incarnation: 0xa2})
		r.askSnapshot("a", id, r.snapshotOf(2, r.log("1 2 2 2")))
		require.Equal(t, proto.Index(4), r.core(id).Log().Compacted().Index)
		require.Equal(t, want, r.namedDisks(id))
		r.restart(id)
		require.Equal(t, want, r.namedDisks(id))
	}
}

// Scenario V1.
func TestNameBelongsToOneAddition(t *testing.T) {
	r := withUnnamedMember(t, "b", proto.Voter, proto.Contact{ID: "d", Incarnation: 0xa2})
	again := r.core("b").Configuration()
	again.Origins = map[proto.NodeID]proto.Origin{"d": {Added: 4}}
	r.configuration = proto.ConfigurationEntry{Index: 4, Data: again.Encode()}
	r.askSnapshot("a", "b", r.snapshotOf(2, r.log("1 2 2 2")))
	require.Equal(t, proto.Origin{Added: 4}, r.core("b").Configuration().Origins["d"])
}

// Scenario V1.
func TestRemovalThatIsRolledBackKeepsTheDisk(t *testing.T) {
	r := withUnnamedMember(t, "b", proto.Voter, proto.Contact{ID: "a", Incarnation: 0xa0}, proto.Contact{ID: "d", Incarnation: 0xa2})
	r.appendRemoval("b", "d")
	r.restart("b")
	r.restart("b")
	r.askAndDrain("a", "b", &proto.AppendEntries{Term: 3, PrevLogIndex: 2, PrevLogTerm: 2, Entries: entry(3, 3)})
	require.Equal(t, map[proto.NodeID]uint64{"a": 0xa0, "b": 0, "d": 0xa2}, r.namedDisks("b"))
}

// Its log is the longest, so no other node may be able to lead.
//
// Scenario V1.
func TestMemberMayLeadUntilItsRemovalIsCommitted(t *testing.T) {
	r := withUnnamedMember(t, "d", proto.Voter)
	r.appendRemoval("d", "d")
	r.restart("d")
	require.True(t, r.core("d").MayLead())
}

// appendRemoval gives a node an uncommitted entry 3 that removes a member, and names no disks.
func (r *rig) appendRemoval(id, removed proto.NodeID) {
	next := proto.Configuration{Members: slices.DeleteFunc(slices.Clone(r.core(id).Configuration().Members),
		func(m proto.Member) bool { return m.ID == removed })}
	removal := proto.MakeEntries(proto.LogEntry{Term: 2, Index: 3, Kind: proto.EntryConfiguration, Data: next.Encode()})
	r.askAndDrain("a", id, &proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 2, LeaderCommit: 2, Entries: removal})
	require.Equal(r.t, proto.Index(3), r.core(id).Configuration().Index)
}

// Any disk may become a learner's first. A voter may have promised something with another one.
//
// Scenario V1.
func TestUnnamedLearnerAwaitsADisk(t *testing.T) {
	for role, want := range map[proto.MemberRole]uint64{proto.Learner: proto.AwaitedIncarnation, proto.Voter: 0} {
		r := withUnnamedMember(t, "b", role)
		r.appoint("b")
		require.Equal(t, want, r.namedDisks("b")["d"])
	}
}

// Others may know the voter with another disk, which has acknowledged entries that this node lacks.
//
// Scenario V1.
func TestUnnamedVoterDoesNotCount(t *testing.T) {
	r := withUnnamedMember(t, "b", proto.Voter)
	r.timeOut("b")
	r.grantFrom("b", "d")
	require.Equal(t, proto.PreCandidate, r.core("b").Role())
	r.grantFrom("b", "a")
	require.Equal(t, proto.Candidate, r.core("b").Role())
}

// The disks that version 0.1.0 kept beside the log count until the next leader writes them into the log. A member
// that was seen with two disks has none that counts.
func TestRecordsOfTheFirstVersion(t *testing.T) {
	const twoDisks = 1<<64 - 1
	r := newRig(t, "a b c d")
	r.founding = true
	batch := r.firstBatch("b")
	batch.Entries = r.log("1 2 2")
	batch.HardState.Term = 2
	batch.HardState.Contacts = []proto.Contact{{ID: "a", Incarnation: 0xa0}, {ID: "c", Incarnation: 0xa2}, {ID: "d", Incarnation: twoDisks}}
	require.NoError(t, r.node("b").storage.Save(batch))
	r.node("b").boot(false)
	c := r.core("b")
	require.NoError(t, c.CheckAnswer("c", 0xa2))
	require.ErrorIs(t, c.CheckAnswer("c", 0xcc), proto.ErrOtherDisk)
	require.ErrorIs(t, c.CheckAnswer("d", 0xa3), proto.ErrOtherDisk)

	r.appoint("b")
	r.finishWrite("b")
	require.Equal(t, map[proto.NodeID]uint64{"a": 0xa0, "b": 0xa1, "c": 0xa2, "d": twoDisks}, r.namedDisks("b"))
	require.Equal(t, proto.Index(4), c.Configuration().Index)
	require.Zero(t, c.Configuration().Founding, "it was founded without a number")
	r.restart("b")
	require.ErrorIs(t, r.core("b").CheckAnswer("c", 0xcc), proto.ErrOtherDisk)
}
