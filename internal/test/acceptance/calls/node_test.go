package calls_test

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

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// The methods of a node before, during and after Run, and its status.

// Scenario A3.
func TestPanicInApplyStopsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		armed := true
		var mu sync.Mutex
		c := fixture.StartCluster(t, 1, fixture.Options{
			Machine: fixture.Recorders(func(command string) error {
				mu.Lock()
				defer mu.Unlock()
				if armed && command == "7" {
					time.Sleep(heartbeat) // the commands behind it get into the log
					panic("seven is too many")
				}
				return nil
			}),
			Ended: fixture.AnyExit,
		})
		node := c.Node("a")
		outcomes := make(chan fixture.Outcome, 10)
		for i := range cap(outcomes) {
			node.ProposeAsync(fmt.Append(nil, i), func(result raft.Result, err error) { outcomes <- fixture.Outcome{Result: result, Err: err} })
		}
		c.AwaitEnd("a")
		require.ErrorContains(t, node.Err(), "seven is too many")
		require.ErrorContains(t, node.Err(), "panicked at entry")
		require.Contains(t, node.Status().Reason, "seven is too many")
		synctest.Wait() // Done comes before Run returns
		require.Equal(t, c.Members["a"].Err, node.Err())
		require.Len(t, outcomes, cap(outcomes))
		succeeded, unknown := 0, 0
		for range cap(outcomes) {
			switch o := <-outcomes; {
			case o.Err == nil:
				succeeded++
			case errors.Is(o.Err, raft.ErrNotAccepted): // it was still in the queue
				fixture.RequireRefused(t, o.Err)
			default:
				fixture.RequireUnknown(t, o.Err)
				unknown++
			}
		}
		require.LessOrEqual(t, succeeded, 7)
		require.Positive(t, unknown, "the command that made it panic is in the log")
		_, err := node.Propose(t.Context(), []byte("late"))
		require.ErrorIs(t, err, raft.ErrStopped)
		c.Stop("a")

		mu.Lock()
		armed = false
		mu.Unlock()
		c.Start("a")
		c.Leader()
		c.AwaitApplied("0", "1", "2", "3", "4", "5", "6", "7", "8", "9")
	})
}

// publicCalls calls every public method that may have to wait, and the handlers.
func publicCalls() []fixture.Call {
	return slices.Concat([]fixture.Call{{Name: "Execute", Call: fixture.Execute}, {Name: "Propose", Call: fixture.Propose}, {Name: "ProposeAsync", Call: fixture.ProposeAsync}}, fixture.WaitingCalls, handlers)
}

// handlers calls everything that a transport calls.
var handlers = []fixture.Call{
	{Name: "HandleVote", Call: func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleVote(ctx, &raft.VoteRequest{})
		return err
	}},
	{Name: "HandleHeartbeat", Call: func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleHeartbeat(ctx, &raft.Heartbeat{})
		return err
	}},
	{Name: "HandleSnapshot", Call: func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleSnapshot(ctx, &raft.InstallSnapshot{})
		return err
	}},
	{Name: "HandleTimeoutNow", Call: func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleTimeoutNow(ctx, &raft.TimeoutNow{})
		return err
	}},
	{Name: "HandleForward", Call: func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleForward(ctx, &raft.ForwardRequest{Kind: raft.ForwardReadIndex})
		return err
	}},
	{Name: "HandleAppend", Call: func(ctx context.Context, n *raft.Node) error {
		_, err := n.HandleAppend(ctx, &raft.AppendEntries{})
		return err
	}},
	{Name: "BeginAppend", Call: func(ctx context.Context, n *raft.Node) error {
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
	fixture.PlainOnly(t, "a host calls Run, so nobody has a node before that")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 1, fixture.Options{})
		m := c.Build("a")
		node := m.Node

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
		require.Equal(t, raft.Leadership{}, fixture.Receive(t, leaders, "the leadership"))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		fixture.RequireRefused(t, fixture.Propose(ctx, node))
		for _, call := range publicCalls() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			require.Error(t, call.Call(ctx, node), call.Name)
			cancel()
		}
		require.Contains(t, node.Status().Reason, "Run has not been called")
		waiting := make(chan error, 2)
		go func() { waiting <- fixture.ProposeAsync(context.Background(), node) }()
		go func() { waiting <- fixture.Propose(context.Background(), node) }()
		synctest.Wait()
		require.Empty(t, waiting)

		m.Run()
		time.Sleep(convergeTime)
		require.Len(t, waiting, 2)
		// A node that does not lead yet when it takes them refuses them.
		for range 2 {
			if err := <-waiting; err != nil {
				require.ErrorIs(t, err, raft.ErrNotLeader)
			}
		}
		require.True(t, fixture.Receive(t, leaders, "the new leadership").IsSelf)
	})
}

