package procedure

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
)

// The driver must learn of the end, or the learner would stay unready once the log drops its intent.
func TestLearnerStopsAskingOnceItLacksNothing(t *testing.T) {
	for name, test := range map[string]struct {
		intent            proto.Intent
		isReturning, ends bool
	}{
		"no intent":                        {proto.Intent{}, false, false},
		"it replaces a learner":            {proto.Intent{Role: proto.Learner, Replaces: "b"}, false, true},
		"it is to vote":                    {proto.Intent{Role: proto.Voter}, false, false},
		"its repair has taken a vote":      {proto.Intent{Role: proto.Voter, Stage: proto.StageReturning}, true, false},
		"it had no vote before its repair": {proto.Intent{Role: proto.Voter}, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := &StepContext{Settings: &Settings{Self: proto.Member{ID: "a"}, Join: true, ElectionTimeout: time.Second}}
			m.Configuration = proto.Configuration{Members: []proto.Member{{ID: "a", Role: proto.Learner}}, Intents: map[proto.NodeID]proto.Intent{"a": test.intent}}
			m.Counts, m.IsSettled, m.IsCurrent = true, true, true
			p := newJoinCluster(m.Settings)
			p.request.IsReturning = test.isReturning
			if next := p.Step(m); test.ends {
				require.Equal(t, Finish{}, next)
				require.Equal(t, []core.Event{driver.JoinChanged{}, driver.JoinChanged{IsOver: true}}, m.Events)
			} else {
				require.Equal(t, Pause{}, next)
				require.Equal(t, []core.Event{driver.JoinChanged{}}, m.Events)
			}
		})
	}
}
