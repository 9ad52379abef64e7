package transport_test

import (
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/test/testenv"
)

// summedStorage counts the runs with many bytes that were saved with and without a checksum.
type summedStorage struct {
	*store.DiskStorage
	summed, others atomic.Int64
}

func (s *summedStorage) Save(batch raft.SaveBatch) error {
	for _, r := range proto.RunsOf(batch.Entries) {
		switch {
		case r.Known:
			s.summed.Add(1)
		case r.WithChecksum().Known:
			s.others.Add(1)
		}
	}
	return s.DiskStorage.Save(batch)
}

// Large commands are committed over TCP, and what all members have on their disks can be
// read again. No member computes a checksum when it writes them.
func TestLargeCommandsOverTCPAreOnAllDisks(t *testing.T) {
	t.Parallel()
	root := filepath.ToSlash(t.TempDir())
	open := func(id raft.NodeID) *store.DiskStorage {
		s, err := store.OpenDiskStorage(vfs.OS(), root+"/"+string(id), wal.Options{SegmentBytes: 1 << 20})
		require.NoError(t, err)
		return s
	}
	storages := map[raft.NodeID]*summedStorage{}
	peers, newTransport := loopbackPeers(t)
	testCluster(t, peers, newTransport, 40_000, func(id raft.NodeID) raft.Storage {
		storages[id] = &summedStorage{DiskStorage: open(id)}
		return storages[id]
	})
	logs := map[raft.NodeID][]raft.LogEntry{}
	var whole []raft.LogEntry
	for id, s := range storages {
		assert.LessOrEqual(t, s.others.Load(), int64(1), "%s: but for what came with another term's", id)
		require.NoError(t, s.Close())
		opened := open(id)
		state, err := opened.Load()
		require.NoError(t, err)
		entries, err := opened.Entries(1, min(22, state.Last), 64<<20)
		require.NoError(t, err)
		logs[id] = slices.Collect(entries.All())
		require.NoError(t, opened.Close())
		if len(logs[id]) == 22 {
			assert.GreaterOrEqual(t, s.summed.Load(), int64(19), id)
			whole = logs[id]
		}
	}
	require.NotNil(t, whole, "no disk has all entries")
	shorter := 0
	for id, log := range logs {
		require.Equal(t, whole[:len(log)], log, id)
		if len(log) < len(whole) {
			shorter++
		}
	}
	require.LessOrEqual(t, shorter, 1, "the leader may have been stopped before its own disk had what the others had committed")
}

// loopbackPeers returns three members that listen on ports of their own.
func loopbackPeers(t *testing.T) (map[raft.NodeID]string, func(raft.NodeID) raft.Transport) {
	peers := map[raft.NodeID]string{}
	listeners := map[raft.NodeID]net.Listener{}
	for _, id := range []raft.NodeID{"a", "b", "c"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		listeners[id], peers[id] = l, l.Addr().String()
	}
	return peers, func(id raft.NodeID) raft.Transport {
		return raft.NewTCPTransport(peers, 500*time.Millisecond, raft.WithListener(listeners[id]))
	}
}

// testCluster has 40 commands of at least so many bytes applied, with the leader stopped
// in the middle.
func testCluster(t *testing.T, peers map[raft.NodeID]string, newTransport func(raft.NodeID) raft.Transport, bytes int, newStorage func(raft.NodeID) raft.Storage) {
	nodes := map[raft.NodeID]*raft.Node{}
	machines := map[raft.NodeID]*countingMachine{}
	for id := range peers {
		config := raft.NewConfig(id, peers[id], peers)
		config.Storage = newStorage(id)
		config.HeartbeatInterval, config.ElectionTimeout = 50*time.Millisecond, 600*time.Millisecond // no busy machine is so slow
		config.DiskStallLimit = time.Minute                                                          // but its disk can be
		machines[id] = new(countingMachine)
		nodes[id] = runNode(t, config, machines[id], newTransport(id))
	}
	ctx := testenv.Context(t)
	propose := func(command string) {
		for {
			for _, n := range nodes {
				result, err := n.Propose(ctx, []byte(command))
				if err == nil {
					require.NotEmpty(t, result.Response)
					return
				}
				require.ErrorIs(t, err, raft.ErrNotAccepted)
			}
			require.NoError(t, ctx.Err(), "no leader")
			time.Sleep(5 * time.Millisecond)
		}
	}
	awaitApplied := func(count int64) {
		for id := range nodes {
			require.Eventually(t, func() bool { return machines[id].applied.Load() == count }, 5*time.Second, time.Millisecond)
		}
	}
	for i := range 20 {
		propose(strings.Repeat("x", bytes+i))
	}
	awaitApplied(20) // or chance decides whether a message has entries of two terms
	for id, n := range nodes {
		if s := n.Status(); s.Role == raft.Leader {
			require.NoError(t, n.Stop(ctx))
			delete(nodes, id)
			break
		}
	}
	for i := range 20 {
		propose(strings.Repeat("y", bytes+i))
	}
	awaitApplied(40)
	var sums []int64
	for id, n := range nodes {
		require.NoError(t, n.Stop(ctx))
		sums = append(sums, machines[id].sum.Load())
	}
	require.Equal(t, sums[0], sums[1])
}
