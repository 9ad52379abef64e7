package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFirstNameIsATrailingField(t *testing.T) {
	for _, name := range []string{"", "first"} {
		var learned Learned
		require.NoError(t, learned.Unmarshal(Learned{IsAlone: true, FirstName: name}.Marshal()))
		require.Equal(t, Learned{IsAlone: true, FirstName: name}, learned)

		var founder InitialMember
		require.NoError(t, founder.Unmarshal(InitialMember{Incarnation: 1, FirstName: name}.Marshal()))
		require.Equal(t, InitialMember{Incarnation: 1, FirstName: name}, founder)
	}
}
