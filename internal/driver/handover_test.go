package driver

import (
	"errors"
	"syscall"
	"testing"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/rescue"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/stretchr/testify/require"
)

// withDamagedLeader returns a cluster whose leader needs a repair. Its followers answer heartbeats, and never have the whole log.
func withDamagedLeader(t *testing.T, also ...core.Event) *rig {
	r := newTunedCluster(t, "a b c", func(s *core.Settings) { s.Repairs = true })
	r.elect("a")
	r.pass(electionTimeout)
	r.stall("b")
	r.stall("c")
	r.propose("a", "x")
	r.do("a", append(also, rescue.ScrubDone{Damage: errors.New("a bit has flipped")})...)
	require.NotNil(t, r.core("a").Handover())
	return r
}

// No snapshot can take the place of an entry that is not committed, so a further one is of no use.
func TestLeaderStopsIfItsOnlyCopyOfAnEntryIsDamaged(t *testing.T) {
	r := newTunedCluster(t, "a b", func(s *core.Settings) { s.Repairs = true })
	r.elect("a")
	r.propose("a", "committed")
	r.takeSnapshot("a")
	r.isolate("b")
	r.propose("a", "x")
	r.restart("a")
	r.drain()
	r.node("a").readErr = proto.ErrCorrupt
	r.heal()
	r.elect("a")
	r.pass(25 * electionTimeout)
	require.ErrorIs(t, r.node("a").failure, proto.ErrCorrupt)
}

func TestAttemptPausesEveryReasonThatApplies(t *testing.T) {
	r := withDamagedLeader(t, rescue.RepairAsked{IsUnderWay: true}) // that makes it unready too
	r.pass(12 * electionTimeout)
	require.Equal(t, 4, r.timesLogged("a", "give up leadership"), "one in four election timeouts")
}

func TestHandoverThatIsNotSentEndsWithItsReason(t *testing.T) {
	r := withDamagedLeader(t)
	r.do("a", rescue.ScrubDone{})
	require.Nil(t, r.core("a").Handover())
	r.resume("b")
	r.resume("c")
	r.pass(3 * electionTimeout)
	require.Equal(t, proto.Leader, r.core("a").Role())
}

// A stop takes the place of a handover that is not sent, and may choose the same successor.
func TestHandoverOfAStopOutlastsTheReasonOfAnEarlierOne(t *testing.T) {
	r := withDamagedLeader(t)
	stop := new(decision)
	r.do("a", leading.TransferRequested{Leaves: true, Done: stop.end(t)})
	r.do("a", rescue.ScrubDone{})
	require.NotNil(t, r.core("a").Handover())
}

func TestLeaderThatCannotOpenItsSnapshotHandsOver(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.isolate("c")
	r.propose("a", "1", "2", "3", "4", "5")
	r.pass(2 * electionTimeout)
	r.takeSnapshot("a")
	refuseToOpen(store.SnapshotsOf(r.node("a")).FS, ".snap", syscall.EMFILE)
	r.heal()
	r.pass(7 * electionTimeout)
	require.EqualValues(t, "a", r.leader(), "that may pass")
	r.pass(3 * electionTimeout)
	require.EqualValues(t, "b", r.leader())
	require.Equal(t, r.core("b").Log().Last(), r.core("c").Log().Last())
}

// The successor lacks an entry, and loses the election. The next leader cannot tell which of the two is to blame.
func TestFailedHandoverPutsBothOnProbation(t *testing.T) {
	checkProbationAfterFailedHandover(t, "a")
	checkProbationAfterFailedHandover(t, "b")
}

func checkProbationAfterFailedHandover(t *testing.T, id proto.NodeID) {
	r := newCluster(t, "a b c")
	r.elect("a")
	preferred := r.member(id, proto.Voter)
	preferred.Priority = 1
	r.change("a", 0, proto.MemberChange{Kind: proto.ChangeUpdate, Member: preferred})
	r.pass(electionTimeout)
	last, term := r.core("b").Log().Last(), r.core("b").Term()
	r.isolate("b")
	r.propose("a", "x")
	r.drain()
	r.isolate("a")
	require.False(t, r.askVote("b", "c", proto.VoteRequest{Term: term + 1, LastLogIndex: last, LastLogTerm: term, Transfer: true}).VoteGranted)
	r.crash("a")
	r.heal()
	r.passUntil(10*electionTimeout, "c leads", func() bool { return r.core("c").Role() == proto.Leader })
	r.restart("a")
	r.pass(25 * electionTimeout)
	require.EqualValues(t, "c", r.leader())
	r.pass(25 * electionTimeout)
	require.Equal(t, id, r.leader())
}

func TestLateVoteRequestOfAHandoverPutsNobodyOnProbation(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	preferred := r.member("b", proto.Voter)
	preferred.Priority = 1
	r.change("a", 0, proto.MemberChange{Kind: proto.ChangeUpdate, Member: preferred})
	r.pass(electionTimeout)
	r.hold("b", "c")
	r.transfer("a", "b")
	r.drain()
	late := r.remove(func(p *packet) bool { _, isVote := p.request.(*proto.VoteRequest); return isVote && p.to == "c" })
	require.Len(t, late, 1)
	r.heal()
	r.drain()
	r.inFlight = append(r.inFlight, late...)
	r.pass(electionTimeout)
	r.transfer("b", "c")
	r.drain()
	require.EqualValues(t, "c", r.leader())
	r.passUntil(12*electionTimeout, "b leads", func() bool { return r.core("b").Role() == proto.Leader })
}
