package raft_test

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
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
			all = append(all, lastCopy{voters[i/8], []string{logFiles, snapshotFiles}[i&1], i&2 == 0, scrubs, i&4 > 0})
		}
	}
	return all
}

// start returns the cluster, and the commands that it has applied. A damaged snapshot is of the last entry, so its
// successor has the same name.
func (k lastCopy) start(t *testing.T) (*cluster, []string) {
	options := repairing(t, forwarding, func(config *raft.Config) {
		if config.Repair, config.TrailingEntries = k.repairs, 1; !k.scrubs {
			withoutScrubbing(config)
		}
	})
	if options.ended = anyExit; k.isDurable {
		options.machine = durableMachines(nil).machine
	}
	c := startFilled(t, k.voters, options)
	c.awaitStored()
	for _, id := range c.ids {
		if k.files == snapshotFiles {
			c.takeSnapshot(id)
		}
	}
	synctest.Wait()
	for _, id := range c.ids {
		c.corrupt(id, k.files, "command 7")
	}
	return c, c.applied("a")
}

func TestScrubbingRescuesTheLastCopy(t *testing.T) {
	t.Parallel()
	for _, k := range lastCopies(true, 1, 2, 3) {
		t.Run(k.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, had := k.start(t)
				began := time.Now()
				c.eventually(time.Minute, "a good copy", func() bool {
					leader := c.anyLeader()
					if leader == "" {
						return false
					}
					pass := c.status(leader).Scrub
					return pass != nil && pass.Ended.After(began.Add(2*convergeTime)) && pass.Found == ""
				})
				c.propose(c.leader(), "afterwards")
				c.awaitApplied(append(had, "afterwards")...)
				c.restart(c.ids...)
				c.awaitApplied(append(had, "afterwards")...)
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
				c.join("d")
				require.NoError(t, c.node("a").AddVoter(timeoutContext(t), newMember("d")))
				c.propose("a", "afterwards")
				c.awaitApplied(append(had, "afterwards")...)
				c.restart("a")
				c.awaitApplied(append(had, "afterwards")...)
			})
		})
	}
}

// The only other voter with the entries has failed a moment ago, so no other node can lead.
func TestLeaderRescuesWhatItsOnlyFollowerLacks(t *testing.T) {
	t.Parallel()
	for _, repairs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := startFilled(t, 3, repairing(t, withoutScrubbing, func(config *raft.Config) { config.Repair = repairs }))
			c.stop("c")
			c.proposeMany("a", 30, 60)
			had := c.applied("a")
			c.corrupt("a", logFiles, "command 35")
			c.stop("b")
			c.start("c")
			c.propose(c.leader(), "afterwards")
			c.awaitApplied(append(had, "afterwards")...)
			require.Zero(t, c.status("a").Repairs)
		})
	}
}

func TestOnlyVoterReplacesASnapshotThatHasVanished(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, had := lastCopy{voters: 1, files: snapshotFiles}.start(t)
		require.NoError(t, os.Remove(c.newestFile("a", snapshotFiles)))
		c.join("b")
		require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("b")))
		c.awaitApplied(had...)
	})
}

// The others go on without the leader, and it needs no repair to return.
func TestLeaderThatStopsForDamageStartsAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := directories(t)
		options.ended = anyExit
		c := startFilled(t, 3, options)
		had := c.applied("a")
		c.corrupt("a", logFiles, "command 7")
		c.join("d")
		_ = c.node("a").AddLearner(t.Context(), newMember("d")) // it may not lead to the end
		ended := c.members["a"]
		<-ended.ended
		require.ErrorIs(t, ended.err, raft.ErrCorrupt)
		c.checkExit(ended)
		c.start("a")
		c.awaitApplied(had...)
	})
}

func TestFollowerWithoutALeaderSavesItsState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		c.kill("a", "b")
		c.corrupt("c", logFiles, "command 7")
		c.eventually(time.Minute, "a snapshot", func() bool { s := c.status("c"); return s.SnapshotIndex == s.AppliedIndex })
	})
}

// On a host this is the log of all groups.
func TestStateOutlivesADeletedLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := directories(t)
		options.ended = anyExit
		c := startFilled(t, 1, options)
		had := c.applied("a")
		synctest.Wait()
		require.NoError(t, os.Remove(c.newestFile("a", logFiles)))
		c.awaitEnd("a")
		c.checkExit(c.members["a"])
		var salvaged bytes.Buffer
		_, err := raft.SalvageBackup(c.offlineDir("a"), &salvaged)
		require.NoError(t, err)
		require.Equal(t, had, startFromBackup(t, &salvaged, "b").applied("b"))
	})
}
