package raft_test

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
	"github.com/raft/raft/internal/test/testenv"
)

// How commands reach all members, over slow links and beside members that do not answer.

func TestAClusterOfOneWorksAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		for i := range 10 {
			require.Equal(t, fmt.Sprint(i+1), string(c.propose("a", fmt.Sprint(i)).Response))
		}
		began := time.Now()
		c.stop("a")
		c.start("a")
		c.leader()
		require.Less(t, time.Since(began), electionTimeout, "a sole voter need not wait")
		c.awaitApplied("0", "1", "2", "3", "4", "5", "6", "7", "8", "9")
	})
}

func TestFiveNodesGoOnWithoutTwo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 5, clusterOptions{})
		first := c.leader()
		c.propose(first, "five")
		c.kill(first)
		second := c.leader()
		c.propose(second, "four")
		c.kill(second)
		third := c.leader()
		c.propose(third, "three")

		lonely := c.others(third)
		lonely = slices.DeleteFunc(lonely, func(id raft.NodeID) bool { return !c.isRunning(id) })
		c.kill(lonely[0])
		pending := c.proposeLater(t.Context(), third, "two are too few")
		time.Sleep(2 * electionTimeout)
		requireUnknown(t, receive(t, pending, "the outcome").err)

		c.start(first)
		c.start(second)
		c.start(lonely[0])
		last := c.leader()
		c.propose(last, "five again")
		applied := slices.DeleteFunc(c.awaitEqual(), func(command string) bool { return command == "two are too few" })
		require.Equal(t, []string{"five", "four", "three", "five again"}, applied)
	})
}

// withoutStreams hides the optional interface of a transport.
type withoutStreams struct{ raft.Transport }

func TestTransportWithoutAppendStreams(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{
			transport: func(transport raft.Transport) raft.Transport { return withoutStreams{transport} },
		})
		var want []string
		for i := range 50 {
			want = append(want, fmt.Sprint(i))
			c.propose(c.leader(), want[i])
		}
		c.awaitApplied(want...)

		old := c.leader()
		c.network.Isolate(old)
		pending := c.proposeLater(t.Context(), old, "lost")
		c.propose(c.leaderOf(c.others(old)...), "kept")
		time.Sleep(electionTimeout) // the old leader steps down about when the others elect a new one
		requireUnknown(t, receive(t, pending, "the outcome").err)
		c.network.Heal()
		c.awaitApplied(append(want, "kept")...)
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
		c := startCluster(t, 3, clusterOptions{
			transport: func(transport raft.Transport) raft.Transport {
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
			old := c.leader()
			c.propose(old, fmt.Sprint(i))
			requireOfOneNode()
			require.NoError(t, c.node(old).TransferLeadership(timeoutContext(t), ""))
			synctest.Wait()
		}
		c.propose(c.leader(), "last")
		requireOfOneNode()
	})
}

func TestBatchStateMachineGetsManyCommandsAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{
			machine: func(raft.NodeID) raft.StateMachine {
				return &batcher{recorder: &recorder{before: func(command string) error {
					if command == "7" {
						return fmt.Errorf("no %s", command)
					}
					return nil
				}}}
			},
		})
		leader := c.leader()
		const commands = 1000
		outcomes := make(chan outcome, commands)
		for i := range commands {
			c.node(leader).ProposeAsync(fmt.Append(nil, i), func(result raft.Result, err error) { outcomes <- outcome{result, err} })
		}
		time.Sleep(time.Second)
		synctest.Wait()
		require.Len(t, outcomes, commands)
		machine := c.members[leader].machine.(*batcher)
		for i := range commands {
			o := <-outcomes
			if i == 7 {
				var refused *raft.ApplyError
				require.ErrorAs(t, o.err, &refused)
				require.ErrorContains(t, refused.Err, "no 7")
				require.Equal(t, machine.indexes[i], refused.Index)
				continue
			}
			require.NoError(t, o.err)
			require.Equal(t, machine.indexes[i], o.result.Index)
		}
		require.Less(t, len(machine.batches), commands/10, "commands come in batches: %v", machine.batches)
		require.True(t, slices.IsSorted(machine.indexes))
		for _, id := range c.ids {
			require.Equal(t, machine.seen(), c.members[id].machine.(*batcher).seen())
		}
	})
}

