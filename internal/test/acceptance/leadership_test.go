package raft_test

import (
	"context"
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

// Scenario P1.
func TestPartiallyConnectedThree(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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

// Scenario P1.
func TestPartiallyConnectedFive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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

// Scenario P2.
func TestRejoiningNodeDeposesNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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

// Scenario P3.
func TestNodeOfALowTermHelpsToElect(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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

// Scenario P5.
func TestLeaderThatCannotReceive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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

// Scenario P5.
func TestLeaderThatCannotSend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
	plainOnly(t, "a host takes no Storage")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
		c.wake(leader)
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

// P6: a member that was added just now has not been silent for long.
//
// Scenario P6.
func TestNewMemberIsNotTakenForDead(t *testing.T) {
	t.Parallel()
	for offset := time.Duration(0); offset < electionTimeout; offset += testenv.Size(heartbeat*5/4, heartbeat/4) {
		synctest.Test(t, func(t *testing.T) {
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
