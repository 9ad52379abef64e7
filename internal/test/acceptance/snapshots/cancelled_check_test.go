package snapshots_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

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
