package raft_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Elections while links are cut and processes pause.

func TestP1PartiallyConnectedThree(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		a := c.leader()
		b, third := c.others(a)[0], c.others(a)[1]
		term := c.status(a).Term
		c.network.Partition([]raft.NodeID{a, third}, []raft.NodeID{b, third})
		var leader raft.NodeID
		c.eventually(convergeTime, "a leader", func() bool {
			leader = c.status(third).Leader
			return leader != "" && c.isLeader(leader)
		})
		c.requireStableLeader(leader, testenv.Size[time.Duration](15, 50)*electionTimeout, "without the link a-b")
		require.LessOrEqual(t, c.status(leader).Term, term+2)
		c.network.Heal()
		c.requireStableLeader(leader, 5*electionTimeout, "healed")
		c.awaitEqual()
	})
}

func TestP1PartiallyConnectedFive(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 5, clusterOptions{})
		leader := c.leader() // C in the scenario; D reaches only B, and E only C
		rest := c.others(leader)
		a, b, d, e := rest[0], rest[1], rest[2], rest[3]
		term := c.status(leader).Term
		c.network.Partition([]raft.NodeID{a, b, leader}, []raft.NodeID{b, d}, []raft.NodeID{leader, e})
		c.requireStableLeader(leader, testenv.Size[time.Duration](15, 50)*electionTimeout, "partially connected")
		require.Equal(t, term, c.status(d).Term, "d has not raised the term")
		c.network.Heal()
		c.requireStableLeader(leader, 5*electionTimeout, "healed")
		require.Equal(t, term, c.status(leader).Term)
		c.awaitEqual()
	})
}

func TestP2RejoiningNodeDeposesNoLeader(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		lost := c.others(leader)[0]
		term := c.status(leader).Term
		c.network.Isolate(lost)
		c.requireStableLeader(leader, testenv.Size[time.Duration](20, 100)*electionTimeout, "without it")
		require.Equal(t, term, c.status(lost).Term, "its term has not grown")
		require.Contains(t, c.status(lost).Reason, "pre-vote")
		c.network.Heal()
		c.requireStableLeader(leader, 10*electionTimeout, "with it again")
		require.Equal(t, term, c.status(leader).Term)
		c.awaitEqual()
	})
}

func TestP3NodeOfALowTermHelpsToElect(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, clusterOptions{})
		c.network.Isolate("c")
		c.start(c.ids...)
		leader := c.leaderOf("a", "b")
		for c.status(leader).Term < 6 {
			c.network.Isolate("a", "b", "c")
			c.eventually(convergeTime, "the leader's step down", func() bool { return !c.isLeader(leader) })
			c.network.Isolate("c")
			leader = c.leaderOf("a", "b")
		}
		c.propose(leader, "in a late term")
		require.EqualValues(t, 1, c.status("c").Term)

		c.network.Heal()
		c.kill(leader)
		survivor := raft.NodeID("a")
		if leader == "a" {
			survivor = "b"
		}
		require.Equal(t, survivor, c.leader(), "only its log is complete")
		c.awaitApplied("in a late term")
	})
}

func TestP5LeaderThatCannotReceive(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		a := c.leader()
		c.network.Drop("", a, 1)
		pending := c.proposeLater(t.Context(), a, "open")
		c.eventually(2*electionTimeout, "its step down", func() bool { return !c.isLeader(a) })
		requireUnknown(t, receive(t, pending, "the outcome").err)
		b := c.leaderOf(c.others(a)...)
		c.propose(b, "goes on")
		c.network.Heal()
		c.awaitEqual()
	})
}

func TestP5LeaderThatCannotSend(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		a := c.leader()
		term := c.status(a).Term
		c.network.Drop(a, "", 1)
		pending := c.proposeLater(t.Context(), a, "open")
		b := c.leaderOf(c.others(a)...)
		c.propose(b, "goes on")
		c.eventually(2*electionTimeout, "its step down", func() bool { return !c.isLeader(a) })
		requireUnknown(t, receive(t, pending, "the outcome").err)
		c.eventually(convergeTime, "the new leader's term", func() bool { return c.status(a).Term > term && c.status(a).Leader == b })
		c.network.Heal()
		c.awaitApplied("goes on")
	})
}

// A short election timeout alone is a valid configuration: heartbeats follow.
func TestShortElectionTimeoutHasShortHeartbeats(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) {
			config.HeartbeatInterval, config.ElectionTimeout = 0, 150*time.Millisecond
		}})
		leader, term := c.leader(), c.status(c.leader()).Term
		time.Sleep(10 * time.Second)
		require.Equal(t, leader, c.leader())
		require.Equal(t, term, c.status(leader).Term)
	})
}

// slowStorage takes its time to load.
type slowStorage struct {
	raft.Storage
	loadTakes time.Duration
}

func (s slowStorage) Load() (raft.StorageState, error) {
	time.Sleep(s.loadTakes)
	return s.Storage.Load()
}

