package calls_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Callbacks of ProposeAsync are called once, block no other call, and are not retained.

// goroutine returns the id of the calling goroutine.
func goroutine() string {
	stack := make([]byte, 64)
	return strings.Fields(string(stack[:runtime.Stack(stack, false)]))[1]
}

// callbackCases are the faults that hit a node before or after many proposals.
var callbackCases = map[string]struct {
	success bool // whether all proposals succeed
	before  func(c *fixture.Cluster, leader raft.NodeID) raft.NodeID
	after   func(c *fixture.Cluster, leader raft.NodeID)
}{
	"all is well":     {success: true},
	"not the leader":  {before: func(c *fixture.Cluster, leader raft.NodeID) raft.NodeID { return c.Others(leader)[0] }},
	"leadership lost": {before: func(c *fixture.Cluster, leader raft.NodeID) raft.NodeID { c.Network.Isolate(leader); return leader }},
	"stop":            {after: func(c *fixture.Cluster, leader raft.NodeID) { c.Stop(leader) }},
	"kill":            {after: func(c *fixture.Cluster, leader raft.NodeID) { c.Kill(leader) }},
	"storage fails":   {before: func(c *fixture.Cluster, leader raft.NodeID) raft.NodeID { c.Disk(leader).FailNext(1); return leader }},
	"stopped before": {before: func(c *fixture.Cluster, leader raft.NodeID) raft.NodeID {
		go c.Node(leader).Stop(context.Background())
		time.Sleep(time.Second)
		return leader
	}},
	"quorum and disks": {before: func(c *fixture.Cluster, leader raft.NodeID) raft.NodeID { c.Disk(leader).Stall(); return leader },
		after: func(c *fixture.Cluster, leader raft.NodeID) { c.Disk(leader).Lose() }},
}

func TestProposeAsyncCallsBackExactlyOnce(t *testing.T) {
	t.Parallel()
	for name, s := range callbackCases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, fixture.Options{
					Configure: func(config *raft.Config) { config.MaxCommandBytes = 100 },
					Ended:     fixture.AnyExit,
				})
				leader := c.Leader()
				id := leader
				if s.before != nil {
					id = s.before(c, leader)
				}
				node := c.Node(id)
				commands := testenv.Size(40, 300)
				var mu sync.Mutex
				calls := make([]int, 2*commands+1)
				var successes []raft.Index
				proposer := goroutine()
				done := func(i int, then func()) func(raft.Result, error) {
					return func(result raft.Result, err error) {
						mu.Lock()
						defer mu.Unlock()
						calls[i]++
						if goroutine() == proposer {
							t.Error("called from inside ProposeAsync")
						}
						if err == nil {
							successes = append(successes, result.Index)
						} else if errors.Is(err, raft.ErrNotAccepted) == errors.Is(err, raft.ErrOutcomeUnknown) {
							t.Errorf("of both classes, or none: %v", err)
						}
						if then != nil {
							then()
						}
					}
				}
				for i := range commands {
					node.ProposeAsync(fmt.Append(nil, i), done(i, func() {
						node.ProposeAsync(fmt.Append(nil, commands+i), done(commands+i, nil))
					}))
				}
				node.ProposeAsync(make([]byte, 101), done(2*commands, nil))
				if s.after != nil {
					s.after(c, leader)
				}
				time.Sleep(convergeTime)
				mu.Lock()
				defer mu.Unlock()
				for i, n := range calls {
					require.Equal(t, 1, n, "calls for proposal %d", i)
				}
				require.True(t, slices.IsSorted(successes), "successes in the order of the log")
				if s.success {
					require.Len(t, successes, 2*commands)
				}
			})
		})
	}
}

