package snapshots_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

var transferMiB = flag.Int("transfer.mib", testenv.Size(1, 4), "how large the state of TestTransferToABackup is")

const transferClients = 64

// measureInFullRun leaves a measurement to the full run, unless its flag is set. That run repeats it on hosts in its
// small size.
func measureInFullRun(t *testing.T, flag string) {
	if !fixture.IsHosted() {
		testenv.FullOnly(t, "measures the whole process in real time", flag)
	}
}

func mib(bytes uint64) float64 { return float64(bytes) / (1 << 20) }

// transfer is a cluster and the clients that write to it.
type transfer struct {
	*fixture.Loopback[*generated]

	writes     atomic.Int64 // acknowledged
	endClients func()
}

// startTransfer starts three nodes, and the clients of the one that leads.
func startTransfer(t *testing.T, size int64) *transfer {
	c := &transfer{Loopback: fixture.StartLoopback(t, 500*time.Millisecond, func(config *raft.Config) *generated {
		config.SnapshotBytes = int(size / 16) // 64 MiB, the default, for 1 GiB
		config.SegmentBytes = max(1<<20, int(size/16))
		return &generated{size: size}
	})}
	for _, id := range c.IDs {
		t.Cleanup(func() { c.stop(id) })
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	c.endClients = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(c.endClients)
	first := c.Node(c.leader())
	for range transferClients {
		running.Go(func() { c.write(ctx, first) })
	}
	return c
}

// stop ends a node, if it runs.
func (c *transfer) stop(id raft.NodeID) {
	require.NoError(c.T, c.Node(id).Stop(context.Background()))
	require.NoError(c.T, c.Node(id).Err())
}

// await polls until ok.
func (c *transfer) await(what string, ok func() bool) {
	c.T.Helper()
	for end := time.Now().Add(5 * time.Minute); !ok(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			c.T.Fatalf("waited in vain for %s", what)
		}
	}
}

func (c *transfer) awaitWrites(more int64) {
	c.T.Helper()
	want := c.writes.Load() + more
	c.await("writes", func() bool { return c.writes.Load() >= want })
}

func (c *transfer) leader() (leader raft.NodeID) {
	c.await("a leader", func() bool {
		for _, id := range c.IDs {
			if c.Status(id).Role == raft.Leader {
				leader = id
			}
		}
		return leader != ""
	})
	return leader
}

// requireEqual waits until all nodes have applied everything, and requires that they
// have the same state.
func (c *transfer) requireEqual() {
	c.await("the nodes to agree", func() bool {
		applied := map[raft.Index]bool{}
		for _, id := range c.IDs {
			s := c.Status(id)
			applied[s.AppliedIndex] = true
			applied[s.LastIndex] = true
		}
		return len(applied) == 1
	})
	want := c.Member("a").Machine.state()
	for _, id := range c.IDs {
		got := c.Member(id).Machine.state()
		require.Equal(c.T, want.count, got.count, "commands of %s", id)
		require.Equal(c.T, want.sum, got.sum, "what they were, of %s", id)
	}
	require.GreaterOrEqual(c.T, want.count, uint64(c.writes.Load()))
}

// write is a client that proposes one command after another to the current leader.
func (c *transfer) write(ctx context.Context, leader *raft.Node) {
	command := make([]byte, 1<<10)
	for ctx.Err() == nil {
		binary.BigEndian.PutUint64(command, rand.Uint64())
		_, err := leader.Propose(ctx, command)
		var notLeader *raft.NotLeaderError
		switch {
		case err == nil:
			c.writes.Add(1)
		case errors.As(err, &notLeader) && notLeader.Leader != "":
			leader = c.Node(notLeader.Leader)
		default:
			time.Sleep(10 * time.Millisecond) // no leader at the moment
		}
	}
}

