package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// withWitness returns a cluster that a leads, and in which the witness w votes.
func withWitness(t *testing.T, members string, witnessBytes int) *rig {
	r := withJoiners(t, members, "")
	r.addJoiners("w")
	batch := r.firstBatch("w")
	batch.HardState.Learned = proto.Learned{IsWitness: true}.Marshal()
	require.NoError(t, r.node("w").storage.Save(batch))
	r.tuneDriver = func(s *Settings) { s.WitnessBytes = witnessBytes }
	r.node("w").boot(false)
	added := new(decision)
	r.do("a", ChangeRequested{Changes: []proto.MemberChange{r.adds("w")}, Done: added.end(t)})
	r.pass(electionTimeout)
	require.NoError(t, added.err)
	require.Contains(t, r.membersOf("a"), "w")
	require.Equal(t, proto.NodeID("w"), r.core("a").Configuration().Witness())
	return r
}

func TestWitnessSaysWhatItIsAlthoughItsTermRisesBeforeItAnswers(t *testing.T) {
	r := withWitness(t, "a b", 1<<20)
	term := r.core("w").Term()
	r.stall("w")
	r.ask("a", "w", &proto.Heartbeat{Term: term + 1})
	asked := r.ask("a", "w", &proto.VoteRequest{Disk: proto.WhichIncarnation, Term: term + 2, PreVote: true, KnowsWitnesses: true})
	r.ask("b", "w", &proto.Heartbeat{Term: term + 2})
	r.resume("w")
	answer := answerOf[*proto.VoteResponse](r, asked)
	require.Equal(t, term+2, answer.Term)
	require.True(t, answer.Witness)
	require.NotEmpty(t, answer.Address)
}

// Each majority of four voters has one of any two data members.
func TestFloorOfFourVotersRisesWithoutOneDataMember(t *testing.T) {
	r := withWitness(t, "a b c", 1)
	r.crash("c")
	done := r.propose("a", "x")[0]
	r.pass(electionTimeout)
	require.NoError(t, done.err)
	require.GreaterOrEqual(t, r.core("w").Log().Compacted().Index, done.result.Index)

	r.block("a", "b")
	r.propose("a", "y")
	r.pass(heartbeatInterval)
	require.Less(t, r.core("w").Log().Compacted().Index, r.core("a").Log().Last())
}
