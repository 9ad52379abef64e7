package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

func TestReplacementOutlastsARepairAndANewIncarnationOfItsLearner(t *testing.T) {
	old, learner := proto.Member{ID: "a", Address: "a", Role: proto.Voter}, proto.Member{ID: "d", Address: "d", Role: proto.Learner}
	c := proto.Configuration{
		Members: []proto.Member{old, learner}, Incoming: []proto.NodeID{"a"},
		Intents: map[proto.NodeID]proto.Intent{"d": {Role: proto.Voter, Replaces: "a"}},
	}
	change := func(kind proto.ChangeKind, role proto.MemberRole, stated proto.Intent) proto.NodeID {
		learner.Role = role
		next, err := ApplyChanges(c, []proto.MemberChange{{Kind: kind, Member: learner}}, map[proto.NodeID]proto.Intent{"d": stated})
		require.NoError(t, err)
		c, err = proto.DecodeConfiguration(0, next.Encode())
		require.NoError(t, err)
		return c.Intents["d"].Replaces
	}
	require.Equal(t, old.ID, change(proto.ChangeIntent, proto.Learner, proto.Intent{Role: proto.Voter, Stage: proto.StageMayRepair, LacksVote: true}))
	require.Equal(t, old.ID, change(proto.ChangeVacate, proto.Voter, proto.Intent{Incarnation: 7, LacksVote: true}))
	require.Equal(t, old.ID, change(proto.ChangeAdd, proto.Learner, proto.Intent{Role: proto.Voter}))
	require.Empty(t, change(proto.ChangeUpdate, proto.Learner, c.Intents["d"].WithRole(proto.Learner, proto.FallbackRetry)))
}
