package raft_test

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
	"github.com/raft/raft/internal/test/testenv"
)

// Node.Restore while callers give up, and nodes stop, crash and lose their disks.

func TestRestoreEndsWithItsContext(t *testing.T) {
	atEachStage(t, clusterOptions{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		if p.cancel(); stage == readingBackup {
			p.resume()
		}
		o := receive(t, p.ended, "the outcome")
		if stage == campaigning { // the node has the new state
			require.NoError(t, o.err)
		} else {
			require.ErrorIs(t, o.err, context.Canceled)
		}
		p.resume()
		c.requireLasting(c.requireAllOrNothing(stage, o))
	})
}

func TestRestoreEndsWithItsNode(t *testing.T) {
	atEachStage(t, clusterOptions{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		node, stopped := c.node("a"), make(chan error)
		go func() { stopped <- node.Stop(context.Background()) }()
		synctest.Wait()
		p.resume()
		require.NoError(t, <-stopped)
		c.stop("a")
		state := c.requireAllOrNothing(stage, receive(t, p.ended, "the outcome"))
		c.start("a")
		c.requireLasting(state)
	})
}

func TestRestoreIsAllOrNothingIfItsLeaderCrashes(t *testing.T) {
	atEachStage(t, clusterOptions{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		p.crash(c, "a")
		o := receive(t, p.ended, "the outcome")
		switch {
		case stage == campaigning: // the node had the new state
			require.NoError(t, o.err)
		case stage >= sendingDecision:
			require.ErrorIs(t, requireUnknown(t, o.err).Cause, raft.ErrStopped)
		default:
			require.ErrorIs(t, o.err, raft.ErrStopped)
		}
		state := c.requireAllOrNothing(stage, o)
		require.Equal(t, stage >= committingDecision, state == backupCommand)
		c.propose(c.leader(), "without a")
		c.start("a")
		c.requireLasting(state, "without a")
	})
}

func TestRestoreIsAllOrNothingIfAllNodesCrash(t *testing.T) {
	atEachStage(t, clusterOptions{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		p.crash(c, c.ids...)
		c.start(c.ids...)
		c.requireLasting(c.requireAllOrNothing(stage, receive(t, p.ended, "the outcome")))
	})
}

// The others go on, and what they acknowledge meanwhile survives the return of the old leader.
func TestRestoreIsAllOrNothingIfItsLeaderIsCutOff(t *testing.T) {
	testenv.Slow(t)
	atEachStage(t, clusterOptions{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		c.network.Isolate("a")
		p.resume()
		state := map[bool]string{false: ownCommand, true: backupCommand}[stage >= committingDecision]
		c.eventually(convergeTime, "the state on b", func() bool { return slices.Equal(c.applied("b"), []string{state}) })
		c.propose(c.leaderOf("b", "c"), "without a")
		o := c.awaitOutcome(p.ended)
		c.network.Heal()
		switch {
		case stage < tryingState || stage == sendingPieces:
			requireRefused(t, o.err)
			require.ErrorIs(t, o.err, raft.ErrNotLeader)
		case stage < buildingSnapshot: // it appends a small state and the decision before it notices
			unknown := requireUnknown(t, o.err)
			for _, id := range c.ids {
				committed, err := c.node(id).Resolve(timeoutContext(t), unknown.Index, unknown.Term)
				require.NoError(t, err)
				require.Equal(t, state == backupCommand, committed)
			}
		default:
			require.NoError(t, o.err)
		}
		c.requireLasting(state, "without a")
	})
}

func TestRestoreIsAllOrNothingIfLeadershipIsTransferred(t *testing.T) {
	atSomeStages(t, clusterOptions{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		go c.node("a").TransferLeadership(timeoutContext(t), "b") // whether it succeeds depends on the stage
		synctest.Wait()
		p.resume()
		c.requireLasting(c.requireAllOrNothing(stage, c.awaitOutcome(p.ended)))
	})
}

func TestRestoreGoesOnWhileAFollowerIsDown(t *testing.T) {
	atSomeStages(t, clusterOptions{}, func(t *testing.T, c *restorable, _ restoreStage, p pausedRestore) {
		c.kill("c")
		p.resume()
		require.NoError(t, c.awaitOutcome(p.ended).err)
		c.propose(c.leader(), "without c")
		c.start("c")
		c.requireLasting(backupCommand, "without c")
	})
}

