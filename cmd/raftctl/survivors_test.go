package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
)

func TestInspectNeverAdvisesADivergedSurvivor(t *testing.T) {
	survivor := func(id raft.NodeID, last raft.Index, hasDiverged bool) candidate {
		s := recovery.Survivor{ID: id, LastTerm: 2, LastIndex: last, Members: []proto.Member{{ID: "a"}, {ID: "b"}}, Diverged: hasDiverged}
		return candidate{Dir: string(id), survivorView: viewSurvivor(s)}
	}
	best, err := bestSurvivor([]candidate{survivor("a", 20, true), survivor("b", 10, false)})
	require.NoError(t, err)
	require.Equal(t, "b", best.Dir)
	_, err = bestSurvivor([]candidate{survivor("a", 20, true)})
	require.ErrorContains(t, err, "no sound state is left")
}

func TestLaterTermBeatsALongerLog(t *testing.T) {
	survivor := func(id raft.NodeID, term raft.Term, index raft.Index) candidate {
		return candidate{survivorView: viewSurvivor(recovery.Survivor{ID: id, LastTerm: term, LastIndex: index, Members: []proto.Member{{ID: id}}})}
	}
	longer, later := survivor("longer", 2, 90), survivor("later", 3, 10)
	for _, all := range [][]candidate{{longer, later}, {later, longer}} {
		best, err := bestSurvivor(all)
		require.NoError(t, err)
		require.Equal(t, later.ID, best.ID)
	}
}
