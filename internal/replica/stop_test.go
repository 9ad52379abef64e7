package replica

import (
	"errors"
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/reading"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// Without its disk a node promises nothing. Events for the old disk never reach the next one.
func TestReplicaBetweenDisksRefusesEverything(t *testing.T) {
	r, _ := newManualReplica(t)
	beat, granted := heartbeatOf(r), &proto.Ticket{Fingerprint: r.fingerprint, Configuration: r.View().Configuration}
	r.Post(driver.NodeFailed{Err: &proto.CorruptError{File: "log"}})
	_, err := r.Turn()
	require.ErrorIs(t, err, proto.ErrCorrupt)
	require.Equal(t, []proto.Cause{proto.CauseRepairing}, r.LastStatus().Causes)
	require.NoError(t, r.StopCause())
	require.True(t, r.Release())

	var refusals []error
	refuse := func(_ proto.PeerResponse, err error) { refusals = append(refusals, err) }
	r.Post(&core.RequestReceived{Request: beat, Respond: refuse})
	require.NoError(t, r.Inbox.Enqueue(proto.EntryCommand, nil, Callback(func(_ proto.Result, err error) { refuse(nil, err) })))
	require.Equal(t, NoAlarm, mustTurn(t, r))
	require.Equal(t, beat.Header, r.leaderContacts[0].Header)

	r.Post(&core.RequestReceived{Request: beat, Respond: refuse})
	r.Post(driver.NodeFailed{Err: errors.New("the last write to the damaged disk")})
	err = r.Start(t.Context(), store.NewMemoryStorage(), granted)
	require.NoError(t, err)
	r.Serve()
	mustTurn(t, r)
	require.Len(t, refusals, 3)
	for _, err := range refusals {
		require.ErrorIs(t, err, proto.ErrNotLeader)
	}
}

// A stopped node may be kept for its status. It must not keep the entries in its memory.
func TestReleasedReplicaFreesItsDriver(t *testing.T) {
	r, _ := newManualReplica(t)
	mustTurn(t, r)
	driver := weak.Make(r.driver)
	r.Stop(nil)
	r.Release()
	runtime.GC()
	require.Nil(t, driver.Value())
	require.Equal(t, []proto.Cause{proto.CauseStopped}, r.LastStatus().Causes)
}

// The applier may find its entries compacted just before the node stops, or just after.
func TestStopAnswersProposersOfCompactedEntries(t *testing.T) {
	r, _ := newManualReplica(t)
	var outcomes []error
	wait := driver.Proposal{Caller: Callback(func(_ proto.Result, err error) { outcomes = append(outcomes, err) })}
	event := driver.EntriesCompacted{Waiting: []driver.WaitingRun{{First: 7, Term: 1, Proposals: []driver.Proposal{wait}}}}
	r.Post(event)
	r.Stop(nil)
	r.Post(event)
	require.Len(t, outcomes, 2)
	for _, err := range outcomes {
		require.Equal(t, &proto.OutcomeUnknownError{Index: 7, Term: 1, Cause: driver.ErrReplacedBySnapshot}, err)
	}
}

// A node that cannot start with its new disk stops, or it would set one disk after the other aside.
func TestDamageBetweenDisksStopsTheReplica(t *testing.T) {
	r, _ := newManualReplica(t)
	r.Fail(proto.ErrCorrupt)
	require.NoError(t, r.Inbox.ClosedBecause())
	r.Fail(proto.ErrCorrupt)
	require.ErrorIs(t, r.Inbox.ClosedBecause(), proto.ErrStopped)
	require.Equal(t, proto.ErrCorrupt, r.StopCause())
}

// The last work of a node can both end a read and call it slow.
func TestReadBecomesSlowAsTheNodeFails(t *testing.T) {
	r, e := newManualReplica(t)
	r.Receive(heartbeatOf(r), ignoreAnswer)
	mustTurn(t, r)
	g := new(Inbox).newReadGroup(proto.ReadLinearizable)
	r.Post(&g.Wait)
	mustTurn(t, r)
	var w driver.Work
	r.driver.Advance(e.clock+reading.Delay, []core.Event{driver.NodeFailed{Err: proto.ErrCorrupt}}, nil, &w)
	require.Len(t, w.SlowReadNotifiers, 1)
	require.ErrorIs(t, r.executeNow(w), proto.ErrCorrupt)
	r.Stop(proto.ErrCorrupt)
	<-g.Woken
	<-g.Ended
	require.ErrorIs(t, g.Err, proto.ErrStopped)
}

// A node may fail in the step that commits an entry. The entry's proposer gets an outcome, although the entry is
// not applied.
func TestStepThatFailsEndsTheWaitsForWhatItCommitted(t *testing.T) {
	r, _ := newManualReplica(t)
	cause := errors.New("the disk is gone")
	var outcomes []error
	record := Callback(func(_ proto.Result, err error) { outcomes = append(outcomes, err) })
	run := driver.WaitingRun{First: 7, Term: 1, Proposals: []driver.Proposal{{Caller: record}}}
	err := r.executeNow(driver.Work{Failure: cause, Apply: &driver.ApplyTask{Waiting: []driver.WaitingRun{run}}})
	require.Equal(t, cause, err)
	r.Stop(err)
	require.Len(t, outcomes, 1)
	var unknown *proto.OutcomeUnknownError
	require.ErrorAs(t, outcomes[0], &unknown)
	require.Equal(t, proto.Index(7), unknown.Index)
	require.ErrorIs(t, outcomes[0], cause)
}

// A request for the status just before the stop gets the last status.
func TestStopAnswersRequestsForTheStatus(t *testing.T) {
	r, _ := newManualReplica(t)
	status := r.RequestStatus()
	r.Stop(nil)
	require.Contains(t, status().Reason, "stopped")
	require.Contains(t, r.RequestStatus()().Reason, "stopped")
}
