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
