package links_test

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// calls are the ways to pass a command to a member.
var calls = map[string]func(*raft.Node, context.Context, []byte) (raft.Result, error){
	"Propose": (*raft.Node).Propose, "Execute": (*raft.Node).Execute,
}

// scripted is a state machine whose commands are a duration to take, or the size of a response to return.
type scripted struct{ fixture.Counter }

func (m *scripted) Apply(command []byte) ([]byte, error) {
	if d, err := time.ParseDuration(string(command)); err == nil {
		time.Sleep(d)
	}
	_, _ = m.Counter.Apply(command)
	size, _ := strconv.Atoi(string(command))
	return responseOf(size), nil
}

func responseOf(size int) []byte { return bytes.Repeat([]byte{byte(size)}, size) }

func scriptedOptions() fixture.Options {
	return fixture.Options{Configure: fixture.Forwarding, Machine: func(raft.NodeID) raft.StateMachine { return new(scripted) }}
}

// throughFollower runs a test for each call, on a transport that reports its losses and on one that does not. a leads.
func throughFollower(t *testing.T, test func(c *fixture.Cluster, call func(command string) (raft.Result, error))) {
	for name, call := range calls {
		for _, isTCP := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ",tcp=", isTCP), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					var c *fixture.Cluster
					if isTCP {
						c = newSite(t, link{Wire: testenv.Wire{Rate: 1 << 20}}, true, scriptedOptions()).Cluster
					} else {
						c = fixture.NewCluster(t, 3, scriptedOptions())
					}
					c.Start(c.IDs...)
					c.MakeLeader("a")
					test(c, func(command string) (raft.Result, error) {
						return call(c.Node("b"), context.Background(), []byte(command))
					})
				})
			})
		}
	}
}

// A command that takes long on each member returns its result through a follower, and is sent only once. So do those behind it.
//
// Scenario N12.
func TestSlowCommandThroughAFollower(t *testing.T) {
	throughFollower(t, func(c *fixture.Cluster, call func(string) (raft.Result, error)) {
		first, err := call("x")
		require.NoError(c.T, err)
		var callers sync.WaitGroup
		for _, command := range []string{"17s", "x", "y", "z"} {
			callers.Go(func() {
				_, err := call(command)
				assert.NoError(c.T, err, command)
			})
		}
		callers.Wait()
		require.Equal(c.T, first.Index+4, c.Status("a").LastIndex)
	})
}

// A response of any size arrives, alone or beside others, and takes no time on a link.
func TestLargeResponsesThroughAFollower(t *testing.T) {
	throughFollower(t, func(c *fixture.Cluster, call func(string) (raft.Result, error)) {
		began := time.Now()
		for _, sizes := range [][]int{{testenv.Size(5<<20, 70<<20) + 1}, {1, 3<<20 + 2, 3, 3<<20 + 2, 100<<10 + 5, 6, 64 << 10, 64<<10 + 1}} {
			var callers sync.WaitGroup
			for _, size := range sizes {
				callers.Go(func() {
					result, err := call(strconv.Itoa(size))
					assert.NoError(c.T, err, size)
					assert.True(c.T, bytes.Equal(responseOf(size), result.Response), size)
				})
			}
			callers.Wait()
		}
		require.Less(c.T, time.Since(began), time.Second)
	})
}

// A member that has applied a command before its client repeats it there gets the response from the leader.
func TestRepeatedCommandHasItsLargeResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, scriptedOptions())
		c.MakeLeader("a")
		place := raft.SessionPlace{Session: c.Session("a").ID(), Sequence: 1, FirstAwaited: 1}
		for _, id := range []raft.NodeID{"b", "b", "c", "a"} {
			result, err := c.Node(id).ProposeInSession(fixture.TimeoutContext(t), place, []byte("100001"))
			require.NoError(t, err)
			require.True(t, bytes.Equal(responseOf(100001), result.Response))
			clear(result.Response)
			time.Sleep(electionTimeout)
		}
	})
}

// A member that gets a snapshot in place of its command has no large response, and must not return an empty one.
func TestLargeResponseThatASnapshotHasSkipped(t *testing.T) {
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				options := scriptedOptions()
				options.Each = func(_ raft.NodeID, config *raft.Config) {
					fixture.FrequentSnapshots(config)
					config.SnapshotBytes = 100
				}
				c := fixture.StartCluster(t, 3, options)
				c.MakeLeader("a")
				_, err := call(c.Node("b"), t.Context(), nil)
				require.NoError(t, err)
				c.DropEntriesTo("b")
				go func() {
					time.Sleep(fixture.Heartbeat)
					for range 60 {
						_, _ = c.Node("a").Propose(t.Context(), make([]byte, 100))
					}
					time.Sleep(fixture.Heartbeat)
					c.Network.Intercept(nil)
				}()
				result, err := call(c.Node("b"), t.Context(), []byte("100001"))
				if name == "Propose" {
					require.NotZero(t, fixture.RequireUnknown(t, err).Index)
					return
				}
				require.NoError(t, err)
				require.True(t, bytes.Equal(responseOf(100001), result.Response))
			})
		})
	}
}

