package snapshots_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// What Node.Restore accepts, what it refuses, and what it leaves.

func TestRestoreReplacesOnlyTheState(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n, " voters"), func(t *testing.T) {
			forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
				c := startRestorable(t, n, kind, fixture.Directories(t))
				if n > 1 {
					c.Join("d")
					require.NoError(t, c.Node("a").AddLearner(t.Context(), raft.Member{ID: "d", Address: fixture.AddressOf("d"), Metadata: []byte("rack 7")}))
					c.AwaitEqual()
				}
				before := c.Status("a")
				index := restore(c.Cluster, "a", c.backupOf(300<<10, backupCommand))
				require.Equal(t, []string{backupCommand}, c.Applied("a"))
				require.True(t, c.IsLeader("a"))
				began, result := time.Now(), c.Propose("a", "next")
				require.Less(t, time.Since(began), heartbeat, "it waits at most for the pause between two chunks of the snapshot")
				require.Greater(t, result.Index, index)
				require.Greater(t, result.Term, before.Term)
				c.AwaitApplied(backupCommand, "next")
				c.RequireStableLeader("a", 3*electionTimeout, "restored")
				for _, id := range c.IDs {
					require.Equal(t, before.Members, c.Status(id).Members)
					require.Equal(t, before.Fingerprint, c.Status(id).Fingerprint)
					require.Equal(t, before.Founding, c.Status(id).Founding)
					require.Empty(t, c.Status(id).Reason)
					requireOnlySnapshots(c.Cluster, id)
				}
				requireLasting(c.Cluster, c.Applied("a")...)
				c.Stop(c.IDs...)
				for _, id := range c.IDs {
					_, err := raft.VerifyDataDir(c.OfflineDir(id))
					require.NoError(t, err)
				}
			})
		})
	}
}

// Otherwise the state machine would skip the commands after the restore at its next start.
func TestRestoredIndexExceedsTheOneInADurableState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, durableKind, fixture.Options{})
		state := func(applied raft.Index) []byte {
			return writtenBackup(t, 1, fmt.Appendf(nil, `{"Commands":["imported"],"Applied":%d}`, applied))
		}
		require.ErrorIs(t, requireNotRestored(c.Cluster, "a", bytes.NewReader(state(1<<64-1))), raft.ErrUnsupported)
		c.AwaitApplied(ownCommand)
		require.Greater(t, restore(c.Cluster, "a", state(backupIndex)), backupIndex)
		requireLasting(c.Cluster, "imported")
	})
}

func TestExecuteContinuesAfterARestore(t *testing.T) {
	t.Parallel()
	forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
		c := startRestorable(t, 3, kind, fixture.Options{})
		for _, id := range c.IDs {
			c.Execute(id, "replaced")
		}
		restore(c.Cluster, "a", c.backupOf(0, backupCommand))
		for _, id := range c.IDs {
			c.Execute(id, string(id))
		}
		c.AwaitApplied(backupCommand, "a", "b", "c")
	})
}

func TestRestoreEndsAllSessions(t *testing.T) {
	t.Parallel()
	forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
		options := fixture.Directories(t)
		options.Configure = fixture.FrequentSnapshots
		c := startRestorable(t, 3, kind, options)
		inBackup := proposeInNewSession(c.Cluster, "a")
		backup := backupAt(c.Cluster, "a")
		later, open := proposeInNewSession(c.Cluster, "a"), c.Session("a")
		c.TakeSnapshot("b")
		restore(c.Cluster, "a", backup)
		requireEnded := func() {
			t.Helper()
			had := c.AwaitEqual()
			for _, v := range []sessionCommand{inBackup, later} {
				_, err := c.Node(c.Leader()).ProposeInSession(fixture.TimeoutContext(t), v.place, []byte("visit"))
				require.ErrorIs(t, err, raft.ErrSessionExpired)
			}
			c.AwaitApplied(had...)
		}
		_, err := open.Propose(fixture.TimeoutContext(t), []byte("in an ended session"))
		require.ErrorIs(t, err, raft.ErrSessionExpired)
		requireEnded()
		c.Restart(c.IDs...)
		requireEnded()
		c.ProposeMany(c.Leader(), 0, 50)
		c.Restart(c.IDs...)
		requireEnded()

		fresh := proposeInNewSession(c.Cluster, c.Leader())
		require.Greater(t, fresh.place.Session, open.ID())
		c.ProposeMany(c.Leader(), 50, 50)
		c.Restart(c.IDs...)
		requireEnded()
		requireKept(c.Cluster, c.Leader(), fresh)
		require.Len(t, c.AwaitEqual(), 103)
	})
}

func TestDamagedBackupChangesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 1, plainKind, fixture.Directories(t))
		before, small, large := c.Status("a"), c.backupOf(0, backupCommand), c.backupOf(600<<10, backupCommand)
		refuse := func(want error, parts ...[]byte) {
			t.Helper()
			require.ErrorIs(t, requireNotRestored(c.Cluster, "a", bytes.NewReader(slices.Concat(parts...))), want)
		}
		for _, file := range [][]byte{small, gzipped(t, small), large} {
			for n := len(file) - 1; n >= 0; n -= 1 + len(file)/testenv.Size(16, 200) {
				refuse(raft.ErrCorrupt, file[:n])
			}
		}
		for _, file := range [][]byte{small, large} {
			for n := len(file) - 1; n >= 0; n -= 1 + len(file)/testenv.Size(16, 200) {
				want := raft.ErrCorrupt
				if n >= 8 && n < 12 { // the version of the format
					want = raft.ErrUnsupported
				}
				refuse(want, file[:n], []byte{^file[n]}, file[n+1:])
			}
		}
		compressed := gzipped(t, small)
		compressed[len(compressed)-5]++
		refuse(raft.ErrCorrupt, compressed)
		for _, n := range []int{0, len(large) / 2} {
			err := requireNotRestored(c.Cluster, "a", io.MultiReader(bytes.NewReader(large[:n]), iotest.ErrReader(io.ErrClosedPipe)))
			require.ErrorIs(t, err, io.ErrClosedPipe)
			require.NotErrorIs(t, err, raft.ErrCorrupt)
		}
		require.ErrorContains(t, requireNotRestored(c.Cluster, "a", nil), "the reader is nil")
		require.Equal(t, before.LastIndex, c.Status("a").LastIndex)
		require.Zero(t, c.hook.calls.Load())
		requireOnlySnapshots(c.Cluster, "a")
		requireLasting(c.Cluster, ownCommand)
	})
}

// The reader may be the body of a request, or the backup of another node. Its error is not that of the restore.
func TestFailedReaderIsNoUnknownOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 1, plainKind, fixture.Options{})
		requireNotRestored(c.Cluster, "a", iotest.ErrReader(&raft.OutcomeUnknownError{Index: 1, Term: 1, Cause: io.ErrClosedPipe}))
	})
}

func TestRefusedRestoreLeavesTheBackupUnread(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, fixture.Options{Configure: fixture.ForwardingAll})
		backup := bytes.NewReader(c.backupOf(0, backupCommand))
		var notLeader *raft.NotLeaderError
		require.ErrorAs(t, requireNotRestored(c.Cluster, "b", backup), &notLeader)
		require.EqualValues(t, "a", notLeader.Leader)

		ended, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := c.Node("a").Restore(ended, backup)
		fixture.RequireRefused(t, err)
		require.ErrorIs(t, err, context.Canceled)

		c.Join("d")
		require.ErrorIs(t, requireNotRestored(c.Cluster, "d", backup), raft.ErrNotLeader)
		require.NoError(t, c.Node("c").Stop(t.Context()))
		require.ErrorIs(t, requireNotRestored(c.Cluster, "c", backup), raft.ErrStopped)
		require.EqualValues(t, backup.Size(), backup.Len())
	})
}

func TestRefusedStateChangesNothing(t *testing.T) {
	t.Parallel()
	for name, refuse := range map[string]func() error{"error": func() error { return fixture.ErrMachine }, "panic": func() error { panic(fixture.ErrMachine) }} {
		t.Run(name, func(t *testing.T) {
			forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, fixture.Directories(t))
				v, term := proposeInNewSession(c.Cluster, "a"), c.Status("a").Term
				var waited <-chan fixture.Outcome
				c.hook.set(func(call int) error {
					if call > 1 {
						return nil
					}
					waited = c.ProposeLater(t.Context(), "a", "has waited")
					return refuse()
				})
				err := requireNotRestored(c.Cluster, "a", bytes.NewReader(c.backupOf(0, backupCommand)))
				require.ErrorContains(t, err, fixture.ErrMachine.Error())
				require.Equal(t, name == "error", errors.Is(err, fixture.ErrMachine))
				require.NoError(t, c.AwaitOutcome(waited).Err)
				require.ErrorContains(t, requireNotRestored(c.Cluster, "a", bytes.NewReader(writtenBackup(t, 1, []byte(`["half`)))), "JSON")
				require.EqualValues(t, 2, c.hook.calls.Load(), "only the checks have seen these states")
				requireKept(c.Cluster, "a", v)
				require.Equal(t, term, c.Status("a").Term)
				requireOnlySnapshots(c.Cluster, "a")
				requireLasting(c.Cluster, ownCommand, "visit", "has waited")
			})
		})
	}
}

