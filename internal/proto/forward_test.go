package raft

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

func TestDiskFullIsForwardedWithAKnownCode(t *testing.T) {
	var response ForwardResponse
	require.NoError(t, response.UnmarshalBinary(testenv.Encode(t, NewForwardResponse(Result{}, fmt.Errorf("%w: on a", ErrDiskFull)))))
	require.Equal(t, CodeNotAccepted, response.Code)
	_, err := ForwardedOutcome(&response, "a")
	require.ErrorIs(t, err, ErrDiskFull)
	require.ErrorIs(t, err, ErrNotAccepted)

	_, err = ForwardedOutcome(NewForwardResponse(Result{}, ErrNotAccepted), "a")
	require.NotErrorIs(t, err, ErrDiskFull)
}
