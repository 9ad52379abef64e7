package raft

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// A call about members comes from another node, too.
func TestCallsAboutMembersAreChecked(t *testing.T) {
	one := MemberChange{ChangeUpdate, Member{"a", "a:1", Learner, 7, []byte("x")}, true}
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

	said := JoinResponse{[16]byte{1, 2}, 3, []Contact{{"a", 4}, {"b", 5}}, []Contact{{"c", 6}}}
	require.Equal(t, said, DecodeJoinResponse(said.Marshal()))
	for n := range len(said.Marshal()) {
		require.Equal(t, JoinResponse{}, DecodeJoinResponse(said.Marshal()[:n]), "%d bytes", n)
	}

	asked := JoinCall{Member: one.Member, Disk: 9, Cluster: "prod", IsReturning: true, Generation: 7}
	got, err := DecodeJoinCall(asked.Marshal())
	require.NoError(t, err)
	require.Equal(t, asked, got)
	for n := range len(asked.Marshal()) {
		_, err := DecodeJoinCall(asked.Marshal()[:n])
		require.ErrorIs(t, err, ErrInvalidMessage, "%d bytes", n)
	}

	asked.MayBeCopy = true
	short := asked.Marshal()
	short[0]-- // the length of the array, which now ends before declines
	got, err = DecodeJoinCall(short[:len(short)-1])
	require.NoError(t, err)
	require.Equal(t, asked, got)
}

func FuzzCallsAboutMembers(f *testing.F) {
	f.Add(NewMemberCall(Member{ID: "a", Address: "a:1"}).Marshal())
	f.Add(JoinResponse{Disk: 3, Invited: []Contact{{"a", 4}}}.Marshal())
	f.Add(JoinCall{Member: Member{ID: "a"}, Disk: 3, IsReturning: true}.Marshal())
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