// peakHeap returns the largest heap while f runs, without and with garbage.
func peakHeap(f func()) (live, all uint64) {
	var watcher sync.WaitGroup
	ended := make(chan struct{})
	defer watcher.Wait()
	defer close(ended)
	watcher.Go(func() {
		samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}}
		for ticks := time.Tick(5 * time.Millisecond); ; {
			metrics.Read(samples)
			live, all = max(live, samples[0].Value.Uint64()), max(all, samples[1].Value.Uint64())
			select {
			case <-ended:
				return
			case <-ticks:
			}
		}
	})
	f()
	return
}

// generated is a state machine of any size that stores no state. Its snapshot is random bytes seeded by the
// applied commands.
type generated struct {
	size int64

	mu      sync.Mutex // guards present, which the test reads
	present generatedState
}

type generatedState struct {
	count, sum uint64 // of commands
	restored   int    // how often
}

func (g *generated) state() generatedState {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.present
}

func (g *generated) Apply(command []byte) ([]byte, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.present.count++
	g.present.sum = bits.RotateLeft64(g.present.sum, 7) ^ uint64(crc32.ChecksumIEEE(command))
	return nil, nil
}

func (g *generated) CaptureSnapshot() (raft.SnapshotView, error) {
	return generatedView{g.size, g.state()}, nil
}

