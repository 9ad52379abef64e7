package snapshots_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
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
