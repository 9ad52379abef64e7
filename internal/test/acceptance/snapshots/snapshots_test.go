package snapshots_test

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// How snapshots are taken, and what goes wrong in state machines and on disks meanwhile.

// TakeSnapshot covers all that was applied when it was called, and compacts.
func TestTakeSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) { config.TrailingEntries = 3 }})
		leader := c.Leader()
		c.ProposeMany(leader, 0, 20)
		c.Eventually(convergeTime, "all acknowledged", func() bool { // unacknowledged entries are retained
			s := c.Status(leader)
			return !slices.ContainsFunc(s.Peers, func(p raft.PeerStatus) bool { return p.Match < s.LastIndex })
		})
		for _, id := range c.IDs {
			applied := c.Status(id).AppliedIndex
			index, err := c.Node(id).TakeSnapshot(t.Context())
			require.NoError(t, err)
			require.GreaterOrEqual(t, index, applied)
			again, err := c.Node(id).TakeSnapshot(t.Context())
			require.NoError(t, err)
			require.Equal(t, index, again, "nothing was applied since")
			require.Equal(t, index, c.Status(id).SnapshotIndex)
			require.Equal(t, index-2, c.Status(id).FirstIndex)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := c.Node(leader).TakeSnapshot(ended)
		require.ErrorIs(t, err, context.Canceled)
		node := c.Node(leader)
		c.Stop(leader)
		_, err = node.TakeSnapshot(t.Context())
		require.ErrorIs(t, err, raft.ErrStopped)
	})
}

// A view is closed also if its node stops before it is written.
func TestViewIsClosedIfTheNodeStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &slowToCapture{asked: make(chan struct{}), release: make(chan struct{})}
		c := fixture.StartCluster(t, 1, fixture.Options{Machine: func(raft.NodeID) raft.StateMachine { return s }})
		go c.Node("a").TakeSnapshot(t.Context())
		<-s.asked
		stopped := make(chan error, 1)
		go func() { stopped <- c.Node("a").Stop(t.Context()) }()
		synctest.Wait() // it waits for the state machine
		close(s.release)
		require.NoError(t, <-stopped)
		require.True(t, s.closed.Load())
	})
}

// slowToCapture is a state machine that takes its time to capture a view.
type slowToCapture struct {
	fixture.Recorder
	asked, release chan struct{}
	closed         atomic.Bool
}

func (s *slowToCapture) CaptureSnapshot() (raft.SnapshotView, error) {
	close(s.asked)
	<-s.release
	return s, nil
}

func (s *slowToCapture) RestoreFrom(context.Context, io.Reader) error   { return nil }
func (s *slowToCapture) WriteTo(ctx context.Context, _ io.Writer) error { return ctx.Err() }
func (s *slowToCapture) Close() error {
	s.closed.Store(true)
	return nil
}

// F7: writing or copying a snapshot takes seconds while clients write. No heartbeat is missed and no leader is
// deposed. Clients wait only if the state machine blocks.
//
// Scenario F7.
func TestTakingASnapshotDelaysNoHeartbeat(t *testing.T) {
	takes := testenv.Size(3*time.Second, 10*time.Second)
	fixture.CheckInvariants(t, false)
	for name, test := range map[string]struct {
		machine func() raft.StateMachine
		waits   bool // whether the clients wait
	}{
		"streamed": {machine: func() raft.StateMachine {
			v := new(fixture.Streamer)
			v.Writing = func(ctx context.Context, w io.Writer, state []byte) error {
				if err := fixture.Sleep(ctx, takes); err != nil {
					return err
				}
				_, err := w.Write(state)
				return err
			}
			return v
		}},
		"copied": {waits: true, machine: func() raft.StateMachine {
			s := new(hookedRecorder)
			s.snapshot = func() ([]byte, error) {
				time.Sleep(takes)
				return s.Recorder.Snapshot()
			}
			return s
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, fixture.Options{Machine: func(raft.NodeID) raft.StateMachine { return test.machine() }})
				c.Network.Delay("", "", time.Millisecond, 2*time.Millisecond)
				for _, id := range c.IDs {
					c.Disk(id).Slow(time.Millisecond)
				}
				leader := c.Leader()
				term := c.Status(leader).Term
				gaps := heartbeatGaps(c, leader)
				normal := runClients(c, leader, 8, takes)
				taken := make(chan error, 3)
				for _, id := range c.IDs {
					go func() {
						_, err := c.Node(id).TakeSnapshot(t.Context())
						taken <- err
					}()
				}
				meanwhile := runClients(c, leader, 8, takes-time.Second)
				require.Empty(t, taken, "it is not over yet")
				for range c.IDs {
					require.NoError(t, <-taken)
				}
				require.Equal(t, term, c.Status(leader).Term)
				require.Less(t, gaps(), heartbeat+heartbeat/2, "the longest time without a heartbeat")
				if !test.waits {
					require.Greater(t, len(meanwhile), 100*int(takes/time.Second))
					require.Less(t, p99(meanwhile), 10*p99(normal))
				}
				c.AwaitEqual()
			})
		})
	}
}

