package driver

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// withWitness returns a cluster that a leads, and in which the witness w votes.
func withWitness(t *testing.T, members string, witnessBytes int) *rig {
	r := withJoiners(t, members, "")
	r.addJoiners("w")
	batch := r.firstBatch("w")
	batch.HardState.Learned = proto.Learned{IsWitness: true}.Marshal()
	require.NoError(t, r.node("w").storage.Save(batch))
	r.node("w").boot(false)
	r.driver("w").settings.WitnessBytes = witnessBytes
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

// That is the first step by which a wiped member returns.
func TestMemberIsRemovedFromFiveVotersWhileAnotherIsDown(t *testing.T) {
	r := withWitness(t, "a b c d", 1<<20)
	r.crash("c")
	r.crash("d")
	r.propose("a", "x")
	r.pass(2 * electionTimeout)
	removal := r.change("a", 0, removes("d"))
	r.pass(electionTimeout)
	require.NoError(t, removal.err)
	require.Len(t, r.core("a").Configuration().Incoming, 4)
}

func TestNewLeaderWaitsForTheReportOfItsWitness(t *testing.T) {
	r := withWitness(t, "a b", 1<<20)
	r.crash("a")
	r.skip(electionTimeout)
	r.timeOut("b")
	r.drainUntil(func() bool { return r.core("b").Role() == proto.Leader })
	r.hold("w", "b")
	r.pass(3 * electionTimeout / 4)
	require.Zero(t, r.driver("b").DiskSpace(), "commands stay in the inbox, and are not refused")

	r.release("w", "b")
	r.pass(heartbeatInterval)
	require.Positive(t, r.driver("b").admission.granted)
}

func TestCommandIsAcceptedOnceAFullWitnessIsSilent(t *testing.T) {
	r := withWitness(t, "a b", 1)
	r.crash("w")
	r.pass(electionTimeout / 2)
	a := &r.driver("a").admission
	a.granted, a.refuses = 0, true
	r.now = r.core("a").Peer("w").Contact() + electionTimeout
	done := r.propose("a", "x")[0]
	r.drain()
	require.True(t, done.ended)
	require.NoError(t, done.err)
}

func TestIdleLeaderKeepsRoomOnTheWitnessForAComparison(t *testing.T) {
	r := withWitness(t, "a b", 1<<20)
	r.propose("a", strings.Repeat("x", 2<<10))
	r.pass(heartbeatInterval)
	r.driver("a").settings.MaxUnappliedBytes = 1 << 10
	r.driver("w").settings.WitnessBytes = int(r.driver("w").witnessed.Total()) + 10
	r.pass(electionTimeout)
	require.NoError(t, r.driver("a").refusalForSpace(r.now, raftlog.RunOverhead))
}

func TestDamagedWitnessCompactsAndKeepsItsRoom(t *testing.T) {
	r := withWitness(t, "a b", 1<<20)
	r.propose("a", "x")
	r.pass(heartbeatInterval)
	damaged := r.core("w").Log().Last()
	r.do("w", ScrubDone{Damage: proto.ErrCorrupt})
	require.Positive(t, r.driver("w").witnessRoom().Left, "commands go on while a data member is down")
	r.pass(electionTimeout)
	require.GreaterOrEqual(t, r.core("w").Log().Compacted().Index, damaged)
}

// A witness that is elected amid its removal goes on leading while the last configuration does not name it.
func TestWitnessThatLeadsIsNotShownAfterItsRemoval(t *testing.T) {
	r := withWitness(t, "a b", 1<<20)
	w := r.core("b").Configuration()
	next, err := core.ApplyChanges(w, []proto.MemberChange{removes("w")}, nil)
	require.NoError(t, err)
	log, term := r.core("b").Log(), r.core("b").Term()+1
	removal := proto.LogEntry{Index: log.Last() + 1, Term: term, Kind: next.Kind(), Data: next.Encode()}
	r.ask("w", "b", &proto.AppendEntries{Term: term, PrevLogIndex: log.Last(), PrevLogTerm: log.LastTerm(), Entries: proto.MakeEntries(removal)})
	require.Equal(t, proto.NodeID("w"), r.core("b").Leader())
	require.Empty(t, r.core("b").Configuration().Witness())
	require.Empty(t, r.driver("b").View().Leader)
}
