package snapshots_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Node.Restore while callers give up, and nodes stop, crash and lose their disks.

func TestRestoreEndsWithItsContext(t *testing.T) {
	atEachStage(t, fixture.Options{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		p.cancel()
		if stage == readingBackup {
			p.resume()
		}
		o := fixture.Receive(t, p.ended, "the outcome")
		if stage == campaigning { // the node has the new state
			require.NoError(t, o.Err)
		} else {
			require.ErrorIs(t, o.Err, context.Canceled)
		}
		p.resume()
		requireLasting(c.Cluster, c.requireAllOrNothing(stage, o))
	})
}

func TestRestoreEndsWithItsNode(t *testing.T) {
	atEachStage(t, fixture.Options{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		node, stopped := c.Node("a"), make(chan error)
		go func() { stopped <- node.Stop(context.Background()) }()
		synctest.Wait()
		p.resume()
		require.NoError(t, <-stopped)
		c.Stop("a")
		state := c.requireAllOrNothing(stage, fixture.Receive(t, p.ended, "the outcome"))
		c.Start("a")
		requireLasting(c.Cluster, state)
	})
}

func TestRestoreIsAllOrNothingIfItsLeaderCrashes(t *testing.T) {
	atEachStage(t, fixture.Options{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		p.crash(c, "a")
		o := fixture.Receive(t, p.ended, "the outcome")
		switch {
		case stage == campaigning: // the node had the new state
			require.NoError(t, o.Err)
		case stage >= sendingDecision:
			require.ErrorIs(t, fixture.RequireUnknown(t, o.Err).Cause, raft.ErrStopped)
		default:
			require.ErrorIs(t, o.Err, raft.ErrStopped)
		}
		state := c.requireAllOrNothing(stage, o)
		require.Equal(t, stage >= committingDecision, state == backupCommand)
		c.Propose(c.Leader(), "without a")
		c.Start("a")
		requireLasting(c.Cluster, state, "without a")
	})
}

func TestRestoreIsAllOrNothingIfAllNodesCrash(t *testing.T) {
	atEachStage(t, fixture.Options{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		p.crash(c, c.IDs...)
		c.Start(c.IDs...)
		requireLasting(c.Cluster, c.requireAllOrNothing(stage, fixture.Receive(t, p.ended, "the outcome")))
	})
}

// The others go on, and what they acknowledge meanwhile survives the return of the old leader.
func TestRestoreIsAllOrNothingIfItsLeaderIsCutOff(t *testing.T) {
	atEachStage(t, fixture.Options{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		c.Network.Isolate("a")
		p.resume()
		state := map[bool]string{false: ownCommand, true: backupCommand}[stage >= committingDecision]
		c.Eventually(convergeTime, "the state on b", func() bool { return slices.Equal(c.Applied("b"), []string{state}) })
		c.Propose(c.LeaderOf("b", "c"), "without a")
		o := c.AwaitOutcome(p.ended)
		c.Network.Heal()
		switch {
		case stage < checkingBackup || stage == sendingPieces:
			fixture.RequireRefused(t, o.Err)
			require.ErrorIs(t, o.Err, raft.ErrNotLeader)
		case stage < buildingSnapshot: // it appends a small state and the decision before it notices
			unknown := fixture.RequireUnknown(t, o.Err)
			for _, id := range c.IDs {
				committed, err := c.Node(id).Resolve(fixture.TimeoutContext(t), unknown.Index, unknown.Term)
				require.NoError(t, err)
				require.Equal(t, state == backupCommand, committed)
			}
		default:
			require.NoError(t, o.Err)
		}
		requireLasting(c.Cluster, state, "without a")
	})
}

func TestRestoreIsAllOrNothingIfLeadershipIsTransferred(t *testing.T) {
	atSomeStages(t, fixture.Options{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		go c.Node("a").TransferLeadership(fixture.TimeoutContext(t), "b") // whether it succeeds depends on the stage
		synctest.Wait()
		p.resume()
		requireLasting(c.Cluster, c.requireAllOrNothing(stage, c.AwaitOutcome(p.ended)))
	})
}

