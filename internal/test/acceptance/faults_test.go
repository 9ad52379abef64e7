package raft_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// What a node does when its disk, its state machine or its transport fails, hangs or is slow.

// Scenario F2.
func TestSlowStateMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const unapplied, pending, size = 100_000, 50_000, 1000
		c := startCluster(t, 3, clusterOptions{
			machine: recorders(func(string) error { time.Sleep(3 * time.Second); return nil }),
			configure: func(config *raft.Config) {
				config.MaxUnappliedBytes, config.MaxPendingBytes, config.MaxCommandBytes = unapplied, pending, size
			},
		})
		leader := c.leader()
		term := c.status(leader).Term
		var heartbeats atomic.Int64
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if _, ok := message.(*raft.Heartbeat); ok {
				heartbeats.Add(1)
			}
			return raft.Verdict{}
		})
		var overloaded, succeeded atomic.Int64
		seconds := testenv.Size(15, 60)
		for range seconds {
			for range 100 {
				c.node(leader).ProposeAsync(make([]byte, size), func(_ raft.Result, err error) {
					switch {
					case err == nil:
						succeeded.Add(1)
					case !isOverloadOrShutdown(err):
						t.Error(err)
					default:
						overloaded.Add(1)
					}
				})
				time.Sleep(time.Second / 100)
			}
			s := c.status(leader)
			require.Equal(t, term, s.Term)
			require.Equal(t, raft.Leader, s.Role)
			require.LessOrEqual(t, int(s.LastIndex-s.AppliedIndex)*size, unapplied+pending)
			require.Contains(t, s.Reason, "still to apply")
			for _, peer := range s.Peers {
				require.LessOrEqual(t, peer.LastContact, 2*heartbeat)
			}
		}
		perFollower := int64(time.Duration(seconds) * time.Second / heartbeat)
		require.InDelta(t, 2*perFollower, heartbeats.Load(), float64(perFollower)/50)
		require.InDelta(t, seconds/3, succeeded.Load(), 2)
		require.Greater(t, overloaded.Load(), int64(seconds*5000/60))
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.node(leader).Propose(short, []byte("waits for room"))
		requireRefused(t, err)
	})
}

// isOverloadOrShutdown reports whether a proposal failed because the queue was full or the test had ended.
func isOverloadOrShutdown(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrOverloaded) || errors.Is(err, raft.ErrStopped) ||
		errors.Is(err, raft.ErrOutcomeUnknown)
}

// Proposals that wait for a slow state machine continue as soon as it has caught up.
//
// Scenario F2.
func TestBackPressureEndsAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const applyTime, callers, each = time.Millisecond, 4, 50
		c := startCluster(t, 3, clusterOptions{
			machine:   recorders(func(string) error { time.Sleep(applyTime); return nil }),
			configure: func(config *raft.Config) { config.MaxUnappliedBytes = 1 },
		})
		leader := c.leader()
		began := time.Now()
		var group sync.WaitGroup
		for range callers {
			group.Go(func() {
				for i := range each {
					_, err := c.node(leader).Propose(context.Background(), fmt.Append(nil, i))
					assert.NoError(t, err)
				}
			})
		}
		group.Wait()
		require.LessOrEqual(t, time.Since(began), 2*callers*each*applyTime)
	})
}

// Scenario F4.
func TestSlowDisksOfTheMinority(t *testing.T) {
	t.Parallel()
	for nodes, slow := range map[int]int{3: 1, 5: 2} {
		t.Run(fmt.Sprintf("%d of %d", slow, nodes), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, nodes, clusterOptions{})
				for _, id := range c.ids {
					c.disk(id).slow(10 * time.Millisecond)
					c.start(id)
				}
				c.network.Delay("", "", time.Millisecond, 2*time.Millisecond)
				leader := c.leader()
				time.Sleep(3 * electionTimeout) // on hosts the bystanders write their elections meanwhile
				slowest := func() time.Duration {
					var most time.Duration
					for i := range testenv.Size(40, 200) {
						began := time.Now()
						c.propose(leader, fmt.Sprint(i))
						most = max(most, time.Since(began))
					}
					return most
				}
				healthy := slowest()
				for _, id := range c.others(leader)[:slow] {
					c.disk(id).slow(500 * time.Millisecond)
				}
				require.LessOrEqual(t, slowest(), healthy*12/10)
				require.Equal(t, leader, c.leader())
				c.awaitEqual()
			})
		})
	}
}

