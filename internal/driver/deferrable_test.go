package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/pacing"
	proto "github.com/raft/raft/internal/proto"
)

// writingLeader returns a busy cluster whose leader has sent a command, and is still writing it.
func writingLeader(t *testing.T) (*rig, *Driver) { return writingLeaderWith(t, nil) }

func writingLeaderWith(t *testing.T, tune func(*core.Settings)) (*rig, *Driver) {
	r := busyClusterWith(t, tune)
	r.now += pacing.NoticeDelay / 10
	r.propose("a", "x")
	r.now++
	return r, r.node("a").driver
}

func TestLeadersWriteWaitsUnlessSomethingDependsOnIt(t *testing.T) {
	for name, change := range map[string]func(*rig, *Driver){
		"it completes a majority": func(r *rig, d *Driver) { r.acknowledge("a", "b", d.core.Log().Last()) },
		"more is to be written":   func(r *rig, _ *Driver) { r.propose("a", "y") },
		"the hard state changed":  func(_ *rig, d *Driver) { d.core.NoteChange() },
		"no command may follow":   func(r *rig, _ *Driver) { r.ask("b", "a", &proto.ForwardRequest{Kind: proto.ForwardReadIndex}) },
	} {
		r, d := writingLeader(t)
		require.True(t, d.Deferrable().Saved, name)
		change(r, d)
		require.False(t, d.Deferrable().Saved, name)
	}
	r, d := writingLeaderWith(t, func(s *core.Settings) { s.DurableMachine = true })
	r.acknowledge("a", "b", d.core.Log().Last())
	r.acknowledge("a", "c", d.core.Log().Last())
	require.False(t, d.Deferrable().Saved, "a durable machine needs it")
}

func TestOnlyTheFirstCopyOfACommandWaits(t *testing.T) {
	r, d := writingLeader(t)
	require.False(t, d.Deferrable().FirstAck, "without a host")
	d.Allow(busyAllowance)
	ack := &proto.AppendResponse{Term: d.core.Term(), Success: true, Match: d.core.Log().Last()}
	may := d.Deferrable()
	require.True(t, may.DeferAck(ack))
	require.False(t, may.DeferAck(ack))
	require.False(t, may.DeferSave())

	may = d.Deferrable()
	require.True(t, may.DeferSave())
	require.False(t, may.DeferAck(ack))

	r.finishWrite("a")
	r.propose("a", "y")
	may = d.Deferrable()
	require.False(t, may.DeferAck(ack), "the leader has the earlier command on its disk")
}
