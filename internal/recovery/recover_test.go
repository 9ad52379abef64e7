package recovery

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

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
