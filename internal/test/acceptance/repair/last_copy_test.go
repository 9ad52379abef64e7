package repair_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// lastCopy is a cluster whose voters all have the same damage.
type lastCopy struct {
	voters                     int
	files                      string
	repairs, scrubs, isDurable bool
}

func (k lastCopy) String() string {
	return fmt.Sprintf("%d voters, %s, repairs %v, scrubs %v, durable %v", k.voters, k.files[len(k.files)-4:], k.repairs, k.scrubs, k.isDurable)
}

// lastCopies returns all combinations, or in the default run a fifth of them.
func lastCopies(scrubs bool, voters ...int) (all []lastCopy) {
	for i := range 8 * len(voters) {
		if i%testenv.Size(5, 1) == 0 {
			all = append(all, lastCopy{voters[i/8], []string{fixture.LogFiles, fixture.SnapshotFiles}[i&1], i&2 == 0, scrubs, i&4 > 0})
		}
	}
	return all
}

// start returns the cluster, and the commands that it has applied. A damaged snapshot is of the last entry, so its
// successor has the same name.
func (k lastCopy) start(t *testing.T) (*fixture.Cluster, []string) {
	options := fixture.Repairing(t, fixture.Forwarding, func(config *raft.Config) {
		config.Repair, config.TrailingEntries = k.repairs, 1
		if !k.scrubs {
			withoutScrubbing(config)
		}
	})
	options.Ended = fixture.AnyExit
	if k.isDurable {
		options.Machine = fixture.DurableMachines(nil).Machine
	}
	c := fixture.StartFilled(t, k.voters, options)
	c.AwaitStored()
	for _, id := range c.IDs {
		if k.files == fixture.SnapshotFiles {
			c.TakeSnapshot(id)
		}
	}
	synctest.Wait()
	for _, id := range c.IDs {
		c.Corrupt(id, k.files, "command 7")
	}
	return c, c.Applied("a")
}

func TestScrubbingRescuesTheLastCopy(t *testing.T) {
	t.Parallel()
	for _, k := range lastCopies(true, 1, 2, 3) {
		t.Run(k.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, had := k.start(t)
				began := time.Now()
				c.Eventually(time.Minute, "a good copy", func() bool {
					leader := c.AnyLeader()
					if leader == "" {
						return false
					}
					pass := c.Status(leader).Scrub
					return pass != nil && pass.Ended.After(began.Add(2*convergeTime)) && pass.Found == ""
				})
				c.Propose(c.Leader(), "afterwards")
				c.AwaitApplied(append(had, "afterwards")...)
				c.Restart(c.IDs...)
				c.AwaitApplied(append(had, "afterwards")...)
			})
		})
	}
}

func TestReadForANewMemberRescuesTheLastCopy(t *testing.T) {
	t.Parallel()
	for _, k := range lastCopies(false, 1, 2) {
		t.Run(k.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, had := k.start(t)
				c.Join("d")
				require.NoError(t, c.Node("a").AddVoter(fixture.TimeoutContext(t), fixture.Member("d")))
				c.Propose("a", "afterwards")
				c.AwaitApplied(append(had, "afterwards")...)
				c.Restart("a")
				c.AwaitApplied(append(had, "afterwards")...)
			})
		})
	}
}

func TestOnlyVoterReplacesASnapshotThatHasVanished(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, had := lastCopy{voters: 1, files: fixture.SnapshotFiles}.start(t)
		require.NoError(t, os.Remove(c.NewestFile("a", fixture.SnapshotFiles)))
		c.Join("b")
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("b")))
		c.AwaitApplied(had...)
	})
}

// The others go on without the leader, and it needs no repair to return.
func TestLeaderThatStopsForDamageStartsAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Directories(t)
		options.Ended = fixture.AnyExit
		c := fixture.StartFilled(t, 3, options)
		had := c.Applied("a")
		c.Corrupt("a", fixture.LogFiles, "command 7")
		c.Join("d")
		_ = c.Node("a").AddLearner(t.Context(), fixture.Member("d")) // it may not lead to the end
		ended := c.Members["a"]
		<-ended.Ended
		require.ErrorIs(t, ended.Err, raft.ErrCorrupt)
		c.CheckExit(ended)
		c.Start("a")
		c.AwaitApplied(had...)
	})
}

