package driver

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/restoring"
	proto "github.com/raft/raft/internal/proto"
)

// These tests end before a snapshot is rebuilt, because the rig knows no logs that skip indexes.

// emptySource is a backup of the empty state.
type emptySource struct{}

func (emptySource) Context() context.Context { return context.Background() }

func (emptySource) Open() (io.Reader, error) { return strings.NewReader(""), nil }

func (emptySource) NextPiece(int) ([]byte, bool, error) { return nil, true, nil }

// rigRestore is a restore whose pieces the test supplies.
type rigRestore struct {
	*restoring.Call
	decision
	began proto.Index
}

// beginRestore has a leader begin a restore, and passes the time until it has checked the backup.
func (r *rig) beginRestore(id proto.NodeID) *rigRestore {
	call := r.callRestore(id)
	call.began = r.core(id).Configuration().Restore.From
	r.passUntil(electionTimeout, "the check", func() bool { return r.driver(id).turn.Applied >= call.began && !r.driver(id).restore.IsChecking() })
	return call
}

func (r *rig) callRestore(id proto.NodeID) *rigRestore {
	r.pass(heartbeatInterval)
	call := new(rigRestore)
	call.Call = &restoring.Call{Source: emptySource{}, Last: 7, Done: call.end(r.t)}
	r.do(id, call.Call)
	return call
}

func (r *rig) supply(id proto.NodeID, call *rigRestore, isLast bool) {
	r.do(id, restoring.PieceRead{Call: call.Call, Data: []byte("piece"), IsLast: isLast})
	r.drain()
}

func restoringCluster(t *testing.T) *rig {
	r := newTunedCluster(t, "a b c", func(s *core.Settings) { s.Lease = electionTimeout / 2 })
	r.elect("a")
	r.propose("a", "x")
	r.drain()
	return r
}

func TestNoReadIsConfirmedOnceARestoreIsDecided(t *testing.T) {
	r := restoringCluster(t)
	call := r.beginRestore("a")
	r.supply("a", call, false)
	r.pass(heartbeatInterval)
	require.NotZero(t, r.node("a").driver.View().LeaseEnd, "reads go on while the pieces travel")
	r.supply("a", call, true)
	r.pass(2 * heartbeatInterval)
	require.Zero(t, r.node("a").driver.View().LeaseEnd)
	reads := []*decision{r.readIndex("a"), r.readIndex("b")}
	r.pass(2 * heartbeatInterval)
	require.False(t, reads[0].ended || reads[1].ended)
}

func TestNextLeaderGivesUpAnUndecidedRestore(t *testing.T) {
	r := restoringCluster(t)
	call := r.beginRestore("a")
	r.supply("a", call, false)
	require.ErrorIs(t, r.change("a", 0, r.demotes("c")).err, proto.ErrChangeInProgress)
	r.isolate("a")
	r.passUntil(10*electionTimeout, "another leader", func() bool { return r.leader() != "" && r.leader() != "a" && call.ended })
	require.ErrorIs(t, call.err, proto.ErrNotLeader)
	require.Zero(t, r.core(r.leader()).Configuration().Restore)
	require.Positive(t, r.node(r.leader()).driver.ProposalCapacity())
}

func TestNextLeaderAppendsNoCommandToADecidedRestore(t *testing.T) {
	r := restoringCluster(t)
	call := r.beginRestore("a")
	r.supply("a", call, true)
	decided := r.core("a").Configuration()
	r.crash("a")
	r.passUntil(10*electionTimeout, "another leader", func() bool { return r.leader() != "" })
	next := r.leader()
	require.Equal(t, decided, r.core(next).Configuration())
	require.Zero(t, r.node(next).driver.ProposalCapacity())
	require.ErrorIs(t, r.propose(next, "dequeued as a candidate")[0].err, proto.ErrNotAccepted)
	require.Equal(t, decided.Index+1, r.core(next).Log().Last())
}

