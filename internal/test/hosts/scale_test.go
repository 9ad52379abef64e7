package hosts_test

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// joinCounter counts the questions of the founders on one host. Each takes a millisecond, and those to c hang if cIsSilent.
type joinCounter struct {
	raft.Transport
	cIsSilent       bool
	asked, underWay atomic.Int64
}

func (j *joinCounter) CallForward(ctx context.Context, peer raft.NodeID, r *raft.ForwardRequest) (*raft.ForwardResponse, error) {
	if r.Kind == proto.ForwardJoin {
		j.asked.Add(1)
		j.underWay.Add(1)
		defer j.underWay.Add(-1)
		time.Sleep(time.Millisecond)
		if j.cIsSilent && peer == "c" {
			<-ctx.Done()
		}
	}
	return j.Transport.CallForward(ctx, peer, r)
}

// onHostA returns options with which host a calls through the counter.
func (j *joinCounter) onHostA() options {
	network := raft.NewMemoryNetwork()
	return options{connect: func(c raft.Config) raft.Transport {
		if c.ID != "a" {
			return network.Transport(c.ID)
		}
		j.Transport = network.Transport(c.ID)
		return j
	}}
}

func TestFoundersAskEachOtherTwiceAndElectSoon(t *testing.T) {
	t.Parallel()
	const groups = 48
	var j joinCounter
	inBubble(t, 3, j.onHostA(), func(t *testing.T, f *fleet) {
		for group := range raft.GroupID(groups) {
			for _, id := range abc {
				f.create(id, group+1, abc...)
			}
		}
		time.Sleep(4*electionTimeout - time.Millisecond)
		require.Equal(t, groups, f.host("a").Status().Leaderless, "a living cluster has its time to call")
		time.Sleep(heartbeat / 10)
		require.Zero(t, f.host("a").Status().Leaderless)
		require.LessOrEqual(t, j.asked.Load(), int64(4*groups))
	})
}

func TestFewFoundersAskAtOnceAndASilentHostKeepsNoPlace(t *testing.T) {
	t.Parallel()
	j := joinCounter{cIsSilent: true}
	inBubble(t, 3, j.onHostA(), func(t *testing.T, f *fleet) {
		for group := range raft.GroupID(3 * 32) {
			f.create("a", group+2, "a", "c")
		}
		began := time.Now()
		f.create("a", 1, "a", "b")
		f.create("b", 1, "a", "b")
		time.Sleep(heartbeat)
		require.EqualValues(t, 32, j.underWay.Load())
		f.leader(1)
		require.Less(t, time.Since(began), 5*electionTimeout)
	})
}

func TestIdleReplicasHaveNoGoroutines(t *testing.T) {
	testenv.FullOnly(t, "needs far more replicas than workers")
	const groups = 100
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		before := runtime.NumGoroutine()
		f.found(groups)
		time.Sleep(convergeTime)
		require.Less(t, runtime.NumGoroutine()-before, 3*groups/2, "only the idle workers of the hosts")
	})
}

func TestHostMetricsAllocateNothingPerReplica(t *testing.T) {
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		allocations := func(groups int) float64 {
			f.found(groups)
			return testing.AllocsPerRun(20, func() { f.host("a").Metrics() })
		}
		require.InDelta(t, allocations(testenv.Size(2, 8)), allocations(testenv.Size(24, 64)), 16)
	})
}

func TestEntriesOfASleeperGrowOlder(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(1)
		n := f.node("a", 1)
		f.eventually("it sleeps", func() bool { return n.Status().Asleep })
		time.Sleep(heartbeat)
		age := n.Metrics().OldestEntryAge
		require.Positive(t, age)
		time.Sleep(time.Minute)
		require.Equal(t, age+time.Minute, n.Metrics().OldestEntryAge)
		require.Equal(t, age+time.Minute, f.host("a").Metrics().OldestEntryAge)
	})
}
