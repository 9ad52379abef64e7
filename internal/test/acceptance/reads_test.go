package raft_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Reads on any member, with and without a lease.

// readLater reads in the background.
func (c *cluster) readLater(ctx context.Context, id raft.NodeID, options raft.ReadOptions) <-chan outcome {
	node, ended := c.node(id), make(chan outcome, 1)
	go func() {
		index, err := node.Read(ctx, options)
		ended <- outcome{raft.Result{Index: index}, err}
	}()
	return ended
}

// ReadIndex on any member, including a learner, sees every earlier write and causes no disk write.
func TestReadsOnEveryMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: recorders(func(string) error {
			time.Sleep(10 * time.Millisecond)
			return nil
		})})
		leader := c.leader()
		c.join("d")
		require.NoError(t, c.node(leader).AddLearner(t.Context(), newMember("d")))
		c.eventually(convergeTime, "the learner follows", func() bool { return c.status("d").Leader == leader })
		for _, id := range c.ids {
			command := "before the read on " + string(id)
			result := c.propose(leader, command)
			last := c.status(leader).LastIndex
			time.Sleep(time.Second) // the leader's own disk is the last to be asked
			saves := c.disk(leader).writes()
			index, err := c.node(id).ReadIndex(t.Context())
			require.NoError(t, err, "%s", id)
			require.GreaterOrEqual(t, index, result.Index)
			require.Contains(t, c.applied(id), command)
			require.Equal(t, last, c.status(leader).LastIndex)
			require.Equal(t, saves, c.disk(leader).writes(), "nothing is written")
		}
	})
}

// A2: reads on the leader and on followers end when leadership is lost or the node stops, and are safe to retry.
//
// Scenario A2.
func TestEveryReadEnds(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*cluster, ...raft.NodeID){
		"quorum lost": func(*cluster, ...raft.NodeID) {},
		"stopped":     (*cluster).stop,
		"killed":      (*cluster).kill,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 5, clusterOptions{})
				leader := c.leader()
				follower := c.others(leader)[0]
				away := c.others(leader)[1:]
				c.network.Partition([]raft.NodeID{leader, follower}, away)
				var ends []<-chan outcome
				for range testenv.Size(10, 100) {
					for _, id := range []raft.NodeID{leader, follower} {
						ends = append(ends, c.readLater(context.Background(), id, raft.ReadOptions{}))
					}
				}
				synctest.Wait()
				for _, ended := range ends {
					require.Empty(t, ended)
				}
				end(c, leader)
				if c.isRunning(leader) {
					time.Sleep(electionTimeout + time.Second)
				} else {
					end(c, follower)
				}
				for _, ended := range ends {
					requireRefused(t, receive(t, ended, "the end of a read").err)
				}
			})
		})
	}
}

// R7: cancelling ctx ends a read at once, on every member.
//
// Scenario R7.
func TestReadersLeaveWithTheirContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		for _, id := range c.ids {
			ctx, cancel := context.WithCancel(t.Context())
			ended := c.readLater(ctx, id, raft.ReadOptions{Level: raft.ReadLocal, MinIndex: 1000})
			synctest.Wait()
			require.Empty(t, ended)
			cancel()
			require.ErrorIs(t, receive(t, ended, "the end").err, context.Canceled)
		}
	})
}

// R7: a read whose ctx ends as it completes returns either a valid index or the error of ctx.
//
// Scenario R7.
func TestReadThatEndsWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		leader := c.leader()
		for range testenv.Size(60, 300) {
			index := c.status(leader).AppliedIndex + 1
			ctx, cancel := context.WithCancel(t.Context())
			ended := c.readLater(ctx, leader, raft.ReadOptions{Level: raft.ReadLocal, MinIndex: index})
			proposed := make(chan error, 1)
			c.node(leader).ProposeAsync(nil, func(_ raft.Result, err error) {
				cancel()
				proposed <- err
			})
			require.NoError(t, <-proposed)
			if o := <-ended; o.err == nil {
				require.GreaterOrEqual(t, o.result.Index, index)
			} else {
				require.ErrorIs(t, o.err, context.Canceled)
			}
		}
	})
}

// R7: readers ignore ctx while reads are fast, and watch it as soon as one is slow. This holds for a read in the
// current round, in the next batch, or after both.
//
// Scenario R7.
func TestReadersOfALostRoundLeaveWithTheirContext(t *testing.T) {
	t.Parallel()
	for _, first := range []raft.ReadOptions{{}, {MinIndex: 1}, {MaxStaleness: 1}} { // the last two watch ctx from the start
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 3, clusterOptions{})
			for _, id := range []raft.NodeID{c.leader(), c.others(c.leader())[0]} {
				require.NoError(t, receive(t, c.readLater(t.Context(), id, raft.ReadOptions{}), "the index").err)
				time.Sleep(heartbeat) // so the last confirmation is older than MaxStaleness
				c.network.Intercept(losesRounds)
				ctx, cancel := context.WithCancel(t.Context())
				asks := c.readLater(ctx, id, first)
				synctest.Wait()
				gathers := c.readLater(ctx, id, raft.ReadOptions{})
				synctest.Wait()
				require.Empty(t, asks)
				require.Empty(t, gathers)
				cancel()
				time.Sleep(5 * time.Millisecond) // the waiting readers are notified after this delay
				require.ErrorIs(t, receive(t, asks, "the end").err, context.Canceled)
				require.ErrorIs(t, receive(t, gathers, "the end").err, context.Canceled)
				ctx, cancel = context.WithCancel(t.Context())
				later := c.readLater(ctx, id, raft.ReadOptions{})
				synctest.Wait()
				cancel()
				require.ErrorIs(t, receive(t, later, "the end, at once").err, context.Canceled)
				c.network.Intercept(nil)
				time.Sleep(electionTimeout / 2) // the leader has confirmed its leadership again
			}
		})
	}
}

