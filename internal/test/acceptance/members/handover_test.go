package members_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Leadership transfers, and how long writes pause when a leader leaves.

// Scenario E14.
func TestLeadershipIsTransferred(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		for range 5 {
			leader := c.Leader()
			to := c.Others(leader)[0]
			began := time.Now()
			require.NoError(t, c.Node(leader).TransferLeadership(fixture.TimeoutContext(t), to))
			require.Less(t, time.Since(began), electionTimeout/2)
			require.Equal(t, to, c.Leader())
			c.Propose(to, "x")
		}
		leader := c.Leader()
		term := c.Status(leader).Term
		require.NoError(t, c.Node(leader).TransferLeadership(fixture.TimeoutContext(t), leader), "it leads already")
		require.ErrorIs(t, c.Node(leader).TransferLeadership(fixture.TimeoutContext(t), "x"), raft.ErrUnknownMember)
		require.Equal(t, term, c.Status(leader).Term)
	})
}

// acknowledgement records when a write was acknowledged, and by which node.
type acknowledgement struct {
	at time.Time
	by raft.NodeID
}

// writers are clients that propose to the current leader and record each acknowledgement.
type writers struct {
	t       testing.TB
	nodes   map[raft.NodeID]*raft.Node
	stop    context.CancelFunc
	running sync.WaitGroup

	mu   sync.Mutex
	acks []acknowledgement
}

func startWriters(t testing.TB, nodes map[raft.NodeID]*raft.Node) *writers {
	ctx, cancel := context.WithCancel(context.Background())
	w := &writers{t: t, nodes: nodes, stop: cancel}
	for range 4 {
		w.running.Go(func() { w.write(ctx) })
	}
	return w
}

func (w *writers) write(ctx context.Context) {
	for ctx.Err() == nil {
		for id, node := range w.nodes {
			for w.propose(ctx, id, node) {
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Millisecond): // until there is a leader
		}
	}
}

// propose reports whether the node has acknowledged a command.
func (w *writers) propose(ctx context.Context, id raft.NodeID, node *raft.Node) bool {
	if _, err := node.Propose(ctx, []byte("x")); err != nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acks = append(w.acks, acknowledgement{time.Now(), id})
	return true
}

// await waits for 20 acknowledgements from nodes other than except.
func (w *writers) await(except raft.NodeID) {
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		w.mu.Lock()
		n := len(slices.DeleteFunc(slices.Clone(w.acks), func(a acknowledgement) bool { return a.by == except }))
		w.mu.Unlock()
		if n >= 20 {
			return
		}
		if time.Now().After(end) {
			w.stop()
			w.running.Wait()
			require.FailNow(w.t, "too few acknowledgements", "%d writes within a minute, those of %q not counted", n, except)
		}
	}
}

// gap ends the writers, and returns the time between the last write that one node has
// acknowledged and the first of another.
func (w *writers) gap(left raft.NodeID) time.Duration {
	w.await(left)
	w.stop()
	w.running.Wait()
	var last, first time.Time
	for _, a := range w.acks {
		switch {
		case a.by == left:
			last = a.at
		case first.IsZero():
			first = a.at
		}
	}
	return first.Sub(last)
}

// trials is how many leaders leave in a test.
var trials = testenv.Size(4, 20)

// measureGaps makes one leader after another leave, and returns the sorted times without an acknowledged write.
func measureGaps(c *fixture.Cluster, leave func(leader raft.NodeID), comeBack func(raft.NodeID)) []time.Duration {
	c.Network.Delay("", "", time.Millisecond, 5*time.Millisecond)
	var gaps []time.Duration
	for range trials {
		leader, nodes := c.Leader(), map[raft.NodeID]*raft.Node{}
		for _, id := range c.IDs {
			c.Disk(id).Slow(2 * time.Millisecond)
			nodes[id] = c.Node(id)
		}
		w := startWriters(c.T, nodes)
		w.await("")
		leave(leader)
		gaps = append(gaps, w.gap(leader))
		comeBack(leader)
	}
	slices.Sort(gaps)
	c.T.Logf("without an acknowledged write: median %v, longest %v", gaps[trials/2], gaps[trials-1])
	return gaps
}

// A leader hands over when it is stopped, so clients do not wait for an election.
func TestStopHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		gaps := measureGaps(c, func(id raft.NodeID) { c.Stop(id) }, func(id raft.NodeID) { c.Start(id) })
		require.Less(t, gaps[trials/2], 2*heartbeat)
		require.Less(t, gaps[trials-1], electionTimeout)
	})
}

// whenAsked calls f when a leader asks its successor.
func whenAsked(c *fixture.Cluster, f func()) {
	c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
		if _, isAsked := message.(*raft.TimeoutNow); isAsked {
			f()
		}
		return raft.Verdict{}
	})
}

// Scenario T1.
func TestLeaderThatHearsNobodyDoesNotKnowHowItsTransferEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		whenAsked(c, func() { c.Network.Cut("", "a") })
		err := c.Node("a").TransferLeadership(t.Context(), "b")
		require.True(t, c.IsLeader("b"))
		fixture.RequireUnknown(t, err)
		require.NotErrorIs(t, err, raft.ErrTransferFailed)
	})
}

// The successor asks for votes only once its disk works again.
//
// Scenario T1.
func TestSuccessorCannotWinAfterItsTransferHasFailed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		time.Sleep(convergeTime)
		c.Disk("b").Stall()
		require.ErrorIs(t, c.Node("a").TransferLeadership(t.Context(), "b"), raft.ErrTransferFailed)
		require.Equal(t, raft.Candidate, c.Status("b").Role)
		c.Disk("b").Resume()
		time.Sleep(heartbeat)
		require.False(t, c.IsLeader("b"))
	})
}

// Scenario T1.
func TestRequestThatArrivesAfterItsTransferHasFailedIsIgnored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		var request *raft.TimeoutNow
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			r, isAsked := message.(*raft.TimeoutNow)
			if isAsked {
				request = r
			}
			return raft.Verdict{Drop: isAsked}
		})
		require.ErrorIs(t, c.Node("a").TransferLeadership(t.Context(), "b"), raft.ErrTransferFailed)
		c.AwaitStored()
		response, err := c.Node("b").HandleTimeoutNow(t.Context(), request)
		require.NoError(t, err)
		require.False(t, response.Started)
		c.RequireStableLeader("a", convergeTime, "after the late request")
	})
}
