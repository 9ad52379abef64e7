package recovery

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// A learner can be recovered, and so can a sole voter and a voter of either half of a joint configuration.
func TestRolesThatCanBeRecovered(t *testing.T) {
	for name, members := range map[string][]proto.Member{
		"learner":               {{ID: "a", Role: proto.Voter}, {ID: "b", Role: proto.Learner, Address: "b"}},
		"leaving":               {{ID: "a", Role: proto.Voter}, {ID: "b", Role: proto.Leaving, Address: "b"}},
		"others leave":          {{ID: "a", Role: proto.Leaving}, {ID: "b", Role: proto.Voter, Address: "b"}},
		"only voter":            {{ID: "b", Role: proto.Voter, Address: "b"}},
		"only voter of members": {{ID: "a", Role: proto.Learner}, {ID: "b", Role: proto.Voter, Address: "b"}},
	} {
		t.Run(name, func(t *testing.T) {
			next, err := Survivor{ID: "b", Members: members}.soleMemberConfiguration(proto.Member{ID: "b"})
			require.NoError(t, err)
			require.Equal(t, []proto.Member{{ID: "b", Role: proto.Voter, Address: "b"}}, next.Members)
		})
	}
}

func TestSurvivorsThatCannotBeRecovered(t *testing.T) {
	t.Run("no history is left", func(t *testing.T) {
		last := Survivor{ID: "b", Term: 0xffff_0000_0000 - 1,
			Members: []proto.Member{{ID: "a", Role: proto.Voter}, {ID: "b", Role: proto.Voter, Address: "b"}}}
		_, err := last.soleMemberConfiguration(proto.Member{ID: "b"})
		require.NoError(t, err)
		last.Term++
		_, err = last.soleMemberConfiguration(proto.Member{ID: "b"})
		require.ErrorIs(t, err, proto.ErrInvalidChange)
		require.ErrorContains(t, err, "no cluster can be recovered after term 281470681743359")
	})

	t.Run("no member", func(t *testing.T) {
		nonMember := Survivor{ID: "b", Members: []proto.Member{{ID: "a", Role: proto.Voter}, {ID: "c", Role: proto.Voter}}}
		_, err := nonMember.soleMemberConfiguration(proto.Member{ID: "b"})
		require.ErrorIs(t, err, proto.ErrInvalidChange)
		require.ErrorContains(t, err, "b is not a member")
	})
}