func TestRestoreGoesOnWhileAFollowerIsDown(t *testing.T) {
	atSomeStages(t, fixture.Options{}, func(t *testing.T, c *restorable, _ restoreStage, p pausedRestore) {
		c.Kill("c")
		p.resume()
		require.NoError(t, c.AwaitOutcome(p.ended).Err)
		c.Propose(c.Leader(), "without c")
		c.Start("c")
		requireLasting(c.Cluster, backupCommand, "without c")
	})
}

func TestFollowerIsWipedDuringARestore(t *testing.T) {
	options := fixture.Options{Configure: func(config *raft.Config) { config.Admit = fixture.AdmitAll }}
	atSomeStages(t, options, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		delete(c.durables, "c")
		c.Wipe("c")
		c.EnsureLater(t.Context(), "a", fixture.Member("c"))
		synctest.Wait()
		p.resume()
		o := c.AwaitOutcome(p.ended)
		if stage > readingBackup {
			require.NoError(t, o.Err)
		}
		require.NoError(t, c.Node(c.LeaderOf("a", "b")).EnsureMember(fixture.TimeoutContext(t), fixture.Member("c")))
		c.AwaitVoters("abc")
		state := c.requireAllOrNothing(stage, o)
		c.Kill("a")
		requireLasting(c.Cluster, state)
	})
}

func TestMemberIsRepairedAroundARestore(t *testing.T) {
	t.Parallel()
	for _, id := range []raft.NodeID{"a", "b"} {
		t.Run("afterwards on "+string(id), func(t *testing.T) {
			forKinds(t, fixture.FirstOf(1, machineKinds), func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, fixture.Repairing(t))
				restore(c.Cluster, "a", c.backupOf(0, backupCommand))
				c.Propose("a", "to be damaged")
				c.Propose("a", "next")
				c.AwaitStored()
				c.Corrupt(id, fixture.LogFiles, "to be damaged")
				c.AwaitRepair([]string{backupCommand, "to be damaged", "next"}, id)
				c.AwaitVoters("abc")
			})
		})
	}
	for name, stage := range fixture.Sample(map[string]restoreStage{"checking": checkingBackup, "pieces": sendingPieces, "committing": committingDecision}, "committing") {
		t.Run(name, func(t *testing.T) {
			forKinds(t, fixture.FirstOf(1, machineKinds), func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, fixture.Repairing(t))
				p := c.pauseRestore(stage)
				c.Kill("b")
				c.corruptOwnCommand("b")
				c.Start("b")
				synctest.Wait()
				p.resume()
				require.NoError(t, c.AwaitOutcome(p.ended).Err)
				c.AwaitRepair([]string{backupCommand}, "b")
				c.AwaitVoters("abc")
			})
		})
	}
}

// corruptOwnCommand damages the oldest file of a log.
func (c *restorable) corruptOwnCommand(id raft.NodeID) {
	names, err := filepath.Glob(filepath.Join(c.Config(id).DataDir, fixture.LogFiles))
	require.NoError(c.T, err)
	c.Corrupt(id, filepath.Base(names[0]), ownCommand)
}

func TestLeaderIsRepairedDuringARestore(t *testing.T) {
	t.Parallel()
	for name, stage := range fixture.Sample(map[string]restoreStage{"reading": readingBackup, "checking": checkingBackup}, "checking") {
		t.Run(name, func(t *testing.T) {
			forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, fixture.Repairing(t))
				p := c.pauseRestore(stage)
				c.corruptOwnCommand("a")
				c.Eventually(time.Minute, "another leader", func() bool { return c.IsLeader("b") || c.IsLeader("c") })
				time.Sleep(2 * electionTimeout) // the repair begins, and waits for the state machine
				p.resume()
				fixture.RequireRefused(t, c.AwaitOutcome(p.ended).Err)
				c.AwaitRepair([]string{ownCommand}, "a")
				c.AwaitVoters("abc")
				requireOnlySnapshots(c.Cluster, "a")
				requireLasting(c.Cluster, ownCommand, "afterwards")
			})
		})
	}
}