// Scenario A5.
func TestCallsAfterStopEndAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{})
		node := c.Node("a")
		c.Propose("a", "x")
		c.Stop("a")
		began := time.Now()
		for _, call := range publicCalls() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			require.ErrorIs(t, call.Call(ctx, node), raft.ErrStopped, call.Name)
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
		c := fixture.StartCluster(t, 1, fixture.Options{})
		node := c.Node("a")
		c.Disk("a").Stall() // so that Stop cannot finish
		pending := c.ProposeLater(t.Context(), "a", "x")
		persistent := make(chan error, 1)
		go func() { persistent <- node.CloseSession(context.Background(), 5) }()
		time.Sleep(20 * electionTimeout) // it has stepped down, and the call waits for a leader
		require.Empty(t, persistent)
		require.NotEqual(t, raft.Leader, node.Status().Role)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, node.Stop(ctx), context.DeadlineExceeded)
		fixture.RequireUnknown(t, fixture.Receive(t, persistent, "the end of what is tried again"))
		require.ErrorIs(t, node.Stop(ctx), context.DeadlineExceeded, "a second Stop waits too")
		fixture.RequireUnknown(t, fixture.Receive(t, pending, "the outcome").Err)
		began := time.Now()
		for _, call := range publicCalls() {
			require.ErrorIs(t, call.Call(t.Context(), node), raft.ErrStopped, call.Name)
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
		c.Disk("a").Resume()
		for range cap(many) {
			require.NoError(t, fixture.Receive(t, many, "the end of Stop"))
		}
		require.NoError(t, node.Err())
	})
}

// Scenario A5.
func TestStopBeforeRun(t *testing.T) {
	fixture.PlainOnly(t, "a host calls Run, so nobody has a node before that")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 1, fixture.Options{})
		node := c.Build("a").Node
		waiting := make(chan error, 2)
		go func() { waiting <- fixture.Propose(context.Background(), node) }()
		go func() { waiting <- fixture.ProposeAsync(context.Background(), node) }()
		leaders := node.WatchLeader(t.Context())
		synctest.Wait()
		require.NoError(t, node.Stop(t.Context()))
		require.NoError(t, node.Stop(t.Context()))
		for range 2 {
			require.ErrorIs(t, fixture.Receive(t, waiting, "the outcome"), raft.ErrStopped)
		}
		<-node.Done()
		require.NoError(t, node.Err())
		require.NoError(t, node.Run(t.Context()), "there is nothing left to do")
		require.Zero(t, c.Disk("a").Writes())
		fixture.Receive(t, leaders, "the last leadership")
		_, open := <-leaders
		require.False(t, open)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for range 20 {
			require.NoError(t, node.Stop(ended), "it has stopped, whatever the context says")
		}
	})
}

// Scenario A6.
func TestStartsAndStopsLeaveNothingBehind(t *testing.T) {
	fixture.PlainOnly(t, "a host calls Run, so nobody has a node before that")
	synctest.Test(t, func(t *testing.T) {
		synctest.Wait()
		before := runtime.NumGoroutine()
		for i := range testenv.Size(40, 200) {
			c := fixture.NewCluster(t, 1, fixture.Options{Ended: fixture.AnyExit})
			var want error
			switch i % 4 {
			case 1:
				want = errPortInUse
				c.Options.Transport = func(transport raft.Transport) raft.Transport { return portInUse{transport, 0} }
			case 2:
				want = fixture.ErrDisk
				c.Disk("a").LoadErr = fixture.ErrDisk
			case 3:
				want = fixture.ErrDisk
				c.Disk("a").FailNext(1)
			}
			node := c.Build("a").Node
			waiting := make(chan error, 1)
			go func() { waiting <- fixture.Propose(context.Background(), node) }()
			leaders := node.WatchLeader(t.Context())
			c.Members["a"].Run()
			if want == nil {
				c.Leader()
				c.Propose("a", "work")
				<-waiting
			} else {
				<-node.Done()
				require.ErrorIs(t, node.Err(), want)
				require.ErrorIs(t, fixture.Receive(t, waiting, "the outcome"), raft.ErrStopped)
				require.Contains(t, node.Status().Reason, want.Error())
			}
			c.Stop("a")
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
		c := fixture.StartCluster(t, 3, fixture.Options{})
		slow := c.Node("a").WatchLeader(t.Context())
		never := c.Node("a").WatchLeader(t.Context()) // never read until the end
		require.NotEmpty(t, fixture.Receive(t, slow, "the present leadership").Leader, "primed")
		term := c.Status("a").Term
		elections := testenv.Size(10, 100)
		for range elections {
			leader := c.Leader()
			c.Network.Isolate(leader)
			c.LeaderOf(c.Others(leader)...)
			c.Network.Heal()
		}
		leader := c.Leader()
		require.GreaterOrEqual(t, c.Status("a").Term, term+raft.Term(elections))
		want := raft.Leadership{Term: c.Status("a").Term, Leader: leader, Address: c.Addresses()[leader], IsSelf: leader == "a"}
		require.Equal(t, want, fixture.Receive(t, slow, "the latest leadership"))
		require.Empty(t, slow)

		c.Stop("a")
		for range 2 {
			last := fixture.Receive(t, never, "the last leadership")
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
		c := fixture.StartCluster(t, 1, fixture.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		leaders := c.Node("a").WatchLeader(ctx)
		require.True(t, (<-leaders).IsSelf)
		cancel()
		_, open := <-leaders
		require.False(t, open)

		done, cancel := context.WithCancel(t.Context())
		cancel()
		leaders = c.Node("a").WatchLeader(done)
		for range leaders { // primed, perhaps, then closed
		}
	})
}
