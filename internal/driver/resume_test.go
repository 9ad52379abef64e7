package driver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
)

// resumedAt returns the driver of a durable state machine whose start has replaced the log by a snapshot without sessions.
func resumedAt(t *testing.T, snapshot, oldState proto.Index, found state.Recovered) *Driver {
	settings := core.Settings{ID: "b", Incarnation: 3, Begins: proto.ByWaiting, ElectionTimeout: time.Second, DurableMachine: true, OldState: oldState}
	c, err := core.New(settings, proto.StorageState{}, 0, 0)
	require.NoError(t, err)
	c.NoteSessionsIn(true)
	members := proto.Configuration{Members: []proto.Member{{ID: "a", Address: "a", Role: proto.Voter}}, Incoming: []proto.NodeID{"a"}}
	require.NoError(t, c.Install(0, proto.SnapshotMetadata{
		Index: snapshot, Term: 2, Configuration: proto.ConfigurationEntry{Index: snapshot, Data: members.Encode()},
	}))
	require.NoError(t, c.SaveAll(func(proto.SaveBatch) error { return nil }))
	d := New(c, Settings{})
	d.Resume(found)
	return d
}

// Otherwise the log is compacted without a checkpoint, and the next start misses one.
func TestCheckpointOfAReplacedLogBringsNoSessionsBack(t *testing.T) {
	checkpoint := proto.Checkpoint{Index: 20, Term: 2, Sessions: []byte("sessions")}
	require.False(t, resumedAt(t, 50, 0, state.Recovered{Applied: 20, Checkpoint: checkpoint}).core.Learned().KeepsSessions)
}
