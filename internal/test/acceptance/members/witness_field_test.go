package members_test

import (
	"bytes"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// A member says itself whether it is a witness, so no call takes that from its caller.

func calledWitness(id raft.NodeID) raft.Member {
	m := fixture.Member(id)
	m.Witness = true
	return m
}

func requireNoWitness(t *testing.T, members []raft.Member) {
	t.Helper()
	require.NotEmpty(t, members)
	require.False(t, slices.ContainsFunc(members, func(m raft.Member) bool { return m.Witness }), "%v", members)
}

func TestCallsIgnoreTheFieldWitness(t *testing.T) {
	fixture.PlainOnly(t, "a host has no Found")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.WaitingNodes(t, 6, fixture.Options{Ended: fixture.MayBeRemoved}, "a", "b", "c", "d", "e", "f")
		require.NoError(t, c.Node("a").Found(t.Context(), fixture.Member("a"), calledWitness("b")))
		require.NoError(t, c.Node("b").Found(t.Context(), fixture.Member("a"), fixture.Member("b")), "it is the same list")
		id := c.LeaderOf("a", "b")
		leader := c.Node(id)
		require.NoError(t, leader.AddVoter(t.Context(), calledWitness("c")))
		require.NoError(t, leader.AddLearner(t.Context(), calledWitness("d")))
		require.NoError(t, leader.EnsureMember(t.Context(), calledWitness("e")))
		require.NoError(t, leader.ReplaceMember(t.Context(), "e", calledWitness("f")))
		require.NoError(t, leader.EnsureMember(t.Context(), calledWitness("c")))
		update := fixture.UpdateTo("d", raft.Voter)
		update.Member.Witness = true
		require.NoError(t, fixture.Changing(update)(t.Context(), leader))
		c.Propose(id, "command")
		requireNoWitness(t, leader.Status().Members)
	})
}

func TestOfflineCallsIgnoreTheFieldWitness(t *testing.T) {
	t.Parallel()
	var backup bytes.Buffer
	require.NoError(t, raft.WriteBackup(&backup, raft.EntryID{Index: 1, Term: 1}, new(bytes.Buffer)))
	dir := filepath.Join(testenv.TempDir(t), "a")
	require.NoError(t, raft.RestoreBackup(&backup, dir, calledWitness("a")))
	restored, err := raft.RecoverCluster(dir, calledWitness("a"))
	require.NoError(t, err)
	requireNoWitness(t, restored.Members)
	recovered, err := raft.InspectSurvivor(dir)
	require.NoError(t, err)
	requireNoWitness(t, recovered.Members)
}
