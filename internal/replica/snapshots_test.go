package replica

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
)

// The receiver has one job at a time, whatever the env does. Chunks keep their order.
func TestReceiverHasOneJobAtATime(t *testing.T) {
	r, e := newManualReplica(t)
	var chunks []proto.SnapshotChunk
	for offset := range uint64(2) {
		request := &proto.InstallSnapshot{From: "b", LastIndex: 5, LastTerm: 1, Size: 9, Offset: offset}
		chunks = append(chunks, proto.SnapshotChunk{Request: request, Respond: ignoreAnswer})
	}
	r.executeSnapshotWork(&driver.Work{Chunks: chunks, DiscardPartialUpTo: 5})
	for _, want := range []*proto.InstallSnapshot{nil, chunks[0].Request, chunks[1].Request} {
		mustTurn(t, r)
		require.Len(t, e.jobs, 1)
		result := e.runJob()
		stored, _ := result.(core.ChunkStored)
		require.True(t, want == stored.Chunk.Request)
		r.Post(result)
	}
	mustTurn(t, r)
	require.Empty(t, e.jobs)
}

// More chunks than can wait are refused. Those that wait when the node stops are answered, and so is
// the one that is being stored.
func TestChunksThatWaitAreBounded(t *testing.T) {
	r, e := newManualReplica(t)
	answered := make([]error, maxChunks+2)
	w := driver.Work{}
	for i := range answered {
		w.Chunks = append(w.Chunks, proto.SnapshotChunk{Request: &proto.InstallSnapshot{},
			Respond: func(_ proto.PeerResponse, err error) { answered[i] = err }})
	}
	r.executeSnapshotWork(&w)
	for i, err := range answered {
		require.Equal(t, i >= maxChunks, err != nil, "chunk %d", i)
	}
	require.ErrorContains(t, answered[maxChunks], fmt.Sprintf("has %d chunks of snapshots to store already", maxChunks))
	require.True(t, r.Inbox.post(core.ChunkStored{Chunk: proto.SnapshotChunk{Request: &proto.InstallSnapshot{},
		Respond: func(_ proto.PeerResponse, err error) { answered[maxChunks] = err }}}))
	r.Stop(errors.New("the disk is gone"))
	r.Post(e.runJob())
	for i, err := range answered[:maxChunks+1] {
		require.ErrorIs(t, err, proto.ErrStopped, "chunk %d", i)
	}
}

func TestOnlyItsOwnDelayCostsASnapshotTheSlot(t *testing.T) {
	for name, excuse := range map[string]func(t *testing.T, r *Replica, until time.Duration){
		"the process stood still": func(_ *testing.T, r *Replica, until time.Duration) { r.share.noteLate(until-1, until) },
		"the disk stalled": func(t *testing.T, r *Replica, until time.Duration) {
			r.share.Host.Store(&HostState{Stall: until})
			require.False(t, r.isWriteStuck(until))
			r.share.Host.Store(new(HostState))
		},
		"it had not begun": func(t *testing.T, r *Replica, until time.Duration) {
			require.NoError(t, r.executeNow(driver.Work{Apply: &driver.ApplyTask{Capture: new(state.CaptureTask)}}))
			require.False(t, r.isWriteStuck(until))
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, env := newManualReplica(t)
			b := NewBudgets(1<<20, 1<<20)
			r.share = newShare(b, b.Account(1), env.Wake)
			limit := stuckWriteTimeouts * r.settings.Core.ElectionTimeout
			require.False(t, r.isWriteStuck(1))
			excuse(t, r, 1+limit)
			require.False(t, r.isWriteStuck(2*limit))
			require.True(t, r.isWriteStuck(2*limit+1))
		})
	}
}
