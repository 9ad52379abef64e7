package testhosts

import (
	"context"
	"encoding/binary"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// stateBytes is the size of each state of [Moves].
const stateBytes = 2 << 20

// Moves are hosts with durable states of 2 MiB. Each stream and each restore stops halfway until its channel is closed.
type Moves struct {
	*Hosts
	Streams, Restores chan struct{}
}

// StartMoves starts hosts, and creates the groups from 1 to count on a alone. Their logs are compacted, so a new
// member needs a snapshot.
func StartMoves(t *testing.T, config raft.Config, count int) *Moves {
	m := &Moves{Streams: make(chan struct{}), Restores: make(chan struct{})}
	config.SnapshotEntries, config.TrailingEntries = 4, 1
	m.Hosts = start(t, config, func() raft.StateMachine { return &durable{moves: m} })
	var nodes []*raft.Node
	for i := range raft.GroupID(count) {
		node, err := m.ByID["a"].Create(t.Context(), i+1, map[raft.NodeID]string{"a": peers["a"]})
		require.NoError(t, err)
		nodes = append(nodes, node)
	}
	for _, node := range nodes {
		require.Eventually(t, func() bool {
			_, err := node.Propose(t.Context(), []byte("x"))
			return err == nil && node.Status().FirstIndex > 2
		}, time.Minute, 10*time.Millisecond)
	}
	return m
}

// Add begins to add a host to a group, and does not wait for it.
func (m *Moves) Add(group raft.GroupID, id raft.NodeID) {
	node, _ := m.ByID["a"].Node(group)
	go func() { _ = node.EnsureMember(m.t.Context(), raft.Member{ID: id, Address: peers[id]}) }() // the test may end first
}

// durable is a state machine whose state is its applied index and zeros.
type durable struct {
	stateless
	moves   *Moves
	applied atomic.Uint64
}

func (d *durable) ApplyBatch(commands []raft.Command, _ []raft.ApplyResult) {
	d.applied.Store(uint64(commands[len(commands)-1].Index))
}

func (d *durable) AppliedIndex() (raft.Index, error) { return raft.Index(d.applied.Load()), nil }
func (d *durable) Sync() (raft.Index, error)         { return d.AppliedIndex() }

func (d *durable) CaptureSnapshot() (raft.SnapshotView, error) {
	return view{d.applied.Load(), d.moves.Streams}, nil
}

func (d *durable) RestoreFrom(ctx context.Context, r io.Reader) error {
	half := make([]byte, stateBytes/2)
	if _, err := io.ReadFull(r, half); err != nil {
		return err
	}
	if err := await(ctx, d.moves.Restores); err != nil {
		return err
	}
	d.applied.Store(binary.BigEndian.Uint64(half))
	_, err := io.Copy(io.Discard, r)
	return err
}

type view struct {
	applied uint64
	gate    chan struct{}
}

func (v view) WriteTo(ctx context.Context, w io.Writer) error {
	half := make([]byte, stateBytes/2)
	binary.BigEndian.PutUint64(half, v.applied)
	if _, err := w.Write(half); err != nil {
		return err
	}
	if err := await(ctx, v.gate); err != nil {
		return err
	}
	_, err := w.Write(half)
	return err
}

func (view) Close() error { return nil }

func await(ctx context.Context, gate chan struct{}) error {
	select {
	case <-gate:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