// RestoreFrom compares the snapshot with the expected bytes.
func (g *generated) RestoreFrom(ctx context.Context, r io.Reader) error {
	var head [16]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	s := generatedState{count: binary.BigEndian.Uint64(head[:]), sum: binary.BigEndian.Uint64(head[8:])}
	var at int64
	got := make([]byte, 64<<10)
	err := s.generate(g.size, func(want []byte) error {
		if _, err := io.ReadFull(r, got[:len(want)]); err != nil {
			return err
		}
		if !bytes.Equal(got[:len(want)], want) {
			return fmt.Errorf("other bytes than were written, from %d on", at)
		}
		at += int64(len(want))
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	if n, err := r.Read(got); err != io.EOF {
		return fmt.Errorf("%d bytes too many: %v", n, err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	s.restored = g.present.restored + 1
	g.present = s
	return nil
}

func (g *generated) Snapshot() ([]byte, error) { return nil, errors.ErrUnsupported }
func (g *generated) Restore([]byte) error      { return errors.ErrUnsupported }

type generatedView struct {
	size  int64
	state generatedState
}

func (v generatedView) WriteTo(ctx context.Context, w io.Writer) error {
	head := binary.BigEndian.AppendUint64(nil, v.state.count)
	head = binary.BigEndian.AppendUint64(head, v.state.sum)
	if _, err := w.Write(head); err != nil {
		return err
	}
	return v.state.generate(v.size, func(b []byte) error {
		_, err := w.Write(b)
		return errors.Join(err, ctx.Err())
	})
}

func (v generatedView) Close() error { return nil }

// generate produces the bytes of a state in pieces. The pieces differ only in their first bytes, which makes this
// cheap.
func (s generatedState) generate(size int64, f func([]byte) error) error {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], s.count)
	binary.BigEndian.PutUint64(seed[8:], s.sum)
	source := rand.NewChaCha8(seed)
	piece := make([]byte, 64<<10)
	source.Read(piece) // never fails
	for number := uint64(0); size > 0; number++ {
		copy(piece, binary.BigEndian.AppendUint64(nil, number))
		piece = piece[:min(size, int64(len(piece)))]
		if err := f(piece); err != nil {
			return err
		}
		size -= int64(len(piece))
	}
	return nil
}

// TestTransferToABackup measures a backup of a state of -transfer.mib, taken while clients write, and its
// restore, beside a copy of the file that results.
func TestTransferToABackup(t *testing.T) {
	measureInFullRun(t, "transfer.mib")
	c := startTransfer(t, int64(*transferMiB)<<20)
	c.awaitWrites(100)
	node := c.Node(c.IDs[(slices.Index(c.IDs, c.leader())+1)%3])
	save := func(name string, write func(io.Writer) error) time.Duration {
		began := time.Now()
		file, err := os.Create(filepath.Join(c.Dir, name))
		require.NoError(t, err)
		require.NoError(t, errors.Join(write(file), file.Sync(), file.Close()))
		return time.Since(began)
	}
	took := save("backup", func(w io.Writer) error {
		_, err := node.Backup(t.Context(), w)
		return err
	})
	copied := save("copy", func(w io.Writer) error {
		file, err := os.Open(filepath.Join(c.Dir, "backup"))
		require.NoError(t, err)
		defer file.Close()
		_, err = io.Copy(w, file)
		return err
	})
	restore := func(dir string, seen io.Writer) error {
		file, err := os.Open(filepath.Join(c.Dir, "backup"))
		require.NoError(t, err)
		defer file.Close()
		return raft.RestoreBackup(io.TeeReader(file, seen), filepath.Join(c.Dir, dir), fixture.Member("z"))
	}
	began := time.Now()
	require.NoError(t, restore("timed", io.Discard))
	restored := time.Since(began)
	c.endClients()

	report := func(what string, took time.Duration, again func(io.Writer) error) {
		extra := extraMiB(t, again)
		require.Less(t, extra, 64.0, "MiB of memory for the %s", what)
		t.Logf("%d MiB: the %s took %.2f s, a copy %.2f s, a ratio of %.2f; extra memory %.1f MiB", *transferMiB, what, took.Seconds(),
			copied.Seconds(), took.Seconds()/copied.Seconds(), extra)
	}
	report("backup", took, func(w io.Writer) error {
		_, err := node.Backup(t.Context(), w)
		return err
	})
	report("restore", restored, func(w io.Writer) error { return restore("measured", w) })
}

// extraMiB returns by how much the live heap grows while f writes. It collects garbage, so f is not
// timed in the same run.
func extraMiB(t *testing.T, f func(io.Writer) error) float64 {
	before, most, pieces := testenv.HeapBytes(), 0, 0
	require.NoError(t, f(writerFunc(func(p []byte) (int, error) {
		if pieces++; pieces%64 == 1 || pieces == 8 { // the latter for small states
			most = max(most, testenv.HeapBytes())
		}
		return len(p), nil
	})))
	return mib(uint64(max(0, most-before)))
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

var restoreMiB = flag.Int("restore.mib", 0, "how large the state of TestRestoreOfALargeState is; by default 2, and in the full run 1024 for one voter and 256 for three")

// TestRestoreOfALargeState replaces a state by another of the same size, with TCP and data directories. The state
// machines keep no state in memory, so the heap is what the library needs. All nodes run in this process. With 1 GiB
// each needs up to 3 GiB of disk.
func TestRestoreOfALargeState(t *testing.T) {
	measureInFullRun(t, "restore.mib")
	fixture.CheckInvariants(t, false)
	defer debug.SetGCPercent(debug.SetGCPercent(100)) // as users have it
	size := func(fullMiB int) int64 {
		return int64(cmp.Or(*restoreMiB, testenv.Size(2, fullMiB))) << 20
	}
	t.Run("one voter", func(t *testing.T) { restoreLargeState(t, size(1024), []raft.NodeID{"a"}) })
	t.Run("three voters", func(t *testing.T) { restoreLargeState(t, size(256), []raft.NodeID{"a", "b", "c"}) })
}

func restoreLargeState(t *testing.T, size int64, ids []raft.NodeID) {
	c := &transfer{Loopback: &fixture.Loopback[*generated]{T: t, Dir: t.TempDir(), IDs: ids, Peers: testenv.FreeAddresses(ids...), Timeout: time.Second}}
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
	ctx := t.Context()
	before, began := uint64(testenv.HeapBytes()), time.Now()
	var returned, committed time.Duration
	live, all := peakHeap(func() {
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
		size>>20, returned.Seconds(), committed.Seconds(), time.Since(began).Seconds(), perNode(live), perNode(all))
	require.Less(t, perNode(all), 64.0, "MiB of memory for each node")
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