var everyRead = []raft.ReadOptions{
	{}, {Level: raft.ReadConfirmed}, {Level: raft.ReadLocal}, {MaxStaleness: time.Hour}, {Level: raft.ReadLocal, MinIndex: 1}, {Retry: true},
}

func leasing(config *raft.Config) { config.LeaseReads, config.ForwardProposals = true, true }

func TestRestoreNeedsAChecker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Machine: fixture.Counters, Configure: fixture.ForwardingAll})
		leader := c.Leader()
		last, began := c.Propose(leader, ownCommand).Index, time.Now()
		backup := bytes.NewReader(writtenBackup(t, 1, nil))
		for _, id := range c.IDs {
			err := requireNotRestored(c, id, backup)
			require.ErrorIs(t, err, raft.ErrUnsupported)
			require.ErrorContains(t, err, "raft.BackupChecker: add the method CheckBackup(")
		}
		require.Zero(t, time.Since(began))
		require.EqualValues(t, backup.Size(), backup.Len())
		require.Equal(t, last, c.Status(leader).LastIndex)
	})
}

// Once a node has served the new state, no linearizable read on any node may see the old one.
func TestClientsRunThroughARestore(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Size[uint64](1, 10) {
		forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
			c := startRestorable(t, 3, kind, fixture.Options{Configure: func(config *raft.Config) { leasing(config); fixture.FrequentSnapshots(config) }})
			c.Network.Seed(seed)
			c.Network.Delay("", "", time.Millisecond, 10*time.Millisecond)
			var (
				clients               sync.WaitGroup
				isOver, hasSeenNew    atomic.Bool
				mu                    sync.Mutex
				accepted              = map[string]raft.Index{}
				refused               []string
				staleReads, lostCalls atomic.Int64
			)
			for _, id := range c.IDs {
				clients.Go(func() {
					for i := 0; !isOver.Load(); i++ {
						command := fmt.Sprint(id, i)
						result, err := c.Node(id).Propose(t.Context(), []byte(command))
						mu.Lock()
						if err == nil {
							accepted[command] = result.Index
						} else if errors.Is(err, raft.ErrNotAccepted) {
							refused = append(refused, command)
						}
						mu.Unlock()
						if err != nil && id == "a" {
							lostCalls.Add(1)
						}
						time.Sleep(5 * time.Millisecond)
					}
				})
				for _, options := range everyRead[:2] {
					clients.Go(func() {
						for ; !isOver.Load(); time.Sleep(3 * time.Millisecond) {
							wasNew := hasSeenNew.Load()
							index, err := c.Node(id).Read(t.Context(), options)
							if err == nil && index > backupIndex {
								hasSeenNew.Store(true)
							} else if err == nil && wasNew {
								staleReads.Add(1)
							} else if err != nil && id == "a" {
								lostCalls.Add(1)
							}
						}
					})
				}
			}
			stop := func() { isOver.Store(true); clients.Wait() }
			defer stop()
			time.Sleep(2 * heartbeat)
			index := restore(c.Cluster, "a", c.backupOf(0, backupCommand))
			hasSeenNew.Store(true)
			time.Sleep(2 * heartbeat)
			stop()
			require.Zero(t, staleReads.Load())
			require.Zero(t, lostCalls.Load(), "calls on the leader wait")
			state := c.AwaitEqual()
			require.Equal(t, backupCommand, state[0])
			require.Greater(t, len(state), 5)
			require.Len(t, slices.Compact(slices.Sorted(slices.Values(state))), len(state))
			for command, at := range accepted {
				require.Equal(t, at > index, slices.Contains(state, command), command)
			}
			for _, command := range refused {
				require.NotContains(t, state, command)
			}
		})
	}
}