// rawTransport returns a transport for sending arbitrary messages, and the header that the leader uses for the node to.
func (c *cluster) rawTransport(leader, to raft.NodeID) (raft.Transport, raft.Header) {
	headers := make(chan raft.Header, 100)
	c.network.Intercept(func(_, receiver raft.NodeID, message any) raft.Verdict {
		if m, ok := message.(*raft.Heartbeat); ok && receiver == to {
			select {
			case headers <- m.Header:
			default:
			}
		}
		return raft.Verdict{}
	})
	defer c.network.Intercept(nil)
	header := <-headers
	require.Equal(c.t, leader, header.From)
	spy := c.network.Transport("spy")
	c.t.Cleanup(func() { require.NoError(c.t, spy.Close()) })
	return spy, header
}

// Scenario W6.
func TestCommitBeyondTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		healthy, lagging := c.others(leader)[0], c.others(leader)[1]
		c.propose(leader, "one")
		c.awaitApplied("one")
		spy, header := c.rawTransport(leader, healthy)
		c.network.Isolate(lagging)
		c.propose(leader, "two")
		for _, id := range []raft.NodeID{healthy, lagging} {
			if id == lagging {
				c.network.Heal()
				c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
					_, entries := message.(*raft.AppendEntries)
					return raft.Verdict{Drop: entries && to == lagging} // it keeps lagging
				})
			}
			header.To, header.Disk = id, 0
			response, err := spy.CallHeartbeat(t.Context(), id,
				&raft.Heartbeat{Header: header, Term: c.status(leader).Term, Commit: 1 << 40, LeaderAddress: "address of " + string(leader)})
			require.NoError(t, err)
			require.Equal(t, c.status(leader).Term, response.Term)
			after := c.status(id)
			require.LessOrEqual(t, after.CommitIndex, after.LastIndex)
			require.LessOrEqual(t, after.CommitIndex, c.status(leader).CommitIndex)
		}
		c.network.Intercept(nil)
		c.propose(leader, "three")
		c.awaitApplied("one", "two", "three")
	})
}

// Scenario C4.
func TestNothingIsAcknowledgedBeforeItIsDurable(t *testing.T) {
	t.Parallel()
	t.Run("one voter", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 1, clusterOptions{})
			c.disk("a").stall()
			pending := c.proposeLater(t.Context(), "a", "x")
			time.Sleep(100 * time.Millisecond)
			require.Empty(t, pending)
			require.Empty(t, c.applied("a"))
			c.disk("a").resume()
			require.NoError(t, receive(t, pending, "the outcome").err)
			c.awaitApplied("x")

			c.disk("a").stall()
			pending = c.proposeLater(t.Context(), "a", "y")
			time.Sleep(100 * time.Millisecond)
			c.kill("a")
			requireUnknown(t, receive(t, pending, "the outcome").err)
			c.start("a")
			c.leader()
			c.awaitApplied("x")
		})
	})
	t.Run("the leader's disk is not needed", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 3, clusterOptions{})
			leader := c.leader()
			c.disk(leader).stall()
			c.propose(leader, "x")
			c.kill(leader)
			c.leader()
			c.awaitApplied("x")
			c.start(leader)
			c.awaitApplied("x")
		})
	})
	t.Run("one disk of three is not enough", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 3, clusterOptions{})
			leader := c.leader()
			c.disk(leader).stall()
			c.disk(c.others(leader)[0]).stall()
			pending := c.proposeLater(t.Context(), leader, "x")
			time.Sleep(electionTimeout)
			require.Empty(t, pending)
			for _, id := range c.ids {
				require.Empty(t, c.applied(id))
			}
			c.disk(leader).resume()
			c.disk(c.others(leader)[0]).resume()
			require.NoError(t, receive(t, pending, "the outcome").err)
			c.awaitApplied("x")
		})
	})
}

