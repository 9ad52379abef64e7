package raft_test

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
	"github.com/raft/raft/internal/test/testenv"
)

// What Node.Restore accepts, what it refuses, and what it leaves.

func TestRestoreReplacesOnlyTheState(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n, " voters"), func(t *testing.T) {
			forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
				c := startRestorable(t, n, kind, directories(t))
				if n > 1 {
					c.join("d")
					require.NoError(t, c.node("a").AddLearner(t.Context(), raft.Member{ID: "d", Address: addressOf("d"), Metadata: []byte("rack 7")}))
					c.awaitEqual()
				}
				before := c.status("a")
				index := c.restore("a", c.backupOf(300<<10, backupCommand))
				require.Equal(t, []string{backupCommand}, c.applied("a"))
				require.True(t, c.isLeader("a"))
				began, result := time.Now(), c.propose("a", "next")
				require.Less(t, time.Since(began), heartbeat, "it waits at most for the pause between two chunks of the snapshot")
				require.Greater(t, result.Index, index)
				require.Greater(t, result.Term, before.Term)
				c.awaitApplied(backupCommand, "next")
				c.requireStableLeader("a", 3*electionTimeout, "restored")
				for _, id := range c.ids {
					require.Equal(t, before.Members, c.status(id).Members)
					require.Equal(t, before.Fingerprint, c.status(id).Fingerprint)
					require.Equal(t, before.Founding, c.status(id).Founding)
					require.Empty(t, c.status(id).Reason)
					c.requireOnlySnapshots(id)
				}
				c.requireLasting(c.applied("a")...)
				c.stop(c.ids...)
				for _, id := range c.ids {
					_, err := raft.VerifyDataDir(c.offlineDir(id))
					require.NoError(t, err)
				}
			})
		})
	}
}

func TestRestoreOutlastsACrashOfAllNodesRightAfterIt(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
			c := startRestorable(t, n, kind, directories(t))
			c.delayAll(5 * time.Millisecond)
			c.restore("a", c.backupOf(0, backupCommand))
			c.kill(c.ids...)
			c.start(c.ids[n/2:]...) // without a, if there are others
			c.requireLasting(backupCommand)
		})
	}
}

func TestRestoreTakesBackupsOfAnyOrigin(t *testing.T) {
	t.Parallel()
	forKinds(t, firstOf(1, machineKinds), func(t *testing.T, kind machineKind) {
		other := startRestorable(t, 1, kind, clusterOptions{})
		other.restore("a", other.backupOf(0, "foreign"))
		other.restore("a", writtenBackup(t, 1<<47, nil))
		other.propose("a", "far ahead")

		c := startRestorable(t, 3, kind, clusterOptions{})
		older := c.backupAt("b")
		c.propose("a", "later")
		newer := c.backupAt("a")
		for _, step := range []struct {
			backup []byte
			want   []string
		}{
			{older, []string{ownCommand}},
			{gzipped(t, newer), []string{ownCommand, "later"}},
			{writtenBackup(t, 1, nil), nil},
			{other.backupAt("a"), []string{"far ahead"}},
			{older, []string{ownCommand}},
		} {
			c.restore("a", step.backup)
			require.Equal(t, step.want, c.applied("a"))
			c.awaitApplied(step.want...)
			c.restart("c")
			c.propose("a", "next")
			c.awaitApplied(append(step.want, "next")...)
		}
		c.requireLasting(ownCommand, "next")
	})
}

// Otherwise the state machine would skip the commands after the restore at its next start.
func TestRestoredIndexExceedsTheOneInADurableState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, durableKind, clusterOptions{})
		state := func(applied raft.Index) []byte {
			return writtenBackup(t, 1, fmt.Appendf(nil, `{"Commands":["imported"],"Applied":%d}`, applied))
		}
		require.ErrorIs(t, c.requireNotRestored("a", bytes.NewReader(state(1<<64-1))), raft.ErrUnsupported)
		c.awaitApplied(ownCommand)
		require.Greater(t, c.restore("a", state(backupIndex)), backupIndex)
		c.requireLasting("imported")
	})
}

