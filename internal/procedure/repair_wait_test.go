package procedure

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

func TestDamagedNodeGivesUpOnlyAfterAllSleepersHaveCalled(t *testing.T) {
	settings := &Settings{HeartbeatInterval: time.Second / 10, ElectionTimeout: time.Second}
	p := &ReplaceDisk{Damage: proto.ErrCorrupt, state: replaceExamining}
	for now := time.Duration(0); now < 80*time.Second; now += time.Second {
		require.Equal(t, Pause{}, p.Step(&StepContext{Settings: settings, Now: now, MayBeCalledSoon: now <= time.Minute}), "at %v", now)
	}
	end, _ := p.Step(&StepContext{Settings: settings, Now: 80 * time.Second}).(Finish)
	require.ErrorContains(t, end.Err, "no leader has called")
}
