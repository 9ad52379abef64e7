package hosts_test

import (
	"context"
	"encoding/json"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
)

func TestNewHostNamesEveryProblem(t *testing.T) {
	t.Parallel()
	config := raft.HostConfig{ID: "a", Storage: raft.NewMemoryStorage(), MemoryBytes: 1, LogBytes: -1, MaxGroups: -1}
	_, err := raft.NewHost(config, raft.NewMemoryNetwork().Transport("a"))
	require.ErrorIs(t, err, raft.ErrConfig)
	for _, problem := range []string{"Address", "Storage", "Open", "MemoryBytes", "LogBytes", "MaxGroups"} {
		require.ErrorContains(t, err, problem)
	}
	config = raft.HostConfig{ID: "a", Address: "a:1", Open: func(raft.GroupID, bool, *raft.Config) (raft.StateMachine, error) { return nil, nil }}
	_, err = raft.NewHost(config, nil)
	require.ErrorIs(t, err, raft.ErrConfig)
}

func TestHostOutsideItsRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, options{})
		h := f.build("a")
		refuses := func() {
			_, err := h.Create(t.Context(), 1, nil)
			require.ErrorIs(t, err, raft.ErrStopped)
			require.ErrorIs(t, h.Delete(t.Context(), 1), raft.ErrStopped)
			require.Equal(t, raft.NodeID("a"), h.Status().ID)
			require.Zero(t, h.Metrics().ProposalsCommitted)
		}
		refuses()
		require.NoError(t, h.Stop(t.Context()))
		require.ErrorIs(t, h.Start(t.Context()), raft.ErrStopped)
		require.Empty(t, f.machines["a"].disk.Files())

		h = f.build("a")
		require.NoError(t, h.Start(t.Context()))
		require.ErrorIs(t, h.Start(t.Context()), raft.ErrAlreadyRun)
		_, err := h.Create(t.Context(), 1, map[raft.NodeID]string{"a": "not its address"})
		require.ErrorIs(t, err, raft.ErrConfig)
		require.ErrorIs(t, f.build("a").Start(t.Context()), raft.ErrDataDirInUse)
		require.NoError(t, h.Stop(t.Context()))
		require.NoError(t, h.Stop(t.Context()))
		refuses()
	})
}

func TestRequireExistingConcernsTheDirectoryAndNotNewGroups(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, options{}, func(t *testing.T, f *fleet) {
		f.stop("a")
		f.options.configure = func(c *raft.HostConfig) { c.RequireExisting = true }
		f.start("a")
		f.create("a", 1, "a")
		f.stop("a")
		f.machines["a"].disk = vfs.NewMemory()
		require.ErrorIs(t, f.build("a").Start(t.Context()), raft.ErrNoData)
	})
}

func TestStartDoesNotWaitForAGroupThatHangs(t *testing.T) {
	t.Parallel()
	var applying, opening vfs.Gate
	open := func(id raft.NodeID, group raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
		if id == "a" && group == 1 {
			r.before = func([]byte) { applying.Pass() }
		} else if id == "a" && group == 2 {
			opening.Pass()
		}
		return r, nil
	}
	inBubble(t, 3, options{open: open}, func(t *testing.T, f *fleet) {
		f.found(3)
		f.propose(1, "second")
		f.awaitEqual(1, abc...)
		f.stop("a")
		applying.Hold()
		opening.Hold()
		defer applying.Release()
		defer opening.Release()
		f.start("a")
		f.awaitEqual(3, abc...)

		ctx, cancel := context.WithTimeout(t.Context(), convergeTime)
		defer cancel()
		require.ErrorIs(t, f.host("a").Stop(ctx), context.DeadlineExceeded)
	})
}

func TestStartEndsWithItsContext(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, options{}, func(t *testing.T, f *fleet) {
		f.create("a", 1, "a")
		f.stop("a")
		f.slowDisks(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		require.ErrorIs(t, f.build("a").Start(ctx), context.DeadlineExceeded)
		<-f.host("a").Done()
		f.start("a")
		f.propose(1, "one")
	})
}

func TestStatusAndMetricsCoverAllGroups(t *testing.T) {
	t.Parallel()
	lines, logs := observer.New(zap.InfoLevel)
	inBubble(t, 3, options{configure: func(c *raft.HostConfig) { c.Logger = zap.New(lines) }}, func(t *testing.T, f *fleet) {
		for _, group := range f.found(4) {
			f.makeLeader(group, "a")
			f.propose(group, "at a")
		}
		f.makeLeader(4, "b")
		f.create("a", 5, "a", "nobody")
		before := f.host("a").Metrics()
		require.GreaterOrEqual(t, before.ProposalsCommitted, uint64(4))
		require.Equal(t, before.Proposal.Count, before.Proposal.Buckets[len(before.Proposal.Buckets)-1].Count)
		require.Positive(t, before.Sync.Count)
		require.Equal(t, 1, before.Segments)

		f.remove("a", 3)
		require.NoError(t, f.node("a", 2).Stop(t.Context()))
		require.Equal(t, before.ProposalsCommitted, f.host("a").Metrics().ProposalsCommitted, "counters never fall")
		s := f.host("a").Status()
		require.Positive(t, min(s.MemoryBytes, s.LogBytes, s.LogFileBytes))
		require.Equal(t, []raft.HostPeer{{ID: "b"}, {ID: "c"}}, s.Peers)
		s.MemoryBytes, s.LogBytes, s.LogFileBytes, s.Peers, s.Busiest = 0, 0, 0, nil, nil
		text, err := json.Marshal(s)
		require.NoError(t, err)
		require.JSONEq(t, `{"id": "a", "groups": 4, "leading": 1, "asleep": 0, "leaderless": 1, "stopped": 1, "memory_bytes": 0, "log_bytes": 0,
			"log_file_bytes": 0, "troubled": [{"group": 5, "reason": "it knows no leader"}]}`, string(text))
	})
	require.NotEmpty(t, logs.FilterMessage("become leader").FilterField(zap.Uint64("group", 4)).All())
}

// A new counter of a node must be added up too.
func TestMetricsOfAHostWithOneGroupAreThoseOfItsNode(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(1)
		n := f.leading(1)
		_, err := n.TakeSnapshot(t.Context())
		require.NoError(t, err)
		synctest.Wait()
		want, got := n.Metrics(), f.host(f.leader(1)).Metrics()
		want.Sync = got.Sync
		require.Equal(t, want, got)
	})
	require.Equal(t, 31, reflect.TypeFor[raft.Metrics]().NumField(), "does Host.Metrics know the new field?")
}

func TestTuneOnAHostLeavesTheRatesToIt(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, options{}, func(t *testing.T, f *fleet) {
		n := f.create("a", 1, "a")
		require.ErrorIs(t, n.Tune(func(c *raft.Config) { c.SnapshotRate = 1 }), raft.ErrConfig)
		require.NoError(t, n.Tune(func(c *raft.Config) { c.SnapshotEntries = 2 }))
		f.write(1, 4, []byte("command"))
		f.eventually("it has a snapshot", func() bool { return n.Status().SnapshotIndex > 0 })
	})
}