func TestRestoreEndsAllSessions(t *testing.T) {
	t.Parallel()
	forKinds(t, firstOf(1, machineKinds), func(t *testing.T, kind machineKind) {
		options := directories(t)
		options.configure = frequentSnapshots
		c := startRestorable(t, 3, kind, options)
		inBackup := c.proposeInNewSession("a")
		backup := c.backupAt("a")
		later, open := c.proposeInNewSession("a"), c.session("a")
		c.takeSnapshot("b")
		c.restore("a", backup)
		requireEnded := func() {
			t.Helper()
			had := c.awaitEqual()
			for _, v := range []sessionCommand{inBackup, later} {
				_, err := c.node(c.leader()).ProposeInSession(timeoutContext(t), v.place, []byte("visit"))
				require.ErrorIs(t, err, raft.ErrSessionExpired)
			}
			c.awaitApplied(had...)
		}
		_, err := open.Propose(timeoutContext(t), []byte("in an ended session"))
		require.ErrorIs(t, err, raft.ErrSessionExpired)
		requireEnded()
		c.restart(c.ids...)
		requireEnded()
		c.proposeMany(c.leader(), 0, 50)
		c.restart(c.ids...)
		requireEnded()

		fresh := c.proposeInNewSession(c.leader())
		require.Greater(t, fresh.place.Session, open.ID())
		c.proposeMany(c.leader(), 50, 50)
		c.restart(c.ids...)
		requireEnded()
		c.requireKept(c.leader(), fresh)
		require.Len(t, c.awaitEqual(), 103)
	})
}

func TestJobOfALeaderBeginsAnewAfterARestore(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := startRestorable(t, n, plainKind, clusterOptions{})
			type job struct {
				ctx context.Context
				saw []string
			}
			jobs := make(chan job, 10)
			c.lead(t.Context(), "a", func(ctx context.Context) { jobs <- job{ctx, c.applied("a")} })
			first := receive(t, jobs, "the first job")
			p := c.pauseRestore(tryingState)
			bound := c.proposeLater(context.WithoutCancel(first.ctx), "a", "decided on the old state")
			synctest.Wait()
			p.resume()
			require.NoError(t, c.awaitOutcome(p.ended).err)
			requireRefused(t, c.awaitOutcome(bound).err)
			second := receive(t, jobs, "the second job")
			require.Error(t, first.ctx.Err())
			require.Equal(t, []string{backupCommand}, second.saw)
			require.NoError(t, c.awaitOutcome(c.proposeLater(second.ctx, "a", "next")).err)
			c.awaitApplied(backupCommand, "next")
			require.Empty(t, jobs)
		})
	}
}

func TestJobOfALeaderDoesNotBeginInATrial(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, clusterOptions{})
		p, saw := c.pauseRestore(tryingState), make(chan []string, 10)
		c.lead(t.Context(), "a", func(context.Context) { saw <- c.applied("a") })
		time.Sleep(electionTimeout)
		require.Empty(t, saw)
		p.cancel()
		synctest.Wait()
		p.resume()
		require.Equal(t, []string{ownCommand}, receive(t, saw, "the job"))
	})
}

func TestDamagedBackupChangesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 1, plainKind, directories(t))
		before, small, large := c.status("a"), c.backupOf(0, backupCommand), c.backupOf(600<<10, backupCommand)
		refuse := func(want error, parts ...[]byte) {
			t.Helper()
			require.ErrorIs(t, c.requireNotRestored("a", bytes.NewReader(slices.Concat(parts...))), want)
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
			err := c.requireNotRestored("a", io.MultiReader(bytes.NewReader(large[:n]), iotest.ErrReader(io.ErrClosedPipe)))
			require.ErrorIs(t, err, io.ErrClosedPipe)
			require.NotErrorIs(t, err, raft.ErrCorrupt)
		}
		require.ErrorContains(t, c.requireNotRestored("a", nil), "the reader is nil")
		require.Equal(t, before.LastIndex, c.status("a").LastIndex)
		require.Zero(t, c.hook.calls.Load())
		c.requireOnlySnapshots("a")
		c.requireLasting(ownCommand)
	})
}