// heartbeatGaps watches the heartbeats of a leader. The returned function reports the longest interval between two
// heartbeats to one follower.
func heartbeatGaps(c *fixture.Cluster, leader raft.NodeID) func() time.Duration {
	var longest atomic.Int64
	last := map[raft.NodeID]*atomic.Int64{}
	began := time.Now()
	for _, id := range c.Others(leader) {
		last[id] = new(atomic.Int64)
	}
	c.Network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
		if _, ok := message.(*raft.Heartbeat); ok && from == leader {
			now := int64(time.Since(began))
			gap := now - last[to].Swap(now)
			for was := longest.Load(); gap > was && !longest.CompareAndSwap(was, gap); was = longest.Load() {
			}
		}
		return raft.Verdict{}
	})
	return func() time.Duration { return time.Duration(longest.Load()) }
}

// runClients has clients propose one command after the other for a time, and returns how long
// each took.
func runClients(c *fixture.Cluster, leader raft.NodeID, clients int, period time.Duration) []time.Duration {
	ctx, cancel := context.WithTimeout(context.Background(), period)
	defer cancel()
	took := make(chan []time.Duration, clients)
	node := c.Node(leader)
	for range clients {
		go func() {
			var all []time.Duration
			for ctx.Err() == nil {
				began := time.Now()
				if _, err := node.Propose(ctx, []byte("x")); err == nil {
					all = append(all, time.Since(began))
				}
				_ = fixture.Sleep(ctx, 20*time.Millisecond)
			}
			took <- all
		}()
	}
	var all []time.Duration
	for range clients {
		all = append(all, <-took...)
	}
	return all
}

func p99(took []time.Duration) time.Duration {
	slices.Sort(took)
	return took[len(took)*99/100]
}

// Any failure to capture or write a view costs only that snapshot. The state machine is unchanged, and the next
// snapshot succeeds.
func TestSnapshotThatFailsStopsNothing(t *testing.T) {
	t.Parallel()
	none := func(raft.SnapshotView) raft.SnapshotView { return nil }
	for name, failure := range map[string]struct {
		spoil func(*fixture.Streamer)
		says  string
	}{
		"no capture": {func(v *fixture.Streamer) { v.Capturing = func() error { return fixture.ErrMachine } }, fixture.ErrMachine.Error()},
		"no view":    {func(v *fixture.Streamer) { v.Replaced = none }, "neither a view of its state nor an error"},
		"write fails": {func(v *fixture.Streamer) {
			v.Writing = func(context.Context, io.Writer, []byte) error { return fixture.ErrMachine }
		}, fixture.ErrMachine.Error()},
		"write panics": {func(v *fixture.Streamer) {
			v.Writing = func(context.Context, io.Writer, []byte) error { panic("a slip of the pen") }
		}, "the view of the state machine panicked: a slip of the pen"},
		"write panics in the middle": {func(v *fixture.Streamer) {
			v.Writing = func(_ context.Context, w io.Writer, state []byte) error {
				_, err := w.Write(state)
				panic(fmt.Sprint("a slip of the pen: ", err))
			}
		}, "the view of the state machine panicked: a slip of the pen: <nil>"},
		"write ends its goroutine": {func(v *fixture.Streamer) {
			v.Writing = func(context.Context, io.Writer, []byte) error { runtime.Goexit(); return nil }
		}, "ended the goroutine"},
		"close fails":  {func(v *fixture.Streamer) { v.Closing = func() error { return fixture.ErrMachine } }, fixture.ErrMachine.Error()},
		"close panics": {func(v *fixture.Streamer) { v.Closing = func() error { panic("the door is stuck") } }, "panicked: the door is stuck"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 1, fixture.Options{Machine: fixture.Streamers})
				v := c.Streamer("a")
				c.ProposeMany("a", 0, 3)
				failure.spoil(v)
				_, err := c.Node("a").TakeSnapshot(t.Context())
				require.ErrorContains(t, err, "raft: node a could not take a snapshot: ")
				require.ErrorContains(t, err, failure.says)
				require.Contains(t, c.Status("a").Reason, "no snapshot could be taken: ")
				require.Zero(t, c.Status("a").SnapshotIndex)
				require.Zero(t, v.Open.Load(), "views that are open")

				v.Capturing, v.Replaced, v.Writing, v.Closing = nil, nil, nil, nil
				index, err := c.Node("a").TakeSnapshot(t.Context())
				require.NoError(t, err, "nothing is left of the failure")
				require.Equal(t, c.Status("a").AppliedIndex, index)
				require.Empty(t, c.Status("a").Reason)
				require.Zero(t, v.Open.Load())
				c.ProposeMany("a", 3, 3)
				c.Stop("a")
				c.Start("a")
				c.Leader()
				require.Len(t, c.Applied("a"), 6)
				require.Equal(t, 1, c.RestoreCount("a"))
			})
		})
	}
}

