package raft_test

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
)

// startRefusing starts a cluster whose leader keeps the first backup for a while, and then refuses it.
func startRefusing(t *testing.T) *restorable {
	c := startRestorable(t, 3, plainKind, clusterOptions{})
	c.hook.set(func(call int) error {
		if call > 1 {
			return nil
		}
		time.Sleep(4 * electionTimeout)
		return errMachine
	})
	return c
}

func (c *restorable) showsBackup() bool { return slices.Contains(c.applied("a"), backupCommand) }

func TestNoJobRunsWhileABackupIsTried(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRefusing(t)
		var runs atomic.Int32
		c.lead(t.Context(), "a", func(ctx context.Context) {
			for runs.Add(1); ctx.Err() == nil; {
				time.Sleep(3 * electionTimeout) // it is slow to notice its end
				assert.False(t, c.showsBackup())
			}
		})
		time.Sleep(electionTimeout)
		require.ErrorIs(t, c.requireNotRestored("a", bytes.NewReader(c.backupOf(0, backupCommand))), errMachine)
		time.Sleep(electionTimeout)
		require.EqualValues(t, 2, runs.Load())
		c.stop("a")
		time.Sleep(3 * electionTimeout)
	})
}

func TestJobThatBeginsDuringATrialWaitsForIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRefusing(t)
		ended := c.restoreLater(t.Context(), "a", bytes.NewReader(c.backupOf(0, backupCommand)))
		c.eventually(time.Minute, "the trial", c.showsBackup)
		seen := make(chan bool, 1)
		c.lead(t.Context(), "a", func(context.Context) { seen <- c.showsBackup() })
		require.False(t, <-seen)
		requireRefused(t, (<-ended).err)
	})
}

func TestCommandsOfAnInterruptedJobAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRefusing(t)
		session, begun := c.session("a"), make(chan context.Context, 2)
		c.lead(t.Context(), "a", func(ctx context.Context) { begun <- context.WithoutCancel(ctx) })
		before := receive(t, begun, "the job")
		c.requireNotRestored("a", bytes.NewReader(c.backupOf(0, backupCommand)))

		_, err := c.node("a").Propose(before, []byte("misled"))
		requireRefused(t, err)
		_, err = session.Propose(before, []byte("misled"))
		requireRefused(t, err)
		_, err = c.node("a").Propose(receive(t, begun, "the next job"), []byte("sound"))
		require.NoError(t, err)
		c.awaitApplied(ownCommand, "sound")
	})
}

func TestJobOutlastsItsOwnRefusedRestore(t *testing.T) {
	t.Parallel()
	for _, usesItsContext := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := startRefusing(t)
			node, backup := c.node("a"), c.backupOf(0, backupCommand)
			begun, ended := make(chan context.Context, 2), make(chan error, 2)
			c.lead(t.Context(), "a", func(ctx context.Context) {
				if begun <- ctx; !usesItsContext {
					ctx = t.Context()
				}
				_, err := node.Restore(ctx, bytes.NewReader(backup))
				ended <- err
			})
			job := receive(t, begun, "the job")
			c.eventually(electionTimeout, "the trial", c.showsBackup)
			_, err := node.Propose(job, []byte("misled"))
			requireRefused(t, err)

			require.ErrorIs(t, <-ended, errMachine)
			_, err = node.Propose(job, []byte("sound"))
			require.NoError(t, err)
			c.awaitApplied(ownCommand, "sound")
			require.Empty(t, begun)
		})
	}
}

func TestJobEndsIfAnotherGoroutineRestoresWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRefusing(t)
		begun := make(chan context.Context, 2)
		c.lead(t.Context(), "a", func(ctx context.Context) {
			for begun <- ctx; sleep(ctx, heartbeat) == nil; {
				assert.False(t, c.showsBackup())
			}
		})
		job := receive(t, begun, "the job")
		_, err := c.node("a").Restore(job, bytes.NewReader(c.backupOf(0, backupCommand)))
		require.ErrorIs(t, err, errMachine)
		require.Error(t, job.Err())
		receive(t, begun, "the next job")
	})
}

func TestJobEndsIfItGivesUpItsRestoreAmidTheTrial(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRefusing(t)
		backup := c.backupOf(0, backupCommand)
		require.ErrorIs(t, c.inJob(func(job context.Context, node *raft.Node) error {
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
		c := startRestorable(t, 3, plainKind, clusterOptions{})
		c.lead(t.Context(), "a", func(context.Context) { <-t.Context().Done() })
		time.Sleep(electionTimeout)
		ctx, cancel := context.WithTimeout(t.Context(), 8*electionTimeout)
		defer cancel()
		_, err := c.node("a").Restore(ctx, bytes.NewReader(c.backupOf(0, backupCommand)))
		require.NoError(t, err)
	})
}
