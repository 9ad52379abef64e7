package members_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

func TestRollingReplacementMayTrustReadiness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithLog(t, new(admitRecorder))
		c.Wipe("c")
		c.Eventually(time.Minute, "c is ready", func() bool { return c.FailedChecks("c", raft.ReadyOptions{MaxLag: 1000}) == "" })
		require.Equal(t, "abc", fixture.Voters(c.Status("a")))
		c.Wipe("b")
		c.AwaitReady("b")
		require.Len(t, c.Applied("b"), 200)
	})
}

func TestLagCountsFromTheLeadersCommitIndex(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		c.Stop("c")
		c.Start("c")
		c.AwaitReady("c") // although it gets nothing but heartbeats
		c.DropEntriesTo("c")
		c.ProposeMany("a", 30, 20)
		time.Sleep(2 * electionTimeout)
		require.Equal(t, c.Status("a").CommitIndex, c.Status("c").LeaderCommitIndex)
		require.Equal(t, "applied", c.FailedChecks("c", raft.ReadyOptions{MaxLag: 19}))
		require.Empty(t, c.FailedChecks("c", raft.ReadyOptions{MaxLag: 20}))
		require.Empty(t, c.FailedChecks("c", raft.ReadyOptions{}))

		c.Stop("c")
		c.Start("c")
		time.Sleep(2 * electionTimeout)
		require.Equal(t, "applied", c.FailedChecks("c", raft.ReadyOptions{}), "it lacks entries from before its start")
		require.Empty(t, c.FailedChecks("c", raft.ReadyOptions{MaxLag: 20}))
		c.Network.Intercept(nil)
		c.AwaitReady("c")
	})
}

// The commit index on the disks is older than the last writes, and so is that of a new leader.
func TestMembersThatAllRestartedAreReadyOnceTheyHaveAllWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		c.Propose("a", "last")
		c.Kill(c.IDs...)
		c.Options.Machine = func(raft.NodeID) raft.StateMachine {
			return &fixture.Recorder{Before: func(command string) error {
				if command == "last" {
					time.Sleep(10 * time.Second)
				}
				return nil
			}}
		}
		c.DelayAll(time.Millisecond)
		c.Start(c.IDs...)
		c.Eventually(time.Minute, "one is ready", func() bool {
			return slices.ContainsFunc(c.IDs, func(id raft.NodeID) bool { return c.FailedChecks(id, raft.ReadyOptions{}) == "" })
		})
		for _, id := range c.IDs {
			if c.FailedChecks(id, raft.ReadyOptions{}) == "" {
				require.Contains(t, c.Applied(id), "last", id)
			}
		}
	})
}

func TestDemotedMemberIsReadyAndUnpromotedOneIsNot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOpenCluster(t, &admitRecorder{refuse: errors.New("no")})
		ensure := func(m raft.Member) {
			require.NoError(t, c.Node("a").EnsureMember(t.Context(), m))
			time.Sleep(convergeTime)
		}
		c.Join("d")
		ensure(raft.Member{ID: "d", Address: fixture.AddressOf("d"), Role: raft.Learner})
		require.Equal(t, "voter", c.FailedChecks("d", raft.ReadyOptions{}))
		ensure(raft.Member{ID: "c", Metadata: []byte("another change")})
		c.Stop("d")
		c.Start("d")
		time.Sleep(testenv.Size(2*convergeTime, 4*convergeTime))
		require.Equal(t, "voter", c.FailedChecks("d", raft.ReadyOptions{}), "a refusal is no demotion")
		ensure(raft.Member{ID: "d", Role: raft.Voter})
		ensure(raft.Member{ID: "d", Role: raft.Learner})
		require.Empty(t, c.FailedChecks("d", raft.ReadyOptions{}))
		for i := range 4 { // later configurations push the demotion out of its storage
			c.Stop("d")
			c.Start("d")
			c.AwaitReady("d")
			ensure(raft.Member{ID: "b", Metadata: fmt.Append(nil, i)})
		}

		c.Stop("d")
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "d"))
		time.Sleep(2 * convergeTime) // the leader gives up telling it, which would stop it
		c.Start("d")
		ensure(raft.Member{ID: "d", Address: fixture.AddressOf("d"), Role: raft.Learner})
		c.Stop("d")
		c.Start("d")
		time.Sleep(convergeTime)
		require.Equal(t, "voter", c.FailedChecks("d", raft.ReadyOptions{}), "the demotion ended with its membership")
	})
}
