// Package repair_test tests data directories, old and damaged ones too, states that diverge, repairs and recoveries.
package repair_test

import (
	"testing"

	"github.com/raft/raft/internal/test/fixture"
)

const (
	heartbeat       = fixture.Heartbeat
	electionTimeout = fixture.ElectionTimeout
	convergeTime    = fixture.ConvergeTime
)

func TestMain(m *testing.M) { fixture.Main(m) }

func TestHosted(t *testing.T) {
	fixture.RunHosted(t,
		TestRepairedNodeKeepsItsState,
		TestStateOutlivesADeletedLog,
		TestDivergedLeaderHandsOverForGood,
	)
}
