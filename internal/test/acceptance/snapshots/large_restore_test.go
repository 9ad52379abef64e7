package snapshots_test

import (
	"cmp"
	"context"
	"flag"
	"io"
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

var restoreMiB = flag.Int("restore.mib", 0, "how large the state of TestRestoreOfALargeState is; by default 2, and in the full run 1024 for one voter and 256 for three")

// TestRestoreOfALargeState replaces a state by another of the same size, with TCP and data directories. The state
// machines keep no state in memory, so the heap is what the library needs. All nodes run in this process. With 1 GiB
// each needs up to 3 GiB of disk.
func TestRestoreOfALargeState(t *testing.T) {
	fixture.MeasureInFullRun(t, "restore.mib")
	fixture.CheckInvariants(t, false)
	defer debug.SetGCPercent(debug.SetGCPercent(100)) // as users have it
	size := func(fullMiB int) int64 {
		return int64(cmp.Or(*restoreMiB, testenv.Size(2, fullMiB))) << 20
	}
	t.Run("one voter", func(t *testing.T) { restoreLargeState(t, size(1024), []raft.NodeID{"a"}) })
	t.Run("three voters", func(t *testing.T) { restoreLargeState(t, size(256), []raft.NodeID{"a", "b", "c"}) })
}

func restoreLargeState(t *testing.T, size int64, ids []raft.NodeID) {
	c := &transfer{Loopback: &fixture.Loopback[*generated]{T: t, Dir: t.TempDir(), IDs: ids, Peers: testenv.FreeAddresses[raft.NodeID](t, ids...), Timeout: time.Second}}
	c.Prepare = func(*raft.Config) *generated { return &generated{size: size} }
	for _, id := range ids {
		c.Start(id)
		t.Cleanup(func() { c.stop(id) })
	}
	leader := c.leader()
	_, err := c.Node(leader).Propose(t.Context(), []byte(ownCommand))
	require.NoError(t, err)
	c.requireEqual()

	want := generatedState{count: 1000, sum: 77}
	state := pipeFrom(t, func(w io.Writer) error { return generatedView{size, want}.WriteTo(t.Context(), w) })
	backup := pipeFrom(t, func(w io.Writer) error { return raft.WriteBackup(w, raft.EntryID{Index: backupIndex, Term: 1}, state) })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go c.watchHeap(ctx)
	before, began := uint64(testenv.HeapBytes()), time.Now()
	var returned, committed time.Duration
	p := c.phase(func() {
		index, err := c.Node(leader).Restore(ctx, backup)
		require.NoError(t, err)
		returned = time.Since(began)
		require.Equal(t, want.sum, c.Member(leader).Machine.state().sum)
		c.await("a command", func() bool {
			result, err := c.Node(c.leader()).Propose(ctx, []byte("next"))
			return err == nil && result.Index > index
		})
		committed = time.Since(began)
		c.requireEqual()
	})
	require.Greater(t, c.Member("a").Machine.state().count, want.count)
	perNode := func(peak uint64) float64 { return mib(max(peak, before)-before) / float64(len(ids)) }
	t.Logf("%d MiB: Restore returned after %.1f s, a command after %.1f s, all had it after %.1f s; heap per node at most %.1f MiB, %.1f MiB with garbage",
		size>>20, returned.Seconds(), committed.Seconds(), time.Since(began).Seconds(), perNode(p.live.Load()), perNode(p.heap.Load()))
	require.Less(t, perNode(p.heap.Load()), 64.0, "MiB of memory for each node")
}

// pipeFrom returns a reader of what write writes.
func pipeFrom(t *testing.T, write func(io.Writer) error) io.Reader {
	r, w := io.Pipe()
	t.Cleanup(func() { r.Close() })
	go func() { w.CloseWithError(write(w)) }()
	return r
}

func (g *generated) CheckBackup(ctx context.Context, r io.Reader) (raft.Index, error) {
	return 0, (&generated{size: g.size}).RestoreFrom(ctx, r)
}
