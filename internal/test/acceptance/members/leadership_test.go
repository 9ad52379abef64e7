package members_test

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
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Elections while links are cut and processes pause.

// Scenario P1.
func TestPartiallyConnectedThree(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		a := c.Leader()
		b, third := c.Others(a)[0], c.Others(a)[1]
		term := c.Status(a).Term
		c.Network.Partition([]raft.NodeID{a, third}, []raft.NodeID{b, third})
		var leader raft.NodeID
		c.Eventually(convergeTime, "a leader", func() bool {
			leader = c.Status(third).Leader
			return leader != "" && c.IsLeader(leader)
		})
		c.RequireStableLeader(leader, testenv.Size[time.Duration](15, 50)*electionTimeout, "without the link a-b")
		require.LessOrEqual(t, c.Status(leader).Term, term+2)
		c.Network.Heal()
		c.RequireStableLeader(leader, 5*electionTimeout, "healed")
		c.AwaitEqual()
	})
}

// Scenario P1.
func TestPartiallyConnectedFive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 5, fixture.Options{})
		leader := c.Leader() // C in the scenario; D reaches only B, and E only C
		rest := c.Others(leader)
		a, b, d, e := rest[0], rest[1], rest[2], rest[3]
		term := c.Status(leader).Term
		c.Network.Partition([]raft.NodeID{a, b, leader}, []raft.NodeID{b, d}, []raft.NodeID{leader, e})
		c.RequireStableLeader(leader, testenv.Size[time.Duration](15, 50)*electionTimeout, "partially connected")
		require.Equal(t, term, c.Status(d).Term, "d has not raised the term")
		c.Network.Heal()
		c.RequireStableLeader(leader, 5*electionTimeout, "healed")
		require.Equal(t, term, c.Status(leader).Term)
		c.AwaitEqual()
	})
}

// Scenario P2.
func TestRejoiningNodeDeposesNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		lost := c.Others(leader)[0]
		term := c.Status(leader).Term
		c.Network.Isolate(lost)
		c.RequireStableLeader(leader, testenv.Size[time.Duration](20, 100)*electionTimeout, "without it")
		require.Equal(t, term, c.Status(lost).Term, "its term has not grown")
		require.Contains(t, c.Status(lost).Reason, "pre-vote")
		c.Network.Heal()
		c.RequireStableLeader(leader, 10*electionTimeout, "with it again")
		require.Equal(t, term, c.Status(leader).Term)
		c.AwaitEqual()
	})
}

// Scenario P3.
func TestNodeOfALowTermHelpsToElect(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.Options{})
		c.Network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict { // c takes part only in the bootstrap
			_, isCall := message.(*raft.ForwardRequest)
			_, isAnswer := message.(*raft.ForwardResponse)
			return raft.Verdict{Drop: (from == "c" || to == "c") && !isCall && !isAnswer}
		})
		c.Start(c.IDs...)
		leader := c.LeaderOf("a", "b")
		for c.Status(leader).Term < 6 {
			c.Network.Isolate("a", "b", "c")
			c.Eventually(convergeTime, "the leader's step down", func() bool { return !c.IsLeader(leader) })
			c.Network.Isolate("c")
			leader = c.LeaderOf("a", "b")
		}
		c.Propose(leader, "in a late term")
		require.LessOrEqual(t, c.Status("c").Term, raft.Term(1))

		c.Network.Heal()
		c.Network.Intercept(nil)
		c.Kill(leader)
		survivor := raft.NodeID("a")
		if leader == "a" {
			survivor = "b"
		}
		require.Equal(t, survivor, c.Leader(), "only its log is complete")
		c.AwaitApplied("in a late term")
	})
}

// Scenario P5.
func TestLeaderThatCannotReceive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		a := c.Leader()
		c.Network.Drop("", a, 1)
		pending := c.ProposeLater(t.Context(), a, "open")
		c.Eventually(2*electionTimeout, "its step down", func() bool { return !c.IsLeader(a) })
		fixture.RequireUnknown(t, fixture.Receive(t, pending, "the outcome").Err)
		b := c.LeaderOf(c.Others(a)...)
		c.Propose(b, "goes on")
		c.Network.Heal()
		c.AwaitEqual()
	})
}

// Scenario P5.
func TestLeaderThatCannotSend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		a := c.Leader()
		term := c.Status(a).Term
		c.Network.Drop(a, "", 1)
		pending := c.ProposeLater(t.Context(), a, "open")
		b := c.LeaderOf(c.Others(a)...)
		c.Propose(b, "goes on")
		c.Eventually(2*electionTimeout, "its step down", func() bool { return !c.IsLeader(a) })
		fixture.RequireUnknown(t, fixture.Receive(t, pending, "the outcome").Err)
		c.Eventually(convergeTime, "the new leader's term", func() bool { return c.Status(a).Term > term && c.Status(a).Leader == b })
		c.Network.Heal()
		c.AwaitApplied("goes on")
	})
}

// A short election timeout alone is a valid configuration: heartbeats follow.
func TestShortElectionTimeoutHasShortHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) {
			config.HeartbeatInterval, config.ElectionTimeout = 0, 150*time.Millisecond
		}})
		leader, term := c.Leader(), c.Status(c.Leader()).Term
		time.Sleep(10 * time.Second)
		require.Equal(t, leader, c.Leader())
		require.Equal(t, term, c.Status(leader).Term)
	})
}

// The election timer starts once the storage is open and the node listens, because no heartbeat can arrive
// earlier.
func TestElectionTimerStartsWhenTheNodeListens(t *testing.T) {
	fixture.PlainOnly(t, "a host takes no Storage")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const slowLoad = 10 * time.Second
		config := raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a", "b": "b", "c": "c"})
		config.Storage = raft.NewMemoryStorage()
		fixture.BeginBlank(t, config)
		config.Storage = fixture.SlowStorage{Storage: config.Storage, LoadTakes: slowLoad}
		node, err := raft.NewNode(config, fixture.NewRecorder(), raft.NewMemoryNetwork().Transport("a"))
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
		c := fixture.StartCluster(t, 3, fixture.Options{
			Transport: func(transport raft.Transport) raft.Transport { return pausable{transport, &until} },
			Each: func(id raft.NodeID, config *raft.Config) {
				config.Logger = zap.New(core)
				if id == "c" {
					config.ElectionTimeout = 2 * electionTimeout // it does not lead
				}
			},
		})
		leader := c.Leader()
		require.NotEqual(t, raft.NodeID("c"), leader)
		c.Wake(leader)
		logs.TakeAll()

		thaw := time.Now().Add(10 * electionTimeout)
		until.Store(&thaw)
		c.Node("c").BeginAppend(&raft.AppendEntries{}, func(*raft.AppendResponse, error) { time.Sleep(time.Until(thaw)) })
		time.Sleep(20 * electionTimeout)
		require.Equal(t, leader, c.Leader())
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
			c := fixture.StartCluster(t, 2, fixture.Options{})
			leader := c.Leader()
			term := c.Status(leader).Term
			c.Join("c")
			time.Sleep(3*electionTimeout + offset)
			m := fixture.Member("c")
			m.Role = raft.Voter
			_, err := c.Node(leader).ChangeMembers(fixture.TimeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeAdd, Member: m})
			require.NoError(t, err)
			time.Sleep(3 * electionTimeout)
			require.Equal(t, leader, c.Leader())
			require.Equal(t, term, c.Status(leader).Term)
		})
	}
}