// sentTo counts the bytes of entries that a cluster hands over for a node.
func (c *cluster) sentTo(id raft.NodeID) *atomic.Int64 {
	var sent atomic.Int64
	c.network.Intercept(func(_, to raft.NodeID, m any) raft.Verdict {
		if a, ok := m.(*raft.AppendEntries); ok && to == id {
			sent.Add(int64(a.Entries.Size()))
		}
		return raft.Verdict{}
	})
	return &sent
}

func (c *cluster) counted(id raft.NodeID) int { return c.members[id].machine.(*counting).count() }

// A follower catches up over a link on which a batch takes longer than the usual timeout, and little is sent
// twice.
func TestFollowerBehindASlowLinkCatchesUp(t *testing.T) {
	t.Parallel()
	for _, rate := range firstOf(2, []int{500_000, 200_000, 20_000}) {
		t.Run(fmt.Sprint(rate), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, clusterOptions{machine: counters})
				leader := c.leader()
				slow := c.others(leader)[0]
				c.network.Isolate(slow)
				const commands, size = 48, 64 << 10
				for range commands {
					c.propose(leader, string(make([]byte, size)))
				}
				c.network.Heal()
				c.network.Bandwidth(leader, slow, rate)
				sent := c.sentTo(slow)
				least := time.Duration(commands*size) * time.Second / time.Duration(rate)
				c.eventually(2*least+10*time.Second, "caught up", func() bool { return c.counted(slow) == commands })
				require.Less(t, sent.Load(), int64(2*commands*size))
			})
		})
	}
}

// If the window is larger than a stream's queue, the leader holds back what does not fit and discards nothing.
func TestWindowBeyondWhatAStreamTakes(t *testing.T) {
	testenv.FullOnly(t, "sends 60 MiB")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{
			machine: counters,
			configure: func(config *raft.Config) {
				config.MaxInflightBytes, config.MaxInflightMessages = 64<<20, 128
			},
		})
		leader := c.leader()
		slow := c.others(leader)[0]
		c.network.Bandwidth(leader, slow, 1_000_000)
		sent := c.sentTo(slow)
		const commands = 60
		for range commands {
			c.propose(leader, string(make([]byte, 1<<20)))
		}
		c.eventually(70*time.Second, "caught up", func() bool { return c.counted(slow) == commands })
		require.Less(t, sent.Load(), int64(commands*5/4)<<20)
	})
}

