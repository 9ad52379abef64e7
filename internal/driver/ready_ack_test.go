package driver

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/driver/pacing"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/space"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
)

// sendCommand has a propose a command, which b begins to write.
func (r *rig) sendCommand(command string) {
	r.propose("a", command)
	for _, p := range r.remove(func(p *packet) bool { return p.to == "b" }) {
		r.deliver(p)
	}
}

func TestAckIsReadyOnlyIfItsWriteCausesNothingElse(t *testing.T) {
	for name, change := range map[string]func(*rig, *Driver){
		"the host is not busy":   func(_ *rig, d *Driver) { d.Allow(part.Allowance{}) },
		"it was taken":           func(_ *rig, d *Driver) { d.NoteAckTaken() },
		"more entries have come": func(r *rig, _ *Driver) { r.sendCommand("y") },
		"the hard state changed": func(_ *rig, d *Driver) { d.core.NoteChange() },
		"a later term has begun": func(r *rig, d *Driver) { r.ask("c", "b", &proto.Heartbeat{Term: d.core.Term() + 1}) },
		"a snapshot waits":       func(r *rig, _ *Driver) { r.do("b", state.SnapshotRequested{}) },
		"the write has no room":  func(r *rig, _ *Driver) { r.do("b", space.SaveRefused{Batch: *r.node("b").saving}) },
		"the logs are nearly full": func(_ *rig, d *Driver) {
			a := logAllowance(1 << 10)
			a.IsBusy = true
			d.Allow(a)
		},
		"the write is large": func(r *rig, _ *Driver) {
			r.drain()
			r.sendCommand(strings.Repeat("x", pacing.SmallBatchBytes))
		},
	} {
		r := busyCluster(t)
		d := r.node("b").driver
		r.measure(512<<20, "b")
		d.Allow(busyAllowance)
		r.sendCommand("x")
		require.Equal(t, d.core.Log().Last(), d.ReadyAck().Response.(*proto.AppendResponse).Match, name)
		change(r, d)
		require.Nil(t, d.ReadyAck().Respond, name)
	}
}
