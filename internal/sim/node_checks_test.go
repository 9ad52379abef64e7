package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// logOf makes an observation of a follower whose entries have these terms.
func logOf(node int, term uint64, terms ...uint64) Observation {
	return Observation{
		Node: node, Epoch: 1, Term: term, First: 1, Last: uint64(len(terms)),
		Entry: func(i uint64) (uint64, uint64) { return terms[i-1], 100*i + terms[i-1] },
	}
}

// Each broken invariant is found, and reported by its name.
func TestJudgeFindsEachBrokenInvariant(t *testing.T) {
	with := func(o Observation, change func(*Observation)) Observation {
		change(&o)
		return o
	}
	leads := func(o *Observation) { o.Leads = true }
	committed := func(index uint64) func(*Observation) { return func(o *Observation) { o.Commit = index } }
	onDisk := func(term, vote uint64) func(*Observation) {
		return func(o *Observation) { o.OnDisk = Ballot{term, vote} }
	}
	again := func(o Observation) Observation { return with(o, func(o *Observation) { o.Epoch++ }) }
	members := func(all ...Configuration) func(*Observation) { return func(o *Observation) { o.Members = all } }
	three := Configuration{Index: 1, Voters: []int{0, 1, 2}}
	joint := Configuration{Index: 2, Voters: []int{0, 1, 3, 4, 5}, Outgoing: three.Voters}
	cases := map[string][]Observation{
		"one change at a time: two":   {with(logOf(0, 2, 1, 1), members(three, Configuration{Index: 2, Voters: []int{0, 3, 1}}))},
		"one change at a time: other": {with(logOf(0, 2, 1, 1, 1), members(joint, Configuration{Index: 3, Voters: []int{0, 1, 3, 4}}))},
		"one change at a time: early": {with(logOf(0, 2, 1, 1), members(three, Configuration{Index: 2, Voters: []int{0, 1}}))},
		"monotone term":               {logOf(0, 2, 1), logOf(0, 1, 1)},
		"monotone term: ":             {with(logOf(0, 3, 1), onDisk(2, 0)), again(logOf(0, 1, 1))},
		"one vote a term: ":           {with(logOf(0, 2, 1), onDisk(2, 1)), again(logOf(0, 2, 1))},
		"one vote a term": {
			with(logOf(0, 2, 1), func(o *Observation) { o.Vote = 1 }),
			with(logOf(0, 2, 1), func(o *Observation) { o.Vote = 2 }),
		},
		"monotone commit":     {with(logOf(0, 2, 1, 1), committed(2)), with(logOf(0, 2, 1, 1), committed(1))},
		"order of indexes":    {with(logOf(0, 2, 1), committed(2))},
		"election safety":     {with(logOf(0, 2, 1), leads), with(logOf(1, 2, 1), leads)},
		"log matching":        {logOf(0, 3, 1, 2, 3), logOf(1, 3, 1, 1, 3)},
		"committed entries":   {with(logOf(0, 2, 1, 1), committed(2)), with(logOf(1, 2, 1, 2), committed(2))},
		"leader completeness": {with(logOf(0, 2, 1, 2), committed(2)), with(logOf(1, 3, 1), leads)},
		"bounded memory":      {with(logOf(0, 2, 1), func(o *Observation) { o.Held = []Held{{"much", 999, 1000}, {"little", 2, 1}} })},
	}
	for invariant, observations := range cases {
		t.Run(invariant, func(t *testing.T) {
			j := NewJudge()
			for i, o := range observations {
				require.NoError(t, j.Err(), "before observation %d", i)
				j.Observe(o)
			}
			name, _, _ := strings.Cut(invariant, ": ")
			require.ErrorContains(t, j.Err(), name)
		})
	}
	j := NewJudge()
	j.CheckDurable(0, "a vote", 5, 5, 7, 7)
	require.NoError(t, j.Err())
	j.CheckDurable(0, "a vote", 6, 5, 0, 0)
	require.ErrorContains(t, j.Err(), "before it is durable")
}