// A caller that ignores errors and proposes hundreds of thousands of times is slowed to the pace of its callbacks,
// some of which block although they should not. At most about 16,384 callbacks are pending, and Stop waits for no
// more than those.
//
// Scenario A11.
func TestCallbacksOfTheRefusedAreBounded(t *testing.T) {
	t.Parallel()
	proposals := testenv.Size[int64](35_000, 300_000)
	for _, stopped := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.NewCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) {
				config.MaxCommandBytes, config.MaxPendingBytes = 100, 10_000
			}})
			c.Start("a") // no leader, ever
			node := c.Node("a")
			if stopped {
				require.NoError(t, node.Stop(t.Context()))
			}
			var called atomic.Int64
			var ended sync.WaitGroup
			most, began := int64(0), time.Now()
			for i := range proposals {
				ended.Add(1)
				node.ProposeAsync(nil, func(_ raft.Result, err error) {
					defer ended.Done()
					fixture.RequireRefused(t, err)
					if called.Add(1)%10_000 == 0 {
						time.Sleep(time.Second)
					}
				})
				most = max(most, i-called.Load())
			}
			require.LessOrEqual(t, most, int64(20_000))
			require.True(t, stopped || most > 10_000, most)
			require.LessOrEqual(t, time.Since(began), time.Duration(proposals/10_000+1)*time.Second, "as slow as the callbacks, no slower")
			began = time.Now()
			require.NoError(t, node.Stop(t.Context()))
			require.Less(t, time.Since(began), 5*time.Second)
			ended.Wait()
			require.Equal(t, proposals, called.Load())
			synctest.Wait()
			began = time.Now()
			node.ProposeAsync(nil, nil)
			require.Zero(t, time.Since(began), "nothing waits any more")
		})
	}
}

// All callbacks may propose again at once, which slows down neither them nor Stop.
func TestCallbacksThatProposeAreNotSlowedDown(t *testing.T) {
	t.Parallel()
	outstanding := testenv.Size(17_000, 40_000) // more than may wait without slowing down others
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		node := c.Node(leader)
		for _, id := range c.Others(leader) {
			c.Disk(id).Stall()
		}
		var calls atomic.Int64
		again := func(_ raft.Result, err error) {
			fixture.RequireRefused(t, err)
			if calls.Add(1)%3 > 0 {
				node.ProposeAsync([]byte("once more"), func(_ raft.Result, err error) {
					fixture.RequireRefused(t, err)
					calls.Add(1)
					node.ProposeAsync([]byte("and once more"), nil)
				})
			}
		}
		unknown := func(_ raft.Result, err error) {
			fixture.RequireUnknown(t, err)
			node.ProposeAsync([]byte("again"), again)
		}
		for range outstanding {
			node.ProposeAsync([]byte("x"), unknown)
		}
		synctest.Wait() // all are in the log
		require.Zero(t, calls.Load())
		began := time.Now()
		require.NoError(t, node.Stop(t.Context()))
		require.Less(t, time.Since(began), 5*time.Second)
		synctest.Wait()
		require.Greater(t, calls.Load(), int64(outstanding))
		for _, id := range c.Others(leader) {
			c.Disk(id).Resume()
		}
	})
}

// Callbacks on the state machine's goroutine are not slowed down either, because nothing could be applied
// meanwhile.
func TestCallbacksOfSuccessesAreNotSlowedDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		node := c.Node(c.Leader())
		release, ended := make(chan bool), make(chan bool)
		defer close(release)
		tooLarge := make([]byte, 1<<20+1)
		for range 16_400 {
			node.ProposeAsync(tooLarge, func(raft.Result, error) { <-release })
		}
		left := 500
		var next func(raft.Result, error)
		next = func(_ raft.Result, err error) {
			require.NoError(t, err)
			if left--; left == 0 {
				close(ended)
				return
			}
			node.ProposeAsync([]byte("next"), next)
		}
		began := time.Now()
		node.ProposeAsync([]byte("first"), next)
		fixture.Receive(t, ended, "the last one")
		require.LessOrEqual(t, time.Since(began), 500*time.Millisecond)
	})
}

// Status covers a command as soon as its callback runs, before the event loop is notified.
func TestAnswersAreInTheStatus(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{})
		node, answered := c.Node(c.Leader()), make(chan raft.Index, 10)
		for range cap(answered) {
			node.ProposeAsync([]byte("x"), func(result raft.Result, err error) {
				require.NoError(t, err)
				status := node.Status()
				require.GreaterOrEqual(t, status.AppliedIndex, result.Index)
				require.NotContains(t, status.Reason, "to apply")
				answered <- result.Index
			})
			synctest.Wait()
		}
		require.Len(t, answered, cap(answered))
	})
}

// A callback that exits its goroutine, as a failing assertion does, does not lose the other callbacks.
func TestCallbacksThatEndTheirGoroutine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		node := c.Node(c.Others(c.Leader())[0])
		var called atomic.Int32
		for range 100 {
			node.ProposeAsync([]byte("on a follower"), func(_ raft.Result, err error) {
				fixture.RequireRefused(t, err)
				called.Add(1)
				runtime.Goexit()
			})
		}
		time.Sleep(time.Second)
		require.Equal(t, int32(100), called.Load())
		_, err := node.Propose(t.Context(), []byte("later"))
		fixture.RequireRefused(t, err)
		for range 100 {
			node.ProposeAsync([]byte("just before the end"), func(raft.Result, error) {
				called.Add(1)
				runtime.Goexit()
			})
		}
		require.NoError(t, node.Stop(t.Context()))
		require.Equal(t, int32(200), called.Load())
	})
}