// R7: readers also watch ctx if they arrive while a second batch, which was queued as an event, is in flight.
//
// Scenario R7.
func TestReadersBehindASecondBatchLeaveWithTheirContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		id := c.leader()
		require.NoError(t, receive(t, c.readLater(t.Context(), id, raft.ReadOptions{}), "the index").err)
		time.Sleep(heartbeat) // so the last confirmation is older than MaxStaleness
		c.network.Intercept(losesRounds)
		c.readLater(t.Context(), id, raft.ReadOptions{})
		synctest.Wait()
		c.readLater(t.Context(), id, raft.ReadOptions{MaxStaleness: 1})
		time.Sleep(2 * heartbeat) // both reads count as slow, and a round for the second has begun
		ctx, cancel := context.WithCancel(t.Context())
		later := c.readLater(ctx, id, raft.ReadOptions{})
		synctest.Wait()
		cancel()
		require.ErrorIs(t, receive(t, later, "the end, at once").err, context.Canceled)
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
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.LeaseReads = true }})
		leader := c.leader()
		c.wake(leader)
		time.Sleep(2 * heartbeat)
		c.network.Isolate(leader)
		require.NoError(t, receive(t, c.readLater(t.Context(), leader, raft.ReadOptions{}), "the answer").err)
		confirmed := c.readLater(t.Context(), leader, raft.ReadOptions{Level: raft.ReadConfirmed})
		synctest.Wait()
		require.Empty(t, confirmed)
		time.Sleep(electionTimeout * 9 / 10)
		late := c.readLater(t.Context(), leader, raft.ReadOptions{})
		synctest.Wait()
		require.Empty(t, late, "others may lead by now")
		time.Sleep(electionTimeout)
		requireRefused(t, receive(t, confirmed, "the end").err)
		requireRefused(t, receive(t, late, "the end").err)
	})
}

// T3: the lease ends when TimeoutNow is sent, because the successor may commit at once.
//
// Scenario T3.
func TestReadersSeeNoLeaseOnceASuccessorIsAsked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.LeaseReads = true }})
		leader := c.leader()
		c.wake(leader)
		time.Sleep(2 * heartbeat)
		var asked atomic.Bool
		reads := make(chan (<-chan outcome), 1)
		c.network.Intercept(func(from, _ raft.NodeID, m any) raft.Verdict {
			_, beats := m.(*raft.Heartbeat)
			if _, ok := m.(*raft.TimeoutNow); ok && !asked.Swap(true) {
				go func() { reads <- c.readLater(context.Background(), leader, raft.ReadOptions{}) }()
				return raft.Verdict{Delay: heartbeat / 2} // the read begins before there is another leader
			}
			return raft.Verdict{Drop: beats && from == leader && asked.Load()}
		})
		require.NoError(t, receive(t, c.readLater(t.Context(), leader, raft.ReadOptions{}), "the answer by the lease").err)
		require.NoError(t, c.node(leader).TransferLeadership(t.Context(), ""))
		requireRefused(t, receive(t, <-reads, "the end of the read").err)
	})
}

// R3: the reads that queue during a round start their own round as soon as it ends.
//
// Scenario R3.
func TestNextRoundBeginsWhenOneEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		const there = 600 * time.Microsecond
		c.network.Intercept(func(from, _ raft.NodeID, m any) raft.Verdict {
			if _, beats := m.(*raft.Heartbeat); beats && from == leader {
				return raft.Verdict{Delay: there}
			}
			return raft.Verdict{}
		})
		began := time.Now()
		first := c.readLater(t.Context(), leader, raft.ReadOptions{})
		time.Sleep(there / 2) // its round is under way
		second := c.readLater(t.Context(), leader, raft.ReadOptions{})
		require.NoError(t, (<-first).err)
		require.Equal(t, there, time.Since(began))
		require.NoError(t, (<-second).err)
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
		c := newCluster(t, 2, clusterOptions{
			configure: func(config *raft.Config) { config.ElectionTimeout = testenv.Size(10*time.Second, time.Minute) },
			transport: func(inner raft.Transport) raft.Transport { return ignoresDeadlines{inner, &calls, &most, end} },
		})
		c.start(c.ids...)
		if isHosted() {
			time.Sleep(3 * c.config("a").ElectionTimeout) // founders with Join wait that long
		}
		c.eventually(3*time.Minute, "a leader", func() bool { return c.isLeader("a") || c.isLeader("b") })
		const bound = 16                  // for each peer
		time.Sleep(3 * bound * heartbeat) // as many are due
		require.EqualValues(t, bound, most.Load())
	})
}