func TestFollowerIsWipedDuringARestore(t *testing.T) {
	options := clusterOptions{configure: func(config *raft.Config) { config.Admit = admitAll }}
	atSomeStages(t, options, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		delete(c.durables, "c")
		c.wipe("c")
		c.ensureLater(t.Context(), "a", newMember("c"))
		synctest.Wait()
		p.resume()
		o := c.awaitOutcome(p.ended)
		if stage > readingBackup {
			require.NoError(t, o.err)
		}
		require.NoError(t, c.node(c.leaderOf("a", "b")).EnsureMember(timeoutContext(t), newMember("c")))
		c.awaitVoters("abc")
		state := c.requireAllOrNothing(stage, o)
		c.kill("a")
		c.requireLasting(state)
	})
}

func TestMemberIsRepairedAroundARestore(t *testing.T) {
	t.Parallel()
	for _, id := range []raft.NodeID{"a", "b"} {
		t.Run("afterwards on "+string(id), func(t *testing.T) {
			forKinds(t, firstOf(1, machineKinds), func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, repairing(t))
				c.restore("a", c.backupOf(0, backupCommand))
				c.propose("a", "to be damaged")
				c.propose("a", "next")
				c.awaitStored()
				c.corrupt(id, logFiles, "to be damaged")
				c.awaitRepair([]string{backupCommand, "to be damaged", "next"}, id)
				c.awaitVoters("abc")
			})
		})
	}
	for name, stage := range sample(map[string]restoreStage{"trying": tryingState, "pieces": sendingPieces, "committing": committingDecision}, "committing") {
		t.Run(name, func(t *testing.T) {
			forKinds(t, firstOf(1, machineKinds), func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, repairing(t))
				p := c.pauseRestore(stage)
				c.kill("b")
				c.corruptOwnCommand("b")
				c.start("b")
				synctest.Wait()
				p.resume()
				require.NoError(t, c.awaitOutcome(p.ended).err)
				c.awaitRepair([]string{backupCommand}, "b")
				c.awaitVoters("abc")
			})
		})
	}
}

// corruptOwnCommand damages the oldest file of a log.
func (c *restorable) corruptOwnCommand(id raft.NodeID) {
	names, err := filepath.Glob(filepath.Join(c.config(id).DataDir, logFiles))
	require.NoError(c.t, err)
	c.corrupt(id, filepath.Base(names[0]), ownCommand)
}

// The repair interrupts the trial, and must not keep the state that is being tried.
func TestLeaderIsRepairedDuringARestore(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, stage := range sample(map[string]restoreStage{"reading": readingBackup, "trying": tryingState, "undoing": undoingTrial}, "trying") {
		t.Run(name, func(t *testing.T) {
			forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, repairing(t))
				p := c.pauseRestore(stage)
				c.corruptOwnCommand("a")
				c.eventually(time.Minute, "another leader", func() bool { return c.isLeader("b") || c.isLeader("c") })
				time.Sleep(2 * electionTimeout) // the repair begins, and waits for the state machine
				p.resume()
				requireRefused(t, c.awaitOutcome(p.ended).err)
				c.awaitRepair([]string{ownCommand}, "a")
				c.awaitVoters("abc")
				c.requireOnlySnapshots("a")
				c.requireLasting(ownCommand, "afterwards")
			})
		})
	}
}

// Resolve may have lost the means to answer, but it never gives the wrong answer.
func TestOutcomeOfARestoreIsResolvedMuchLater(t *testing.T) {
	t.Parallel()
	for _, stage := range []restoreStage{sendingDecision, committingDecision} {
		synctest.Test(t, func(t *testing.T) {
			c := startRestorable(t, 3, plainKind, clusterOptions{configure: frequentSnapshots})
			p := c.pauseRestore(stage)
			p.crash(c, "a")
			unknown := requireUnknown(t, c.awaitOutcome(p.ended).err)
			c.leader()
			c.start("a")
			for i, later := range []func(){
				func() {},
				func() { c.restart(c.ids...) },
				func() { c.proposeMany(c.leader(), 0, 50) },
				func() { c.restore(c.leader(), c.backupOf(0, "another")) },
				func() { c.restart(c.ids...) },
			} {
				later()
				for _, id := range c.ids {
					committed, err := c.node(id).Resolve(timeoutContext(t), unknown.Index, unknown.Term)
					if i < 2 || !errors.Is(err, raft.ErrCompacted) {
						require.NoError(t, err)
						require.Equal(t, stage == committingDecision, committed, "on %s after step %d", id, i)
					}
				}
			}
		})
	}
}

