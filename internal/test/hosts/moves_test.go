package hosts_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Machine d runs a second host with the ID c. Group 2 keeps the connections at the first.
func TestEnsureMemberFailsWhileTheOldHostAnswers(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*fleet){
		"running": func(*fleet) {},
		"stopped": func(f *fleet) { require.NoError(f.t, f.node("c", 1).Stop(f.context())) },
		"stopped, and b leads the other group": func(f *fleet) {
			f.makeLeader(2, "b")
			require.NoError(f.t, f.node("c", 1).Stop(f.context()))
		},
		"stopped, and c leads the other group": func(f *fleet) {
			f.makeLeader(2, "c")
			require.NoError(f.t, f.node("c", 1).Stop(f.context()))
		},
		"deleted": func(f *fleet) { f.remove("c", 1) },
		"removed": func(f *fleet) {
			require.NoError(f.t, f.node("a", 1).RemoveMember(f.context(), "c"))
			f.remove("c", 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := options{connect: overPipes(testenv.NewPipeNetwork()), configure: func(c *raft.HostConfig) { c.ID = min(c.ID, "c") }}
			inBubble(t, 4, o, func(t *testing.T, f *fleet) {
				for _, group := range f.found(2) {
					f.makeLeader(group, "a")
				}
				prepare(f)
				leader, moved := f.node("a", 1), raft.Member{ID: "c", Address: fixture.AddressOf("d")}
				before := leader.Status().Members
				for range 2 {
					err := leader.EnsureMember(f.context(), moved)
					require.ErrorIs(t, err, raft.ErrOtherDisk)
					require.ErrorContains(t, err, "still answers at "+fixture.AddressOf("c"))
					require.NotErrorIs(t, err, raft.ErrOutcomeUnknown)
					require.Equal(t, before, leader.Status().Members)
				}
				f.stop("c")
				require.NoError(t, leader.EnsureMember(f.context(), moved))
				require.Equal(t, []string{"first"}, f.awaitEqual(1, "a", "b", "d"))
			})
		})
	}
}

// The other group keeps the host at the old address for a while, so the first questions arrive there.
func TestEnsureMemberPassesOverAnotherClusterAtTheOldAddress(t *testing.T) {
	t.Parallel()
	o := options{connect: overPipes(testenv.NewPipeNetwork())}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(2))
		f.stop("c")
		o.configure = func(c *raft.HostConfig) { c.Cluster = "another" }
		newFleet(t, 3, o).start("c")
		f.machines["c"].address, f.machines["c"].disk = "elsewhere", vfs.NewMemory()
		f.start("c")
		time.Sleep(2 * electionTimeout)
		require.NoError(t, f.node("a", 1).EnsureMember(f.context(), raft.Member{ID: "c", Address: "elsewhere"}))
		require.Equal(t, []string{"first"}, f.awaitEqual(1, abc...))
	})
}

// A rebalance is interrupted while it brings a replica back to a host that has had one.
func TestAbandonedAdditionAfterADeletionLeavesTheHostReady(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(2)
		leader := f.makeLeader(2, "a")
		require.NoError(t, leader.RemoveMember(f.context(), "c"))
		f.remove("c", 2)
		time.Sleep(20 * electionTimeout)
		f.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, isAnswer := message.(*raft.VoteResponse)
			return raft.Verdict{Drop: isAnswer && to == "a"}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 2*electionTimeout)
		defer cancel()
		require.Error(t, leader.AddVoter(ctx, fixture.Member("c")))
		f.network.Intercept(nil)
		time.Sleep(4 * electionTimeout)
		f.stop("c")
		f.start("c")
		require.Equal(t, raft.GroupJoining, f.groupOn("c", 2).State)
		f.eventually("c is ready", func() bool { return f.unready("c") == nil })
	})
}
