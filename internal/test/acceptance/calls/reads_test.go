package calls_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Reads on any member, with and without a lease.

// R7: readers also watch ctx if they arrive while a second batch, which was queued as an event, is in flight.
//
// Scenario R7.
func TestReadersBehindASecondBatchLeaveWithTheirContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		id := c.Leader()
		require.NoError(t, fixture.Receive(t, c.ReadLater(t.Context(), id, raft.ReadOptions{}), "the index").Err)
		time.Sleep(heartbeat) // so the last confirmation is older than MaxStaleness
		c.Network.Intercept(losesRounds)
		c.ReadLater(t.Context(), id, raft.ReadOptions{})
		synctest.Wait()
		c.ReadLater(t.Context(), id, raft.ReadOptions{MaxStaleness: 1})
		time.Sleep(2 * heartbeat) // both reads count as slow, and a round for the second has begun
		ctx, cancel := context.WithCancel(t.Context())
		later := c.ReadLater(ctx, id, raft.ReadOptions{})
		synctest.Wait()
		cancel()
		require.ErrorIs(t, fixture.Receive(t, later, "the end, at once").Err, context.Canceled)
	})
}

// losesRounds drops the messages that confirm reads.
func losesRounds(_, _ raft.NodeID, message any) raft.Verdict {
	switch message.(type) {
	case *raft.Heartbeat, *raft.ForwardRequest:
		return raft.Verdict{Drop: true}
	default:
		return raft.Verdict{}
	}
}

// An isolated leader serves reads until its lease expires.
//
// Scenario LS2.
func TestLeaseReadsOfAnIsolatedLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) { config.LeaseReads = true }})
		leader := c.Leader()
		c.Wake(leader)
		time.Sleep(2 * heartbeat)
		c.Network.Isolate(leader)
		require.NoError(t, fixture.Receive(t, c.ReadLater(t.Context(), leader, raft.ReadOptions{}), "the answer").Err)
		confirmed := c.ReadLater(t.Context(), leader, raft.ReadOptions{Level: raft.ReadConfirmed})
		synctest.Wait()
		require.Empty(t, confirmed)
		time.Sleep(electionTimeout * 9 / 10)
		late := c.ReadLater(t.Context(), leader, raft.ReadOptions{})
		synctest.Wait()
		require.Empty(t, late, "others may lead by now")
		time.Sleep(electionTimeout)
		fixture.RequireRefused(t, fixture.Receive(t, confirmed, "the end").Err)
		fixture.RequireRefused(t, fixture.Receive(t, late, "the end").Err)
	})
}

// Scenario LS2.
func TestLeaseOutlastsARestartWithAShorterTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const long = 4 * electionTimeout
		timeout := electionTimeout
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) {
			config.LeaseReads, config.ElectionTimeout = true, timeout
		}})
		timeout = long
		c.Restart(c.Running()...)
		time.Sleep(4 * long)
		leader := c.Leader()
		c.Wake(leader)
		time.Sleep(2 * heartbeat)
		c.Network.Isolate(leader)
		timeout = electionTimeout
		others := c.Others(leader)
		c.Restart(others...)
		time.Sleep(long * 5 / 8)
		require.NoError(t, fixture.Receive(t, c.ReadLater(t.Context(), leader, raft.ReadOptions{}), "the answer").Err)
		for _, id := range others {
			require.Equal(t, raft.Follower, c.Status(id).Role)
		}
		c.Propose(c.LeaderOf(others...), "next")
	})
}

// R3: the reads that queue during a round start their own round as soon as it ends.
//
// Scenario R3.
func TestNextRoundBeginsWhenOneEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		const there = 600 * time.Microsecond
		c.Network.Intercept(func(from, _ raft.NodeID, m any) raft.Verdict {
			if _, beats := m.(*raft.Heartbeat); beats && from == leader {
				return raft.Verdict{Delay: there}
			}
			return raft.Verdict{}
		})
		began := time.Now()
		first := c.ReadLater(t.Context(), leader, raft.ReadOptions{})
		time.Sleep(there / 2) // its round is under way
		second := c.ReadLater(t.Context(), leader, raft.ReadOptions{})
		require.NoError(t, (<-first).Err)
		require.Equal(t, there, time.Since(began))
		require.NoError(t, (<-second).Err)
		require.Equal(t, 2*there, time.Since(began))
	})
}

// ignoresDeadlines ignores the deadlines of heartbeats.
type ignoresDeadlines struct {
	raft.Transport
	calls, most *atomic.Int64
	end         <-chan struct{}
}

func (d ignoresDeadlines) CallHeartbeat(context.Context, raft.NodeID, *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	n := d.calls.Add(1)
	defer d.calls.Add(-1)
	for most := d.most.Load(); n > most && !d.most.CompareAndSwap(most, n); most = d.most.Load() {
	}
	<-d.end
	return nil, context.DeadlineExceeded
}

// A transport that ignores deadlines causes no unbounded growth of goroutines.
func TestHeartbeatsUnderWayAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var calls, most atomic.Int64
		end := make(chan struct{})
		defer close(end) // the nodes stop after that, whatever has failed
		c := fixture.NewCluster(t, 2, fixture.Options{
			Configure: func(config *raft.Config) { config.ElectionTimeout = testenv.Size(10*time.Second, time.Minute) },
			Transport: func(inner raft.Transport) raft.Transport { return ignoresDeadlines{inner, &calls, &most, end} },
		})
		c.Start(c.IDs...)
		time.Sleep(4 * c.Config("a").ElectionTimeout) // the wait of a first start
		c.Eventually(3*time.Minute, "a leader", func() bool { return c.IsLeader("a") || c.IsLeader("b") })
		const bound = 16                  // for each peer
		time.Sleep(3 * bound * heartbeat) // as many are due
		require.EqualValues(t, bound, most.Load())
	})
}
