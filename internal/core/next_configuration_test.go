package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// The next leader has not yet found the member dead whose address a newcomer has got.
func TestSharedAddressHoldsUpNoLaterChange(t *testing.T) {
	a, b := proto.Member{ID: "a", Address: "1", Role: proto.Voter}, proto.Member{ID: "b", Address: "2", Role: proto.Voter}
	before := proto.Configuration{Members: []proto.Member{a, b}, Incoming: []proto.NodeID{"a", "b"},
		Origins: map[proto.NodeID]proto.Origin{"a": {}, "b": {}}}
	addition := []proto.MemberChange{{Kind: proto.ChangeAdd, Member: proto.Member{ID: "c", Address: "2", Role: proto.Learner}}}
	_, err := ApplyChanges(before, addition, nil)
	require.ErrorIs(t, err, proto.ErrInvalidChange)
	shared, err := ApplyChanges(before, addition, nil, "b")
	require.NoError(t, err)

	shared, a.Priority = withGenerations(shared, before, 5), 1
	_, err = ApplyChanges(shared, []proto.MemberChange{{Kind: proto.ChangeUpdate, Member: a}}, nil)
	require.NoError(t, err)
	_, err = ApplyChanges(shared, []proto.MemberChange{{Kind: proto.ChangeAdd, Member: proto.Member{ID: "d", Address: "2", Role: proto.Learner}}}, nil)
	require.ErrorIs(t, err, proto.ErrInvalidChange)
}
