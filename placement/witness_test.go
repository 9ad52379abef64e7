package placement_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/placement"
)

// planWithWitnesses plans for a world in which the replicas on v and w are witnesses.
func (w world) planWithWitnesses(goal placement.Goal) placement.Result {
	hosts := w.overviews()
	for _, o := range hosts {
		for i, g := range o.Groups {
			if at := strings.IndexAny(w.groups[g.Group], "vw"); at >= 0 {
				o.Groups[i].Witness = raft.NodeID(w.groups[g.Group][at])
			}
		}
	}
	return placement.Plan(hosts, goal)
}

func TestBalanceMovesOnlyDataReplicasBetweenDataHosts(t *testing.T) {
	w := world{up: "abcvw", groups: append(slices.Repeat([]string{"abw"}, 8), "abv", "abc")}
	r := w.planWithWitnesses(placement.Goal{Balance: true})
	require.Equal(t, map[raft.NodeID]int{"a": 7, "b": 7, "c": 7, "v": 1, "w": 8}, r.Replicas)
	require.Empty(t, r.Obstacles)

	w = world{up: "abcw", zones: map[rune]string{'a': "x", 'w': "x"}, groups: []string{"wab"}}
	require.Equal(t, []string{"wcb"}, w.after(t, w.planWithWitnesses(placement.Goal{Balance: true})).groups)
}

func TestRetirementBesideAWitness(t *testing.T) {
	for name, test := range map[string]struct {
		up, before, retire string
		voters             int
		after, obstacle    string
	}{
		"data member":               {"abcw", "abw", "b", 0, "acw", ""},
		"dead data member":          {"acw", "abw", "b", 0, "acw", ""},
		"only witnesses have room":  {"abvw", "abw", "b", 0, "abw", "no other host can take"},
		"one copy would be left":    {"abw", "abw", "b", 2, "abw", "its witness has no state"},
		"no copy would be left":     {"aw", "aw", "a", 1, "aw", "its witness has no state"},
		"witness":                   {"abcw", "abw", "w", 0, "abw", "its witness w cannot move"},
		"witness, for fewer voters": {"abcw", "abw", "w", 2, "ab", ""},
		"dead witness":              {"ab", "abw", "w", 2, "ab", ""},
		"both":                      {"abcw", "wab", "wb", 0, "wac", "its witness w cannot move"},
	} {
		w := world{up: test.up, groups: []string{test.before, "v"}}
		r := w.planWithWitnesses(placement.Goal{Retire: idsOf(test.retire), Voters: test.voters})
		r.Moves = slices.DeleteFunc(r.Moves, func(m placement.Move) bool { return m.Group != 0 })
		r.Obstacles = slices.DeleteFunc(r.Obstacles, func(f placement.Finding) bool { return f.Group != 0 })
		require.Equal(t, test.after, w.after(t, r).groups[0], name)
		require.Contains(t, reasons(r.Obstacles), test.obstacle, name)
		require.Equal(t, test.obstacle == "", len(r.Obstacles) == 0, name)
	}
}

func TestGroupGrowsByDataMembersFirstAndByOneWitnessAtMost(t *testing.T) {
	w := world{up: "abvw", groups: []string{"a", "abv", "abw"}}
	r := w.planWithWitnesses(placement.Goal{Voters: 4})
	require.Len(t, r.Moves, 2)
	require.Equal(t, idsOf("bv"), []raft.NodeID{r.Moves[0].To.ID, r.Moves[1].To.ID})
	require.Len(t, r.Obstacles, 3)
}
