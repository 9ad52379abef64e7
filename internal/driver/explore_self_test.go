package driver

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/quorum"
	"github.com/raft/raft/internal/test/inside"
	"github.com/raft/raft/internal/test/testenv"
)

// Tests of the explorer itself. The first uses faulty nodes, whose state is changed from outside after each step.

// forgetsVotes is a node that forgets its vote once it has left.
func forgetsVotes(_ *explorer, p *process) {
	c := p.driver.core
	if p.saving != nil || c.VotedFor() == "" || c.VotedFor() == c.ID() {
		return
	}
	inside.Set(c, "votedFor", "")
	state := p.storage.hardState
	state.VotedFor = ""
	p.storage = p.storage.after(proto.SaveBatch{HardState: &state})
}

// countsOldTerms is a leader that commits whatever is on a majority (§3.6.2).
func countsOldTerms(_ *explorer, p *process) {
	c := p.driver.core
	if c.Role() != proto.Leader {
		return
	}
	matches := []uint64{uint64(c.Log().Durable())}
	for _, peer := range c.Peers() {
		matches = append(matches, uint64(peer.Match()))
	}
	if index := proto.Index(quorum.Reached(matches)); index > c.Commit() {
		*inside.Field[proto.Index](c, "commitIndex"), p.again = index, true
	}
}

// answersAtOnce is a node that grants and acknowledges before its disk has the data.
func answersAtOnce(x *explorer, p *process) {
	d := p.driver
	x.postReplies(p, *inside.Field[[]core.Reply](d.core, "held.replies"))
	x.postReplies(p, *inside.Field[[]core.Reply](d.core, "held.appendReplies"))
	*inside.Field[[]core.Reply](d.core, "held.replies"), *inside.Field[[]core.Reply](d.core, "held.appendReplies") = nil, nil
}

// countsNewVotersOnly is a leader that ends a joint phase without the old voters (§4.3).
func countsNewVotersOnly(_ *explorer, p *process) {
	if c := p.driver.core; c.Role() == proto.Leader && c.Configuration().IsJoint() {
		inside.Set(c, "configuration.Outgoing", []proto.NodeID(nil))
		if quorum.Reached([]uint64{uint64(c.Peer("b").Match()), uint64(c.Peer("c").Match())}) >= uint64(c.Configuration().Index) &&
			c.Commit() < c.Configuration().Index {
			*inside.Field[proto.Index](c, "commitIndex"), p.again = c.Configuration().Index, true
		}
	}
}

// forgetsDisks is a node that counts a member with any disk.
func forgetsDisks(_ *explorer, p *process) {
	c := p.driver.core
	if c.Commit() < 2 {
		return // they are named first
	}
	inside.Set(c, "configuration.Origins", maps.Clone(c.Configuration().Origins))
	for id := range c.Configuration().Origins {
		if id != c.ID() {
			c.Configuration().Origins[id] = proto.Origin{}
		}
	}
	for _, peer := range c.Peers() {
		inside.Set(peer, "incarnation", 0)
	}
}

// waitsForCommit is a node that puts a configuration into force only once it is committed.
func waitsForCommit(_ *explorer, p *process) {
	if c := p.driver.core; c.Role() == proto.Follower && c.Configuration().Index > c.Commit() && len(earlier(c)) > 0 {
		*inside.Field[proto.Configuration](c, "configuration"), *inside.Field[[]proto.Configuration](c, "earlier") = earlier(c)[len(earlier(c))-1], earlier(c)[:len(earlier(c))-1]
	}
}

// onlyVotersCampaign is a node that never campaigns in the place of a candidate.
func onlyVotersCampaign(_ *explorer, p *process) {
	if c := p.driver.core; c.Role() == proto.PreCandidate && !c.MayLead() {
		p.driver.step(stepTime, core.ResignationRequested{})
	}
}

