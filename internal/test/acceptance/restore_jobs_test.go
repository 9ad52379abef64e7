package raft_test

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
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
	bubble(t, func(t *testing.T) {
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
	bubble(t, func(t *testing.T) {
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
	bubble(t, func(t *testing.T) {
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
	bubble(t, func(t *testing.T) {
		c := startRefusing(t)
		begun := make(chan context.Context, 2)
		c.lead(t.Context(), "a", func(ctx context.Context) { begun <- ctx })
		job := receive(t, begun, "the job")
		ended := c.restoreLater(job, "a", bytes.NewReader(c.backupOf(0, backupCommand)))
		c.eventually(time.Minute, "the trial", c.showsBackup)
		_, err := c.node("a").Propose(job, []byte("misled"))
		requireRefused(t, err)

		require.ErrorIs(t, (<-ended).err, errMachine)
		_, err = c.node("a").Propose(job, []byte("sound"))
		require.NoError(t, err)
		c.awaitApplied(ownCommand, "sound")
		require.Empty(t, begun)
	})
}

func TestJobEndsIfItGivesUpItsRestoreAmidTheTrial(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startRefusing(t)
		begun := make(chan context.Context, 2)
		c.lead(t.Context(), "a", func(ctx context.Context) { begun <- ctx })
		job := receive(t, begun, "the job")
		brief, cancel := context.WithTimeout(job, 2*electionTimeout)
		defer cancel()
		_, err := c.node("a").Restore(brief, bytes.NewReader(c.backupOf(0, backupCommand)))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Error(t, job.Err())
		<-begun
		require.False(t, c.showsBackup())
	})
}

func TestRestoreOutwaitsAJobThatDoesNotReturn(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, clusterOptions{})
		c.lead(t.Context(), "a", func(context.Context) { <-t.Context().Done() })
		time.Sleep(electionTimeout)
		_, err := c.node("a").Restore(t.Context(), bytes.NewReader(c.backupOf(0, backupCommand)))
		require.NoError(t, err)
	})
}