// crashInTrial leaves the directory and the durable state of a as a loss of power during the trial does.
func (c *restorable) crashInTrial() {
	p := c.pauseRestore(tryingState)
	dir, copied := c.config("a").DataDir, testenv.TempDir(c.t)+"/copy"
	require.NoError(c.t, os.CopyFS(copied, os.DirFS(dir)))
	tried := c.durables["a"].durable
	require.Equal(c.t, []string{backupCommand}, tried.Commands)
	p.crash(c, "a")
	requireRefused(c.t, c.awaitOutcome(p.ended).err)
	require.NoError(c.t, os.RemoveAll(dir))
	require.NoError(c.t, os.Rename(copied, dir))
	c.durables["a"].durable = tried
}

func TestDurableMachineCrashesInTheTrial(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := startRestorable(t, n, durableKind, directories(t))
			v := c.proposeInNewSession("a")
			c.crashInTrial()
			c.start("a")
			c.requireLasting(ownCommand, "visit")
			c.requireOnlySnapshots("a")
			_, _ = c.node(c.leader()).ProposeInSession(timeoutContext(t), v.place, []byte("visit")) // the reply may be lost
			c.awaitApplied(ownCommand, "visit", "afterwards")
		})
	}
}

func TestDurableMachineCrashesInTheTrialAndIsRepaired(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, durableKind, repairing(t))
		c.crashInTrial()
		c.corrupt("a", logFiles, ownCommand)
		c.start("a")
		c.awaitRepair([]string{ownCommand}, "a")
		c.awaitVoters("abc")
		c.requireLasting(ownCommand, "afterwards")
	})
}

func TestDurableMachineCrashesInTheTrialAndIsRecovered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, durableKind, directories(t))
		c.crashInTrial()
		c.kill("b", "c")
		c.recoverAlone("a")
		c.requireLasting(ownCommand)
	})
}

// A repair would keep the state of the backup, and serve it as that of the cluster.
func TestDurableMachineDoesNotStartWithADamagedCopyOfItsState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t)
		options.ended = anyExit
		c := startRestorable(t, 3, durableKind, options)
		c.crashInTrial()
		c.corrupt("a", "snapshots/before-trial", ownCommand)
		for range 2 {
			c.start("a")
			c.awaitEnd("a")
			require.ErrorContains(t, c.node("a").Err(), "cannot get its own state back")
			c.stop("a")
		}
	})
}

func TestNodeStopsIfItsMachineRefusesItsOwnState(t *testing.T) {
	t.Parallel()
	forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
		c := startRestorable(t, 3, kind, clusterOptions{ended: anyExit})
		c.hook.set(func(call int) error { return map[int]error{2: errMachine}[call] })
		require.ErrorIs(t, c.requireNotRestored("a", bytes.NewReader(c.backupOf(0, backupCommand))), raft.ErrStopped)
		c.awaitEnd("a")
		require.ErrorContains(t, c.node("a").Err(), "cannot get its own state back")
		c.restart("a")
		c.requireLasting(ownCommand)
	})
}

func (c *cluster) recoverAlone(id raft.NodeID) {
	c.t.Helper()
	_, err := raft.RecoverCluster(c.offlineDir(id), raft.Member{ID: id})
	require.NoError(c.t, err)
	c.start(id)
}

func TestSurvivorOfARestoreIsRecovered(t *testing.T) {
	testenv.Slow(t)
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
			forKinds(t, firstOf(1, machineKinds), func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, directories(t))
				c.pauseRestore(test.stage).crash(c, c.ids...)
				c.recoverAlone(test.survivor)
				c.requireLasting(test.want)
				c.join("d")
				require.NoError(t, c.node(test.survivor).AddVoter(timeoutContext(t), newMember("d")))
				c.awaitApplied(test.want, "afterwards")
				c.restore(test.survivor, c.backupOf(0, "another"))
				c.requireLasting("another")
			})
		})
	}
}

func TestNewLeaderRestoresWhileAMemberIsDown(t *testing.T) {
	t.Parallel()
	forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
		c := startRestorable(t, 3, kind, clusterOptions{})
		time.Sleep(2 * heartbeat) // the leader reports what all members understand
		c.kill("a")
		for _, command := range []string{"first", "second"} {
			c.restore(c.leader(), c.backupOf(0, command))
		}
		c.start("a")
		c.requireLasting("second")
	})
}

