package replica

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/vfs"
)

// manualEnv is an [Env] that keeps the work until a test does it.
type manualEnv struct {
	RepairEnv // nil: no test runs the jobs of a repair

	clock time.Duration
	woken atomic.Bool

	sent    []core.Request
	saving  *proto.SaveBatch
	task    *core.ApplyTask
	jobs    []Job
	actions []string // of the log
}

func (e *manualEnv) Now() time.Duration                                                           { return e.clock }
func (e *manualEnv) Wake()                                                                        { e.woken.Store(true) }
func (e *manualEnv) Random() uint64                                                               { return 7 }
func (e *manualEnv) UpdatePeers(map[proto.NodeID]string)                                          {}
func (e *manualEnv) Send(r core.Request)                                                          { e.sent = append(e.sent, r) }
func (e *manualEnv) CloseStream(proto.NodeID)                                                     {}
func (e *manualEnv) BeginDisk()                                                                   {}
func (e *manualEnv) DataDir() (vfs.FS, string)                                                    { return vfs.NewMemory(), "data" }
func (e *manualEnv) Call(context.Context, procedure.AskPeer, func(*proto.ForwardResponse, error)) {}
func (e *manualEnv) CloseStreams()                                                                {}
func (e *manualEnv) WatchLeader(proto.Term, proto.NodeID, uint64)                                 {}
func (e *manualEnv) Save(batch *proto.SaveBatch)                                                  { e.saving = batch }
func (e *manualEnv) Apply(task *core.ApplyTask)                                                   { e.task = task }
func (e *manualEnv) Run(j Job)                                                                    { e.jobs = append(e.jobs, j) }
func (e *manualEnv) Log(n core.LogLine, _ error)                                                  { e.actions = append(e.actions, n.Action) }
func (e *manualEnv) Warn(action string, _ error)                                                  { e.actions = append(e.actions, action) }
func (e *manualEnv) ShowLeadership(Leadership)                                                    {}
func (e *manualEnv) CallBack(done Caller, err error)                                              { done.Complete(proto.Result{}, err) }

// runJob does the oldest job, and returns its result.
func (e *manualEnv) runJob() core.Event {
	j := e.jobs[0]
	e.jobs = e.jobs[1:]
	return j.Do()
}

// startManualReplica starts a, one of three founders with Config.Repair. It does not serve yet.
func startManualReplica(t testing.TB) (*Replica, *manualEnv) {
	const heartbeat, timeout = 100 * time.Millisecond, 500 * time.Millisecond
	peers := map[proto.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}
	settings := Settings{
		Core:       core.Settings{ID: "a", Address: "a:1", Repairs: true, HeartbeatInterval: heartbeat, ElectionTimeout: timeout, DiskStallLimit: 5 * timeout},
		Driver:     core.DriverSettings{Peers: peers, MaxApplyBytes: 1 << 20, MaxUnappliedBytes: 1 << 20, LogCacheBytes: 1 << 20},
		Procedures: procedure.Settings{Self: proto.Member{ID: "a", Address: "a:1"}, Peers: peers, HeartbeatInterval: heartbeat, ElectionTimeout: timeout},
		Founders:   peers, MaxPendingBytes: 1 << 20, MaxBatchBytes: 1 << 20,
	}
	e, machine := new(manualEnv), new(journal)
	r := New(settings, machine.Funcs(), e)
	_, err := r.Start(t.Context(), store.NewMemoryStorage(), nil)
	require.NoError(t, err)
	return r, e
}

func newManualReplica(t testing.TB) (*Replica, *manualEnv) {
	r, e := startManualReplica(t)
	r.Serve()
	return r, e
}

// executeNow hands out work that a test has made, as a turn would.
func (r *Replica) executeNow(w core.Work) error {
	v := r.driver.View()
	return r.execute(w, &v)
}

func mustTurn(t *testing.T, r *Replica) (alarm time.Duration) {
	t.Helper()
	alarm, err := r.Turn()
	require.NoError(t, err)
	return alarm
}