// On a host this is the log of all groups.
func TestStateOutlivesADeletedLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Directories(t)
		options.Ended = fixture.AnyExit
		c := fixture.StartFilled(t, 1, options)
		had := c.Applied("a")
		synctest.Wait()
		require.NoError(t, os.Remove(c.NewestFile("a", fixture.LogFiles)))
		c.AwaitEnd("a")
		c.CheckExit(c.Members["a"])
		var salvaged bytes.Buffer
		_, err := raft.SalvageBackup(c.OfflineDir("a"), &salvaged)
		require.NoError(t, err)
		require.Equal(t, had, fixture.StartFromBackup(t, &salvaged, "b").Applied("b"))
	})
}

// A leader with a damaged snapshot loses its only possible successor. It writes the same snapshot anew, sends that to
// the follower, and does not hand over when the successor returns.
func TestLeaderThatHasRescuedItsSnapshotStays(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{0, electionTimeout / 2, electionTimeout * 9 / 10} {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartFilled(t, 3, fixture.Repairing(t, func(config *raft.Config) { config.ScrubInterval, config.TrailingEntries = -1, 1 }))
			c.Stop("c")
			c.ProposeMany("a", 30, 10)
			time.Sleep(2 * electionTimeout)
			_, err := c.Node("a").TakeSnapshot(t.Context())
			require.NoError(t, err)
			before := c.Status("a")
			c.Corrupt("a", fixture.SnapshotFiles, "command 35")
			c.Start("c")
			time.Sleep(delay)
			c.Stop("b")
			c.Eventually(electionTimeout*3/2, "c to catch up", func() bool { return c.Status("c").LastIndex >= before.LastIndex })
			require.Equal(t, before.SnapshotIndex, c.Status("a").SnapshotIndex)
			c.Start("b")
			time.Sleep(20 * electionTimeout)
			require.Equal(t, before.Term, c.Status("a").Term, "after %v", delay)
		})
	}
}

// startWithLaggard starts three databases. The leader a has a snapshot that c needs, because c is kept away.
func startWithLaggard(t *testing.T, scrubInterval time.Duration, keepAway func(*fixture.Cluster)) *fixture.Cluster {
	c := fixture.StartCluster(t, 3, fixture.Databases(fixture.Repairing(t, func(config *raft.Config) {
		config.ScrubInterval, config.TrailingEntries = scrubInterval, 1
	}), 1))
	c.MakeLeader("a")
	c.ProposeMany("a", 0, 30)
	time.Sleep(electionTimeout)
	keepAway(c)
	c.ProposeMany("a", 30, 10)
	time.Sleep(2 * electionTimeout)
	_, err := c.Node("a").TakeSnapshot(t.Context())
	require.NoError(t, err)
	return c
}

// A follower that was only cut off reports no trouble, so the handover to it begins before it has caught up.
func TestRescueCancelsAHandoverThatHasBegun(t *testing.T) {
	t.Parallel()
	for write := electionTimeout / 10; write < 3*electionTimeout; write += electionTimeout / 5 {
		synctest.Test(t, func(t *testing.T) {
			c := startWithLaggard(t, -1, func(c *fixture.Cluster) { c.Network.Isolate("c") })
			before := c.Status("a")
			fixture.FlipAt(t, c.NewestFile("a", fixture.SnapshotFiles), 30000)
			c.Database("a").OnWrite(func(ctx context.Context, _ int) error { return fixture.Sleep(ctx, write) })
			c.Network.Heal()
			time.Sleep(electionTimeout / 4)
			c.Stop("b")
			time.Sleep(20 * electionTimeout)
			require.GreaterOrEqual(t, c.Status("c").LastIndex, before.LastIndex)
			require.Equal(t, before.Term, c.Status("a").Term, "with a snapshot that takes %v", write)
		})
	}
}
