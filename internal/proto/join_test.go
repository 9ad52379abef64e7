package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheLastReleaseTakesNoLaterTermForAFirstStart(t *testing.T) {
	for term, incarnation := range []byte{3, 3, 0} {
		require.Equal(t, []byte{incarnation}, splitFields(t, JoinResponse{Incarnation: 3, Term: Term(term)}.Marshal())[1])
	}
}

func TestJoinResponsesAreChecked(t *testing.T) {
	response := JoinResponse{[16]byte{1, 2}, 3, []Contact{{"a", 4}, {"b", 5}}, true, true, 6, true}
	require.Equal(t, response, DecodeJoinResponse(response.Marshal()))
	for n := range len(response.Marshal()) {
		require.Equal(t, JoinResponse{}, DecodeJoinResponse(response.Marshal()[:n]), "%d bytes", n)
	}
}

func TestJoinCallsAreChecked(t *testing.T) {
	call := JoinCall{Member: Member{ID: "a", Address: "a:1", Role: Learner, Priority: 7, Metadata: []byte("x")}, Incarnation: 9, Cluster: "prod", IsReturning: true, Generation: 7, OnlyLooks: true}
	got, err := DecodeJoinCall(call.Marshal())
	require.NoError(t, err)
	require.Equal(t, call, got)
	for n := range len(call.Marshal()) {
		_, err := DecodeJoinCall(call.Marshal()[:n])
		require.ErrorIs(t, err, ErrInvalidMessage, "%d bytes", n)
	}
}