func TestChangesAreRefusedDuringARestore(t *testing.T) {
	t.Parallel()
	for name, stage := range restoreStages {
		if stage == readingBackup || stage >= campaigning {
			continue
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startRestorable(t, 3, plainKind, fixture.Options{})
				c.Join("d")
				p, second := c.pauseRestore(stage), bytes.NewReader(c.backupOf(0, "second"))
				require.ErrorIs(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("d")), raft.ErrChangeInProgress)
				require.ErrorIs(t, c.Node("a").RemoveMember(fixture.TimeoutContext(t), "c"), raft.ErrChangeInProgress)
				require.ErrorIs(t, requireNotRestored(c.Cluster, "a", second), raft.ErrChangeInProgress)
				require.EqualValues(t, second.Size(), second.Len())
				p.resume()
				require.NoError(t, c.AwaitOutcome(p.ended).Err)
				require.NoError(t, c.Node("a").AddVoter(fixture.TimeoutContext(t), fixture.Member("d")))
				c.AwaitVoters("abcd")
				c.AwaitApplied(backupCommand)
			})
		})
	}
}

func TestOneOfSimultaneousRestoresSucceeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, fixture.Directories(t))
		calls := map[string]<-chan fixture.Outcome{}
		for _, command := range []string{"first", "second", "third"} {
			calls[command] = restoreLater(c.Cluster, t.Context(), "a", bytes.NewReader(c.backupOf(0, command)))
		}
		var restored []string
		for command, ended := range calls {
			if err := c.AwaitOutcome(ended).Err; err == nil {
				restored = append(restored, command)
			} else {
				fixture.RequireRefused(t, err)
				require.ErrorIs(t, err, raft.ErrChangeInProgress)
			}
		}
		require.Len(t, restored, 1)
		requireOnlySnapshots(c.Cluster, "a")
		requireLasting(c.Cluster, restored...)
	})
}

func TestRestoreFollowsACancelledOneAtOnce(t *testing.T) {
	t.Parallel()
	for _, stage := range []restoreStage{announcing, checkingBackup, sendingPieces} {
		synctest.Test(t, func(t *testing.T) {
			c := startRestorable(t, 3, durableKind, fixture.Options{})
			p := c.pauseRestore(stage)
			p.cancel()
			fixture.RequireRefused(t, c.AwaitOutcome(p.ended).Err)
			second := restoreLater(c.Cluster, t.Context(), "a", bytes.NewReader(c.backupOf(0, "second")))
			time.Sleep(2 * heartbeat)
			p.resume()
			require.NoError(t, c.AwaitOutcome(second).Err)
			requireLasting(c.Cluster, "second")
		})
	}
}

// olderRelease answers heartbeats for c as a release that knows no restores.
type olderRelease struct {
	raft.Transport
	isUpdated *atomic.Bool
}

func (o olderRelease) CallHeartbeat(ctx context.Context, peer raft.NodeID, request *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	response, err := o.Transport.CallHeartbeat(ctx, peer, request)
	if response != nil && peer == "c" && !o.isUpdated.Load() {
		older := *response
		older.LastKind = raft.EntryWideConfiguration
		response = &older
	}
	return response, err
}

func TestRestoreWaitsForTheLastUpdate(t *testing.T) {
	t.Parallel()
	for _, role := range []raft.MemberRole{raft.Voter, raft.Learner} {
		synctest.Test(t, func(t *testing.T) {
			var isUpdated atomic.Bool
			c := startRestorable(t, 2, plainKind, fixture.Options{Transport: func(inner raft.Transport) raft.Transport { return olderRelease{inner, &isUpdated} }})
			c.Join("c")
			add := map[raft.MemberRole]func(context.Context, raft.Member) error{raft.Voter: c.Node("a").AddVoter, raft.Learner: c.Node("a").AddLearner}
			require.NoError(t, add[role](fixture.TimeoutContext(t), fixture.Member("c")))
			backup := c.backupOf(0, backupCommand)
			requireUnsupported := func(id raft.NodeID) {
				t.Helper()
				err := requireNotRestored(c.Cluster, id, bytes.NewReader(backup))
				require.ErrorIs(t, err, raft.ErrUnsupported)
				require.True(t, strings.Contains(err.Error(), "member c "), err)
			}
			requireUnsupported("a")
			time.Sleep(2 * heartbeat)
			c.Kill("c")
			requireUnsupported("a")
			c.MakeLeader("b")
			requireUnsupported("b")
			isUpdated.Store(true)
			c.Start("c")
			c.Leader()
			synctest.Wait()
			restore(c.Cluster, "b", backup)
			requireLasting(c.Cluster, backupCommand)
		})
	}
}