// In a joint phase a leader needs majorities of both halves, to be elected and to commit. Non-voters and excluded
// nodes do not count.
func TestJudgeCountsBothHalves(t *testing.T) {
	for _, test := range []struct {
		vote, keep []int
		excluded   int
		broken     string
	}{
		{vote: []int{0, 1, 3}, keep: []int{0, 1, 3}, excluded: -1},
		{vote: []int{0, 1, 2, 5}, excluded: -1, broken: "voters elect"},
		{vote: []int{0, 3, 4}, excluded: -1, broken: "voters elect"},
		{vote: []int{0, 1, 3}, excluded: 3, broken: "voters elect"},
		{vote: []int{0, 1, 3}, keep: []int{0, 1, 2}, excluded: -1, broken: "voters commit"},
	} {
		j := NewJudge()
		j.Exclude(test.excluded, true)
		for _, node := range test.vote {
			j.Written(node, Ballot{2, 1}, LogEnd{1, 1})
		}
		leader := logOf(0, 2, 1, 2)
		leader.Leads, leader.Vote, leader.Commit = true, 1, 1
		leader.Members = []Configuration{{Index: 1, Voters: []int{0, 3, 4}, Outgoing: []int{0, 1, 2}}}
		j.Observe(leader)
		for _, node := range test.keep {
			j.Written(node, Ballot{2, 1}, LogEnd{2, 2})
		}
		leader.Commit = 2
		j.Observe(leader)
		if test.broken == "" {
			require.NoError(t, j.Err())
			continue
		}
		require.ErrorContains(t, j.Err(), test.broken)
	}
}

// Overwriting uncommitted entries breaks no invariant.
func TestJudgeAllowsWhatRaftDoes(t *testing.T) {
	j := NewJudge()
	leader := logOf(0, 2, 1, 1, 2)
	leader.Leads, leader.Commit = true, 1
	j.Observe(leader)
	j.Observe(logOf(1, 2, 1, 1))
	next := logOf(1, 3, 1, 1, 3)
	next.Leads, next.Commit = true, 3
	j.Observe(next)
	old := logOf(0, 3, 1, 1, 3)
	old.Commit = 1
	j.Observe(old)
	old.Term, old.Vote, old.OnDisk = 4, 1, Ballot{3, 0} // a term that was not on its disk yet
	j.Observe(old)
	restarted := logOf(0, 3, 1, 1, 3)
	restarted.Epoch, restarted.Vote = 2, 2
	j.Observe(restarted)
	require.NoError(t, j.Err())
	require.Equal(t, uint64(3), j.Committed())
}

// After a recovery, the operations in the lost end of the log must be gone, and the earlier ones must remain.
// Later entries have other terms.
func TestJudgeAndOracleContinueAfterALoss(t *testing.T) {
	j := NewJudge()
	leader := logOf(0, 2, 1, 1, 2, 2)
	leader.Leads, leader.Commit = true, 4
	j.Observe(leader)
	survivor := logOf(1, 9, 1, 1, 3, 9)
	require.Equal(t, uint64(2), j.Lose(4, func(i uint64) uint64 { term, _ := survivor.Entry(i); return term }))
	require.Equal(t, uint64(2), j.Committed())
	survivor.Commit, survivor.Leads = 4, true
	survivor.Members = []Configuration{{Index: 1, Voters: []int{0, 1, 2}}, {Index: 4, Voters: []int{1}, Begins: true}}
	j.Written(1, Ballot{9, 0}, LogEnd{4, 9})
	survivor.Vote = 7
	j.Written(1, Ballot{9, 7}, LogEnd{4, 9})
	j.Observe(survivor)
	require.NoError(t, j.Err())
	j.Observe(leader)
	require.ErrorContains(t, j.Err(), "committed entries stay")

	o := NewOracle()
	for n, command := range []string{"1 put k v", "2 put k w"} {
		op := o.Begin(0, 0, time.Duration(n), command)
		op.Return, op.Outcome, op.Index, op.Response = 5, Done, uint64(n+2), "-"
		require.NoError(t, o.Apply(0, n, Applied{uint64(n + 2), command}))
	}
	lost := o.Lose(2)
	require.Len(t, lost, 1)
	require.NoError(t, o.Check())
	lost[0].Executed = true // as if it were confused with another entry
	require.ErrorContains(t, o.Check(), "and was never applied")
}
