package raft_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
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

// The methods of a node before, during and after Run, and its status.

// A node whose log has it at another address says so.
func TestANodeAtAnotherAddressThanItsPeersKnow(t *testing.T) {
	t.Parallel()
	const moved = "listen at another address"
	synctest.Test(t, func(t *testing.T) {
		storage := raft.NewMemoryStorage()
		for _, address := range []string{"here", "there"} {
			core, logs := observer.New(zapcore.InfoLevel)
			config := raft.NewConfig("a", address, map[raft.NodeID]string{"a": address})
			config.Storage, config.Logger = storage, zap.New(core)
			node, err := raft.NewNode(config, newRecorder(), raft.NewMemoryNetwork().Transport("a"))
			require.NoError(t, err)
			go node.Run(t.Context())
			synctest.Wait()
			require.NoError(t, node.Stop(t.Context()))
			if address == "here" {
				require.Zero(t, logs.FilterMessage(moved).Len())
				continue
			}
			require.Equal(t, 1, logs.FilterMessage(moved).Len())
			require.Contains(t, logs.FilterMessage(moved).All()[0].ContextMap()["because"], "at here")
		}
	})
}

// Config.Peers is what it was at the first start, and the members have changed since.
func TestPeersThatAreNotTheMembersAreLogged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		storage := raft.NewMemoryStorage()
		core, logs := observer.New(zapcore.InfoLevel)
		for _, peers := range []map[raft.NodeID]string{{"a": "a"}, {"a": "a"}, {"a": "a", "b": "b"}} {
			require.Zero(t, logs.FilterMessage("pass over Peers").Len())
			config := raft.NewConfig("a", "a", peers)
			config.Storage, config.Logger = storage, zap.New(core)
			node, err := raft.NewNode(config, newRecorder(), raft.NewMemoryNetwork().Transport("a"))
			require.NoError(t, err)
			go node.Run(t.Context())
			synctest.Wait()
			require.NoError(t, node.Stop(t.Context()))
		}
		lines := logs.FilterMessage("pass over Peers").All()
		require.Len(t, lines, 1)
		require.Contains(t, lines[0].ContextMap()["because"], "it has [a b], and the members are [a]")
	})
}

// Scenario A3.
func TestPanicInApplyStopsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		armed := true
		var mu sync.Mutex
		c := startCluster(t, 1, clusterOptions{
			machine: recorders(func(command string) error {
				mu.Lock()
				defer mu.Unlock()
				if armed && command == "7" {
					time.Sleep(heartbeat) // the commands behind it get into the log
					panic("seven is too many")
				}
				return nil
			}),
			ended: anyExit,
		})
		node := c.node("a")
		outcomes := make(chan outcome, 10)
		for i := range cap(outcomes) {
			node.ProposeAsync(fmt.Append(nil, i), func(result raft.Result, err error) { outcomes <- outcome{result, err} })
		}
		c.awaitEnd("a")
		require.ErrorContains(t, node.Err(), "seven is too many")
		require.ErrorContains(t, node.Err(), "panicked at entry")
		require.Contains(t, node.Status().Reason, "seven is too many")
		synctest.Wait() // Done comes before Run returns
		require.Equal(t, c.members["a"].err, node.Err())
		require.Len(t, outcomes, cap(outcomes))
		succeeded, unknown := 0, 0
		for range cap(outcomes) {
			switch o := <-outcomes; {
			case o.err == nil:
				succeeded++
			case errors.Is(o.err, raft.ErrNotAccepted): // it was still in the queue
				requireRefused(t, o.err)
			default:
				requireUnknown(t, o.err)
				unknown++
			}
		}
		require.LessOrEqual(t, succeeded, 7)
		require.Positive(t, unknown, "the command that made it panic is in the log")
		_, err := node.Propose(t.Context(), []byte("late"))
		require.ErrorIs(t, err, raft.ErrStopped)
		c.stop("a")

		mu.Lock()
		armed = false
		mu.Unlock()
		c.start("a")
		c.leader()
		c.awaitApplied("0", "1", "2", "3", "4", "5", "6", "7", "8", "9")
	})
}

// call is a call of one public method.
type call struct {
	name string
	call func(ctx context.Context, n *raft.Node) error
}

func propose(ctx context.Context, n *raft.Node) error {
	_, err := n.Propose(ctx, []byte("x"))
	return err
}