// The election timer starts once the storage is open and the node listens, because no heartbeat can arrive
// earlier.
func TestElectionTimerStartsWhenTheNodeListens(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		const slowLoad = 10 * time.Second
		config := raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a", "b": "b", "c": "c"})
		config.Storage = slowStorage{raft.NewMemoryStorage(), slowLoad}
		node, err := raft.NewNode(config, newRecorder(), raft.NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		go node.Run(t.Context())
		const timeout = 500 * time.Millisecond // by default
		time.Sleep(slowLoad + timeout - time.Millisecond)
		require.Equal(t, raft.Follower, node.Status().Role)
		time.Sleep(timeout + time.Millisecond)
		require.Equal(t, raft.PreCandidate, node.Status().Role)
		require.NoError(t, node.Stop(t.Context()))
	})
}

// pausable is the transport of a process that can pause. Messages that arrive during the pause are read just
// after it ends.
type pausable struct {
	raft.Transport
	until *atomic.Pointer[time.Time]
}

type lateHandler struct {
	raft.Handler
	until *atomic.Pointer[time.Time]
}

func (s pausable) Serve(local raft.Local, handler raft.Handler) error {
	if local.ID != "c" {
		return s.Transport.Serve(local, handler)
	}
	return s.Transport.Serve(local, lateHandler{handler, s.until})
}

func (h lateHandler) HandleHeartbeat(ctx context.Context, request *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	if until := h.until.Load(); until != nil {
		time.Sleep(time.Until(until.Add(time.Millisecond)))
	}
	return h.Handler.HandleHeartbeat(ctx, request)
}

// A process is paused for longer than its election timeout. It reads the pending heartbeats before it campaigns.
func TestPausedProcessReadsHeartbeatsBeforeItCampaigns(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		var until atomic.Pointer[time.Time]
		core, logs := observer.New(zapcore.InfoLevel)
		c := startCluster(t, 3, clusterOptions{
			transport: func(transport raft.Transport) raft.Transport { return pausable{transport, &until} },
			each: func(id raft.NodeID, config *raft.Config) {
				if config.Logger = zap.New(core); id == "c" {
					config.ElectionTimeout = 2 * electionTimeout // it does not lead
				}
			},
		})
		leader := c.leader()
		require.NotEqual(t, raft.NodeID("c"), leader)
		logs.TakeAll()

		thaw := time.Now().Add(10 * electionTimeout)
		until.Store(&thaw)
		c.node("c").BeginAppend(&raft.AppendEntries{}, func(*raft.AppendResponse, error) { time.Sleep(time.Until(thaw)) })
		time.Sleep(20 * electionTimeout)
		require.Equal(t, leader, c.leader())
		require.Zero(t, logs.FilterMessage("ask for pre-votes").FilterField(zap.String("node", "c")).Len())
		require.Equal(t, 1, logs.FilterMessage("wait for a leader again").FilterField(zap.String("node", "c")).Len())
	})
}

// E14: a transfer to the leader itself changes nothing.
func TestE14LeaderIsAskedToLead(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		term := c.status(leader).Term
		for range 5 {
			require.NoError(t, c.node(leader).TransferLeadership(timeoutContext(t), leader))
			c.propose(leader, "x")
		}
		time.Sleep(2 * electionTimeout)
		require.Equal(t, leader, c.leader())
		require.Equal(t, term, c.status(leader).Term)
	})
}

// P6: a member that was added just now has not been silent for long.
func TestP6NewMemberIsNotTakenForDead(t *testing.T) {
	t.Parallel()
	for offset := time.Duration(0); offset < electionTimeout; offset += testenv.Size(heartbeat*5/4, heartbeat/4) {
		bubble(t, func(t *testing.T) {
			c := startCluster(t, 2, clusterOptions{})
			leader := c.leader()
			term := c.status(leader).Term
			c.join("c")
			time.Sleep(3*electionTimeout + offset)
			m := newMember("c")
			m.Role = raft.Voter
			_, err := c.node(leader).ChangeMembers(timeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeAdd, Member: m})
			require.NoError(t, err)
			time.Sleep(3 * electionTimeout)
			require.Equal(t, leader, c.leader())
			require.Equal(t, term, c.status(leader).Term)
		})
	}
}

func TestLeadershipIsTransferred(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		for range 5 {
			leader := c.leader()
			to := c.others(leader)[0]
			began := time.Now()
			require.NoError(t, c.node(leader).TransferLeadership(timeoutContext(t), to))
			require.Less(t, time.Since(began), electionTimeout/2)
			require.Equal(t, to, c.leader())
			c.propose(to, "x")
		}
		leader := c.leader()
		term := c.status(leader).Term
		require.NoError(t, c.node(leader).TransferLeadership(timeoutContext(t), leader), "T4: it leads")
		require.ErrorIs(t, c.node(leader).TransferLeadership(timeoutContext(t), "x"), raft.ErrUnknownMember)
		require.Equal(t, term, c.status(leader).Term)
	})
}