// The reader may be the body of a request, or the backup of another node. Its error is not that of the restore.
func TestFailedReaderIsNoUnknownOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 1, plainKind, clusterOptions{})
		c.requireNotRestored("a", iotest.ErrReader(&raft.OutcomeUnknownError{Index: 1, Term: 1, Cause: io.ErrClosedPipe}))
	})
}

func TestRefusedRestoreLeavesTheBackupUnread(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, clusterOptions{configure: forwardingAll})
		backup := bytes.NewReader(c.backupOf(0, backupCommand))
		var notLeader *raft.NotLeaderError
		require.ErrorAs(t, c.requireNotRestored("b", backup), &notLeader)
		require.EqualValues(t, "a", notLeader.Leader)

		ended, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := c.node("a").Restore(ended, backup)
		requireRefused(t, err)
		require.ErrorIs(t, err, context.Canceled)

		c.join("d")
		require.ErrorIs(t, c.requireNotRestored("d", backup), raft.ErrNotLeader)
		require.NoError(t, c.node("c").Stop(t.Context()))
		require.ErrorIs(t, c.requireNotRestored("c", backup), raft.ErrStopped)
		require.EqualValues(t, backup.Size(), backup.Len())
	})
}

func TestRefusedStateChangesNothing(t *testing.T) {
	t.Parallel()
	for name, refuse := range map[string]func() error{"error": func() error { return errMachine }, "panic": func() error { panic(errMachine) }} {
		t.Run(name, func(t *testing.T) {
			forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, directories(t))
				v, term := c.proposeInNewSession("a"), c.status("a").Term
				var waited <-chan outcome
				c.hook.set(func(call int) error {
					if call > 1 {
						return nil
					}
					waited = c.proposeLater(t.Context(), "a", "has waited")
					return refuse()
				})
				err := c.requireNotRestored("a", bytes.NewReader(c.backupOf(0, backupCommand)))
				require.ErrorContains(t, err, errMachine.Error())
				require.Equal(t, name == "error", errors.Is(err, errMachine))
				require.NoError(t, c.awaitOutcome(waited).err)
				require.ErrorContains(t, c.requireNotRestored("a", bytes.NewReader(writtenBackup(t, 1, []byte(`["half`)))), "JSON")
				c.requireKept("a", v)
				require.Equal(t, term, c.status("a").Term)
				c.requireOnlySnapshots("a")
				c.requireLasting(ownCommand, "visit", "has waited")
			})
		})
	}
}

func TestRestoreNeedsACopyOfThePresentState(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*streamer){
		"capture": func(m *streamer) { m.capturing = func() error { return errMachine } },
		"panic":   func(m *streamer) { m.capturing = func() error { panic(errMachine) } },
		"write":   func(m *streamer) { m.writing = func(context.Context, io.Writer, []byte) error { return errMachine } },
		"close":   func(m *streamer) { m.closing = func() error { return errMachine } },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startRestorable(t, 1, streamingKind, directories(t))
				m := c.members["a"].machine.(hookedStreamer).streamer
				fail(m)
				require.ErrorContains(t, c.requireNotRestored("a", bytes.NewReader(c.backupOf(0, backupCommand))), errMachine.Error())
				require.Zero(t, c.hook.calls.Load())
				require.Zero(t, m.open.Load())
				c.requireOnlySnapshots("a")
				c.requireLasting(ownCommand)
			})
		})
	}
}

var everyRead = []raft.ReadOptions{
	{}, {Level: raft.ReadConfirmed}, {Level: raft.ReadLocal}, {MaxStaleness: time.Hour}, {Level: raft.ReadLocal, MinIndex: 1}, {Retry: true},
}

