package raft

import (
	"context"
	"encoding/json"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/test/testenv"
)

func TestShortageOfDescriptorsIsNoHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemory()
		storage, err := store.OpenDiskStorage(disk, "a.raft", wal.Options{SegmentBytes: 64 << 10})
		require.NoError(t, err)
		defer storage.Close()
		zapCore, logs := observer.New(zap.InfoLevel)
		config := Config{ID: "a", Address: "a", Peers: map[NodeID]string{"a": "a"}, Storage: storage, Logger: zap.New(zapCore)}
		n, err := NewNode(config, testenv.NoMachine{}, NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		require.NoError(t, n.Start(t.Context()))
		defer n.Stop(t.Context())
		defer disk.Inject(nil)
		time.Sleep(time.Minute)
		disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate {
				return syscall.EMFILE
			}
			return nil
		})
		for range 3 {
			require.Empty(t, n.Status().Reason, "no write waits yet")
			n.ProposeAsync(make([]byte, 50<<10), nil)
			time.Sleep(time.Minute)
		}
		require.Contains(t, n.Status().Reason, syscall.EMFILE.Error())
		require.NotContains(t, n.Status().Reason, "has not answered")
		require.NotEmpty(t, logs.FilterMessage("step down").FilterFieldKey("disk").All())
		disk.Inject(nil)
		time.Sleep(time.Minute)
		require.Empty(t, n.Status().Reason)
	})
}

func TestStatusReadsItsOwnJSON(t *testing.T) {
	for role := Follower; role <= Leader; role++ {
		status := Status{
			ID: "a", Role: role, Term: 3, Leader: "b", LeaderAddress: "b:1", CommitIndex: 7, AppliedIndex: 6, LastIndex: 9, FirstIndex: 1, DurableIndex: 8,
			Members: []Member{{ID: "a", Address: "a:1", Role: Voter}}, Joint: true,
			Peers:  []PeerStatus{{ID: "b", Match: 5, Next: 10, Replicating: true, Inflight: 2, InflightBytes: 100, LastContact: time.Second, Trouble: "none"}},
			Reason: "because",
		}
		text, err := json.Marshal(status)
		require.NoError(t, err)
		var got Status
		require.NoError(t, json.Unmarshal(text, &got))
		require.Equal(t, status, got)
	}
	require.Error(t, new(Role).UnmarshalText([]byte("king")))
	require.Error(t, new(MemberRole).UnmarshalText([]byte("king")))
}

// A node can be stopped while its log waits for a descriptor, however long that lasts.
func TestNodeStopsWithoutAFreeDescriptor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemory()
		storage, err := store.OpenDiskStorage(disk, "a.raft", wal.Options{SegmentBytes: 64 << 10})
		require.NoError(t, err)
		config := NewConfig("a", "address", map[NodeID]string{"a": "address"})
		config.Storage = storage
		n, err := NewNode(config, testenv.NoMachine{}, NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		go n.Run(context.Background())
		time.Sleep(time.Minute)
		require.Equal(t, Leader, n.Status().Role)
		disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate {
				return syscall.EMFILE
			}
			return nil
		})
		for range 3 {
			n.ProposeAsync(make([]byte, 50<<10), nil)
			time.Sleep(100 * time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		assert.NoError(t, n.Stop(ctx))
		disk.Inject(nil)
		<-n.Done()
		require.ErrorIs(t, storage.Close(), syscall.EMFILE)
	})
}
