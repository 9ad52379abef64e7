package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// W6: a commit index or a configuration beyond the log says nothing about what the log holds. The node neither
// considers itself removed nor commits anything before the entries arrive.
//
// Scenario W6.
func TestCommitAndConfigurationBeyondTheLog(t *testing.T) {
	r := newRig(t, "a b c")
	r.addJoiners("d")
	r.start("d")
	r.askHeartbeat("a", "d", proto.Heartbeat{Term: 2, Commit: 99, Configuration: 99})
	require.Zero(t, r.core("d").Commit(), "it has no log")
	require.Zero(t, r.core("d").Configuration().Index)
	r.pass(5 * electionTimeout)
	require.Equal(t, proto.Follower, r.core("d").Role(), "and waits")

	r = newCluster(t, "a b c")
	r.elect("a")
	r.hold("a", "c")
	out := r.change("a", 0, removes("c"))
	r.drain()
	require.NoError(t, out.err)
	r.askHeartbeat("a", "c", proto.Heartbeat{Term: 2, Commit: 99, Configuration: 3})
	require.True(t, r.up("c"), "it has not read of its removal")
	require.Equal(t, proto.Index(2), r.core("c").Commit())
	r.release("a", "c")
	r.pass(heartbeatInterval)
	require.ErrorIs(t, r.node("c").failure, proto.ErrRemoved)

	r = newCluster(t, "a b c") // a wiped node, and a leader that knows more
	r.wipe("c")
	r.start("c")
	r.askHeartbeat("a", "c", proto.Heartbeat{Term: 2, Commit: 99, Configuration: 99})
	require.True(t, r.up("c"))
	require.Equal(t, proto.Index(1), r.core("c").Commit())
	require.Equal(t, "a b c", r.membersOf("c"))
}

// A member that returns with an older copy of its disk is detected by the match index of its leader. That disk
// never counts again.
//
// Scenario W6.
func TestOlderCopyStops(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.propose("a", "x")
	r.pass(heartbeatInterval)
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

// W6: a follower stops if its leader has lost committed entries.
//
// Scenario W6.
func TestLeaderThatLostCommittedEntriesStopsTheFollower(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", nodeState{log: "1 1 2", term: 2, commit: 3})
	// In one batch with what raises the term: the answer must not be lost in it.
	append := &proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entry(2, 3)}
	r.fillHeader("a", "b", append)
	later := &proto.AppendEntries{Term: 4, PrevLogIndex: 1, PrevLogTerm: 1}
	r.fillHeader("c", "b", later)
	var refusal error
	r.do("b",
		&core.RequestReceived{Request: append, Respond: func(_ proto.PeerResponse, err error) { refusal = err }},
		&core.RequestReceived{Request: later, Respond: func(proto.PeerResponse, error) {}})
	require.Error(t, refusal)
	require.False(t, r.up("b"))
	for _, words := range []string{"conflicts with the committed one", "leader a", "lost data"} {
		require.ErrorContains(t, r.node("b").failure, words)
	}
	require.Equal(t, "1 1 2", r.saved("b"))
}

// W6: a leader ignores the acknowledgement of an entry that it does not have.
//
// Scenario W6.
func TestAcknowledgementBeyondTheLogIsIgnored(t *testing.T) {
	r := withLeader(t, nodeState{log: "1 1", term: 2})
	r.finishWrite("b")
	r.acknowledge("b", "a", 4)
	require.True(t, r.logged("b", "ignore acknowledgement"))
	require.Zero(t, r.core("b").Peer("a").Match())
	require.Zero(t, r.core("b").Commit())
	r.acknowledge("b", "a", 3)
	require.Equal(t, proto.Index(3), r.core("b").Commit())
}

// A node whose storage is inconsistent does not start.
//
// Scenario W6.
func TestStorageThatLostEntriesIsRefused(t *testing.T) {
	settings := core.Settings{ID: "a", ElectionTimeout: electionTimeout}
	for _, state := range []proto.StorageState{
		{HardState: proto.HardState{Term: 2}, Commit: 3, Last: 2, Terms: []proto.TermStart{{First: 1, Term: 1}}},
		{HardState: proto.HardState{Term: 1}, Commit: 1, Last: 2, Terms: []proto.TermStart{{First: 1, Term: 1}, {First: 2, Term: 2}}},
		{HardState: proto.HardState{Term: 1}},
	} {
		_, err := core.New(settings, state, 1, 0)
		require.Error(t, err)
	}
}

// An inconsistent storage state is refused.
func TestStorageStateIsChecked(t *testing.T) {
	good := proto.StorageState{HardState: proto.HardState{Term: 3}, Commit: 5, Compacted: proto.EntryID{Index: 4, Term: 2}, Last: 7,
		Terms: []proto.TermStart{{First: 5, Term: 2}, {First: 6, Term: 3}}}
	require.NoError(t, proto.CheckStorageState(good))
	require.NoError(t, proto.CheckStorageState(proto.StorageState{}))
	require.NoError(t, proto.CheckStorageState(proto.StorageState{HardState: proto.HardState{Term: 3}, Commit: 4,
		Compacted: proto.EntryID{Index: 4, Term: 2}, Last: 4}))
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