// proposeAsync waits for the outcome of a ProposeAsync.
func proposeAsync(ctx context.Context, n *raft.Node) error {
	outcomes := make(chan error, 1)
	n.ProposeAsync([]byte("x"), func(_ raft.Result, err error) { outcomes <- err })
	select {
	case err := <-outcomes:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// waitingCalls calls each method that may block, except Propose and ProposeAsync.
var waitingCalls = []call{
	{"ReadIndex", func(ctx context.Context, n *raft.Node) error {
		_, err := n.ReadIndex(ctx)
		return err
	}},
	{"Read", func(ctx context.Context, n *raft.Node) error {
		_, err := n.Read(ctx, raft.ReadOptions{Level: raft.ReadLocal})
		return err
	}},
	{"Resolve", func(ctx context.Context, n *raft.Node) error {
		_, err := n.Resolve(ctx, 1, 1)
		return err
	}},
	{"TakeSnapshot", func(ctx context.Context, n *raft.Node) error {
		_, err := n.TakeSnapshot(ctx)
		return err
	}},
	{"AddVoter", func(ctx context.Context, n *raft.Node) error { return n.AddVoter(ctx, newMember("x")) }},
	{"AddLearner", func(ctx context.Context, n *raft.Node) error { return n.AddLearner(ctx, newMember("x")) }},
	{"RemoveMember", func(ctx context.Context, n *raft.Node) error { return n.RemoveMember(ctx, "a") }},
	{"ChangeMembers", func(ctx context.Context, n *raft.Node) error {
		m := newMember("x")
		m.Role = raft.Learner
		_, err := n.ChangeMembers(ctx, 0, raft.MemberChange{Kind: raft.ChangeAdd, Member: m})
		return err
	}},
	{"TransferLeadership", func(ctx context.Context, n *raft.Node) error { return n.TransferLeadership(ctx, "") }},
	{"OpenSession", func(ctx context.Context, n *raft.Node) error {
		_, err := n.OpenSession(ctx)
		return err
	}},
	{"ProposeInSession", func(ctx context.Context, n *raft.Node) error {
		_, err := n.ProposeInSession(ctx, raft.SessionPlace{Session: 1, Sequence: 1, FirstAwaited: 1}, []byte("x"))
		return err
	}},
	{"CloseSession", func(ctx context.Context, n *raft.Node) error { return n.CloseSession(ctx, 1) }},
}

// publicCalls calls every public method that may have to wait, and the handlers.
func publicCalls() []call {
	return slices.Concat([]call{{"Propose", propose}, {"ProposeAsync", proposeAsync}}, waitingCalls, handlers)
}

// handlers calls everything that a transport calls.
var handlers = []call{
	{"HandleVote", func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleVote(ctx, &raft.VoteRequest{})
		return err
	}},
	{"HandleHeartbeat", func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleHeartbeat(ctx, &raft.Heartbeat{})
		return err
	}},
	{"HandleSnapshot", func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleSnapshot(ctx, &raft.InstallSnapshot{})
		return err
	}},
	{"HandleTimeoutNow", func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleTimeoutNow(ctx, &raft.TimeoutNow{})
		return err
	}},
	{"HandleForward", func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleForward(ctx, &raft.ForwardRequest{Kind: raft.ForwardReadIndex})
		return err
	}},
	{"HandleAppend", func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleAppend(ctx, &raft.AppendEntries{})
		return err
	}},
	{"BeginAppend", func(ctx context.Context, n *raft.Node) error {
		answers := make(chan error, 2)
		n.BeginAppend(&raft.AppendEntries{}, func(_ *raft.AppendResponse, err error) { answers <- err })
		select {
		case err := <-answers:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}},
}

// Scenario A5.
func TestCallsBeforeRunWaitForIt(t *testing.T) {
	plainOnly(t, "a host calls Run, so nobody has a node before that")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, clusterOptions{})
		m := c.build("a")
		node := m.node

		require.NoError(t, node.Err())
		status := node.Status()
		require.Equal(t, raft.NodeID("a"), status.ID)
		require.Contains(t, status.Reason, "Run has not been called")
		select {
		case <-node.Done():
			require.Fail(t, "Done is closed")
		default:
		}
		leaders := node.WatchLeader(t.Context())
		require.Equal(t, raft.Leadership{}, receive(t, leaders, "the leadership"))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		requireRefused(t, propose(ctx, node))
		for _, call := range publicCalls() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			require.Error(t, call.call(ctx, node), call.name)
			cancel()
		}
		require.Contains(t, node.Status().Reason, "Run has not been called")
		waiting := make(chan error, 2)
		go func() { waiting <- proposeAsync(context.Background(), node) }()
		go func() { waiting <- propose(context.Background(), node) }()
		synctest.Wait()
		require.Empty(t, waiting)

		m.run()
		time.Sleep(convergeTime)
		require.Len(t, waiting, 2)
		// A node that does not lead yet when it takes them refuses them.
		for range 2 {
			if err := <-waiting; err != nil {
				require.ErrorIs(t, err, raft.ErrNotLeader)
			}
		}
		require.True(t, receive(t, leaders, "the new leadership").IsSelf)
	})
}

