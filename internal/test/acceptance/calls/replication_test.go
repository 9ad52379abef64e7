package calls_test

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// How commands reach all members, over slow links and beside members that do not answer.

// withoutStreams hides the optional interface of a transport.
type withoutStreams struct{ raft.Transport }

func TestTransportWithoutAppendStreams(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{
			Transport: func(transport raft.Transport) raft.Transport { return withoutStreams{transport} },
		})
		var want []string
		for i := range 50 {
			want = append(want, fmt.Sprint(i))
			c.Propose(c.Leader(), want[i])
		}
		c.AwaitApplied(want...)

		old := c.Leader()
		c.Network.Isolate(old)
		pending := c.ProposeLater(t.Context(), old, "lost")
		c.Propose(c.LeaderOf(c.Others(old)...), "kept")
		time.Sleep(electionTimeout) // the old leader steps down about when the others elect a new one
		fixture.RequireUnknown(t, fixture.Receive(t, pending, "the outcome").Err)
		c.Network.Heal()
		c.AwaitApplied(append(want, "kept")...)
	})
}

// countedStreams counts the streams that are open.
type countedStreams struct {
	raft.Transport
	open *atomic.Int64
}

func (c countedStreams) OpenAppendStream(peer raft.NodeID, onResponse func(*raft.AppendResponse), onClosed func(error)) raft.AppendStream {
	c.open.Add(1)
	return &countedStream{AppendStream: c.Transport.(raft.AppendStreamer).OpenAppendStream(peer, onResponse, onClosed), open: c.open}
}

type countedStream struct {
	raft.AppendStream
	open *atomic.Int64
	once sync.Once
}

func (s *countedStream) Close() {
	s.AppendStream.Close()
	s.once.Do(func() { s.open.Add(-1) })
}

// The streams of a leader close with its leadership, because their queued messages would only burden the
// followers.
func TestNoStreamOutlivesItsLeadership(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		open := map[raft.Transport]*atomic.Int64{}
		c := fixture.StartCluster(t, 3, fixture.Options{
			Transport: func(transport raft.Transport) raft.Transport {
				open[transport] = new(atomic.Int64)
				return countedStreams{transport, open[transport]}
			},
		})
		requireOfOneNode := func() {
			var counts []int64
			for _, n := range open {
				counts = append(counts, n.Load())
			}
			slices.Sort(counts)
			require.Equal(t, []int64{0, 0, 2}, counts)
		}
		for i := range 4 {
			old := c.Leader()
			c.Propose(old, fmt.Sprint(i))
			requireOfOneNode()
			require.NoError(t, c.Node(old).TransferLeadership(fixture.TimeoutContext(t), ""))
			synctest.Wait()
		}
		c.Propose(c.Leader(), "last")
		requireOfOneNode()
	})
}

// Scenario N1.
func TestBulkDelaysNoHeartbeat(t *testing.T) {
	t.Parallel()
	for name, slow := range map[string]int{"one slow link": 1, "both links slow": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const size, rate = 1 << 20, 1_000_000
				entries := testenv.Size(4, 64)
				c := fixture.StartCluster(t, 3, fixture.Options{
					Machine: fixture.Counters,
					Configure: func(config *raft.Config) {
						config.HeartbeatInterval, config.MaxPendingBytes = 50*time.Millisecond, 2*entries*size
					},
				})
				leader := c.Leader()
				term := c.Status(leader).Term
				followers := c.Others(leader)
				for _, id := range followers[:slow] {
					c.Network.Bandwidth(leader, id, rate)
				}
				command := make([]byte, size)
				began := time.Now()
				outcomes := make(chan fixture.Outcome, entries)
				for range entries {
					c.Node(leader).ProposeAsync(command, func(result raft.Result, err error) { outcomes <- fixture.Outcome{Result: result, Err: err} })
				}
				if slow == 1 {
					for range entries {
						require.NoError(t, fixture.Receive(t, outcomes, "an outcome").Err, "the fast majority goes on at full speed")
					}
				}
				transfer := time.Duration(entries) * size * time.Second / rate
				c.Eventually(transfer*3/2, "the arrival of everything", func() bool {
					for _, id := range c.IDs {
						if s := c.Status(id); s.Leader != leader || s.Term != term {
							require.Fail(t, "the leader was changed", "%v: %+v", time.Since(began), s)
						}
						if c.Members[id].Machine.(*fixture.Counter).Count() < entries {
							return false
						}
					}
					return true
				})
				t.Logf("%v for %v of transfer", time.Since(began), transfer)
			})
		})
	}
}

// Scenario N3.
func TestSlowOrDeadPeerCostsNoMemory(t *testing.T) {
	t.Parallel()
	faults := map[string]func(c *fixture.Cluster, leader, peer raft.NodeID){
		"slow":    func(c *fixture.Cluster, leader, peer raft.NodeID) { c.Network.Bandwidth(leader, peer, 1000) },
		"silent":  func(c *fixture.Cluster, leader, peer raft.NodeID) { c.Network.Drop(peer, leader, 1) },
		"dead":    func(c *fixture.Cluster, leader, peer raft.NodeID) { c.Kill(peer) },
		"cut off": func(c *fixture.Cluster, leader, peer raft.NodeID) { c.Network.Isolate(peer) },
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const inflight, messages, batch, size = 100_000, 16, 20_000, 10_000
				commands := testenv.Size(100, 500)
				c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) {
					config.MaxInflightBytes, config.MaxInflightMessages, config.MaxBatchBytes = inflight, messages, batch
				}})
				leader := c.Leader()
				peer := c.Others(leader)[0]
				c.RequireStableLeader(leader, time.Second, "in good health")
				fault(c, leader, peer)
				var sent atomic.Int64
				c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
					if entries, ok := message.(*raft.AppendEntries); ok && to == peer {
						sent.Add(int64(entries.Entries.Size()))
					}
					return raft.Verdict{}
				})
				began := time.Now()
				for i := range commands {
					c.Propose(leader, fmt.Sprintf("%0*d", size, i))
					if i%10 == 0 {
						time.Sleep(100 * time.Millisecond)
					}
					for _, p := range c.Status(leader).Peers {
						require.LessOrEqual(t, p.InflightBytes, inflight+batch)
						require.LessOrEqual(t, p.Inflight, messages)
					}
				}
				full := time.Duration(commands) * 10 * time.Millisecond
				require.Equal(t, full, time.Since(began), "writes go on at full speed")
				attempts := int64(full / heartbeat) // one message each, at most
				require.LessOrEqual(t, sent.Load(), attempts*batch+inflight, "what is lost is not sent over and over")
				c.Network.Heal()
				if !c.IsRunning(peer) {
					c.Start(peer)
				}
				c.AwaitEqual()
			})
		})
	}
}

// Scenario N6.
func TestPeerThatNeverAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		mute := c.Others(leader)[0]
		c.Network.Drop(mute, "", 1)
		c.RequireStableLeader(leader, 10*electionTimeout, "with a mute peer")
		synctest.Wait()
		early := runtime.NumGoroutine()
		c.RequireStableLeader(leader, testenv.Size[time.Duration](30, 100)*electionTimeout, "with a mute peer")
		synctest.Wait()
		require.LessOrEqual(t, runtime.NumGoroutine(), early+5, "calls of the mute peer do not pile up")
		require.NotEmpty(t, c.Status(leader).Peers[0].Trouble+c.Status(leader).Peers[1].Trouble)
		began := time.Now()
		c.Stop(leader)
		require.Zero(t, time.Since(began))
	})
}
