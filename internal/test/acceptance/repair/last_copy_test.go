package repair_test

import (
	"bytes"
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

// The only other voter with the entries has failed a moment ago, so no other node can lead.
func TestLeaderRescuesWhatItsOnlyFollowerLacks(t *testing.T) {
	t.Parallel()
	for _, repairs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartFilled(t, 3, fixture.Repairing(t, withoutScrubbing, func(config *raft.Config) { config.Repair = repairs }))
			c.Stop("c")
			c.ProposeMany("a", 30, 60)
			had := c.Applied("a")
			c.Corrupt("a", fixture.LogFiles, "command 35")
			c.Stop("b")
			c.Start("c")
			c.Propose(c.Leader(), "afterwards")
			c.AwaitApplied(append(had, "afterwards")...)
			require.Zero(t, c.Status("a").Repairs)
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

func TestFollowerWithoutALeaderSavesItsState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t))
		c.Kill("a", "b")
		c.Corrupt("c", fixture.LogFiles, "command 7")
		c.Eventually(time.Minute, "a snapshot", func() bool { s := c.Status("c"); return s.SnapshotIndex == s.AppliedIndex })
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