// heartbeatOf returns a heartbeat that b, the leader of term 2, sends to a replica.
func heartbeatOf(r *Replica) *proto.Heartbeat {
	header := proto.Header{Fingerprint: r.fingerprint, From: "b", To: r.ID(), Incarnation: 9, Disk: proto.AnyFounder}
	return &proto.Heartbeat{Header: header, Term: 2, LeaderAddress: "b:1", LeaderCommit: core.FoundingIndex}
}

func ignoreAnswer(proto.PeerResponse, error) {}

// No leader can reach a node while it reads its storage, so that time does not count towards an election. The time
// in which it refuses votes also begins afterwards.
func TestWaitsBeginWhenTheReplicaServes(t *testing.T) {
	r, e := startManualReplica(t)
	e.clock = time.Hour
	r.Serve()
	require.True(t, e.woken.Load())
	require.GreaterOrEqual(t, mustTurn(t, r), time.Hour+r.settings.Core.ElectionTimeout)
	require.Empty(t, e.sent)
	for _, want := range []proto.VoteRefusal{proto.RefusalRestarted, proto.RefusalNone} {
		var got proto.VoteRefusal
		question := &proto.VoteRequest{Header: heartbeatOf(r).Header, Term: 2, LastLogIndex: 1, LastLogTerm: 1, PreVote: true}
		r.Receive(question, func(response proto.PeerResponse, _ error) { got = response.(*proto.VoteResponse).Refusal })
		mustTurn(t, r)
		if e.saving != nil {
			r.Saved(nil)
			mustTurn(t, r)
		}
		require.Equal(t, want, got)
		e.clock += 3 * r.settings.Core.HeartbeatInterval
	}
}

// Each heartbeat moves the deadline. The alarm stays until it has come.
func TestAlarmIsNotMovedByEachHeartbeat(t *testing.T) {
	r, e := newManualReplica(t)
	first := mustTurn(t, r)
	e.clock = first - 1
	r.Post(core.RequestReceived{Request: heartbeatOf(r), Respond: ignoreAnswer})
	require.Equal(t, first, mustTurn(t, r))
	e.clock = first
	require.Equal(t, r.driver.Deadline(), mustTurn(t, r))
	require.Greater(t, r.alarm, first)
	require.Empty(t, e.sent, "it has a leader")
}

// A turn that comes long after its alarm means that the process was paused, so heartbeats may be unread.
func TestLateTurnStartsNoElection(t *testing.T) {
	for late, campaigns := range map[time.Duration]bool{0: true, time.Second: false} {
		r, e := newManualReplica(t)
		e.clock = mustTurn(t, r) + late
		mustTurn(t, r)
		require.Equal(t, campaigns, slices.Contains(e.actions, "ask for pre-votes"), late)
		require.Equal(t, !campaigns, slices.Contains(e.actions, "wait for a leader again"), late)
	}
}