// Scenario D15.
func TestLeaderWhoseDiskHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		a := c.leader()
		c.disk(a).stall()
		// The followers get no entries, because they could commit without the leader's disk.
		c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			_, entries := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: entries && from == a}
		})
		began := time.Now()
		var pending []<-chan outcome
		for i := range 10 {
			pending = append(pending, c.proposeLater(t.Context(), a, fmt.Sprint("pending ", i)))
		}
		b := c.leaderOf(c.others(a)...)
		c.propose(b, "by another leader")
		require.LessOrEqual(t, time.Since(began), 10*electionTimeout)
		for _, p := range pending {
			requireUnknown(t, receive(t, p, "the outcome").err)
		}
		require.Contains(t, c.status(a).Reason, "the disk has not answered")
		c.requireStableLeader(b, 20*electionTimeout, "the hung node does not disturb")

		c.disk(a).resume()
		require.Equal(t, b, c.leader())
		c.awaitEqual()
	})
}

// Scenario D15.
func TestShortStallsDoNotCostTheLeadership(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		for range testenv.Size(5, 20) {
			for _, id := range c.ids {
				c.disk(id).stall()
			}
			pending := c.proposeLater(t.Context(), leader, "x")
			time.Sleep(electionTimeout * 9 / 10)
			for _, id := range c.ids {
				c.disk(id).resume()
			}
			time.Sleep(heartbeat)
			require.NoError(t, receive(t, pending, "the outcome").err)
			require.True(t, c.isLeader(leader))
		}
		c.awaitEqual()
	})
}

func TestFailedWriteStopsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: func(t *testing.T, _ raft.NodeID, err error) {
			if err != nil {
				require.ErrorIs(t, err, errDisk)
			}
		}})
		leader := c.leader()
		c.propose(leader, "before")
		c.disk(leader).failNext(1)
		// The followers commit the command anyway. The leader may stop before or after it learns that.
		pending := c.proposeLater(t.Context(), leader, "unlucky")
		node := c.node(leader)
		c.awaitEnd(leader)
		writes := c.disk(leader).writes()
		require.ErrorIs(t, node.Err(), errDisk)
		require.Contains(t, node.Status().Reason, errDisk.Error())
		if err := receive(t, pending, "the outcome").err; err != nil {
			requireUnknown(t, err)
			require.ErrorIs(t, err, errDisk)
		}
		_, err := node.Propose(t.Context(), []byte("late"))
		requireRefused(t, err)
		require.ErrorIs(t, err, raft.ErrStopped)
		c.stop(leader)

		b := c.leader()
		c.propose(b, "goes on")
		require.Equal(t, writes, c.disk(leader).writes(), "the failed write is not tried again")
		c.start(leader)
		c.awaitEqual()
	})
}

// A write may fail at the moment an entry is committed. Every waiting caller still gets an outcome.
func TestFailedWriteEndsEveryProposal(t *testing.T) {
	t.Parallel()
	for lag := range testenv.Size(10, 40) {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 3, clusterOptions{ended: anyExit})
			leader := c.leader()
			c.disk(leader).slow(20 * time.Microsecond)
			c.disk(leader).failNext(1)
			c.network.Delay(leader, "", 20*time.Microsecond, 20*time.Microsecond)
			outcomes := make(chan outcome, lag+1)
			for i := range lag + 1 {
				c.node(leader).ProposeAsync(fmt.Append(nil, i), func(result raft.Result, err error) { outcomes <- outcome{result, err} })
			}
			c.awaitEnd(leader)
			synctest.Wait()
			require.Len(t, outcomes, lag+1)
		})
	}
}

// A follower also reports the proposals that it refuses in the step in which its write fails.
func TestFailedWriteForgetsNoRefusal(t *testing.T) {
	t.Parallel()
	for range testenv.Size(15, 200) {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 3, clusterOptions{ended: anyExit})
			leader := c.leader()
			follower := c.others(leader)[0]
			c.disk(follower).stall()
			c.propose(leader, "x")
			time.Sleep(time.Millisecond) // the follower's write hangs
			node := c.node(follower)
			const commands = 50
			outcomes := make(chan error, commands)
			c.disk(follower).lose()
			for range commands {
				node.ProposeAsync([]byte("y"), func(_ raft.Result, err error) { outcomes <- err })
			}
			c.awaitEnd(follower)
			synctest.Wait() // for the callbacks of what came after that
			require.Len(t, outcomes, commands)
			for range commands {
				requireRefused(t, <-outcomes)
			}
		})
	}
}