// Commands behind such a callback still get their results if they were applied in the same batch.
//
// Scenario A3.
func TestGoexitInACallbackLosesNoResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{
			Machine: func(raft.NodeID) raft.StateMachine { return &fixture.Batcher{Recorder: new(fixture.Recorder)} },
			Ended:   fixture.AnyExit,
		})
		node := c.Node(c.Leader())
		c.Disk("a").Stall()
		node.ProposeAsync([]byte("is being written, and the others wait for it"), nil)
		synctest.Wait()
		ends := func(raft.Result, error) { runtime.Goexit() }
		node.ProposeAsync([]byte("1"), ends)
		node.ProposeAsync([]byte("2"), ends)
		synctest.Wait()
		pending := c.ProposeLater(context.Background(), "a", "3")
		synctest.Wait()
		var answers []error
		for range 20 {
			node.ProposeAsync([]byte("4"), func(_ raft.Result, err error) { answers = append(answers, err) })
		}
		node.ProposeAsync([]byte("5"), ends)
		synctest.Wait()
		c.Disk("a").Resume()
		c.AwaitEnd("a")
		require.ErrorContains(t, node.Err(), "a callback of ProposeAsync ended the goroutine")
		require.NoError(t, fixture.Receive(t, pending, "the outcome").Err)
		require.Equal(t, make([]error, 20), answers)
	})
}

// allocations allocates buffers for responses and callbacks, and counts those that are still reachable.
type allocations struct {
	mu  sync.Mutex
	all []weak.Pointer[byte]
}

func (h *allocations) make() []byte {
	b := make([]byte, 8<<10)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.all = append(h.all, weak.Make(&b[0]))
	return b
}

func (h *allocations) made() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.all)
}

// count returns how many survive several collections. One is not enough: the collector scans the frame
// of a preempted goroutine conservatively, so a stale word on the stack of any test can keep one alive.
func (h *allocations) count() int {
	alive := slices.Clone(h.all)
	for i := 0; i < 10 && len(alive) > 0; i++ {
		runtime.GC()
		alive = slices.DeleteFunc(alive, func(p weak.Pointer[byte]) bool { return p.Value() == nil })
	}
	return len(alive)
}

// responder is a state machine whose responses are large.
type responder struct {
	*fixture.Recorder
	held *allocations
}

func (r responder) Apply([]byte) ([]byte, error) { return r.held.make(), nil }

// batchResponder is one that applies many at once.
type batchResponder struct{ responder }

func (r batchResponder) ApplyBatch(_ []raft.Command, results []raft.ApplyResult) {
	for i := range results {
		results[i].Response = r.held.make()
	}
}

func TestResponsesAreNotKept(t *testing.T) {
	t.Parallel()
	for _, batches := range []bool{false, true} {
		t.Run(fmt.Sprintf("in batches %v", batches), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var h allocations
				c := fixture.StartCluster(t, 3, fixture.Options{Machine: func(raft.NodeID) raft.StateMachine {
					r := responder{fixture.NewRecorder(), &h}
					if batches {
						return batchResponder{r}
					}
					return r
				}})
				leader := c.Node(c.Leader())
				for range 200 {
					leader.ProposeAsync([]byte("x"), func(_ raft.Result, err error) { require.NoError(t, err) })
				}
				for range 20 {
					_, err := leader.Propose(t.Context(), []byte("y"))
					require.NoError(t, err)
				}
				c.Eventually(electionTimeout, "all members to have applied all", func() bool { return h.made() == 3*220 })
				synctest.Wait() // they have answered, too
				require.Zero(t, h.count())
			})
		})
	}
}

func TestCallbacksAreNotKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var h allocations
		c := fixture.StartCluster(t, 3, fixture.Options{})
		var called atomic.Int64
		leader := c.Node(c.Leader())
		for range 400 {
			b := h.make()
			leader.ProposeAsync([]byte("x"), func(_ raft.Result, err error) {
				require.NoError(t, err)
				require.Zero(t, b[0])
				called.Add(1)
			})
		}
		c.Eventually(electionTimeout, "all to be called", func() bool { return called.Load() == 400 })
		synctest.Wait() // the last one has returned
		require.Zero(t, h.count())
	})
}