func leasing(config *raft.Config) { config.LeaseReads, config.ForwardProposals = true, true }

func TestNoReadSeesTheTriedState(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		for _, isCancelled := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := startRestorable(t, n, plainKind, clusterOptions{configure: leasing})
				for _, options := range everyRead {
					require.NoError(t, c.awaitOutcome(c.readLater(t.Context(), "a", options)).err)
				}
				p := c.pauseRestore(tryingState)
				if isCancelled {
					p.cancel()
					synctest.Wait()
				}
				var reads []<-chan outcome
				for range 3 {
					for _, options := range everyRead {
						reads = append(reads, c.readLater(t.Context(), "a", options))
					}
					time.Sleep(2 * heartbeat)
				}
				node, copied := c.node("a"), make(chan []byte, 1)
				go func() {
					var backup bytes.Buffer
					_, _ = node.Backup(t.Context(), &backup) // its content is checked
					copied <- backup.Bytes()
				}()
				synctest.Wait()
				require.Empty(t, copied)
				for i, read := range reads {
					require.Empty(t, read, "%+v", everyRead[i%len(everyRead)])
				}
				for _, id := range c.others("a") {
					require.NoError(t, c.awaitOutcome(c.readLater(t.Context(), id, raft.ReadOptions{})).err)
					require.Equal(t, []string{ownCommand}, c.applied(id))
				}
				p.resume()
				for _, read := range reads {
					require.NoError(t, c.awaitOutcome(read).err)
				}
				require.Equal(t, isCancelled, c.awaitOutcome(p.ended).err != nil)
				require.Contains(t, string(<-copied), ownCommand)
			})
		}
	}
}

// Once a node has served the new state, no linearizable read on any node may see the old one.
func TestClientsRunThroughARestore(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for seed := range testenv.Repeats[uint64](1, 10) {
		forKinds(t, machineKinds, func(t *testing.T, kind machineKind) {
			c := startRestorable(t, 3, kind, clusterOptions{configure: func(config *raft.Config) { leasing(config); frequentSnapshots(config) }})
			c.network.Seed(seed)
			c.network.Delay("", "", time.Millisecond, 10*time.Millisecond)
			var (
				clients               sync.WaitGroup
				isOver, hasSeenNew    atomic.Bool
				mu                    sync.Mutex
				accepted              = map[string]raft.Index{}
				refused               []string
				staleReads, lostCalls atomic.Int64
			)
			for _, id := range c.ids {
				clients.Go(func() {
					for i := 0; !isOver.Load(); i++ {
						command := fmt.Sprint(id, i)
						result, err := c.node(id).Propose(t.Context(), []byte(command))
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
							index, err := c.node(id).Read(t.Context(), options)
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
			index := c.restore("a", c.backupOf(0, backupCommand))
			hasSeenNew.Store(true)
			time.Sleep(2 * heartbeat)
			stop()
			require.Zero(t, staleReads.Load())
			require.Zero(t, lostCalls.Load(), "calls on the leader wait")
			state := c.awaitEqual()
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

func TestCommandsWaitForARestore(t *testing.T) {
	atSomeStages(t, clusterOptions{configure: forwarding}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		waiting := c.proposeLater(t.Context(), "a", "has waited")
		synctest.Wait()
		require.Equal(t, stage == readingBackup, len(waiting) == 1)
		p.resume()
		require.NoError(t, c.awaitOutcome(p.ended).err)
		switch err := c.awaitOutcome(waiting).err; {
		case stage == readingBackup:
			require.NoError(t, err)
			c.requireLasting(backupCommand)
		case stage == campaigning && err != nil: // another node has won
			requireRefused(t, err)
			c.requireLasting(backupCommand)
		default:
			require.NoError(t, err)
			c.requireLasting(backupCommand, "has waited")
		}
	})
}

func TestChangesAreRefusedDuringARestore(t *testing.T) {
	t.Parallel()
	for name, stage := range sample(restoreStages, "announcing", "trying", "building") {
		if stage == readingBackup || stage >= campaigning {
			continue
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startRestorable(t, 3, plainKind, clusterOptions{})
				c.join("d")
				p, second := c.pauseRestore(stage), bytes.NewReader(c.backupOf(0, "second"))
				require.ErrorIs(t, c.node("a").AddLearner(timeoutContext(t), newMember("d")), raft.ErrChangeInProgress)
				require.ErrorIs(t, c.node("a").RemoveMember(timeoutContext(t), "c"), raft.ErrChangeInProgress)
				require.ErrorIs(t, c.requireNotRestored("a", second), raft.ErrChangeInProgress)
				require.EqualValues(t, second.Size(), second.Len())
				p.resume()
				require.NoError(t, c.awaitOutcome(p.ended).err)
				require.NoError(t, c.node("a").AddVoter(timeoutContext(t), newMember("d")))
				c.awaitVoters("abcd")
				c.awaitApplied(backupCommand)
			})
		})
	}
}

func TestOneOfSimultaneousRestoresSucceeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, directories(t))
		calls := map[string]<-chan outcome{}
		for _, command := range []string{"first", "second", "third"} {
			calls[command] = c.restoreLater(t.Context(), "a", bytes.NewReader(c.backupOf(0, command)))
		}
		var restored []string
		for command, ended := range calls {
			if err := c.awaitOutcome(ended).err; err == nil {
				restored = append(restored, command)
			} else {
				requireRefused(t, err)
				require.ErrorIs(t, err, raft.ErrChangeInProgress)
			}
		}
		require.Len(t, restored, 1)
		c.requireOnlySnapshots("a")
		c.requireLasting(restored...)
	})
}

