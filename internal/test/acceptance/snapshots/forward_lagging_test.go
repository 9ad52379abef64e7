package snapshots_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// The leader has answered, and the entries never reach the member that asked.
func TestForwardedCallsOfAStrandedMemberEnd(t *testing.T) {
	t.Parallel()
	for name, strand := range map[string]func(*fixture.Cluster){
		"cut off":         func(c *fixture.Cluster) { c.Network.Isolate("c") },
		"removed":         func(c *fixture.Cluster) { require.NoError(c.T, c.Node("a").RemoveMember(c.T.Context(), "c")) },
		"heartbeats only": func(*fixture.Cluster) {},
		"now and then": func(c *fixture.Cluster) {
			time.Sleep(10 * electionTimeout)
			go func() {
				for range 3 {
					c.Network.Cut("a", "c")
					time.Sleep(4 * electionTimeout)
					c.Network.Mend("a", "c")
					time.Sleep(9 * electionTimeout)
				}
			}()
		},
	} {
		for _, role := range []raft.MemberRole{raft.Voter, raft.Learner} {
			t.Run(name+", "+role.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := fixture.StartFilled(t, 3, fixture.Options{Configure: fixture.ForwardingAll, Ended: fixture.MayBeRemoved})
					node, async, read, local := c.Node("c"), make(chan error, 1), make(chan error, 1), make(chan error, 1)
					require.NoError(t, node.EnsureMember(t.Context(), raft.Member{ID: "c", Role: role}))
					c.DropEntriesTo("c")
					proposed := c.ProposeLater(t.Context(), "c", "x")
					node.ProposeAsync([]byte("y"), func(_ raft.Result, err error) { async <- err })
					time.Sleep(heartbeat)
					go func() { _, err := node.ReadIndex(t.Context()); read <- err }()
					go func() {
						_, err := node.Read(t.Context(), raft.ReadOptions{Level: raft.ReadLocal, MinIndex: 1000})
						local <- err
					}()
					time.Sleep(heartbeat)
					strand(c)
					time.Sleep(42 * electionTimeout)
					require.NotZero(t, fixture.RequireUnknown(t, fixture.Receive(t, proposed, "the result").Err).Index)
					fixture.RequireUnknown(t, fixture.Receive(t, async, "the callback"))
					fixture.RequireRefused(t, fixture.Receive(t, read, "the read"))
					if name == "removed" {
						require.ErrorIs(t, node.Err(), raft.ErrRemoved)
						require.Error(t, fixture.Receive(t, local, "the local read"))
						return
					}
					require.Empty(t, local, "a local read waits as long as its context")
				})
			})
		}
	}
}

func TestForwardedCommandWaitsForASnapshotOnlyWhileThatArrives(t *testing.T) {
	t.Parallel()
	for _, arrives := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c, _, _, behind := startBehind(t, testenv.Size(3<<20, 4<<20), func(config *raft.Config) { config.ForwardAll, config.SnapshotRate = true, 100<<10 })
			c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
				chunk, isChunk := message.(*raft.InstallSnapshot)
				return raft.Verdict{Drop: isChunk && chunk.Offset > 0 && !arrives}
			})
			c.Start(behind)
			c.Eventually(convergeTime, "the first chunk", func() bool { return received(c, behind) > 0 })
			began, proposed := time.Now(), c.ProposeLater(t.Context(), behind, "x")
			c.Eventually(2*time.Minute, "the result", func() bool { return len(proposed) > 0 })
			if err := (<-proposed).Err; arrives {
				require.NoError(t, err)
				require.Greater(t, time.Since(began), 50*electionTimeout)
			} else {
				fixture.RequireUnknown(t, err)
			}
		})
	}
}