// A diverged leader withholds its own snapshots, and sends that of a restore.
func TestDivergedLeaderRestores(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 3, nil)
		backup, want := backupAt(c, "b"), c.Applied("b")
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isHandover := message.(*raft.TimeoutNow)
			return raft.Verdict{Drop: isHandover}
		})
		c.InjectFlaw("a")
		c.Kill("c")
		c.Eventually(convergeTime, "a restore between two handovers", func() bool {
			_, err := c.Node("a").Restore(fixture.TimeoutContext(t), bytes.NewReader(backup))
			require.True(t, err == nil || errors.Is(err, raft.ErrChangeInProgress), err)
			return err == nil
		})
		c.Start("c")
		c.AwaitApplied(want...)
		c.Network.Intercept(nil)
		c.Eventually(3*fixture.CompareEvery, "no difference", func() bool { return !c.Differs("a") })
		requireLasting(c, want...)
	})
}

// endlessChecker checks a backup until it is told to stop.
type endlessChecker struct{ fixture.Recorder }

func (*endlessChecker) CheckBackup(ctx context.Context, _ io.Reader) (raft.Index, error) {
	return 0, fixture.Sleep(ctx, time.Hour)
}

func TestCancelledRestoreEndsItsCheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Machine: func(raft.NodeID) raft.StateMachine { return new(endlessChecker) }})
		var backup bytes.Buffer
		_, err := c.Node("a").Backup(t.Context(), &backup)
		require.NoError(t, err)
		term := c.Status("a").Term
		ctx, cancel := context.WithTimeout(t.Context(), 10*electionTimeout)
		defer cancel()
		_, err = c.Node("a").Restore(ctx, &backup)
		fixture.RequireRefused(t, err)
		c.Propose("a", "after")
		require.Equal(t, term, c.Status("a").Term)
	})
}

func TestJobEndsBeforeARestoreSwitchesTheState(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := startRestorable(t, n, plainKind, fixture.Options{})
			begun := make(chan context.Context, 10)
			c.Lead(t.Context(), "a", func(ctx context.Context) { begun <- ctx })
			job := fixture.Receive(t, begun, "the job")
			p := c.pauseRestore(switchingState)
			require.Error(t, job.Err())
			require.Empty(t, begun)
			p.resume()
			fixture.Receive(t, begun, "the next job")
		})
	}
}

// startVersioned starts three voters. Each start reads its ApplicationVersion from versions.
func startVersioned(t *testing.T, versions map[raft.NodeID]string) *restorable {
	c := startRestorable(t, 3, plainKind, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) { config.ApplicationVersion = versions[id] }})
	time.Sleep(2 * electionTimeout)
	return c
}

func (c *restorable) requireOtherVersion(leader raft.NodeID) {
	c.T.Helper()
	err := requireNotRestored(c.Cluster, leader, bytes.NewReader(c.backupOf(0, backupCommand)))
	require.ErrorIs(c.T, err, raft.ErrUnsupported)
	require.ErrorContains(c.T, err, "member c has not said that it runs the leader's ApplicationVersion")
}

func TestRestoreWaitsUntilAllRunOneApplicationVersion(t *testing.T) {
	t.Parallel()
	for _, pair := range [][2]string{{"2", "1"}, {"1", ""}, {"", "1"}} {
		synctest.Test(t, func(t *testing.T) {
			versions := map[raft.NodeID]string{"a": pair[0], "b": pair[0], "c": pair[1]}
			c := startVersioned(t, versions)
			c.requireOtherVersion("a")
			c.Kill("c")
			c.requireOtherVersion("a")
			c.MakeLeader("b")
			c.requireOtherVersion("b")

			versions["c"] = pair[0]
			c.Start("c")
			time.Sleep(2 * electionTimeout)
			restore(c.Cluster, c.Leader(), c.backupOf(0, backupCommand))
			c.AwaitApplied(backupCommand)
		})
	}
}

func TestUpdateDuringTheCheckEndsARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		versions := map[raft.NodeID]string{"a": "1", "b": "1", "c": "1"}
		c := startVersioned(t, versions)
		c.hook.set(func(int) error { time.Sleep(4 * electionTimeout); return nil })
		ended := restoreLater(c.Cluster, t.Context(), "a", bytes.NewReader(c.backupOf(0, backupCommand)))
		time.Sleep(electionTimeout)
		versions["c"] = "0"
		c.Restart("c")
		time.Sleep(8 * electionTimeout)
		require.ErrorIs(t, c.AwaitOutcome(ended).Err, raft.ErrUnsupported)
		requireLasting(c.Cluster, ownCommand)
	})
}