func TestRestoreFollowsACancelledOneAtOnce(t *testing.T) {
	t.Parallel()
	for _, stage := range []restoreStage{announcing, tryingState, undoingTrial, sendingPieces} {
		synctest.Test(t, func(t *testing.T) {
			c := startRestorable(t, 3, durableKind, clusterOptions{})
			p := c.pauseRestore(stage)
			p.cancel()
			requireRefused(t, c.awaitOutcome(p.ended).err)
			second := c.restoreLater(t.Context(), "a", bytes.NewReader(c.backupOf(0, "second")))
			time.Sleep(2 * heartbeat)
			p.resume()
			require.NoError(t, c.awaitOutcome(second).err)
			c.requireLasting("second")
		})
	}
}

// A backup has the state that its index stands for, and can found a cluster.
func TestSnapshotsAndBackupsDuringARestore(t *testing.T) {
	atSomeStages(t, clusterOptions{configure: frequentSnapshots}, func(t *testing.T, c *restorable, _ restoreStage, p pausedRestore) {
		var calls sync.WaitGroup
		backups, errs := make([]bytes.Buffer, len(c.ids)), make([]error, 2*len(c.ids))
		for i, id := range c.ids {
			ctx := timeoutContext(t)
			calls.Go(func() { _, errs[2*i] = c.node(id).TakeSnapshot(ctx) })
			calls.Go(func() { _, errs[2*i+1] = c.node(id).Backup(ctx, &backups[i]) })
		}
		synctest.Wait()
		p.resume()
		calls.Wait()
		require.NoError(t, errors.Join(errs...))
		require.NoError(t, c.awaitOutcome(p.ended).err)
		c.requireLasting(backupCommand)
		for _, backup := range backups[:2] {
			last, _, err := raft.InspectBackup(bytes.NewReader(backup.Bytes()))
			require.NoError(t, err)
			founded := newRestorable(t, 1, c.kind, directories(t))
			require.NoError(t, raft.RestoreBackup(&backup, founded.config("a").DataDir, newMember("a")))
			founded.start("a")
			want := map[bool]string{false: ownCommand, true: backupCommand}[last.Index > backupIndex]
			founded.propose(founded.leader(), "next")
			founded.awaitApplied(want, "next")
		}
	})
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
			c := startRestorable(t, 2, plainKind, clusterOptions{transport: func(inner raft.Transport) raft.Transport { return olderRelease{inner, &isUpdated} }})
			c.join("c")
			add := map[raft.MemberRole]func(context.Context, raft.Member) error{raft.Voter: c.node("a").AddVoter, raft.Learner: c.node("a").AddLearner}
			require.NoError(t, add[role](timeoutContext(t), newMember("c")))
			backup := c.backupOf(0, backupCommand)
			requireUnsupported := func(id raft.NodeID) {
				t.Helper()
				err := c.requireNotRestored(id, bytes.NewReader(backup))
				require.ErrorIs(t, err, raft.ErrUnsupported)
				require.True(t, strings.Contains(err.Error(), "member c "), err)
			}
			requireUnsupported("a")
			time.Sleep(2 * heartbeat)
			c.kill("c")
			requireUnsupported("a")
			c.makeLeader("b")
			requireUnsupported("b")
			isUpdated.Store(true)
			c.start("c")
			c.leader()
			synctest.Wait()
			c.restore("b", backup)
			c.requireLasting(backupCommand)
		})
	}
}