// Its entries would be more up-to-date than the snapshot that another member already has.
func TestNodeWithoutTheRestoredSnapshotLeadsNoLaterTerm(t *testing.T) {
	r := restoringCluster(t)
	call := r.beginRestore("a")
	r.do("a", restoring.PieceRead{Call: call.Call, IsLast: true})
	r.hold("b", "a")
	r.hold("c", "a")
	r.drain()
	r.crash("a")
	b := r.core("b")
	to := b.Configuration().Restore.To
	require.NotZero(t, to)
	require.Less(t, b.Commit(), b.Configuration().Index)
	for _, id := range []proto.NodeID{"b", "c"} {
		r.askVote("a", id, proto.VoteRequest{Term: to.Term + 1, LastLogIndex: to.Index, LastLogTerm: to.Term, Transfer: true})
	}
	isRebuilding := false
	r.watch = func(_ *rigNode, _ []core.Event, w Work) { isRebuilding = isRebuilding || w.Rebuild != nil }
	r.passUntil(10*electionTimeout, "that the winner builds the snapshot", func() bool { return isRebuilding })
	r.pass(10 * electionTimeout)
	for term := range r.leaders {
		require.Less(t, term, to.Term)
	}
}

// lengthenLog makes a node want a snapshot, even amid a restore.
func (r *rig) lengthenLog(id proto.NodeID) { r.reachLevel(id, part.LogLong, proto.DiskSpace{}) }

func TestSnapshotAmidARestoreLeavesThePiecesInTheLog(t *testing.T) {
	r := restoringCluster(t)
	call := r.beginRestore("a")
	r.supply("a", call, false)
	r.supply("a", call, false)
	r.lengthenLog("a")
	r.pass(heartbeatInterval)
	require.Equal(t, call.began, r.core("a").Snapshot().Index)
}

func TestLaggingStateIsNotTakenForThatAtTheStartOfARestore(t *testing.T) {
	r := restoringCluster(t)
	b := r.node("b")
	b.slow = true
	r.propose("a", "y")
	r.drain()
	r.propose("a", "z")
	call := r.beginRestore("a")
	r.supply("a", call, true)
	r.pass(heartbeatInterval)
	b.driver.core.NoteChange() // its write makes the core forget old configurations
	r.do("b")
	r.lengthenLog("b")
	r.apply("b")
	require.Less(t, b.driver.View().Applied, call.began)
	require.Nil(t, b.task.Capture)
	require.Nil(t, b.driver.LastCapture(b.driver.View().Applied))
}

func TestStagedRestorePrevailsOverAQuestion(t *testing.T) {
	r := restoringCluster(t)
	r.pass(heartbeatInterval)
	var asked, staged decision
	call := &restoring.Call{Source: emptySource{}, Done: staged.end(t)}
	r.do("a", &restoring.Call{Done: asked.end(t)}, call)
	require.ErrorIs(t, asked.err, proto.ErrOtherRestore)
	require.True(t, r.driver("a").restore.HasBegun())
}

func TestRestoreNeedsTheWordOfEveryMember(t *testing.T) {
	refusal := func(r *rig, id proto.NodeID) error {
		var o decision
		r.do(id, &restoring.Call{Done: o.end(r.t)})
		r.passUntil(2*electionTimeout, "the answer", func() bool { return o.ended })
		return o.err
	}
	t.Run("one runs an earlier release", func(t *testing.T) {
		r := restoringCluster(t)
		r.statesLastKind("c", proto.EntryWideConfiguration)
		require.ErrorIs(t, refusal(r, "a"), proto.ErrUnsupported)
	})
	t.Run("one has never answered", func(t *testing.T) {
		r := newCluster(t, "a b c")
		r.crash("c")
		r.elect("a")
		require.ErrorIs(t, refusal(r, "a"), proto.ErrUnsupported)
	})
	t.Run("one has answered an earlier leader", func(t *testing.T) {
		r := restoringCluster(t)
		r.pass(3 * heartbeatInterval)
		r.crash("a")
		r.passUntil(time.Minute, "another leader", func() bool { return r.leader() != "" })
		require.NoError(t, refusal(r, r.leader()))
	})
}