// hookedRecorder is a recorder with hooks that replace Snapshot and Restore.
type hookedRecorder struct {
	fixture.Recorder
	snapshot func() ([]byte, error)
	restore  func([]byte) error
}

func (s *hookedRecorder) Snapshot() ([]byte, error) {
	if s.snapshot != nil {
		return s.snapshot()
	}
	return s.Recorder.Snapshot()
}

func (s *hookedRecorder) Restore(state []byte) error {
	if s.restore != nil {
		return s.restore(state)
	}
	return s.Recorder.Restore(state)
}

// After a panic or a failed restore the state is unknown. The node stops with that cause, and waiting callers get
// it.
//
// Scenario A3.
func TestPanicForASnapshotStopsTheNode(t *testing.T) {
	t.Parallel()
	oops := func() { panic("oops") }
	for name, test := range map[string]struct {
		machine func() raft.StateMachine
		says    string
	}{
		"Snapshot panics": {func() raft.StateMachine {
			return &hookedRecorder{snapshot: func() ([]byte, error) { oops(); return nil, nil }}
		}, "state machine panicked while it was asked for a snapshot of entry 5: oops"},
		"Snapshot ends": {func() raft.StateMachine {
			return &hookedRecorder{snapshot: func() ([]byte, error) { runtime.Goexit(); return nil, nil }}
		}, "the state machine ended the goroutine that it was called from"},
		"CaptureSnapshot panics": {func() raft.StateMachine { return &fixture.Streamer{Capturing: func() error { oops(); return nil }} },
			"state machine panicked while it was asked for a snapshot of entry 5: oops"},
		"CaptureSnapshot ends": {func() raft.StateMachine {
			return &fixture.Streamer{Capturing: func() error { runtime.Goexit(); return nil }}
		},
			"the state machine ended the goroutine that it was called from"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 1, fixture.Options{Machine: func(raft.NodeID) raft.StateMachine { return test.machine() }, Ended: fixture.AnyExit})
				c.ProposeMany("a", 0, 3)
				node := c.Node("a")
				_, err := node.TakeSnapshot(t.Context())
				require.ErrorIs(t, err, raft.ErrStopped)
				require.ErrorContains(t, err, test.says)
				<-node.Done()
				require.ErrorContains(t, node.Err(), test.says)
				fixture.RequireUnknownOrRefused(t, fixture.Propose(t.Context(), node))
			})
		})
	}
	for name, test := range map[string]struct {
		machine func() raft.StateMachine
		says    string
	}{
		"Restore fails": {func() raft.StateMachine {
			return &hookedRecorder{restore: func([]byte) error { return fixture.ErrMachine }}
		},
			"state machine could not restore the snapshot of entry 5: the state machine failed"},
		"Restore panics": {func() raft.StateMachine { return &hookedRecorder{restore: func([]byte) error { oops(); return nil }} },
			"state machine panicked while it restored the snapshot of entry 5: oops"},
		"Restore ends": {func() raft.StateMachine {
			return &hookedRecorder{restore: func([]byte) error { runtime.Goexit(); return nil }}
		}, "the state machine ended the goroutine that it was called from"},
		"RestoreFrom fails": {func() raft.StateMachine {
			return &fixture.Streamer{Restoring: func(context.Context) error { return fixture.ErrMachine }}
		}, "state machine could not restore the snapshot of entry 5: the state machine failed"},
		"RestoreFrom panics": {func() raft.StateMachine {
			return &fixture.Streamer{Restoring: func(context.Context) error { oops(); return nil }}
		}, "state machine panicked while it restored the snapshot of entry 5: oops"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				next := func() raft.StateMachine { return fixture.NewRecorder() }
				c := fixture.StartCluster(t, 1, fixture.Options{Machine: func(raft.NodeID) raft.StateMachine { return next() }, Ended: fixture.AnyExit})
				c.ProposeMany("a", 0, 3)
				_, err := c.Node("a").TakeSnapshot(t.Context())
				require.NoError(t, err)
				c.Stop("a")
				next = test.machine
				c.Start("a")
				node := c.Node("a")
				<-node.Done()
				require.ErrorContains(t, node.Err(), test.says)
				c.Stop("a")
				next = func() raft.StateMachine { return fixture.NewRecorder() }
				c.Start("a")
				c.Leader()
				require.Len(t, c.Applied("a"), 3, "the snapshot is as it was")
			})
		})
	}
}

