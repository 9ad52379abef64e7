package placement_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/placement"
)

// world has hosts that are named by one letter.
type world struct {
	up     string // the hosts that answer
	zones  map[rune]string
	groups []string // the voters of each group; the first that answers leads
}

func idsOf(letters string) (ids []raft.NodeID) {
	for _, letter := range letters {
		ids = append(ids, raft.NodeID(letter))
	}
	return ids
}

func (w world) overviews() (all []raft.HostOverview) {
	for _, h := range w.up {
		o := raft.HostOverview{Status: raft.HostStatus{ID: raft.NodeID(h)}, Address: string(h) + ":1", Zone: w.zones[h]}
		for group, voters := range w.groups {
			running := slices.DeleteFunc(idsOf(voters), func(id raft.NodeID) bool { return !strings.Contains(w.up, string(id)) })
			g := raft.GroupStatus{Group: raft.GroupID(group), State: raft.GroupLeaderless, Voters: idsOf(voters), AppliedIndex: 2}
			if len(running) > len(voters)/2 {
				g.State, g.Leader = raft.GroupHealthy, running[0]
			}
			if strings.ContainsRune(voters, h) {
				o.Groups = append(o.Groups, g)
			}
		}
		all = append(all, o)
	}
	return all
}

func (w world) plan(goal placement.Goal) placement.Result { return placement.Plan(w.overviews(), goal) }

func (w world) after(t *testing.T, r placement.Result) world {
	w.groups = slices.Clone(w.groups)
	for _, m := range r.Moves {
		require.Contains(t, w.groups[m.Group], m.From)
		require.True(t, m.To.ID == "" || !strings.Contains(w.groups[m.Group], string(m.To.ID)))
		w.groups[m.Group] = strings.Replace(w.groups[m.Group], string(m.From), string(m.To.ID), 1)
	}
	return w
}

func reasons(findings []placement.Finding) (text string) {
	for _, f := range findings {
		text += fmt.Sprintf("%d: %s\n", f.Group, f.Reason)
	}
	return text
}

func TestNewHostGetsItsShareWithTheFewestMoves(t *testing.T) {
	w := world{up: "abcd", groups: slices.Repeat([]string{"abc"}, 64)}
	r := w.plan(placement.Goal{Balance: true})
	require.Len(t, r.Moves, 48)
	require.Equal(t, map[raft.NodeID]int{"a": 48, "b": 48, "c": 48, "d": 48}, r.Replicas)
	require.Empty(t, w.plan(placement.Goal{}).Moves)
}

func TestPlanExplainsWhatCannotMove(t *testing.T) {
	retire := placement.Goal{Retire: idsOf("c")}
	for want, r := range map[string]placement.Result{
		"no other host can take": world{up: "abc", groups: []string{"abc"}}.plan(retire),
		"has no leader":          world{up: "cd", groups: []string{"abc"}}.plan(retire),
		"voter b does not run":   world{up: "acd", groups: []string{"abc"}}.plan(retire),
		"fewer than 3 voters":    world{up: "a", groups: []string{"a"}}.plan(placement.Goal{Voters: 3}),
		"0: its voter b":         world{up: "acd", groups: []string{"abc", "abc"}}.plan(placement.Goal{Balance: true}),
	} {
		require.Empty(t, r.Moves, want)
		require.Contains(t, reasons(r.Obstacles), want)
	}
	w := world{up: "abc", groups: []string{"abc"}}
	require.Equal(t, []string{"ab"}, w.after(t, w.plan(placement.Goal{Retire: idsOf("c"), Voters: 2})).groups)
}

func TestGroupDoesNotMoveWhileItsStateIsUnclear(t *testing.T) {
	for want, change := range map[string]func(*raft.HostOverview){
		"two clusters": func(o *raft.HostOverview) { o.Groups[0].Fingerprint = string(o.Status.ID) },
		"are changing": func(o *raft.HostOverview) { o.Groups[0].Changing = true },
		"upgrade it":   func(o *raft.HostOverview) { o.Address, o.Groups[0].Voters = "", nil },
	} {
		hosts := world{up: "abcd", groups: []string{"abc"}}.overviews()
		for i := range 3 {
			change(&hosts[i])
		}
		r := placement.Plan(hosts, placement.Goal{Retire: idsOf("c")})
		require.Empty(t, r.Moves)
		require.Contains(t, reasons(r.Obstacles), want)
	}
}

func TestDrainingHostGetsNoReplica(t *testing.T) {
	hosts := world{up: "abcd", groups: []string{"abc", "abc"}}.overviews()
	hosts[3].Status.Draining = true
	require.Empty(t, placement.Plan(hosts, placement.Goal{Balance: true, Voters: 4}).Moves)
}

func TestMajorityLeavesAZone(t *testing.T) {
	w := world{up: "abcde", zones: map[rune]string{'a': "x", 'b': "x", 'c': "y", 'd': "y", 'e': "z"}, groups: []string{"abc", "acd", "ace", "a"}}
	r := w.plan(placement.Goal{Balance: true, Voters: 3})
	require.Empty(t, r.Risks)
	require.Equal(t, 4, r.Replicas["e"], "zones come before balance")

	w.up, w.groups = "abcd", []string{"abc"}
	r = w.plan(placement.Goal{Balance: true})
	require.Empty(t, r.Moves)
	require.Contains(t, reasons(r.Risks), `the zone "x" keeps its majority`)
}