// Resolve may have lost the means to answer, but it never gives the wrong answer.
func TestOutcomeOfARestoreIsResolvedMuchLater(t *testing.T) {
	t.Parallel()
	for _, stage := range []restoreStage{sendingDecision, committingDecision} {
		synctest.Test(t, func(t *testing.T) {
			c := startRestorable(t, 3, plainKind, fixture.Options{Configure: fixture.FrequentSnapshots})
			p := c.pauseRestore(stage)
			p.crash(c, "a")
			unknown := fixture.RequireUnknown(t, c.AwaitOutcome(p.ended).Err)
			c.Leader()
			c.Start("a")
			for i, later := range []func(){
				func() {},
				func() { c.Restart(c.IDs...) },
				func() { c.ProposeMany(c.Leader(), 0, 50) },
				func() { restore(c.Cluster, c.Leader(), c.backupOf(0, "another")) },
				func() { c.Restart(c.IDs...) },
			} {
				later()
				for _, id := range c.IDs {
					committed, err := c.Node(id).Resolve(fixture.TimeoutContext(t), unknown.Index, unknown.Term)
					if i < 2 || !errors.Is(err, raft.ErrCompacted) {
						require.NoError(t, err)
						require.Equal(t, stage == committingDecision, committed, "on %s after step %d", id, i)
					}
				}
			}
		})
	}
}

func recoverAlone(c *fixture.Cluster, id raft.NodeID) {
	c.T.Helper()
	_, err := raft.RecoverCluster(c.OfflineDir(id), raft.Member{ID: id})
	require.NoError(c.T, err)
	c.Start(id)
}

func TestSurvivorOfARestoreIsRecovered(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		stage    restoreStage
		survivor raft.NodeID
		want     string
	}{
		"with some pieces":    {sendingPieces, "b", ownCommand},
		"with the decision":   {committingDecision, "b", backupCommand},
		"with it committed":   {campaigning, "b", backupCommand},
		"with the snapshot":   {campaigning, "a", backupCommand},
		"alone with decision": {sendingDecision, "a", backupCommand},
	} {
		t.Run(name, func(t *testing.T) {
			forKinds(t, fixture.FirstOf(1, machineKinds), func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, fixture.Directories(t))
				c.pauseRestore(test.stage).crash(c, c.IDs...)
				recoverAlone(c.Cluster, test.survivor)
				requireLasting(c.Cluster, test.want)
				c.Join("d")
				require.NoError(t, c.Node(test.survivor).AddVoter(fixture.TimeoutContext(t), fixture.Member("d")))
				c.AwaitApplied(test.want, "afterwards")
				restore(c.Cluster, test.survivor, c.backupOf(0, "another"))
				requireLasting(c.Cluster, "another")
			})
		})
	}
}

func TestNewLeaderRestoresWhileAMemberIsDown(t *testing.T) {
	t.Parallel()
	forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
		c := startRestorable(t, 3, kind, fixture.Options{})
		time.Sleep(2 * heartbeat) // the leader reports what all members understand
		c.Kill("a")
		for _, command := range []string{"first", "second"} {
			restore(c.Cluster, c.Leader(), c.backupOf(0, command))
		}
		c.Start("a")
		requireLasting(c.Cluster, "second")
	})
}

func TestFollowerWithAHangingDiskCatchesUpWithARestore(t *testing.T) {
	atSomeStages(t, fixture.Options{}, func(t *testing.T, c *restorable, _ restoreStage, p pausedRestore) {
		c.Disk("c").Stall()
		p.resume()
		require.NoError(t, c.AwaitOutcome(p.ended).Err)
		c.Propose(c.LeaderOf("a", "b"), "without c")
		c.Disk("c").Resume()
		requireLasting(c.Cluster, backupCommand, "without c")
	})
}

