package raft

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// Version 0.1.0 adds a member without naming its disk, and keeps the disks beside the log.

// withUnnamedMember starts the node id with a log whose entry 2 has added d in that way. The other
// members are puppets.
func withUnnamedMember(t *testing.T, id NodeID, role MemberRole, contacts ...Contact) *rig {
	r := newRig(t, "a b")
	r.founding = true
	r.addJoiners("d")
	added := configuration{
		members: []Member{r.memberCalled("a", Voter), r.memberCalled("b", Voter), r.memberCalled("d", role)},
		origins: map[NodeID]origin{"d": {added: 2}},
	}
	r.configuration = ConfigurationEntry{2, added.encode()}
	batch := r.first("a")
	batch.Entries = MakeEntries(r.logEntries("1")[0], LogEntry{Term: 2, Index: 2, Kind: EntryConfiguration, Data: r.configuration.Data})
	state := batch.HardState
	state.ID, state.Incarnation, state.Joined = id, r.node(id).incarnation, r.node(id).joins
	state.Term, state.Contacts, state.Configurations = 2, contacts, append(state.Configurations, r.configuration)
	require.NoError(t, r.node(id).storage.Save(batch))
	r.node(id).boot(false)
	return r
}

func TestV1SnapshotKeepsTheDisksThatNoEntryNames(t *testing.T) {
	want := map[NodeID]uint64{"a": 0xa0, "b": 0, "d": 0xa2}
	for _, id := range []NodeID{"b", "d"} {
		r := withUnnamedMember(t, id, Voter, Contact{"a", 0xa0}, Contact{"d", 0xa2})
		r.askSnapshot("a", id, r.snapshotOf(2, r.log("1 2 2 2")))
		require.Equal(t, Index(4), r.core(id).log.compacted.Index)
		require.Equal(t, want, r.named(id))
		r.restart(id)
		require.Equal(t, want, r.named(id))
	}
}

func TestV1HeartbeatsNameTheDisksThatNoEntryNames(t *testing.T) {
	r := withUnnamedMember(t, "b", Voter)
	hear := func(configuration Index, disk uint64) uint64 {
		r.askAndSettle("a", "b", &Heartbeat{Term: 2, Configuration: configuration, Contacts: []Contact{{"d", disk}}})
		return r.named("b")["d"]
	}
	require.Zero(t, hear(3, 0xdd), "a later configuration may have added d again")
	require.Equal(t, uint64(0xa2), hear(2, 0xa2))
	require.Equal(t, uint64(0xa2), hear(2, 0xdd), "a name never changes")
	r.restart("b")
	require.NoError(t, r.core("b").checkAnswer("d", 0xa2))
	require.ErrorIs(t, r.core("b").checkAnswer("d", 0xdd), ErrOtherDisk)
}

func TestV1HeartbeatNamesTheDiskOfItsSender(t *testing.T) {
	r := withUnnamedMember(t, "b", Voter)
	r.askAndSettle("d", "b", &Heartbeat{Term: 3, Configuration: 2}) // before any entry of that term
	r.restart("b")
	require.Equal(t, uint64(0xa2), r.named("b")["d"])
}

func TestV1NameBelongsToOneAddition(t *testing.T) {
	r := withUnnamedMember(t, "b", Voter, Contact{"d", 0xa2})
	again := r.core("b").configuration
	again.origins = map[NodeID]origin{"d": {added: 4}}
	r.configuration = ConfigurationEntry{4, again.encode()}
	r.askSnapshot("a", "b", r.snapshotOf(2, r.log("1 2 2 2")))
	require.Equal(t, origin{added: 4}, r.core("b").configuration.origins["d"])
}

func TestV1RemovalThatIsRolledBackKeepsTheDisk(t *testing.T) {
	r := withUnnamedMember(t, "b", Voter, Contact{"a", 0xa0}, Contact{"d", 0xa2})
	r.appendRemoval("b", "d")
	r.restart("b")
	r.restart("b")
	r.askAndSettle("a", "b", &AppendEntries{Term: 3, PrevLogIndex: 2, PrevLogTerm: 2, Entries: entry(3, 3)})
	require.Equal(t, map[NodeID]uint64{"a": 0xa0, "b": 0, "d": 0xa2}, r.named("b"))
}

// Its log is the longest, so nobody else may be able to lead.
func TestV1MemberMayLeadUntilItsRemovalIsCommitted(t *testing.T) {
	r := withUnnamedMember(t, "d", Voter)
	r.appendRemoval("d", "d")
	r.restart("d")
	require.True(t, r.core("d").mayLead())
}

// appendRemoval gives a node an uncommitted entry 3 that removes a member, and names no disks.
func (r *rig) appendRemoval(id, removed NodeID) {
	next := configuration{members: slices.DeleteFunc(slices.Clone(r.core(id).configuration.members), func(m Member) bool { return m.ID == removed })}
	removal := MakeEntries(LogEntry{Term: 2, Index: 3, Kind: EntryConfiguration, Data: next.encode()})
	r.askAndSettle("a", id, &AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 2, LeaderCommit: 2, Entries: removal})
	require.Equal(r.t, Index(3), r.core(id).configuration.index)
}

// Any disk may become a learner's first. A voter may have promised something with another one.
func TestV1UnnamedLearnerAwaitsADisk(t *testing.T) {
	for role, want := range map[MemberRole]uint64{Learner: awaitedDisk, Voter: 0} {
		r := withUnnamedMember(t, "b", role)
		r.crown("b")
		require.Equal(t, want, r.named("b")["d"])
	}
}

// Others may know the voter with another disk, which has acknowledged entries that this node lacks.
func TestV1UnnamedVoterDoesNotCount(t *testing.T) {
	r := withUnnamedMember(t, "b", Voter)
	r.timeOut("b")
	r.grantFrom("b", "d")
	require.Equal(t, PreCandidate, r.core("b").role)
	r.grantFrom("b", "a")
	require.Equal(t, Candidate, r.core("b").role)
}
