package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// Tests of the explorer itself. The first uses nodes whose disks or messages are tampered with.

// forgetsVotes is a node whose disk loses a vote once it has left.
func forgetsVotes(p *process) []core.Event {
	if state := p.storage.hardState; p.saving == nil && state.VotedFor != state.ID {
		state.VotedFor = ""
		p.storage = p.storage.after(proto.SaveBatch{HardState: &state})
	}
	return nil
}

// skipsSyncs is a follower that is told of the end of a write which has only begun.
func skipsSyncs(p *process) []core.Event {
	if p.work.Save == nil || p.work.Save.HardState != nil || p.driver.core.Role() == proto.Leader {
		return nil
	}
	return []core.Event{core.SaveDone{}}
}

// onlyVotersCampaign is a node that never campaigns in the place of a candidate.
func onlyVotersCampaign(p *process) []core.Event {
	if c := p.driver.core; c.Role() != proto.PreCandidate || c.MayLead() {
		return nil
	}
	return []core.Event{core.ResignationRequested{}}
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
		{"a vote that is forgotten", forgetsVotes, scopes[1], nil, promises},
		{"a double vote", forgetsVotes, scopes[1], []string{promises, nothingBack}, electionSafety},
		{"an answer before the sync", skipsSyncs, scopes[2], nil, promises},
		{"an acknowledgement before the sync", skipsSyncs, scopes[2], []string{promises}, committedOnDisks},
		{"a learner that only refuses", onlyVotersCampaign, scopes[13], nil, majorityElects},
		{"a removed member that only refuses", onlyVotersCampaign, scopes[17], nil, majorityElects},
	} {
		t.Run(f.name, func(t *testing.T) {
			if !testenv.Full() && f.want == electionSafety {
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
