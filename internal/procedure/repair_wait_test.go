package procedure

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
)

func TestDamagedLeaderStopsResigningOnceTheBytesAreReplaced(t *testing.T) {
	entries := core.EntriesRead{First: 5, Last: 9, Err: proto.ErrCorrupt}
	chunk := core.ChunkRead{ID: proto.EntryID{Index: 4}, Err: proto.ErrCorrupt}
	for name, test := range map[string]struct {
		read    core.Event
		replace func(*StepContext)
	}{
		"compacted entries":  {entries, func(m *StepContext) { m.First++ }},
		"later snapshot":     {chunk, func(m *StepContext) { m.Snapshot++ }},
		"same snapshot anew": {chunk, func(m *StepContext) { m.Rescues++ }},
	} {
		t.Run(name, func(t *testing.T) {
			p := &ResignDamaged{Read: test.read, Rescues: 1}
			m := &StepContext{Settings: &Settings{HeartbeatInterval: time.Second / 10, ElectionTimeout: time.Second}}
			m.First, m.Snapshot, m.Rescues = 5, 4, 1
			require.Equal(t, Pause{}, p.Step(m))
			m.Now, m.Result.IsDue = time.Second, true
			require.IsType(t, AskDriver{}, p.Step(m))
			require.Equal(t, KeepWaiting{}, p.Step(m))
			require.Empty(t, m.Events)
			test.replace(m)
			require.IsType(t, CheckFiles{}, p.Step(m))
			require.Equal(t, []core.Event{driver.DamageReplaced{Read: test.read}}, m.Events)
		})
	}
}

// Nothing tells a node that the cause of a refusal has ended.
func TestRefusedRepairAsksAgainSoon(t *testing.T) {
	p := new(RequestRepair)
	m := &StepContext{Settings: &Settings{ElectionTimeout: time.Second}}
	m.Damage, m.Result.Err = proto.ErrCorrupt, proto.ErrNotAccepted
	for range 100 {
		require.Equal(t, Pause{}, p.Step(m))
		require.LessOrEqual(t, m.Alarm-m.Now, 8*time.Second)
		m.Now = m.Alarm
	}
	require.Greater(t, m.Now, 100*time.Second)
}