// A call that the network has lost without a word ends, even while the leader serves a slow one of the same member.
func TestLostCallEndsBesideASlowOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, scriptedOptions())
		c.MakeLeader("a")
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			call, isCall := fixture.ForwardedCallIn(message)
			return raft.Verdict{Drop: isCall && string(call.Payload) == "lost"}
		})
		slow := c.ProposeLater(t.Context(), "b", "15s")
		time.Sleep(fixture.Heartbeat)
		began := time.Now()
		fixture.RequireUnknown(t, (<-c.ProposeLater(t.Context(), "b", "lost")).Err)
		require.InDelta(t, 10*electionTimeout, time.Since(began), float64(fixture.Heartbeat))
		require.NoError(t, (<-slow).Err)
	})
}

// A leader that hands over still answers the commands that it has accepted, its guests' like its own callers'.
func TestSlowCommandThroughAFollowerOutlastsAHandover(t *testing.T) {
	for _, successor := range []raft.NodeID{"b", "c"} {
		t.Run(string(successor), func(t *testing.T) {
			throughFollower(t, func(c *fixture.Cluster, call func(string) (raft.Result, error)) {
				transferred := make(chan error, 1)
				time.AfterFunc(time.Second, func() { transferred <- c.Node("a").TransferLeadership(c.T.Context(), successor) })
				_, err := call("12s")
				assert.NoError(c.T, <-transferred)
				assert.NoError(c.T, err)
				time.Sleep(time.Second) // the others apply it too
			})
		})
	}
}

// The leader answers long before the command has come back to the member that has forwarded it.
func TestLargeCommandReturnsOverAThinLink(t *testing.T) {
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, link{Wire: testenv.Wire{Rate: thinnest, Buffer: proxy}}, false, scriptedOptions())
				s.startAll()
				s.MakeLeader("a")
				time.Sleep(fixture.ConvergeTime)
				small, err := call(s.Node("c"), context.Background(), nil)
				require.NoError(t, err)
				_, err = call(s.Node("c"), context.Background(), make([]byte, 512<<10))
				require.NoError(t, err)
				require.Equal(t, small.Index+1, s.Status("a").LastIndex)
			})
		})
	}
}

// bulky is a state machine with huge responses, which tells how many of them are still in memory.
type bulky struct {
	fixture.Counter
	size int

	mu        sync.Mutex
	responses []weak.Pointer[byte]
}

func (m *bulky) Apply([]byte) ([]byte, error) {
	response := make([]byte, m.size)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.responses = append(m.responses, weak.Make(&response[0]))
	return response, nil
}

func (m *bulky) heldBytes() (held int) {
	runtime.GC()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, response := range m.responses {
		if response.Value() != nil {
			held += m.size
		}
	}
	return held
}

// Until a call is answered, the response to any equal command may be its own.
func TestUnansweredCallHoldsFewResponsesOfOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		machines := map[raft.NodeID]*bulky{"a": {size: 1}, "b": {size: 16 << 20}, "c": {size: 1}}
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding, Machine: func(id raft.NodeID) raft.StateMachine { return machines[id] }})
		c.MakeLeader("a")
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			call, isCall := fixture.ForwardedCallIn(message)
			return raft.Verdict{Drop: isCall && string(call.Payload) == "scan"}
		})
		lost := c.ProposeLater(t.Context(), "b", "scan")
		time.Sleep(fixture.Heartbeat)
		for range 20 {
			c.Propose("a", "scan")
		}
		time.Sleep(electionTimeout)
		assert.LessOrEqual(t, machines["b"].heldBytes(), 256<<20)
		fixture.RequireUnknown(t, (<-lost).Err)
	})
}

// Over TCP no timeout ends a call, but the end of its connection does.
func TestCallWhoseConnectionBreaksHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, link{}, true, scriptedOptions())
		s.Start(s.IDs...)
		s.MakeLeader("a")
		outcome := s.ProposeLater(t.Context(), "b", "3s")
		time.Sleep(fixture.Heartbeat)
		s.setWires("a", "b", testenv.Wire{IsCut: true})
		require.ErrorContains(t, fixture.RequireUnknown(t, (<-outcome).Err), "broke after the request was sent")
	})
}