// A restore may wait for an open view, as it must if it replaces a database. The node cancels the view, because
// the restored snapshot supersedes it. A backup has to be retried.
func TestRestoreCancelsAnOpenView(t *testing.T) {
	t.Parallel()
	for _, isBackup := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) { restoreDuringView(t, isBackup) })
	}
}

func restoreDuringView(t *testing.T, isBackup bool) {
	c := fixture.StartCluster(t, 3, fixture.Options{Machine: fixture.Streamers, Configure: func(config *raft.Config) { config.TrailingEntries = 1 }})
	leader := c.Leader()
	away := c.Others(leader)[0]
	v := c.Streamer(away)
	v.Writing = func(ctx context.Context, _ io.Writer, _ []byte) error {
		<-ctx.Done()
		return ctx.Err()
	}
	v.Restoring = func(ctx context.Context) error {
		for v.Open.Load() > 0 {
			if err := fixture.Sleep(ctx, heartbeat); err != nil {
				return err
			}
		}
		return nil
	}
	c.ProposeMany(leader, 0, 3)
	taken, node := make(chan fixture.Outcome, 1), c.Node(away)
	go func() {
		take := node.TakeSnapshot
		if isBackup {
			take = func(ctx context.Context) (raft.Index, error) { return node.Backup(ctx, io.Discard) }
		}
		index, err := take(t.Context())
		taken <- fixture.Outcome{Result: raft.Result{Index: index}, Err: err}
	}()
	c.Eventually(convergeTime, "a view to be written", func() bool { return v.Open.Load() > 0 })
	c.Network.Isolate(away)
	time.Sleep(2 * electionTimeout) // nothing is kept for it any more
	c.ProposeMany(leader, 3, 50)
	covered, err := c.Node(leader).TakeSnapshot(t.Context())
	require.NoError(t, err)
	c.Network.Heal()
	require.Len(t, c.AwaitEqual(), 53)
	if o := fixture.Receive(t, taken, "an outcome"); isBackup {
		require.ErrorContains(t, o.Err, "try again")
	} else {
		require.Equal(t, fixture.Outcome{Result: raft.Result{Index: covered}, Err: nil}, o, "the snapshot that came instead counts")
	}
	require.Empty(t, c.Status(away).Reason)
}

// The applier answers a command before it notifies the event loop.
func TestSnapshotCoversACommandThatWasJustAnswered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := fixture.StartFilled(t, 1, fixture.Options{}).Node("a")
		_, err := node.TakeSnapshot(t.Context())
		require.NoError(t, err)
		answered := make(chan raft.Index)
		node.ProposeAsync([]byte("x"), func(result raft.Result, _ error) {
			answered <- result.Index
			time.Sleep(heartbeat)
		})
		command := <-answered
		covered, err := node.TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.Equal(t, command, covered)
	})
}
