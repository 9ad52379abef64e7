package raft

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// The payload comes from another node, so decoding checks it.
func TestMemberCallsAreChecked(t *testing.T) {
	one := MemberChange{ChangeUpdate, Member{ID: "a", Address: "a:1", Role: Learner, Priority: 7, Metadata: []byte("x")}, true}
	whole := MemberCall{Expected: 5, Changes: []MemberChange{one, {Kind: ChangeRemove, Member: Member{ID: "b"}}}}
	var c MemberCall
	require.NoError(t, c.unmarshal(whole.Marshal()))
	require.Equal(t, whole, c)
	for n := range len(whole.Marshal()) {
		require.ErrorIs(t, new(MemberCall).unmarshal(whole.Marshal()[:n]), ErrInvalidMessage, "%d bytes", n)
	}
	many := MemberCall{Changes: slices.Repeat([]MemberChange{one}, 2*MaxContacts)}
	require.NoError(t, new(MemberCall).unmarshal(many.Marshal()))
	many.Changes = append(many.Changes, one)
	require.ErrorIs(t, new(MemberCall).unmarshal(many.Marshal()), ErrInvalidMessage)
}

func FuzzCallsAboutMembers(f *testing.F) {
	f.Add(NewMemberCall(Member{ID: "a", Address: "a:1"}).Marshal())
	f.Add(JoinResponse{Incarnation: 3, Members: []Contact{{"a", 4}}}.Marshal())
	f.Add(JoinCall{Member: Member{ID: "a"}, Incarnation: 3, IsReturning: true}.Marshal())
	f.Fuzz(func(t *testing.T, data []byte) {
		var c MemberCall
		if c.unmarshal(data) == nil {
			var again MemberCall
			require.NoError(t, again.unmarshal(c.Marshal()))
			require.Equal(t, c, again)
		}
		DecodeJoinResponse(data)
		_, _ = DecodeJoinCall(data)
	})
}