// Without its disk a node promises nothing. Events for the old disk never reach the next one.
func TestReplicaBetweenDisksRefusesEverything(t *testing.T) {
	r, _ := newManualReplica(t)
	beat, granted := heartbeatOf(r), &proto.Ticket{Fingerprint: r.fingerprint, Configuration: r.View().Configuration}
	r.Post(core.NodeFailed{Err: &proto.CorruptError{File: "log"}})
	_, err := r.Turn()
	require.ErrorIs(t, err, proto.ErrCorrupt)
	require.Equal(t, []proto.Cause{proto.CauseRepairing}, r.LastStatus().Causes)
	require.NoError(t, r.StopCause())
	require.True(t, r.Release())

	var refusals []error
	refuse := func(_ proto.PeerResponse, err error) { refusals = append(refusals, err) }
	r.Post(core.RequestReceived{Request: beat, Respond: refuse})
	require.NoError(t, r.Inbox.Enqueue(proto.EntryCommand, nil, Callback(func(_ proto.Result, err error) { refuse(nil, err) })))
	require.Equal(t, NoAlarm, mustTurn(t, r))
	require.Equal(t, beat.Header, r.leaderContacts[0].Header)

	r.Post(core.RequestReceived{Request: beat, Respond: refuse})
	r.Post(core.NodeFailed{Err: errors.New("the last write to the damaged disk")})
	_, err = r.Start(t.Context(), store.NewMemoryStorage(), granted)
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
	wait := core.Proposal{Caller: Callback(func(_ proto.Result, err error) { outcomes = append(outcomes, err) })}
	event := core.EntriesCompacted{Waiting: []core.WaitingRun{{First: 7, Term: 1, Proposals: []core.Proposal{wait}}}}
	r.Post(event)
	r.Stop(nil)
	r.Post(event)
	require.Len(t, outcomes, 2)
	for _, err := range outcomes {
		require.Equal(t, &proto.OutcomeUnknownError{Index: 7, Term: 1, Cause: core.ErrReplacedBySnapshot}, err)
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
	g := newReadGroup(proto.ReadLinearizable)
	r.Post(&g.ReadWait)
	mustTurn(t, r)
	w := r.driver.Advance(e.clock+core.ReadDelay, []core.Event{core.NodeFailed{Err: proto.ErrCorrupt}}, nil)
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
	run := core.WaitingRun{First: 7, Term: 1, Proposals: []core.Proposal{{Caller: Callback(func(_ proto.Result, err error) { outcomes = append(outcomes, err) })}}}
	err := r.executeNow(core.Work{ImmediateEffects: core.ImmediateEffects{Failure: cause}, Apply: &core.ApplyTask{Waiting: []core.WaitingRun{run}}})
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
	answer := make(chan proto.Status, 1)
	require.True(t, r.Inbox.Ask(answer))
	r.Stop(nil)
	require.Len(t, answer, 1)
	require.Contains(t, (<-answer).Reason, "stopped")
	require.False(t, r.Inbox.Ask(answer))
}

// Once a command is answered, the status shows it as applied. That holds before the applier's event reaches the
// loop, and in the last status of a stopped node.
func TestStatusIsNotOlderThanAnAnswer(t *testing.T) {
	r, _ := newManualReplica(t)
	var applied []proto.Index
	readStatus := core.Proposal{Caller: Callback(func(proto.Result, error) { applied = append(applied, r.Status(0).AppliedIndex) })}
	run := core.WaitingRun{First: 1, Term: 1, Proposals: []core.Proposal{readStatus, readStatus}}
	commands := proto.MakeEntries(proto.LogEntry{Term: 1, Index: 1, Kind: proto.EntryCommand}, proto.LogEntry{Term: 1, Index: 2, Kind: proto.EntryCommand})
	task := &core.ApplyTask{First: 1, Last: 2, Entries: commands, Waiting: []core.WaitingRun{run}}
	r.applier.accept(task)
	require.NoError(t, r.applier.run(task))
	require.Equal(t, []proto.Index{1, 2}, applied, "the status is not ahead of the state machine either")
	r.Stop(nil)
	require.Equal(t, proto.Index(2), r.LastStatus().AppliedIndex)
}

// A stopping node answers AppendEntries in order. Those that wait for the disk came before those in the inbox.
func TestStopAnswersAppendsInOrder(t *testing.T) {
	r, _ := newManualReplica(t)
	var answered []int
	respond := func(i int) proto.Responder {
		return func(proto.PeerResponse, error) { answered = append(answered, i) }
	}
	noop := proto.MakeEntries(proto.LogEntry{Term: 2, Index: 2, Kind: proto.EntryNoop})
	r.Receive(&proto.AppendEntries{Header: heartbeatOf(r).Header, Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, Entries: noop}, respond(1))
	mustTurn(t, r)
	require.Empty(t, answered)
	require.True(t, r.Inbox.post(core.RequestReceived{Request: &proto.AppendEntries{}, Respond: respond(2)}))
	r.Stop(nil)
	require.Equal(t, []int{1, 2}, answered)
}
