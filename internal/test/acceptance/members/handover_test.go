package members_test

import (
	"context"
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

// Leadership transfers, and how long writes pause when a leader leaves.

// E14: a transfer to the leader itself changes nothing.
//
// Scenario E14.
func TestLeaderIsAskedToLead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		term := c.Status(leader).Term
		for range 5 {
			require.NoError(t, c.Node(leader).TransferLeadership(fixture.TimeoutContext(t), leader))
			c.Propose(leader, "x")
		}
		time.Sleep(2 * electionTimeout)
		require.Equal(t, leader, c.Leader())
		require.Equal(t, term, c.Status(leader).Term)
	})
}

func TestLeadershipIsTransferred(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		for range 5 {
			leader := c.Leader()
			to := c.Others(leader)[0]
			began := time.Now()
			require.NoError(t, c.Node(leader).TransferLeadership(fixture.TimeoutContext(t), to))
			require.Less(t, time.Since(began), electionTimeout/2)
			require.Equal(t, to, c.Leader())
			c.Propose(to, "x")
		}
		leader := c.Leader()
		term := c.Status(leader).Term
		require.NoError(t, c.Node(leader).TransferLeadership(fixture.TimeoutContext(t), leader), "T4: it leads")
		require.ErrorIs(t, c.Node(leader).TransferLeadership(fixture.TimeoutContext(t), "x"), raft.ErrUnknownMember)
		require.Equal(t, term, c.Status(leader).Term)
	})
}

// T1: a transfer that fails leaves the leader at work.
//
// Scenario T1.
func TestFailedTransfer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		to := c.Others(leader)[0]
		c.Network.Isolate(to)
		ended := make(chan error, 1)
		began := time.Now()
		go func() { ended <- c.Node(leader).TransferLeadership(context.Background(), to) }()
		synctest.Wait()
		written := c.ProposeLater(context.Background(), leader, "1")
		require.ErrorIs(t, <-ended, raft.ErrTransferFailed)
		require.LessOrEqual(t, time.Since(began), electionTimeout)
		require.NoError(t, (<-written).Err)
		require.True(t, c.IsLeader(leader))
		c.Network.Heal()
		require.Equal(t, []string{"1"}, c.AwaitEqual())
	})
}

func TestPreferredMemberLeads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		preferred := fixture.Member(c.Others(leader)[0])
		preferred.Role, preferred.Priority = raft.Voter, 5
		_, err := c.Node(leader).ChangeMembers(fixture.TimeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: preferred})
		require.NoError(t, err)
		c.Eventually(20*electionTimeout, "the preferred one to lead", func() bool { return c.IsLeader(preferred.ID) })
		c.Leader()
		c.Stop(preferred.ID)
		c.Propose(c.Leader(), "1") // one of the others
		c.Start(preferred.ID)
		c.Eventually(30*electionTimeout, "the preferred one to lead again", func() bool { return c.IsLeader(preferred.ID) })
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
func measureGaps(c *fixture.Cluster, leave func(leader raft.NodeID), comeBack func(raft.NodeID)) []time.Duration {
	c.Network.Delay("", "", time.Millisecond, 5*time.Millisecond)
	var gaps []time.Duration
	for range trials {
		leader, nodes := c.Leader(), map[raft.NodeID]*raft.Node{}
		for _, id := range c.IDs {
			c.Disk(id).Slow(2 * time.Millisecond)
			nodes[id] = c.Node(id)
		}
		w := startWriters(c.T, nodes)
		w.await("")
		leave(leader)
		gaps = append(gaps, w.gap(leader))
		comeBack(leader)
	}
	slices.Sort(gaps)
	c.T.Logf("without an acknowledged write: median %v, longest %v", gaps[trials/2], gaps[trials-1])
	return gaps
}

// A leader hands over when it is stopped, so clients do not wait for an election.
func TestStopHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		gaps := measureGaps(c, func(id raft.NodeID) { c.Stop(id) }, func(id raft.NodeID) { c.Start(id) })
		require.Less(t, gaps[trials/2], 2*heartbeat)
		require.Less(t, gaps[trials-1], electionTimeout)
	})
}

// A removed leader hands over too, to a voter that has its whole log.
func TestRemovedLeaderHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		gaps := measureGaps(c, func(leader raft.NodeID) {
			require.NoError(t, c.Node(leader).RemoveMember(fixture.TimeoutContext(t), leader))
		}, func(left raft.NodeID) {
			c.AwaitEnd(left)
			c.CheckExit(c.Members[left])
			c.IDs = c.Others(left)
			leader := c.Leader()
			c.Join(left)
			require.NoError(t, c.Node(leader).AddVoter(fixture.TimeoutContext(t), fixture.Member(left)))
		})
		require.Less(t, gaps[trials/2], 2*heartbeat)
		require.Less(t, gaps[trials-1], electionTimeout)
	})
}

// BenchmarkStopHandsOver measures how long writes pause when the leader is stopped. The nodes run in one process,
// with TCP, data directories and default settings.
func BenchmarkStopHandsOver(b *testing.B) {
	fixture.CheckInvariants(b, false)
	c := fixture.StartLoopback(b, 500*time.Millisecond, func(*raft.Config) *fixture.Counter { return new(fixture.Counter) })
	var gaps []time.Duration
	for b.Loop() {
		nodes := map[raft.NodeID]*raft.Node{"a": c.Node("a"), "b": c.Node("b"), "c": c.Node("c")}
		leader := awaitFollowed(b, nodes)
		w := startWriters(b, nodes)
		w.await("")
		require.NoError(b, nodes[leader].Stop(context.Background()))
		gaps = append(gaps, w.gap(leader))
		c.Start(leader)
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
