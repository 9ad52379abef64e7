package raft_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// failedChecks returns the names of the checks that a node fails.
func (c *cluster) failedChecks(id raft.NodeID, options raft.ReadyOptions) string {
	var names []string
	for _, check := range c.status(id).Readiness(options) {
		if check.Failure != "" {
			names = append(names, check.Name)
		}
	}
	return strings.Join(names, " ")
}

func (c *cluster) awaitReady(id raft.NodeID) {
	c.t.Helper()
	c.eventually(2*time.Minute, string(id)+" is ready", func() bool { return c.status(id).Readiness(raft.ReadyOptions{}).Err() == nil })
}

func TestRollingReplacementMayTrustReadiness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithLog(t, new(admitRecorder))
		c.wipe("c")
		c.eventually(time.Minute, "c is ready", func() bool { return c.failedChecks("c", raft.ReadyOptions{MaxLag: 1000}) == "" })
		require.Equal(t, "abc", voters(c.status("a")))
		c.wipe("b")
		c.awaitReady("b")
		require.Len(t, c.applied("b"), 200)
	})
}

func TestRepairedVoterIsReadyOnceItVotes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		c.stop("c")
		c.corrupt("c", "*.wal", "command 7")
		c.network.Delay("", "", 30*time.Millisecond, 30*time.Millisecond)
		c.start("c")
		c.awaitReady("c")
		s := c.status("c")
		require.Equal(t, "abc", voters(s))
		require.GreaterOrEqual(t, s.CommitIndex, s.ConfigurationIndex)
		require.WithinDuration(t, time.Now(), s.LastRepair, time.Minute)
	})
}

func TestLagCountsFromTheLeadersCommitIndex(t *testing.T) {
	t.Parallel()
	for name, options := range releases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startFilled(t, 3, options)
				c.stop("c")
				c.start("c")
				c.awaitReady("c") // although it gets nothing but heartbeats
				c.dropEntriesTo("c")
				c.proposeMany("a", 30, 20)
				time.Sleep(2 * electionTimeout)
				require.Equal(t, c.status("a").CommitIndex, c.status("c").LeaderCommitIndex)
				require.Equal(t, "applied", c.failedChecks("c", raft.ReadyOptions{MaxLag: 19}))
				require.Empty(t, c.failedChecks("c", raft.ReadyOptions{MaxLag: 20}))
				require.Empty(t, c.failedChecks("c", raft.ReadyOptions{}))

				c.stop("c")
				c.start("c")
				time.Sleep(2 * electionTimeout)
				require.Equal(t, "applied", c.failedChecks("c", raft.ReadyOptions{}), "it lacks entries from before its start")
				require.Empty(t, c.failedChecks("c", raft.ReadyOptions{MaxLag: 20}))
				c.network.Intercept(nil)
				c.awaitReady("c")
			})
		})
	}
}

// The commit index on the disks is older than the last writes, and so is that of a new leader.
func TestMembersThatAllRestartedAreReadyOnceTheyHaveAllWrites(t *testing.T) {
	t.Parallel()
	for name, options := range sample(releases, "this release") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startFilled(t, 3, options)
				c.propose("a", "last")
				c.kill(c.ids...)
				c.options.machine = func(raft.NodeID) raft.StateMachine {
					return &recorder{before: func(command string) error {
						if command == "last" {
							time.Sleep(10 * time.Second)
						}
						return nil
					}}
				}
				c.delayAll(time.Millisecond)
				c.start(c.ids...)
				c.eventually(time.Minute, "one is ready", func() bool {
					return slices.ContainsFunc(c.ids, func(id raft.NodeID) bool { return c.failedChecks(id, raft.ReadyOptions{}) == "" })
				})
				for _, id := range c.ids {
					if c.failedChecks(id, raft.ReadyOptions{}) == "" {
						require.Contains(t, c.applied(id), "last", id)
					}
				}
			})
		})
	}
}

func TestUnknownLagIsNotReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{transport: asEarlierRelease})
		c.stop("c")
		c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			_, asks := forwardedCallIn(message)
			return raft.Verdict{Drop: asks && from == "c"}
		})
		c.start("c")
		time.Sleep(convergeTime)
		require.Equal(t, "applied", c.failedChecks("c", raft.ReadyOptions{MaxLag: 1000}))
		c.network.Intercept(nil)
		c.awaitReady("c")
	})
}

func TestStuckApplyIsNotReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{machine: slowOn("a", time.Minute)})
		time.Sleep(time.Minute)
		c.node("a").ProposeAsync([]byte("command"), nil)
		time.Sleep(39 * electionTimeout)
		require.Empty(t, c.failedChecks("a", raft.ReadyOptions{}), "idle time does not count")
		time.Sleep(2 * electionTimeout)
		require.Equal(t, "applied", c.failedChecks("a", raft.ReadyOptions{MaxLag: 100, WithoutLeader: true}))
		require.Contains(t, c.status("a").Causes, raft.CauseApplyStalled)
		c.awaitReady("a")
	})
}

func TestLearnerIsReadyWhileItHasALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		c.join("b")
		require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("b")))
		c.awaitReady("b")
		c.kill("a")
		time.Sleep(2 * electionTimeout)
		require.Equal(t, "leader", c.failedChecks("b", raft.ReadyOptions{}))
		require.Empty(t, (<-c.node("b").WatchLeader(t.Context())).Leader)
		time.Sleep(testenv.Size(25*time.Second, time.Minute))
		require.Empty(t, c.failedChecks("b", raft.ReadyOptions{WithoutLeader: true}))
		c.start("a")
		c.awaitReady("b")
	})
}

func TestDemotedMemberIsReadyAndUnpromotedOneIsNot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOpenCluster(t, &admitRecorder{refuse: errors.New("no")})
		ensure := func(m raft.Member) {
			require.NoError(t, c.node("a").EnsureMember(t.Context(), m))
			time.Sleep(convergeTime)
		}
		c.join("d")
		ensure(raft.Member{ID: "d", Address: addressOf("d"), Role: raft.Learner})
		require.Equal(t, "voter", c.failedChecks("d", raft.ReadyOptions{}))
		ensure(raft.Member{ID: "c", Metadata: []byte("another change")})
		c.stop("d")
		c.start("d")
		time.Sleep(testenv.Size(2*convergeTime, 4*convergeTime))
		require.Equal(t, "voter", c.failedChecks("d", raft.ReadyOptions{}), "a refusal is no demotion")
		ensure(raft.Member{ID: "d", Role: raft.Voter})
		ensure(raft.Member{ID: "d", Role: raft.Learner})
		require.Empty(t, c.failedChecks("d", raft.ReadyOptions{}))
		for i := range 4 { // later configurations push the demotion out of its storage
			c.stop("d")
			c.start("d")
			c.awaitReady("d")
			ensure(raft.Member{ID: "b", Metadata: fmt.Append(nil, i)})
		}

		c.stop("d")
		require.NoError(t, c.node("a").RemoveMember(t.Context(), "d"))
		time.Sleep(2 * convergeTime) // the leader gives up telling it, which would stop it
		c.start("d")
		ensure(raft.Member{ID: "d", Address: addressOf("d"), Role: raft.Learner})
		c.stop("d")
		c.start("d")
		time.Sleep(convergeTime)
		require.Equal(t, "voter", c.failedChecks("d", raft.ReadyOptions{}), "the demotion ended with its membership")
	})
}

func TestHealingNodeAdvisesNoRemoval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOpenCluster(t, new(admitRecorder))
		events := c.node("a").Events(t.Context())
		c.wipe("c")
		time.Sleep(2 * heartbeat)
		require.ErrorContains(t, c.node("a").ClusterStatus(t.Context())[2].Err, "c has no data")
		advice := c.status("c").Reason
		c.awaitReady("c")
		for len(events) > 0 {
			advice += (<-events).Because
		}
		require.Contains(t, advice, "to take it in")
		require.NotContains(t, advice, "remove")
	})
}