// One lost message after a failover causes no long delay.
func TestLossAfterAFailoverCausesNoLongDelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: counters})
		old := c.leader()
		commands := testenv.Size(8, 20)
		for range commands {
			c.propose(old, string(make([]byte, 1<<20)))
		}
		c.eventually(time.Minute, "all have all", func() bool {
			return c.counted("a") == commands && c.counted("b") == commands && c.counted("c") == commands
		})
		var lost atomic.Bool
		c.network.Intercept(func(from, to raft.NodeID, m any) raft.Verdict {
			_, ok := m.(*raft.AppendEntries)
			return raft.Verdict{Drop: ok && from != old && to != old && lost.CompareAndSwap(false, true)}
		})
		c.network.Bandwidth("", "", 1_000_000)
		c.kill(old)
		began := time.Now()
		c.leaderOf(c.others(old)...)
		require.True(t, lost.Load())
		require.Less(t, time.Since(began), 4*time.Second)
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
				c := startCluster(t, 3, clusterOptions{
					machine: counters,
					configure: func(config *raft.Config) {
						config.HeartbeatInterval, config.MaxPendingBytes = 50*time.Millisecond, 2*entries*size
					},
				})
				leader := c.leader()
				term := c.status(leader).Term
				followers := c.others(leader)
				for _, id := range followers[:slow] {
					c.network.Bandwidth(leader, id, rate)
				}
				command := make([]byte, size)
				began := time.Now()
				outcomes := make(chan outcome, entries)
				for range entries {
					c.node(leader).ProposeAsync(command, func(result raft.Result, err error) { outcomes <- outcome{result, err} })
				}
				if slow == 1 {
					for range entries {
						require.NoError(t, receive(t, outcomes, "an outcome").err, "the fast majority goes on at full speed")
					}
				}
				transfer := time.Duration(entries) * size * time.Second / rate
				c.eventually(transfer*3/2, "the arrival of everything", func() bool {
					for _, id := range c.ids {
						if s := c.status(id); s.Leader != leader || s.Term != term {
							require.Fail(t, "the leader was changed", "%v: %+v", time.Since(began), s)
						}
						if c.members[id].machine.(*counting).count() < entries {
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
	faults := map[string]func(c *cluster, leader, peer raft.NodeID){
		"slow":    func(c *cluster, leader, peer raft.NodeID) { c.network.Bandwidth(leader, peer, 1000) },
		"silent":  func(c *cluster, leader, peer raft.NodeID) { c.network.Drop(peer, leader, 1) },
		"dead":    func(c *cluster, leader, peer raft.NodeID) { c.kill(peer) },
		"cut off": func(c *cluster, leader, peer raft.NodeID) { c.network.Isolate(peer) },
	}
	for name, fault := range sample(faults, "slow", "dead") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const inflight, messages, batch, size = 100_000, 16, 20_000, 10_000
				commands := testenv.Size(100, 500)
				c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) {
					config.MaxInflightBytes, config.MaxInflightMessages, config.MaxBatchBytes = inflight, messages, batch
				}})
				leader := c.leader()
				peer := c.others(leader)[0]
				c.requireStableLeader(leader, time.Second, "in good health")
				fault(c, leader, peer)
				var sent atomic.Int64
				c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
					if entries, ok := message.(*raft.AppendEntries); ok && to == peer {
						sent.Add(int64(entries.Entries.Size()))
					}
					return raft.Verdict{}
				})
				began := time.Now()
				for i := range commands {
					c.propose(leader, fmt.Sprintf("%0*d", size, i))
					if i%10 == 0 {
						time.Sleep(100 * time.Millisecond)
					}
					for _, p := range c.status(leader).Peers {
						require.LessOrEqual(t, p.InflightBytes, inflight+batch)
						require.LessOrEqual(t, p.Inflight, messages)
					}
				}
				full := time.Duration(commands) * 10 * time.Millisecond
				require.Equal(t, full, time.Since(began), "writes go on at full speed")
				attempts := int64(full / heartbeat) // one message each, at most
				require.LessOrEqual(t, sent.Load(), attempts*batch+inflight, "what is lost is not sent over and over")
				c.network.Heal()
				if !c.isRunning(peer) {
					c.start(peer)
				}
				c.awaitEqual()
			})
		})
	}
}

// Scenario N6.
func TestPeerThatNeverAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		mute := c.others(leader)[0]
		c.network.Drop(mute, "", 1)
		c.requireStableLeader(leader, 10*electionTimeout, "with a mute peer")
		synctest.Wait()
		early := runtime.NumGoroutine()
		c.requireStableLeader(leader, testenv.Size[time.Duration](30, 100)*electionTimeout, "with a mute peer")
		synctest.Wait()
		require.LessOrEqual(t, runtime.NumGoroutine(), early+5, "calls of the mute peer do not pile up")
		require.NotEmpty(t, c.status(leader).Peers[0].Trouble+c.status(leader).Peers[1].Trouble)
		began := time.Now()
		c.stop(leader)
		require.Zero(t, time.Since(began))
	})
}
