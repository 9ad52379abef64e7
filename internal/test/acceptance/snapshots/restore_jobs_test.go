package snapshots_test

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// startRefusing starts a cluster whose leader keeps the first backup for a while, and then refuses it.
func startRefusing(t *testing.T) *restorable {
	c := startRestorable(t, 3, plainKind, fixture.Options{})
	c.hook.set(func(call int) error {
		if call > 1 {
			return nil
		}
		time.Sleep(4 * electionTimeout)
		return fixture.ErrMachine
	})
	return c
}

func (c *restorable) showsBackup() bool { return slices.Contains(c.Applied("a"), backupCommand) }

func TestNoJobRunsWhileABackupIsTried(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRefusing(t)
		var runs atomic.Int32
		c.Lead(t.Context(), "a", func(ctx context.Context) {
			for runs.Add(1); ctx.Err() == nil; {
				time.Sleep(3 * electionTimeout) // it is slow to notice its end
				assert.False(t, c.showsBackup())
			}
		})
		time.Sleep(electionTimeout)
		require.ErrorIs(t, requireNotRestored(c.Cluster, "a", bytes.NewReader(c.backupOf(0, backupCommand))), fixture.ErrMachine)
		time.Sleep(electionTimeout)
		require.EqualValues(t, 2, runs.Load())
		c.Stop("a")
		time.Sleep(3 * electionTimeout)
	})
}

func TestJobThatBeginsDuringATrialWaitsForIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRefusing(t)
		ended := restoreLater(c.Cluster, t.Context(), "a", bytes.NewReader(c.backupOf(0, backupCommand)))
		c.Eventually(time.Minute, "the trial", c.showsBackup)
		seen := make(chan bool, 1)
		c.Lead(t.Context(), "a", func(context.Context) { seen <- c.showsBackup() })
		require.False(t, <-seen)
		fixture.RequireRefused(t, (<-ended).Err)
	})
}

func TestCommandsOfAnInterruptedJobAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRefusing(t)
		session, begun := c.Session("a"), make(chan context.Context, 2)
		c.Lead(t.Context(), "a", func(ctx context.Context) { begun <- context.WithoutCancel(ctx) })
		before := fixture.Receive(t, begun, "the job")
		requireNotRestored(c.Cluster, "a", bytes.NewReader(c.backupOf(0, backupCommand)))

		_, err := c.Node("a").Propose(before, []byte("misled"))
		fixture.RequireRefused(t, err)
		_, err = session.Propose(before, []byte("misled"))
		fixture.RequireRefused(t, err)
		_, err = c.Node("a").Propose(fixture.Receive(t, begun, "the next job"), []byte("sound"))
		require.NoError(t, err)
		c.AwaitApplied(ownCommand, "sound")
	})
}

func TestJobOutlastsItsOwnRefusedRestore(t *testing.T) {
	t.Parallel()
	for _, usesItsContext := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := startRefusing(t)
			node, backup := c.Node("a"), c.backupOf(0, backupCommand)
			begun, ended := make(chan context.Context, 2), make(chan error, 2)
			c.Lead(t.Context(), "a", func(ctx context.Context) {
				begun <- ctx
				if !usesItsContext {
					ctx = t.Context()
				}
				_, err := node.Restore(ctx, bytes.NewReader(backup))
				ended <- err
			})
			job := fixture.Receive(t, begun, "the job")
			c.Eventually(electionTimeout, "the trial", c.showsBackup)
			_, err := node.Propose(job, []byte("misled"))
			fixture.RequireRefused(t, err)

			require.ErrorIs(t, <-ended, fixture.ErrMachine)
			_, err = node.Propose(job, []byte("sound"))
			require.NoError(t, err)
			c.AwaitApplied(ownCommand, "sound")
			require.Empty(t, begun)
		})
	}
}

func TestJobEndsIfAnotherGoroutineRestoresWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRefusing(t)
		begun := make(chan context.Context, 2)
		c.Lead(t.Context(), "a", func(ctx context.Context) {
			for begun <- ctx; fixture.Sleep(ctx, heartbeat) == nil; {
				assert.False(t, c.showsBackup())
			}
		})
		job := fixture.Receive(t, begun, "the job")
		_, err := c.Node("a").Restore(job, bytes.NewReader(c.backupOf(0, backupCommand)))
		require.ErrorIs(t, err, fixture.ErrMachine)
		require.Error(t, job.Err())
		fixture.Receive(t, begun, "the next job")
	})
}

func TestJobEndsIfItGivesUpItsRestoreAmidTheTrial(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRefusing(t)
		backup := c.backupOf(0, backupCommand)
		require.ErrorIs(t, inJob(c.Cluster, func(job context.Context, node *raft.Node) error {
			brief, cancel := context.WithTimeout(job, 2*electionTimeout)
			defer cancel()
			_, _ = node.Restore(brief, bytes.NewReader(backup))
			return job.Err()
		}), context.Canceled)
		time.Sleep(4 * electionTimeout)
	})
}

func TestRestoreOutwaitsAJobThatDoesNotReturn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, fixture.Options{})
		c.Lead(t.Context(), "a", func(context.Context) { <-t.Context().Done() })
		time.Sleep(electionTimeout)
		ctx, cancel := context.WithTimeout(t.Context(), 8*electionTimeout)
		defer cancel()
		_, err := c.Node("a").Restore(ctx, bytes.NewReader(c.backupOf(0, backupCommand)))
		require.NoError(t, err)
	})
}