func TestLeftoverNeedsTheWordOfTheLeader(t *testing.T) {
	hosts := world{up: "abcd", groups: []string{"abc"}}.overviews()
	hosts[3].Groups = []raft.GroupStatus{{State: raft.GroupRemoved}}
	require.Equal(t, []placement.Leftover{{Host: "d", IsRemoved: true}}, placement.Plan(hosts, placement.Goal{}).Leftovers)
	require.Empty(t, placement.Plan(hosts[1:], placement.Goal{}).Leftovers)
	hosts[0].Groups[0].Changing = true
	require.Empty(t, placement.Plan(hosts, placement.Goal{}).Leftovers)
}

func TestPlansAreDeterministicAndSettle(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		w := world{up: "abcdefgh"[:5+random.IntN(4)], zones: map[rune]string{}}
		for i, h := range w.up {
			w.zones[h] = []string{"", string("xyz"[i%3])}[seed%2]
		}
		for range 1 + random.IntN(60) {
			voters := ""
			for _, i := range random.Perm(3 + random.IntN(len(w.up)-2))[:1+2*random.IntN(2)] {
				voters += w.up[i : i+1]
			}
			w.groups = append(w.groups, voters)
		}
		goal := placement.Goal{Retire: idsOf("a"[:random.IntN(2)]), Voters: 3, Balance: true}
		r, shuffled := w.plan(goal), w.overviews()
		slices.Reverse(shuffled)
		require.Equal(t, r, placement.Plan(shuffled, goal), "seed %d", seed)
		for rounds := 0; len(r.Moves) > 0; rounds++ {
			require.Less(t, rounds, 3, "seed %d", seed)
			w = w.after(t, r)
			r = w.plan(goal)
		}
		require.Empty(t, r.Obstacles, "seed %d", seed)
		require.Empty(t, r.Risks, "seed %d", seed)
		if len(goal.Retire) > 0 {
			require.Zero(t, r.Replicas["a"])
			delete(r.Replicas, "a")
		}
		if loads := slices.Collect(maps.Values(r.Replicas)); seed%2 == 0 {
			require.LessOrEqual(t, slices.Max(loads)-slices.Min(loads), 1, "seed %d", seed)
		}
	}
}

func BenchmarkPlanOfManyGroups(b *testing.B) {
	hosts := world{up: "abcdefgh", groups: slices.Repeat([]string{"abc"}, 10_000)}.overviews()
	for b.Loop() {
		placement.Plan(hosts, placement.Goal{Balance: true})
	}
}

func TestGroupThatAHostIsJoiningMovesLast(t *testing.T) {
	hosts := world{up: "abcd", groups: slices.Repeat([]string{"abc"}, 4)}.overviews()
	hosts[3].Groups = []raft.GroupStatus{{Group: 0, State: raft.GroupJoining}}
	moves := placement.Plan(hosts, placement.Goal{Balance: true}).Moves
	require.Len(t, moves, 3)
	require.EqualValues(t, 1, moves[0].Group)
}

func TestRemovalLeavesAMajorityThatRuns(t *testing.T) {
	w := world{up: "abc", groups: []string{"abcde"}}
	r := w.plan(placement.Goal{Retire: idsOf("a")})
	require.Empty(t, r.Moves)
	require.Contains(t, reasons(r.Obstacles), "its voter d does not run")
	require.Equal(t, []string{"abc"}, w.after(t, w.plan(placement.Goal{Retire: idsOf("de")})).groups)
}

func TestLearnerThatWaitsForItsVoteReplacesADeadVoter(t *testing.T) {
	withLearner := func(up string, goal placement.Goal) placement.Result {
		hosts := world{up: up, groups: []string{"abc"}}.overviews()
		hosts[0].Groups[0].Learners, hosts[0].Groups[0].Promoting = idsOf("e"), "e"
		hosts[len(hosts)-1].Groups = []raft.GroupStatus{{State: raft.GroupHealthy}}
		return placement.Plan(hosts, goal)
	}
	r := withLearner("abde", placement.Goal{Retire: idsOf("c"), Voters: 3})
	require.Equal(t, []placement.Move{{From: "c", To: raft.Member{ID: "e", Address: "e:1"}, Reason: "c retires"}}, r.Moves)
	require.Equal(t, map[raft.NodeID]int{"a": 1, "b": 1, "c": 0, "d": 0, "e": 1}, r.Replicas)
	require.Contains(t, reasons(withLearner("abde", placement.Goal{Voters: 4}).Obstacles), "its voter c does not run")
	require.Contains(t, reasons(withLearner("abcde", placement.Goal{Retire: idsOf("c")}).Obstacles), "are changing")
}

func TestHostsAreNotBalancedWhileAMemberHasNoReplica(t *testing.T) {
	hosts := world{up: "abc", groups: []string{"abc"}}.overviews()
	hosts[2].Groups = nil
	require.Contains(t, reasons(placement.Plan(hosts, placement.Goal{Balance: true}).Obstacles), "its member c has no replica")
}

func TestGroupOfUnknownSizeMovesAfterALargeOne(t *testing.T) {
	hosts := world{up: "ab", groups: []string{"a", "a"}}.overviews()
	hosts[0].Groups[1].SizeBytes = 1 << 30
	moves := placement.Plan(hosts, placement.Goal{Balance: true}).Moves
	require.Equal(t, []placement.Move{{Group: 1, From: "a", To: raft.Member{ID: "b", Address: "b:1"}, Bytes: 1 << 30, Reason: moves[0].Reason}}, moves)
}