// The explorer finds each fault quickly, and shows the steps that lead to it. Some cases skip the properties that
// would fail at once, to test that the explorer finds the consequences.
func TestExplorationFindsFaults(t *testing.T) {
	t.Parallel()
	for _, f := range []struct {
		name  string
		fault fault
		scope scope
		skip  []string
		want  string
	}{
		{"a double vote", forgetsVotes, scopes[1], []string{nothingBack}, electionSafety},
		{"a commit of an old term by counting", countsOldTerms, scopes[5], nil, leaderComplete},
		{"an answer before the sync", answersAtOnce, scopes[1], nil, promises},
		{"a vote before the sync, and a crash", answersAtOnce, scopes[1], []string{promises, committedOnDisks, nothingBack}, electionSafety},
		{"an acknowledgement before the sync", answersAtOnce, scopes[2], []string{promises}, committedOnDisks},
		{"an acknowledgement before the sync, and a crash", answersAtOnce, scopes[2], []string{promises, committedOnDisks}, noNodeFails},
		{"a joint phase without the voters before", countsNewVotersOnly, scopes[10], nil, leaderComplete},
		{"members that count with any disk", forgetsDisks, scopes[11], []string{noNodeFails}, leaderComplete},
		{"members that wait for a commit", waitsForCommit, scopes[6], nil, membersFollowLog},
		{"a learner that only refuses", onlyVotersCampaign, scopes[13], nil, majorityElects},
		{"a removed member that only refuses", onlyVotersCampaign, scopes[17], nil, majorityElects},
	} {
		t.Run(f.name, func(t *testing.T) {
			if !testenv.Full() && (f.want == leaderComplete || f.want == electionSafety || f.want == noNodeFails) {
				t.Skip("needs a deep search, so only the full run has it")
			}
			x := newExplorer(f.scope)
			x.fault, x.skip = f.fault, f.skip
			if f.want == majorityElects {
				x.trials = newElectionTrials(f.scope, f.fault)
			}
			x.explore(50_000, t.Logf)
			require.NotNil(t, x.found, "%s is not found", f.name)
			t.Logf("after %d steps: %s", x.found.depth, x.counterexample(x.found))
			require.Equal(t, f.want, x.found.property, "%s", x.found.why)
		})
	}
}

// What the hash of a node omits does not matter. Under every action, two nodes of equal hash reach equal hashes
// and send the same messages.
func TestExploredNodesOfEqualHashActAlike(t *testing.T) {
	t.Parallel()
	for _, s := range scopes[:testenv.Size(2, len(scopes))] {
		x := newExplorer(s)
		x.twins = map[*exploredNode]*exploredNode{}
		states := testenv.Size(5000, 20_000)
		if s.hasFourNodes() { // the same number of worlds holds fewer states of each node
			states *= 3
		}
		x.explore(states, func(string, ...any) {})
		compared := 0
		for m, twin := range x.twins {
			for c, r := range m.reactions {
				again := x.step(twin, c)
				require.True(t, r.member == again.member, "%s: %s\nor\n%s", x.describe(int8(m.self()), c), r.member, again.member)
				require.ElementsMatch(t, r.sent, again.sent, "%s", x.describe(int8(m.self()), c))
				compared++
			}
		}
		require.Greater(t, compared, testenv.Size(250, 1000))
	}
}

// Merging worlds that differ only in the names of nodes loses none. Without merging, the same worlds are found at
// the same depths, several times each.
func TestExploredWorldsOfOtherNamesAreTheSame(t *testing.T) {
	t.Parallel()
	for _, s := range scopes[:testenv.Size(1, 3)] {
		renamed, plain := newExplorer(s), newExplorer(s)
		plain.plain = true
		known := map[uint64]bool{}
		var want, got []int
		renamed.explore(testenv.Size(400, 1000), func(string, ...any) { want = append(want, len(renamed.next)) })
		plain.explore(testenv.Size(2000, 12_000), func(string, ...any) {
			known[plain.first.sums.least()] = true
			before := len(known)
			for _, w := range plain.next {
				known[w.sums.least()] = true
			}
			got = append(got, len(known)-before)
		})
		complete := min(len(want), len(got)) - 1
		require.Equal(t, want[:complete], got[:complete])
		require.Greater(t, complete, 3)
		require.Greater(t, 2*len(plain.seen), 3*len(known))
	}
}

// A message that is dropped as obsolete has no effect on its receiver, neither at once nor after any other action.
func TestExplorationDropsOnlyObsoleteMessages(t *testing.T) {
	t.Parallel()
	for _, s := range scopes[:testenv.Size(3, len(scopes))] {
		x := newExplorer(s)
		x.dropped = map[arriving]bool{}
		x.explore(testenv.Size(400, 5000), func(string, ...any) {})
		var all []arriving
		for a := range x.dropped {
			all = append(all, a)
		}
		require.NotEmpty(t, all)
		for len(all) > 0 {
			a := all[len(all)-1]
			all = all[:len(all)-1]
			require.True(t, a.letter.isObsolete(a.member), "%s\n%s", a.letter, a.member)
			r := x.step(a.member, choice{delivered, a.letter.number})
			require.True(t, r.member == a.member && r.broken == nil, "%s\n%s\n%s", a.letter, a.member, r.member)
			require.Empty(t, r.sent)
			for _, r := range a.member.reactions {
				if next := (arriving{r.member, a.letter}); !x.dropped[next] {
					x.dropped[next] = true
					all = append(all, next)
				}
			}
		}
	}
}