func TestRestoreEndsADivergence(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, id := range firstOf(1, []raft.NodeID{"a", "b"}) {
		for _, isKnown := range []bool{false, true} {
			t.Run(fmt.Sprint(id, " known ", isKnown), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := startCompared(t, 3, nil)
					backup, want := c.backupAt("c"), c.applied("c")
					if isKnown {
						c.injectFlaw(id)
					} else {
						_, err := c.members[id].machine.Apply([]byte(flaw))
						require.NoError(t, err)
					}
					index := c.restore(c.leader(), backup)
					c.awaitApplied(want...)
					c.eventually(3*compareEvery, "a comparison without a difference", func() bool {
						r := c.status(id).Comparison
						return r != nil && r.Index > index && len(r.Differing) == 0
					})
					time.Sleep(2 * heartbeat) // the leader learns that
					c.makeLeader(id)
					c.requireLasting(want...)
				})
			})
		}
	}
}

// A diverged leader withholds its own snapshots, and sends that of a restore.
func TestDivergedLeaderRestores(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCompared(t, 3, nil)
		backup, want := c.backupAt("b"), c.applied("b")
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isHandover := message.(*raft.TimeoutNow)
			return raft.Verdict{Drop: isHandover}
		})
		c.injectFlaw("a")
		c.kill("c")
		c.eventually(convergeTime, "a restore between two handovers", func() bool {
			_, err := c.node("a").Restore(timeoutContext(t), bytes.NewReader(backup))
			require.True(t, err == nil || errors.Is(err, raft.ErrChangeInProgress), err)
			return err == nil
		})
		c.start("c")
		c.awaitApplied(want...)
		c.network.Intercept(nil)
		c.eventually(3*compareEvery, "no difference", func() bool { return !c.differs("a") })
		c.requireLasting(want...)
	})
}

// The pieces of a state are larger than any of these limits.
func TestRestoreWithSmallLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pipes := testenv.NewPipeNetwork()
		c := startRestorable(t, 3, streamingKind, clusterOptions{
			configure: func(config *raft.Config) {
				config.MaxCommandBytes, config.MaxBatchBytes, config.MaxInflightBytes, config.MaxInflightMessages = 100, 1<<10, 1<<10, 1
				config.MaxPendingBytes, config.MaxUnappliedBytes, config.LogCacheBytes = 1<<10, 1<<10, 1<<10
			},
			connect: func(config raft.Config) raft.Transport { return overPipes(pipes, config.Address, config.Peers) },
		})
		c.restore("a", c.backupOf(manyPieces, backupCommand))
		c.requireLasting(backupCommand)
	})
}