// Scenario A5.
func TestCallsAfterStopEndAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		node := c.node("a")
		c.propose("a", "x")
		c.stop("a")
		began := time.Now()
		for _, call := range publicCalls() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			require.ErrorIs(t, call.call(ctx, node), raft.ErrStopped, call.name)
			cancel()
		}
		node.ProposeAsync(nil, nil)
		require.NoError(t, node.Stop(t.Context()))
		require.ErrorIs(t, node.Run(t.Context()), raft.ErrAlreadyRun)
		require.NoError(t, node.Err())
		<-node.Done()
		status := node.Status()
		require.Contains(t, status.Reason, "stopped")
		require.Equal(t, raft.Follower, status.Role)
		require.NotZero(t, status.CommitIndex, "what it knew last")
		leaders := node.WatchLeader(t.Context())
		require.Equal(t, raft.Leadership{Term: status.Term}, <-leaders)
		_, open := <-leaders
		require.False(t, open)
		require.Zero(t, time.Since(began))
	})
}

// Scenario A5.
func TestCallsDuringStop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		node := c.node("a")
		c.disk("a").stall() // so that Stop cannot finish
		pending := c.proposeLater(t.Context(), "a", "x")
		persistent := make(chan error, 1)
		go func() { persistent <- node.CloseSession(context.Background(), 5) }()
		time.Sleep(20 * electionTimeout) // it has stepped down, and the call waits for a leader
		require.Empty(t, persistent)
		require.NotEqual(t, raft.Leader, node.Status().Role)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, node.Stop(ctx), context.DeadlineExceeded)
		requireUnknown(t, receive(t, persistent, "the end of what is tried again"))
		require.ErrorIs(t, node.Stop(ctx), context.DeadlineExceeded, "a second Stop waits too")
		requireUnknown(t, receive(t, pending, "the outcome").err)
		began := time.Now()
		for _, call := range publicCalls() {
			require.ErrorIs(t, call.call(t.Context(), node), raft.ErrStopped, call.name)
		}
		require.Contains(t, node.Status().Reason, "stopped")
		require.NoError(t, node.Err())
		require.Zero(t, time.Since(began))
		select {
		case <-node.Done():
			require.Fail(t, "Done is closed before the last goroutine has ended")
		default:
		}

		many := make(chan error, 10)
		for range cap(many) {
			go func() { many <- node.Stop(context.Background()) }()
		}
		synctest.Wait()
		require.Empty(t, many)
		c.disk("a").resume()
		for range cap(many) {
			require.NoError(t, receive(t, many, "the end of Stop"))
		}
		require.NoError(t, node.Err())
	})
}

// Goexit on the applier's goroutine stops the node, like a panic.
//
// Scenario A3.
func TestGoexitInApplyStopsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{
			machine: recorders(func(string) error { runtime.Goexit(); return nil }),
			ended:   anyExit,
		})
		pending := c.proposeLater(context.Background(), "a", "x")
		c.awaitEnd("a")
		require.ErrorContains(t, c.node("a").Err(), "the state machine ended the goroutine")
		requireUnknown(t, receive(t, pending, "the outcome").err)
	})
}

// The status says that a node is starting while it waits for its storage.
func TestStatusOfANodeThatStarts(t *testing.T) {
	plainOnly(t, "a host calls Run, so nobody has a node before that")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, clusterOptions{})
		m := c.build("a")
		c.disk("a").stall()
		m.run()
		synctest.Wait()
		require.Contains(t, m.node.Status().Reason, "starting")
		c.disk("a").resume()
		c.leader()
	})
}

