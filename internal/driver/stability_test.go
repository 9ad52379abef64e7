package driver

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// Failures of other implementations that must not happen here: see internal/test/scenarios.md. Most scenarios are
// in testdata/scripts. These need many seeds, or something that scripts cannot express.

// E13: the election wait starts anew without a vote being granted, so that a
// stale candidate keeps good ones from campaigning.
//
// Scenario E13.
func TestStaleCandidateDoesNotHoldUpTheOthers(t *testing.T) {
	for seed := range uint64(10) {
		r := newRig(t, "a b c")
		r.seed = seed
		r.startAt("b", nodeState{log: "1 1 1 1", term: 2})
		r.startAt("c", nodeState{log: "1", term: 2})
		end := r.now + 3*electionTimeout
		for r.core("b").Role() != proto.Leader {
			require.Less(t, r.now, end, "seed %d\n%s", seed, r)
			r.pass(electionTimeout / 2)
			if r.core("b").Role() != proto.Leader {
				term := r.core("c").Term() + 1
				r.ask("c", "b", &proto.VoteRequest{Term: term, LastLogIndex: 1, LastLogTerm: 1, PreVote: true})
				r.ask("c", "b", &proto.VoteRequest{Term: term, LastLogIndex: 1, LastLogTerm: 1})
			}
		}
	}
}

// delayUpTo makes messages take a random time.
func (r *rig) delayUpTo(most time.Duration) {
	random := newRandom(r.seed)
	r.delay = func() time.Duration { return time.Duration(random.Int64N(int64(most))) }
}

// P1a: of three nodes two cannot see each other, and elections never end.
//
// Scenario P1.
func TestThreeNodesWithOneLinkCutStabilize(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Size[uint64](1, 12) {
		r := newCluster(t, "a b c")
		r.seed = seed
		r.elect("a")
		r.delayUpTo(heartbeatInterval / 2)
		term := r.core("a").Term()
		r.disconnect("a", "b")
		r.requireStable(term, 2)
	}
}

// P1b: of five nodes two see only one other each.
//
// Scenario P1.
func TestFiveNodesInAChainStabilize(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Size[uint64](1, 6) {
		r := newCluster(t, "a b c d e")
		r.seed = seed
		r.elect("c")
		r.delayUpTo(heartbeatInterval / 2)
		term := r.core("c").Term()
		for _, cut := range []string{"da", "dc", "de", "ea", "eb"} {
			r.disconnect(proto.NodeID(cut[:1]), proto.NodeID(cut[1:]))
		}
		r.requireStable(term, 2)
		require.Equal(t, proto.NodeID("c"), r.leader())
		require.Equal(t, term, r.core("d").Term())
		require.Equal(t, term, r.core("e").Term())
	}
}

// requireStable requires one leader within bound, and the same one for 50
// election timeouts, whose writes succeed.
func (r *rig) requireStable(term proto.Term, grows proto.Term) {
	r.pass(10 * electionTimeout)
	leader := r.leader()
	require.NotEmpty(r.t, leader)
	for range 50 {
		o := r.propose(leader, "x")[0]
		r.pass(electionTimeout)
		require.NoError(r.t, o.err)
		require.True(r.t, o.ended)
		require.Equal(r.t, leader, r.leader(), "seed %d", r.seed)
	}
	require.LessOrEqual(r.t, r.core(leader).Term(), term+grows)
}

// F1: the leader is paused repeatedly, for less or more than an election timeout, while clients write. Each pause
// costs at most one election, and no acknowledged command.
//
// Scenario F1.
func TestFrozenLeaderCostsAtMostOneElection(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		timeouts float64
		rounds   int
		changes  float64 // at most, per freeze
	}{{0.5, testenv.Size(10, 100), 0}, {2, testenv.Size(10, 100), 1.5}, {50, testenv.Size(1, 5), 1.5}} {
		r := newCluster(t, "a b c")
		r.seed = uint64(c.rounds)
		r.elect("a")
		r.delayUpTo(heartbeatInterval / 10)
		acknowledged := map[string]*outcome{}
		write := func(id proto.NodeID, command string) {
			o := r.propose(id, command)[0]
			acknowledged[command] = o
		}
		before := r.core(r.leader()).Term()
		for round := range c.rounds {
			old := r.leader()
			write(old, fmt.Sprint("before ", round))
			r.pass(heartbeatInterval / 20) // some of it is on its way
			r.nodes[old].frozen = true
			r.pass(time.Duration(c.timeouts * float64(electionTimeout)))
			if leader := r.leader(); !r.nodes[leader].frozen {
				write(leader, fmt.Sprint("meanwhile ", round))
			}
			r.nodes[old].frozen = false
			write(old, fmt.Sprint("after ", round)) // the first thing that it is asked
			r.passUntil(10*electionTimeout, "one leader", func() bool {
				return r.leader() != "" && r.core(r.leader()).Commit() == r.core(r.leader()).Log().Last()
			})
		}
		elections := float64(r.core(r.leader()).Term() - before)
		require.LessOrEqual(t, elections, c.changes*float64(c.rounds), "frozen for %v timeouts", c.timeouts)
		r.requireHealthy()
		for command, o := range acknowledged {
			if o.ended && o.err == nil {
				require.Contains(t, r.commands, command)
			}
		}
	}
}

// F6: all nodes are paused and resumed together, so that all may campaign at the same moment. Terms grow little,
// and a leader is elected soon.
//
// Scenario F6.
func TestCommonStallIsSoonOver(t *testing.T) {
	t.Parallel()
	rounds := testenv.Size(8, 50)
	r := newCluster(t, "a b c d e")
	r.elect("a")
	r.delayUpTo(heartbeatInterval / 10)
	inTime := 0
	var growth []proto.Term
	for range rounds {
		for _, id := range r.ids {
			r.nodes[id].frozen = true
		}
		before := r.core("a").Term()
		r.pass(3 * electionTimeout)
		for _, id := range r.ids {
			r.nodes[id].frozen = false
		}
		r.pass(5 * electionTimeout)
		if leader := r.leader(); leader != "" && r.core(leader).Leader() == leader {
			inTime++
		}
		r.passUntil(20*electionTimeout, "a leader", func() bool { return r.leader() != "" })
		r.pass(heartbeatInterval)
		growth = append(growth, r.core(r.leader()).Term()-before)
	}
	slices.Sort(growth)
	require.GreaterOrEqual(t, inTime, rounds*98/100)
	require.LessOrEqual(t, growth[rounds/2], proto.Term(3), "%v", growth)
	r.requireHealthy()
}
