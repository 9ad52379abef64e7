package raft_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// EnsureMember works on any member, and its result does not depend on the previous configuration.
func TestEnsureMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemovedOrWiped})
		c.makeLeader("a")
		member := raft.Member{ID: "d", Address: addressOf("d")}
		c.join("d")
		for _, at := range []raft.NodeID{"b", "a", "c"} {
			require.NoError(t, c.node(at).EnsureMember(t.Context(), member))
			require.Equal(t, "abcd", voters(c.status("a")))
		}
		member.Priority, member.Metadata = 3, []byte("rack 1")
		require.NoError(t, c.node("b").EnsureMember(t.Context(), member))
		require.NoError(t, c.node("b").EnsureMember(t.Context(), raft.Member{ID: "d", Address: addressOf("d")}))
		member.Role = raft.Voter
		require.Contains(t, c.status("a").Members, member, "what is zero stays as it is")

		member.Role = raft.Learner
		require.NoError(t, c.node("b").EnsureMember(t.Context(), member))
		require.Equal(t, "abc", voters(c.status("a")))
		member.Role = raft.Voter
		require.NoError(t, c.node("b").EnsureMember(t.Context(), member))
		require.Equal(t, "abcd", voters(c.status("a")))
	})
}

// A member that has lost its disk is replaced, and one that has not is left alone.
func TestEnsureMemberReplacesALostDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemovedOrWiped})
		c.makeLeader("a")
		c.propose("a", "before")
		c.kill("c")
		require.NoError(t, c.node("b").EnsureMember(t.Context(), raft.Member{ID: "c", Address: addressOf("c")}), "it is only down")
		require.Equal(t, "abc", voters(c.status("a")))

		c.members["c"].disk, c.members["c"].joins = newDisk(), true
		c.start("c")
		require.NoError(t, c.node("b").EnsureMember(t.Context(), raft.Member{ID: "c", Address: addressOf("c")}))
		require.Equal(t, "abc", voters(c.status("a")))
		c.eventually(convergeTime, "c to have it", func() bool { return len(c.applied("c")) == 1 })
		c.kill("b")
		c.propose(c.leaderOf("a", "c"), "it counts")
	})
}

// Three calls at once each set another field of a member.
func TestEnsureMemberKeepsWhatOthersChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for offset := range testenv.Size(2, 4) {
			c := startCluster(t, 5, clusterOptions{})
			c.makeLeader("a")
			c.delayAll(5 * time.Millisecond)
			time.Sleep(time.Second)
			ended := make(chan error, 3)
			for i, m := range []raft.Member{{ID: "e", Role: raft.Learner}, {ID: "e", Metadata: []byte("y")}, {ID: "e", Priority: 1}} {
				node := c.node(c.ids[i+1])
				go func() { ended <- node.EnsureMember(t.Context(), m) }()
				time.Sleep(time.Duration(offset) * time.Millisecond)
			}
			for range cap(ended) {
				require.NoError(t, <-ended)
			}
			require.Equal(t, raft.Member{ID: "e", Address: addressOf("e"), Role: raft.Learner, Priority: 1, Metadata: []byte("y")},
				c.status("a").Members[4])
		}
	})
}

// A caller without a majority learns that its context has ended.
func TestEnsureMemberEndsWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		c.kill("b", "c")
		err := c.node("a").EnsureMember(timeoutContext(t), raft.Member{ID: "b", Priority: 7})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		requireRefused(t, err)
	})
}

func TestEnsureMemberChangesNothingForBadFields(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{})
		c.options.each = func(_ raft.NodeID, config *raft.Config) { config.Address = "elsewhere" }
		c.wipe("c")
		before := c.status("a").ConfigurationIndex
		for _, id := range []raft.NodeID{"c", "d"} {
			for _, m := range []raft.Member{{Metadata: make([]byte, 5000)}, {Role: raft.Leaving}, {Role: 9}} {
				m.ID, m.Address = id, "elsewhere"
				require.ErrorIs(t, c.node("a").EnsureMember(timeoutContext(t), m), raft.ErrInvalidChange)
			}
		}
		require.Equal(t, before, c.status("a").ConfigurationIndex)
	})
}
