package procedure

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

func TestDamagedNodeGivesUpOnlyAfterAllSleepersHaveCalled(t *testing.T) {
	settings := &Settings{HeartbeatInterval: time.Second / 10, ElectionTimeout: time.Second}
	p := &ReplaceDisk{Damage: proto.ErrCorrupt, state: replaceExamining}
	for now := time.Duration(0); now < 80*time.Second; now += time.Second {
		require.Equal(t, Pause{}, p.Step(&StepContext{Settings: settings, Now: now, MayGetHeartbeatSoon: now <= time.Minute}), "at %v", now)
	}
	end, _ := p.Step(&StepContext{Settings: settings, Now: 80 * time.Second}).(Finish)
	require.ErrorContains(t, end.Err, "no leader has contacted")
}

func TestDamagedLeaderStopsResigningOnceTheEntriesAreCompacted(t *testing.T) {
	read := core.EntriesRead{LogRead: core.LogRead{First: 5, Last: 9}, Err: proto.ErrCorrupt}
	p, m := &ResignDamaged{Read: read}, &StepContext{Settings: &Settings{ElectionTimeout: time.Second}}
	m.First = 5
	require.Equal(t, Pause{}, p.Step(m))
	m.Result.IsDue = true
	require.IsType(t, AskDriver{}, p.Step(m))
	require.Equal(t, KeepWaiting{}, p.Step(m))
	require.Empty(t, m.Events)
	m.First = 6
	require.IsType(t, CheckFiles{}, p.Step(m))
	require.Equal(t, []core.Event{read}, m.Events)
}
