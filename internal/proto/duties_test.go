package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDutiesInAJointPhase(t *testing.T) {
	c := Configuration{
		Members:  []Member{{ID: "demoted", Role: Learner}, {ID: "learner", Role: Learner}, {ID: "leaving", Role: Leaving}, {ID: "voter", Role: Voter}},
		Incoming: []NodeID{"voter"}, Outgoing: []NodeID{"demoted", "leaving", "voter"},
	}
	all := duties{true, true, true, true}
	for id, want := range map[NodeID]duties{"voter": all, "demoted": all, "leaving": all, "learner": {storesEntries: true, hasState: true}, "stranger": {}} {
		require.Equal(t, want, duties{c.Votes(id), c.StoresEntries(id), c.HasState(id), c.MayLead(id)}, id)
	}
	require.Equal(t, []bool{false, true, false, false, false}, []bool{Votes(0), Votes(Voter), Votes(Learner), Votes(Leaving), Votes(255)})
}
