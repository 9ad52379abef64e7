package calls_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// What a node does when its disk, its state machine or its transport fails, hangs or is slow.

// Scenario F2.
func TestSlowStateMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const unapplied, pending, size = 100_000, 50_000, 1000
		c := fixture.StartCluster(t, 3, fixture.Options{
			Machine: fixture.Recorders(func(string) error { time.Sleep(3 * time.Second); return nil }),
			Configure: func(config *raft.Config) {
				config.MaxUnappliedBytes, config.MaxPendingBytes, config.MaxCommandBytes = unapplied, pending, size
			},
		})
		leader := c.Leader()
		term := c.Status(leader).Term
		var heartbeats atomic.Int64
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if _, ok := message.(*raft.Heartbeat); ok {
				heartbeats.Add(1)
			}
			return raft.Verdict{}
		})
		var overloaded, succeeded atomic.Int64
		seconds := testenv.Size(15, 60)
		for range seconds {
			for range 100 {
				c.Node(leader).ProposeAsync(make([]byte, size), func(_ raft.Result, err error) {
					switch {
					case err == nil:
						succeeded.Add(1)
					case !isOverloadOrShutdown(err):
						t.Error(err)
					default:
						overloaded.Add(1)
					}
				})
				time.Sleep(time.Second / 100)
			}
			s := c.Status(leader)
			require.Equal(t, term, s.Term)
			require.Equal(t, raft.Leader, s.Role)
			require.LessOrEqual(t, int(s.LastIndex-s.AppliedIndex)*size, unapplied+pending)
			require.Contains(t, s.Reason, "still to apply")
			for _, peer := range s.Peers {
				require.LessOrEqual(t, peer.LastContact, 2*heartbeat)
			}
		}
		perFollower := int64(time.Duration(seconds) * time.Second / heartbeat)
		require.InDelta(t, 2*perFollower, heartbeats.Load(), float64(perFollower)/50)
		require.InDelta(t, seconds/3, succeeded.Load(), 2)
		require.Greater(t, overloaded.Load(), int64(seconds*5000/60))
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.Node(leader).Propose(short, []byte("waits for room"))
		fixture.RequireRefused(t, err)
	})
}

// isOverloadOrShutdown reports whether a proposal failed because the queue was full or the test had ended.
func isOverloadOrShutdown(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrOverloaded) || errors.Is(err, raft.ErrStopped) ||
		errors.Is(err, raft.ErrOutcomeUnknown)
}

// Scenario F4.
func TestSlowDisksOfTheMinority(t *testing.T) {
	t.Parallel()
	for nodes, slow := range map[int]int{3: 1, 5: 2} {
		t.Run(fmt.Sprintf("%d of %d", slow, nodes), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.NewCluster(t, nodes, fixture.Options{})
				for _, id := range c.IDs {
					c.Disk(id).Slow(10 * time.Millisecond)
					c.Start(id)
				}
				c.Network.Delay("", "", time.Millisecond, 2*time.Millisecond)
				leader := c.Leader()
				time.Sleep(3 * electionTimeout) // on hosts the bystanders write their elections meanwhile
				slowest := func() time.Duration {
					var most time.Duration
					for i := range testenv.Size(40, 200) {
						began := time.Now()
						c.Propose(leader, fmt.Sprint(i))
						most = max(most, time.Since(began))
					}
					return most
				}
				healthy := slowest()
				for _, id := range c.Others(leader)[:slow] {
					c.Disk(id).Slow(500 * time.Millisecond)
				}
				require.LessOrEqual(t, slowest(), healthy*12/10)
				require.Equal(t, leader, c.Leader())
				c.AwaitEqual()
			})
		})
	}
}