// T1: a transfer that fails leaves the leader at work.
func TestT1FailedTransfer(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		to := c.others(leader)[0]
		c.network.Isolate(to)
		ended := make(chan error, 1)
		began := time.Now()
		go func() { ended <- c.node(leader).TransferLeadership(context.Background(), to) }()
		synctest.Wait()
		written := c.proposeLater(context.Background(), leader, "1")
		require.ErrorIs(t, <-ended, raft.ErrTransferFailed)
		require.LessOrEqual(t, time.Since(began), electionTimeout)
		require.NoError(t, (<-written).err)
		require.True(t, c.isLeader(leader))
		c.network.Heal()
		require.Equal(t, []string{"1"}, c.awaitEqual())
	})
}

func TestPreferredMemberLeads(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		preferred := newMember(c.others(leader)[0])
		preferred.Role, preferred.Priority = raft.Voter, 5
		_, err := c.node(leader).ChangeMembers(timeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: preferred})
		require.NoError(t, err)
		c.eventually(20*electionTimeout, "the preferred one to lead", func() bool { return c.isLeader(preferred.ID) })
		c.leader()
		c.stop(preferred.ID)
		c.propose(c.leader(), "1") // one of the others
		c.start(preferred.ID)
		c.eventually(30*electionTimeout, "the preferred one to lead again", func() bool { return c.isLeader(preferred.ID) })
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
func (c *cluster) measureGaps(leave func(leader raft.NodeID), comeBack func(raft.NodeID)) []time.Duration {
	c.network.Delay("", "", time.Millisecond, 5*time.Millisecond)
	var gaps []time.Duration
	for range trials {
		leader, nodes := c.leader(), map[raft.NodeID]*raft.Node{}
		for _, id := range c.ids {
			c.disk(id).slow(2 * time.Millisecond)
			nodes[id] = c.node(id)
		}
		w := startWriters(c.t, nodes)
		w.await("")
		leave(leader)
		gaps = append(gaps, w.gap(leader))
		comeBack(leader)
	}
	slices.Sort(gaps)
	c.t.Logf("without an acknowledged write: median %v, longest %v", gaps[trials/2], gaps[trials-1])
	return gaps
}

// A leader hands over when it is stopped, so clients do not wait for an election.
func TestStopHandsOver(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		gaps := c.measureGaps(func(id raft.NodeID) { c.stop(id) }, func(id raft.NodeID) { c.start(id) })
		require.Less(t, gaps[trials/2], 2*heartbeat)
		require.Less(t, gaps[trials-1], electionTimeout)
	})
}

// A removed leader hands over too, to a voter that has its whole log.
func TestRemovedLeaderHandsOver(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
		gaps := c.measureGaps(func(leader raft.NodeID) {
			require.NoError(t, c.node(leader).RemoveMember(timeoutContext(t), leader))
		}, func(left raft.NodeID) {
			c.awaitEnd(left)
			c.checkExit(c.members[left])
			c.ids = c.others(left)
			leader := c.leader()
			c.join(left)
			require.NoError(t, c.node(leader).AddVoter(timeoutContext(t), newMember(left)))
		})
		require.Less(t, gaps[trials/2], 2*heartbeat)
		require.Less(t, gaps[trials-1], electionTimeout)
	})
}

// BenchmarkStopHandsOver measures how long writes pause when the leader is stopped. The nodes run in one process,
// with TCP, data directories and default settings.
func BenchmarkStopHandsOver(b *testing.B) {
	checkInvariants(b, false)
	c := startLoopback(b, 500*time.Millisecond, func(*raft.Config) *counting { return new(counting) })
	var gaps []time.Duration
	for b.Loop() {
		nodes := map[raft.NodeID]*raft.Node{"a": c.node("a"), "b": c.node("b"), "c": c.node("c")}
		leader := awaitFollowed(b, nodes)
		w := startWriters(b, nodes)
		w.await("")
		require.NoError(b, nodes[leader].Stop(context.Background()))
		gaps = append(gaps, w.gap(leader))
		c.start(leader)
	}
	slices.Sort(gaps)
	b.ReportMetric(float64(gaps[len(gaps)/2].Microseconds())/1000, "median-ms")
	b.ReportMetric(float64(gaps[len(gaps)-1].Microseconds())/1000, "longest-ms")
	b.ReportMetric(0, "ns/op") // of the trials and of what is between
}

// awaitFollowed waits for a leader that all nodes follow.
func awaitFollowed(t testing.TB, nodes map[raft.NodeID]*raft.Node) raft.NodeID {
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		require.True(t, time.Now().Before(end), "no leader that all nodes follow")
		leaders := map[raft.NodeID]bool{}
		for _, node := range nodes {
			leaders[node.Status().Leader] = true
		}
		for leader := range leaders {
			if leader != "" && len(leaders) == 1 {
				return leader
			}
		}
	}
}
