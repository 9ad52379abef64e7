package snapshots_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A leader that cannot give a follower its state lets another voter try.

func failToWrite(context.Context, int) error { return fixture.ErrMachine }

func TestLeaderThatCannotReadItsStateHandsOver(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		write  fixture.PieceHook
		within time.Duration
		cause  string
	}{
		"the view fails": {failToWrite, 16 * electionTimeout, fixture.ErrMachine.Error()},
		"the view hangs": {blockAt(3, nil), 50 * electionTimeout, "the state is not being read any further"},
	} {
		t.Run(name, func(t *testing.T) {
			core, warnings := observer.New(zap.WarnLevel)
			logged := func(o *fixture.Options) {
				o.Each = func(_ raft.NodeID, config *raft.Config) { config.Logger = zap.New(core) }
			}
			inStreamCluster(t, logged, func(t *testing.T, c streamCluster) {
				c.Prefer("a", 1)
				c.Database("a").OnWrite(test.write)
				c.leaveBehind("c")
				c.Start("c")
				c.Eventually(test.within, "b leads", func() bool { return c.IsLeader("b") })
				c.awaitState("c")
				lines := warnings.FilterMessage("cannot send snapshot").All()
				require.Len(t, lines, 1)
				require.Contains(t, lines[0].ContextMap()["because"], test.cause)

				time.Sleep(100 * electionTimeout)
				require.True(t, c.IsLeader("b"), "a is preferred in vain")
				c.Eventually(200*electionTimeout, "the return of a", func() bool { return c.IsLeader("a") })
			})
		})
	}
}

// The view is taken by a snapshot or a backup that a caller has asked for.
func TestLeaderWhoseViewIsTakenHandsOverUnlessThatMoves(t *testing.T) {
	t.Parallel()
	snapshot := func(ctx context.Context, n *raft.Node) { _, _ = n.TakeSnapshot(ctx) }
	backup := func(ctx context.Context, n *raft.Node) { _, _ = n.Backup(ctx, io.Discard) }
	slowly := func(ctx context.Context, _ int) error { return fixture.Sleep(ctx, 10*electionTimeout) }
	for name, test := range map[string]struct {
		call   func(context.Context, *raft.Node)
		write  fixture.PieceHook
		leader raft.NodeID
	}{
		"a snapshot hangs":   {snapshot, blockAt(3, nil), "b"},
		"a backup hangs":     {backup, blockAt(3, nil), "b"},
		"a snapshot is slow": {snapshot, slowly, "a"},
		"a backup is slow":   {backup, slowly, "a"},
	} {
		t.Run(name, func(t *testing.T) {
			inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
				c.leaveBehind("c")
				c.Database("a").OnWrite(test.write)
				go test.call(t.Context(), c.Node("a"))
				c.Start("c")
				time.Sleep(60 * electionTimeout)
				require.Equal(t, test.leader, c.Leader())
				require.Equal(t, test.leader == "b", c.Database("c").Count() == c.Database("b").Count())
			})
		})
	}
}

func TestLeadershipDoesNotCircleIfAllViewsFail(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
		c.Database("a").OnWrite(failToWrite)
		c.Database("b").OnWrite(failToWrite)
		c.leaveBehind("c")
		term := c.Status("a").Term
		c.Start("c")
		time.Sleep(200 * electionTimeout)
		require.Equal(t, term+1, c.Status("a").Term)
		time.Sleep(1000 * electionTimeout)
		require.Equal(t, term+3, c.Status("a").Term, "each has a second turn, and then waits four times as long")

		c.Database(c.Leader()).OnWrite(nil)
		c.awaitState("c")
	})
}

// Each view takes longer to begin than a leader leaves leadership to others at first.
func TestViewsThatAreSlowToBeginGetTheirTime(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
		for _, id := range []raft.NodeID{"a", "b"} {
			c.Database(id).OnWrite(func(ctx context.Context, piece int) error {
				if piece > 0 {
					return nil
				}
				return fixture.Sleep(ctx, 300*electionTimeout)
			})
		}
		c.leaveBehind("c")
		c.Start("c")
		c.Eventually(1000*electionTimeout, "its state", func() bool { return c.Database("c").Count() == c.Database("a").Count() })
	})
}

// The leader has its whole log, so only the request of the follower calls for a snapshot.
func TestLeaderThatCannotReplaceAPartialStateHandsOver(t *testing.T) {
	t.Parallel()
	repairing := func(o *fixture.Options) { o.Configure = fixture.Repairing(t).Configure }
	inStreamCluster(t, repairing, func(t *testing.T, c streamCluster) {
		c.Database("a").OnWrite(failToWrite)
		c.Stop("c")
		c.Database("c").SetPartial()
		c.Start("c")
		c.Eventually(time.Minute, "b leads", func() bool { return c.IsLeader("b") })
		c.awaitState("c")
	})
}

// The view ignores its context, so it is still open when its node leads again.
func TestLeaderWhoseLastViewNeverEndsHandsOver(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
		released := make(chan struct{})
		defer close(released)
		c.Database("a").OnWrite(func(context.Context, int) error { <-released; return nil })
		for range 2 {
			c.MakeLeader("a")
			c.leaveBehind("c")
			c.Start("c")
			c.Eventually(50*electionTimeout, "b leads", func() bool { return c.IsLeader("b") })
			c.awaitState("c")
			c.AwaitReady("c")
		}
	})
}

// slowChecker takes longer to check a backup than a leader bears with a state machine that hangs.
type slowChecker struct{ *fixture.Database }

func (slowChecker) CheckBackup(ctx context.Context, _ io.Reader) (raft.Index, error) {
	return 0, fixture.Sleep(ctx, 100*electionTimeout)
}

func TestLeaderStaysWhileItChecksABackup(t *testing.T) {
	t.Parallel()
	checking := func(o *fixture.Options) {
		database := o.Machine
		o.Machine = func(id raft.NodeID) raft.StateMachine { return slowChecker{database(id).(*fixture.Database)} }
	}
	inStreamCluster(t, checking, func(t *testing.T, c streamCluster) {
		c.leaveBehind("c")
		var backup bytes.Buffer
		_, err := c.Node("a").Backup(t.Context(), &backup)
		require.NoError(t, err)
		restored := make(chan error)
		go func() {
			_, err := c.Node("a").Restore(t.Context(), &backup)
			restored <- err
		}()
		time.Sleep(2 * electionTimeout)
		c.Start("c")
		require.NoError(t, <-restored)
	})
}
