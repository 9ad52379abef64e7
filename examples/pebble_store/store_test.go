package main

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestOnlyANewReplicaDiscardsItsOldState(t *testing.T) {
	t.Parallel()
	groups := []raft.GroupID{0, 1, 255, 256, math.MaxUint64}
	for _, renewed := range groups {
		s := newMemoryStore(t)
		for _, group := range groups {
			apply(t, s.replica(group), put("", "first"), put("\xff\xff", "last"))
		}
		_, err := s.open(renewed, true, nil)
		require.NoError(t, err)

		after := s.afterPowerLoss()
		for _, group := range groups {
			want := 2
			if group == renewed {
				want = 0
			}
			require.Equal(t, raft.Index(want), appliedIndex(t, after.replica(group)))
			require.Len(t, contents(t, after.db, group), want)
		}
	}
}

func TestMarkOfADeletionIsDurableAndKeepsNewReplicasOut(t *testing.T) {
	t.Parallel()
	s := newMemoryStore(t)
	apply(t, s.replica(1), put("a", "1"))
	require.NoError(t, s.beginDeletion(1))

	s = s.afterPowerLoss()
	for _, isNew := range []bool{false, true} {
		_, err := s.open(1, isNew, nil)
		require.ErrorIs(t, err, errDeleting)
	}
	require.NoError(t, s.endDeletion(1))

	s = s.afterPowerLoss()
	groups, err := storedGroups(s.db)
	require.NoError(t, err)
	require.Empty(t, groups)
	require.Zero(t, appliedIndex(t, s.replica(1)))
}
