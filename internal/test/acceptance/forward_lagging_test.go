package raft_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// The leader has answered, and the entries never reach the member that asked.
func TestForwardedCallsOfAStrandedMemberEnd(t *testing.T) {
	t.Parallel()
	for name, strand := range sample(map[string]func(*cluster){
		"cut off":         func(c *cluster) { c.network.Isolate("c") },
		"removed":         func(c *cluster) { require.NoError(c.t, c.node("a").RemoveMember(c.t.Context(), "c")) },
		"heartbeats only": func(*cluster) {},
		"now and then": func(c *cluster) {
			time.Sleep(10 * electionTimeout)
			go func() {
				for range 3 {
					c.network.Cut("a", "c")
					time.Sleep(4 * electionTimeout)
					c.network.Mend("a", "c")
					time.Sleep(9 * electionTimeout)
				}
			}()
		},
	}, "cut off", "heartbeats only") {
		for _, role := range firstOf(1, []raft.MemberRole{raft.Voter, raft.Learner}) {
			t.Run(name+", "+role.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := startFilled(t, 3, clusterOptions{configure: forwardingAll})
					node, async, read, local := c.node("c"), make(chan error, 1), make(chan error, 1), make(chan error, 1)
					require.NoError(t, node.EnsureMember(t.Context(), raft.Member{ID: "c", Role: role}))
					c.dropEntriesTo("c")
					proposed := c.proposeLater(t.Context(), "c", "x")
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
					require.NotZero(t, requireUnknown(t, receive(t, proposed, "the result").err).Index)
					requireUnknown(t, receive(t, async, "the callback"))
					requireRefused(t, receive(t, read, "the read"))
					require.Empty(t, local, "a local read waits as long as its context")
				})
			})
		}
	}
}

func TestForwardedCommandOutlastsAnElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{configure: forwardingAll})
		c.dropEntriesTo("c")
		proposed := c.proposeLater(t.Context(), "c", "x")
		time.Sleep(heartbeat)
		c.kill("a")
		c.network.Intercept(nil)
		require.NoError(t, c.awaitOutcome(proposed).err)
	})
}

func TestForwardedCommandWaitsForASnapshotOnlyWhileThatArrives(t *testing.T) {
	t.Parallel()
	for _, arrives := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c, _, _, behind := startBehind(t, testenv.Size(3<<20, 4<<20), func(config *raft.Config) { config.ForwardAll, config.SnapshotRate = true, 100<<10 })
			c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
				chunk, isChunk := message.(*raft.InstallSnapshot)
				return raft.Verdict{Drop: isChunk && chunk.Offset > 0 && !arrives}
			})
			c.start(behind)
			c.eventually(convergeTime, "the first chunk", func() bool { return c.received(behind) > 0 })
			began, proposed := time.Now(), c.proposeLater(t.Context(), behind, "x")
			c.eventually(2*time.Minute, "the result", func() bool { return len(proposed) > 0 })
			if err := (<-proposed).err; arrives {
				require.NoError(t, err)
				require.Greater(t, time.Since(began), 50*electionTimeout)
			} else {
				requireUnknown(t, err)
			}
		})
	}
}

func TestForwardedCommandOutlastsALongApply(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwardingAll, machine: slowOn("c", time.Minute)})
		c.makeLeader("a")
		c.propose("a", "command")
		time.Sleep(50 * electionTimeout)
		c.dropEntriesTo("c") // the answer overtakes the entry
		proposed := c.proposeLater(t.Context(), "c", "x")
		time.Sleep(heartbeat)
		c.network.Intercept(nil)
		require.NoError(t, (<-proposed).err)
	})
}