func TestFollowerWithAHangingDiskCatchesUpWithARestore(t *testing.T) {
	atSomeStages(t, clusterOptions{}, func(t *testing.T, c *restorable, _ restoreStage, p pausedRestore) {
		c.disk("c").stall()
		p.resume()
		require.NoError(t, c.awaitOutcome(p.ended).err)
		c.propose(c.leaderOf("a", "b"), "without c")
		c.disk("c").resume()
		c.requireLasting(backupCommand, "without c")
	})
}

// Each write of the leader fails in turn, which stops it.
func TestRestoreIsAllOrNothingIfAWriteFails(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		for _, kind := range testenv.Size([]machineKind{durableKind}, machineKinds) {
			for write, hasFailed := 1, true; hasFailed; write++ {
				synctest.Test(t, func(t *testing.T) {
					c := startRestorable(t, n, kind, clusterOptions{ended: anyExit})
					synctest.Wait()
					c.disk("a").failNext(write)
					o := c.awaitOutcome(c.restoreLater(t.Context(), "a", bytes.NewReader(c.backupOf(0, backupCommand))))
					c.kill("a")
					c.disk("a").failNext(0)
					c.start("a")
					stage := sendingDecision
					if hasFailed = o.err != nil; hasFailed && errors.Is(o.err, raft.ErrNotAccepted) {
						stage = announcing
					}
					require.True(t, hasFailed || write > 3, "write %d", write)
					c.requireLasting(c.requireAllOrNothing(stage, o))
				})
			}
		}
	}
}

func TestOthersCompleteARestoreIfItsLeaderCannotReadThePieces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, clusterOptions{ended: anyExit})
		p := c.pauseRestore(committingDecision)
		c.disk("a").failReads(errDisk)
		p.resume()
		c.awaitEnd("a")
		require.ErrorIs(t, c.node("a").Err(), errDisk)
		c.kill("a")
		require.Equal(t, backupCommand, c.requireAllOrNothing(buildingSnapshot, c.awaitOutcome(p.ended)))
		c.disk("a").failReads(nil)
		c.start("a")
		c.requireLasting(backupCommand)
	})
}

// The others go on if there are enough of them, and each node completes the restore once it can write again.
func TestRestoreOutlastsSnapshotsThatCannotBeWritten(t *testing.T) {
	plainOnly(t, "the test knows the files of a node's directory")
	t.Parallel()
	for _, failing := range [][]raft.NodeID{{"a"}, {"b"}, {"a", "b", "c"}} {
		t.Run(fmt.Sprint(failing), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startRestorable(t, 3, plainKind, directories(t))
				p := c.pauseRestore(committingDecision)
				move := func(from, to string) {
					for _, id := range failing {
						require.NoError(t, os.Rename(c.replicaDir(id)+from, c.replicaDir(id)+to))
					}
				}
				move("/snapshots", "/away")
				p.resume()
				c.eventually(convergeTime, "a reason", func() bool { return strings.Contains(c.status(failing[0]).Reason, "no such file") })
				if len(failing) == 1 {
					c.eventually(time.Minute, "the new state on c", func() bool { return slices.Equal(c.applied("c"), []string{backupCommand}) })
					c.leaderOf(c.others(failing[0])...)
				}
				move("/away", "/snapshots")
				c.eventually(time.Minute, "the new state on all nodes", func() bool {
					return !slices.ContainsFunc(c.ids, func(id raft.NodeID) bool { return c.status(id).AppliedIndex < backupIndex })
				})
				require.NoError(t, c.awaitOutcome(p.ended).err)
				c.requireLasting(backupCommand)
			})
		})
	}
}

// A recovery gives a decided restore another index, and the caller knows only the first.
func TestRestoreThatARecoveryCompletesIsNotResolvedAsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, directories(t))
		p := c.pauseRestore(committingDecision)
		p.crash(c, c.ids...)
		unknown := requireUnknown(t, c.awaitOutcome(p.ended).err)
		c.recoverAlone("b")
		for range 2 {
			committed, err := c.node("b").Resolve(timeoutContext(t), unknown.Index, unknown.Term)
			require.True(t, committed || errors.Is(err, raft.ErrCompacted), "%v", err)
			c.awaitApplied(backupCommand)
		}
	})
}
