package snapshots_test

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/fixture"
)

func TestCancelledRestoreEndsItsTrial(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Machine: fixture.Streamers})
		var backup bytes.Buffer
		_, err := c.Node("a").Backup(t.Context(), &backup)
		require.NoError(t, err)
		var hasTried atomic.Bool
		c.Streamer("a").Restoring = func(ctx context.Context) error {
			if hasTried.Swap(true) {
				return nil
			}
			return fixture.Sleep(ctx, time.Hour)
		}
		term := c.Status("a").Term
		ctx, cancel := context.WithTimeout(t.Context(), 10*electionTimeout)
		defer cancel()
		_, err = c.Node("a").Restore(ctx, &backup)
		fixture.RequireRefused(t, err)
		c.Propose("a", "after")
		require.Equal(t, term, c.Status("a").Term)
	})
}