// Each write of the leader fails in turn, which stops it.
func TestRestoreIsAllOrNothingIfAWriteFails(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		for _, kind := range testenv.Size([]machineKind{durableKind}, machineKinds) {
			for write, hasFailed := 1, true; hasFailed; write++ {
				synctest.Test(t, func(t *testing.T) {
					c := startRestorable(t, n, kind, fixture.Options{Ended: fixture.AnyExit})
					synctest.Wait()
					c.Disk("a").FailNext(write)
					o := c.AwaitOutcome(restoreLater(c.Cluster, t.Context(), "a", bytes.NewReader(c.backupOf(0, backupCommand))))
					c.Kill("a")
					c.Disk("a").FailNext(0)
					c.Start("a")
					stage := sendingDecision
					if hasFailed = o.Err != nil; hasFailed && errors.Is(o.Err, raft.ErrNotAccepted) {
						stage = announcing
					}
					require.True(t, hasFailed || write > 3, "write %d", write)
					requireLasting(c.Cluster, c.requireAllOrNothing(stage, o))
				})
			}
		}
	}
}

func TestOthersCompleteARestoreIfItsLeaderCannotReadThePieces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, fixture.Options{Ended: fixture.AnyExit})
		p := c.pauseRestore(committingDecision)
		c.Disk("a").FailReads(fixture.ErrDisk)
		p.resume()
		c.AwaitEnd("a")
		require.ErrorIs(t, c.Node("a").Err(), fixture.ErrDisk)
		c.Kill("a")
		require.Equal(t, backupCommand, c.requireAllOrNothing(buildingSnapshot, c.AwaitOutcome(p.ended)))
		c.Disk("a").FailReads(nil)
		c.Start("a")
		requireLasting(c.Cluster, backupCommand)
	})
}

// The others go on if there are enough of them, and each node completes the restore once it can write again.
func TestRestoreOutlastsSnapshotsThatCannotBeWritten(t *testing.T) {
	fixture.PlainOnly(t, "the test knows the files of a node's directory")
	t.Parallel()
	for _, failing := range [][]raft.NodeID{{"a"}, {"b"}, {"a", "b", "c"}} {
		t.Run(fmt.Sprint(failing), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startRestorable(t, 3, plainKind, fixture.Directories(t))
				p := c.pauseRestore(committingDecision)
				move := func(from, to string) {
					for _, id := range failing {
						require.NoError(t, os.Rename(c.ReplicaDir(id)+from, c.ReplicaDir(id)+to))
					}
				}
				move("/snapshots", "/away")
				p.resume()
				c.Eventually(convergeTime, "a reason", func() bool { return strings.Contains(c.Status(failing[0]).Reason, "no such file") })
				if len(failing) == 1 {
					c.Eventually(time.Minute, "the new state on c", func() bool { return slices.Equal(c.Applied("c"), []string{backupCommand}) })
					c.LeaderOf(c.Others(failing[0])...)
				}
				move("/away", "/snapshots")
				c.Eventually(time.Minute, "the new state on all nodes", func() bool {
					return !slices.ContainsFunc(c.IDs, func(id raft.NodeID) bool { return c.Status(id).AppliedIndex < backupIndex })
				})
				require.NoError(t, c.AwaitOutcome(p.ended).Err)
				requireLasting(c.Cluster, backupCommand)
			})
		})
	}
}

// A recovery gives a decided restore another index, and the caller knows only the first.
func TestRestoreThatARecoveryCompletesIsNotResolvedAsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, fixture.Directories(t))
		p := c.pauseRestore(committingDecision)
		p.crash(c, c.IDs...)
		unknown := fixture.RequireUnknown(t, c.AwaitOutcome(p.ended).Err)
		recoverAlone(c.Cluster, "b")
		for range 2 {
			committed, err := c.Node("b").Resolve(fixture.TimeoutContext(t), unknown.Index, unknown.Term)
			require.True(t, committed || errors.Is(err, raft.ErrCompacted), "%v", err)
			c.AwaitApplied(backupCommand)
		}
	})
}