// Scenario C4.
func TestNothingIsAcknowledgedBeforeItIsDurable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{})
		c.Disk("a").Stall()
		pending := c.ProposeLater(t.Context(), "a", "x")
		time.Sleep(100 * time.Millisecond)
		require.Empty(t, pending)
		require.Empty(t, c.Applied("a"))
		c.Disk("a").Resume()
		require.NoError(t, fixture.Receive(t, pending, "the outcome").Err)
		c.AwaitApplied("x")

		c.Disk("a").Stall()
		pending = c.ProposeLater(t.Context(), "a", "y")
		time.Sleep(100 * time.Millisecond)
		c.Kill("a")
		fixture.RequireUnknown(t, fixture.Receive(t, pending, "the outcome").Err)
		c.Start("a")
		c.Leader()
		c.AwaitApplied("x")
	})
}

// Scenario D15.
func TestShortStallsDoNotCostTheLeadership(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		for range testenv.Size(5, 20) {
			for _, id := range c.IDs {
				c.Disk(id).Stall()
			}
			pending := c.ProposeLater(t.Context(), leader, "x")
			time.Sleep(electionTimeout * 9 / 10)
			for _, id := range c.IDs {
				c.Disk(id).Resume()
			}
			time.Sleep(heartbeat)
			require.NoError(t, fixture.Receive(t, pending, "the outcome").Err)
			require.True(t, c.IsLeader(leader))
		}
		c.AwaitEqual()
	})
}

func TestFailedWriteStopsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: func(t *testing.T, _ raft.NodeID, err error) {
			if err != nil {
				require.ErrorIs(t, err, fixture.ErrDisk)
			}
		}})
		leader := c.Leader()
		c.Propose(leader, "before")
		c.Disk(leader).FailNext(1)
		// The followers commit the command anyway. The leader may stop before or after it learns that.
		pending := c.ProposeLater(t.Context(), leader, "unlucky")
		node := c.Node(leader)
		c.AwaitEnd(leader)
		writes := c.Disk(leader).Writes()
		require.ErrorIs(t, node.Err(), fixture.ErrDisk)
		require.Contains(t, node.Status().Reason, fixture.ErrDisk.Error())
		if err := fixture.Receive(t, pending, "the outcome").Err; err != nil {
			fixture.RequireUnknown(t, err)
			require.ErrorIs(t, err, fixture.ErrDisk)
		}
		_, err := node.Propose(t.Context(), []byte("late"))
		fixture.RequireRefused(t, err)
		require.ErrorIs(t, err, raft.ErrStopped)
		c.Stop(leader)

		b := c.Leader()
		c.Propose(b, "goes on")
		require.Equal(t, writes, c.Disk(leader).Writes(), "the failed write is not tried again")
		c.Start(leader)
		c.AwaitEqual()
	})
}

// portInUse is a transport that cannot serve and may be slow to close.
type portInUse struct {
	raft.Transport
	closeTakes time.Duration
}

func (portInUse) Serve(raft.Local, raft.Handler) error { return errPortInUse }

func (p portInUse) Close() error {
	time.Sleep(p.closeTakes)
	return p.Transport.Close()
}

var errPortInUse = errors.New("port in use")

// Whatever a stranger's request says about the log, the node refuses it and goes on.
func TestEntriesOfAStrangerAreRefusedAtAnyIndex(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Configure: fixture.FrequentSnapshots})
		_, header := c.RawTransport("a", "b")
		indexes := []raft.Index{0, 1, 2, 30, math.MaxInt32 + 1, math.MaxInt64 - 1, math.MaxInt64 + 5, math.MaxUint64 - 1, math.MaxUint64}
		header.Founding++
		for _, previous := range indexes {
			for _, first := range append(indexes, previous+1) {
				_, err := c.Node("b").HandleAppend(t.Context(), &raft.AppendEntries{
					Header: header, Term: 9, PrevLogIndex: previous, PrevLogTerm: 9, LeaderCommit: first,
					Entries: raft.MakeEntries(raft.LogEntry{Term: 9, Index: first, Kind: raft.EntryCommand, Data: []byte("x")}),
				})
				require.ErrorIs(t, err, raft.ErrWrongCluster, "entry %d after %d", first, previous)
			}
		}
		c.Propose("a", "last")
		require.Len(t, c.AwaitEqual(), 31)
	})
}