// blockingUpdates is a transport whose UpdatePeers blocks from the second call on.
type blockingUpdates struct {
	raft.Transport
	hangs chan struct{} // until it is closed
	calls int
}

func (d *blockingUpdates) UpdatePeers(peers map[raft.NodeID]string) {
	if d.calls++; d.calls > 1 {
		<-d.hangs
	}
	d.Transport.UpdatePeers(peers)
}

func TestTransportThatHangsHoldsUpNothing(t *testing.T) {
	plainOnly(t, "a host serves and closes the transport, and gives it its own logger")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hangs := make(chan struct{})
		c := startCluster(t, 1, clusterOptions{transport: func(transport raft.Transport) raft.Transport {
			return &blockingUpdates{Transport: transport, hangs: hangs}
		}})
		c.join("b")
		require.NoError(t, c.node("a").AddVoter(t.Context(), raft.Member{ID: "b", Address: addressOf("b")}))
		c.propose("a", "one")
		synctest.Wait() // the transport of b hangs by now
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, c.node("b").Stop(ctx), context.DeadlineExceeded)
		close(hangs)
	})
}

// portInUse is a transport that cannot serve and may be slow to close.
type portInUse struct {
	raft.Transport
	closeTakes time.Duration
}

func (portInUse) Serve(raft.Local, raft.Handler) error { return errPortInUse }

func (p portInUse) Close() error {
	time.Sleep(p.closeTakes)
	return p.Transport.Close()
}

func TestErrIsTheReasonAsSoonAsCallsSayStopped(t *testing.T) {
	plainOnly(t, "a host serves and closes the transport, and gives it its own logger")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, clusterOptions{
			transport: func(transport raft.Transport) raft.Transport { return portInUse{transport, time.Minute} },
			ended:     func(t *testing.T, _ raft.NodeID, err error) { require.ErrorContains(t, err, "port in use") },
		})
		c.start("a")
		_, err := c.node("a").Propose(t.Context(), []byte("1"))
		require.ErrorIs(t, err, raft.ErrStopped)
		require.ErrorContains(t, c.node("a").Err(), "port in use")
	})
}

func TestStopBeforeRunReturnsWithItsContext(t *testing.T) {
	plainOnly(t, "a host calls Run, so nobody has a node before that")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, clusterOptions{transport: func(transport raft.Transport) raft.Transport { return portInUse{transport, time.Minute} }})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		node := c.build("a").node
		require.ErrorIs(t, node.Stop(ctx), context.DeadlineExceeded)
		<-node.Done()
	})
}

// singleLockStorage is a simple storage with one lock for all methods.
type singleLockStorage struct {
	raft.Storage
	lock  chan struct{}
	hangs chan struct{} // while it is full the disk does not answer
}

func (s singleLockStorage) Save(batch raft.SaveBatch) error {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	s.hangs <- struct{}{}
	<-s.hangs
	return s.Storage.Save(batch)
}

func (s singleLockStorage) Snapshots() *raft.SnapshotStore {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	return s.Storage.Snapshots()
}

func TestStorageThatHangsHoldsUpNothing(t *testing.T) {
	plainOnly(t, "a host takes no Storage")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		storage := singleLockStorage{raft.NewMemoryStorage(), make(chan struct{}, 1), make(chan struct{}, 1)}
		c := startCluster(t, 1, clusterOptions{configure: func(config *raft.Config) { config.Storage = storage }})
		n := c.node(c.leader())
		storage.hangs <- struct{}{}
		n.ProposeAsync([]byte("x"), nil)
		time.Sleep(electionTimeout)
		answered := make(chan raft.Status, 1)
		go func() { answered <- n.Status() }()
		select {
		case status := <-answered:
			require.Contains(t, status.Reason, "the disk has not answered")
		case <-time.After(time.Minute):
			t.Error("the node waits for its disk")
		}
		<-storage.hangs
	})
}

var errPortInUse = errors.New("port in use")