// Scenario A5.
func TestStopBeforeRun(t *testing.T) {
	plainOnly(t, "a host calls Run, so nobody has a node before that")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, clusterOptions{})
		node := c.build("a").node
		waiting := make(chan error, 2)
		go func() { waiting <- propose(context.Background(), node) }()
		go func() { waiting <- proposeAsync(context.Background(), node) }()
		leaders := node.WatchLeader(t.Context())
		synctest.Wait()
		require.NoError(t, node.Stop(t.Context()))
		require.NoError(t, node.Stop(t.Context()))
		for range 2 {
			require.ErrorIs(t, receive(t, waiting, "the outcome"), raft.ErrStopped)
		}
		<-node.Done()
		require.NoError(t, node.Err())
		require.NoError(t, node.Run(t.Context()), "there is nothing left to do")
		require.Zero(t, c.disk("a").writes())
		receive(t, leaders, "the last leadership")
		_, open := <-leaders
		require.False(t, open)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for range 20 {
			require.NoError(t, node.Stop(ended), "it has stopped, whatever the context says")
		}
	})
}

// Scenario A5.
func TestRunTwice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		require.ErrorIs(t, c.node("a").Run(t.Context()), raft.ErrAlreadyRun)
		c.propose("a", "it goes on")
	})
}

// Scenario A5.
func TestEndOfContextStopsCleanly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		node := c.node(leader)
		c.kill(leader)
		<-node.Done()
		require.NoError(t, node.Err())
		require.NoError(t, node.Stop(t.Context()))
	})
}

// Scenario A6.
func TestStartsAndStopsLeaveNothingBehind(t *testing.T) {
	plainOnly(t, "a host calls Run, so nobody has a node before that")
	synctest.Test(t, func(t *testing.T) {
		synctest.Wait()
		before := runtime.NumGoroutine()
		for i := range testenv.Size(40, 200) {
			c := newCluster(t, 1, clusterOptions{ended: anyExit})
			var want error
			switch i % 4 {
			case 1:
				want = errPortInUse
				c.options.transport = func(transport raft.Transport) raft.Transport { return portInUse{transport, 0} }
			case 2:
				want = errDisk
				c.disk("a").loadErr = errDisk
			case 3:
				want = errDisk
				c.disk("a").failNext(1)
			}
			node := c.build("a").node
			waiting := make(chan error, 1)
			go func() { waiting <- propose(context.Background(), node) }()
			leaders := node.WatchLeader(t.Context())
			c.members["a"].run()
			if want == nil {
				c.leader()
				c.propose("a", "work")
				<-waiting
			} else {
				<-node.Done()
				require.ErrorIs(t, node.Err(), want)
				require.ErrorIs(t, receive(t, waiting, "the outcome"), raft.ErrStopped)
				require.Contains(t, node.Status().Reason, want.Error())
			}
			c.stop("a")
			for range leaders { // ends
			}
		}
		synctest.Wait()
		require.LessOrEqual(t, runtime.NumGoroutine(), before+5) // other tests of the process may have some
	})
}

// Scenario A7.
func TestSlowListenerSeesTheLatestLeadership(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		slow := c.node("a").WatchLeader(t.Context())
		never := c.node("a").WatchLeader(t.Context()) // never read until the end
		require.NotEmpty(t, receive(t, slow, "the present leadership").Leader, "primed")
		term := c.status("a").Term
		elections := testenv.Size(10, 100)
		for range elections {
			leader := c.leader()
			c.network.Isolate(leader)
			c.leaderOf(c.others(leader)...)
			c.network.Heal()
		}
		leader := c.leader()
		require.GreaterOrEqual(t, c.status("a").Term, term+raft.Term(elections))
		want := raft.Leadership{Term: c.status("a").Term, Leader: leader, Address: c.addresses()[leader], IsSelf: leader == "a"}
		require.Equal(t, want, receive(t, slow, "the latest leadership"))
		require.Empty(t, slow)

		c.stop("a")
		for range 2 {
			last := receive(t, never, "the last leadership")
			require.Empty(t, last.Leader, "a stopped node knows no leader")
			never = slow
		}
		_, open := <-slow
		require.False(t, open)
	})
}

// Scenario A7.
func TestWatchingEndsWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		ctx, cancel := context.WithCancel(t.Context())
		leaders := c.node("a").WatchLeader(ctx)
		require.True(t, (<-leaders).IsSelf)
		cancel()
		_, open := <-leaders
		require.False(t, open)

		done, cancel := context.WithCancel(t.Context())
		cancel()
		leaders = c.node("a").WatchLeader(done)
		for range leaders { // primed, perhaps, then closed
		}
	})
}
