package raft

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/vfs"
)

// manualEnv is an [env] that keeps the work until a test does it.
type manualEnv struct {
	premises // nil: no test runs the jobs of a repair

	clock time.Duration
	woken atomic.Bool

	sent    []request
	saving  *SaveBatch
	task    *applyTask
	jobs    []job
	actions []string // of the log
}

func (e *manualEnv) now() time.Duration                                           { return e.clock }
func (e *manualEnv) wake()                                                        { e.woken.Store(true) }
func (e *manualEnv) random() uint64                                               { return 7 }
func (e *manualEnv) updatePeers(map[NodeID]string)                                {}
func (e *manualEnv) send(r request)                                               { e.sent = append(e.sent, r) }
func (e *manualEnv) closeStream(NodeID)                                           {}
func (e *manualEnv) beginDisk()                                                   {}
func (e *manualEnv) dataDir() (vfs.FS, string)                                    { return vfs.NewMemory(), "data" }
func (e *manualEnv) call(context.Context, askPeer, func(*ForwardResponse, error)) {}
func (e *manualEnv) closeStreams()                                                {}
func (e *manualEnv) watchLeader(Term, NodeID, uint64)                             {}
func (e *manualEnv) save(batch *SaveBatch)                                        { e.saving = batch }
func (e *manualEnv) apply(task *applyTask)                                        { e.task = task }
func (e *manualEnv) run(j job)                                                    { e.jobs = append(e.jobs, j) }
func (e *manualEnv) note(n note, _ error)                                         { e.actions = append(e.actions, n.action) }
func (e *manualEnv) warn(action string, _ error)                                  { e.actions = append(e.actions, action) }
func (e *manualEnv) showLeadership(Leadership)                                    {}
func (e *manualEnv) callBack(done callback, err error)                            { done(Result{}, err) }

// runJob does the oldest job, and returns its result.
func (e *manualEnv) runJob() driverEvent {
	j := e.jobs[0]
	e.jobs = e.jobs[1:]
	return j.do()
}

// startManualReplica starts a, one of three founders with Config.Repair. It does not serve yet.
func startManualReplica(t testing.TB) (*replica, *manualEnv) {
	config := NewConfig("a", "a:1", map[NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}).withDefaults()
	config.Repair = true
	e, machine := new(manualEnv), funcsOf(noMachine{})
	r := newReplica(config.replicaSettings(machine, true), machine, e)
	_, err := r.start(t.Context(), NewMemoryStorage(), nil)
	require.NoError(t, err)
	return r, e
}

func newManualReplica(t testing.TB) (*replica, *manualEnv) {
	r, e := startManualReplica(t)
	r.serve()
	return r, e
}

// carryOutNow is carryOut for work that a test has made.
func (r *replica) carryOutNow(w work) error {
	v := r.driver.view()
	return r.carryOut(w, &v)
}

func mustTurn(t *testing.T, r *replica) (alarm time.Duration) {
	t.Helper()
	alarm, err := r.turn()
	require.NoError(t, err)
	return alarm
}

// heartbeatOf returns a heartbeat that b, the leader of term 2, sends to a replica.
func heartbeatOf(r *replica) *Heartbeat {
	header := Header{Fingerprint: r.fingerprint, From: "b", To: r.id(), Incarnation: 9, Disk: anyFounder}
	return &Heartbeat{Header: header, Term: 2, LeaderAddress: "b:1", LeaderCommit: foundingIndex}
}

func ignoreAnswer(peerResponse, error) {}

// No leader can reach a node while it reads its storage, so that time is no silence of the leader.
// The node keeps quiet after it too.
func TestWaitsBeginWhenTheReplicaServes(t *testing.T) {
	r, e := startManualReplica(t)
	e.clock = time.Hour
	r.serve()
	require.True(t, e.woken.Load())
	require.GreaterOrEqual(t, mustTurn(t, r), time.Hour+r.settings.core.electionTimeout)
	require.Empty(t, e.sent)
	require.Equal(t, time.Hour+3*r.settings.core.heartbeatInterval, r.driver.core.quietUntil)
}

// Each heartbeat moves the deadline. The alarm stays until it has come.
func TestAlarmIsNotMovedByEachHeartbeat(t *testing.T) {
	r, e := newManualReplica(t)
	first := mustTurn(t, r)
	e.clock = first - 1
	r.post(arrived{heartbeatOf(r), ignoreAnswer})
	require.Equal(t, first, mustTurn(t, r))
	e.clock = first
	require.Equal(t, r.driver.deadline(), mustTurn(t, r))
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

// Without its disk a node promises nothing, and what was meant for that disk never reaches the next one.
func TestReplicaBetweenDisksRefusesEverything(t *testing.T) {
	r, _ := newManualReplica(t)
	beat, granted := heartbeatOf(r), &ticket{r.fingerprint, r.view().configuration}
	r.post(failed{&CorruptError{File: "log"}})
	_, err := r.turn()
	require.ErrorIs(t, err, ErrCorrupt)
	require.Equal(t, []Cause{CauseRepairing}, r.lastStatus().Causes)
	require.NoError(t, r.stopCause())
	require.True(t, r.release())

	var refusals []error
	refuse := func(_ peerResponse, err error) { refusals = append(refusals, err) }
	r.post(arrived{beat, refuse})
	require.NoError(t, r.inbox.enqueue(EntryCommand, nil, callback(func(_ Result, err error) { refuse(nil, err) })))
	require.Equal(t, noAlarm, mustTurn(t, r))
	require.Equal(t, beat.Header, r.callers[0].Header)

	r.post(arrived{beat, refuse})
	r.post(failed{errors.New("the last write to the damaged disk")})
	_, err = r.start(t.Context(), NewMemoryStorage(), granted)
	require.NoError(t, err)
	r.serve()
	mustTurn(t, r)
	require.Len(t, refusals, 3)
	for _, err := range refusals {
		require.ErrorIs(t, err, ErrNotLeader)
	}
}

// A stopped node may be kept for its status. It must not keep the entries in its memory.
func TestReleasedReplicaFreesItsDriver(t *testing.T) {
	r, _ := newManualReplica(t)
	mustTurn(t, r)
	driver := weak.Make(r.driver)
	r.stop(nil)
	r.release()
	runtime.GC()
	require.Nil(t, driver.Value())
	require.Equal(t, []Cause{CauseStopped}, r.lastStatus().Causes)
}

// The applier may find its entries compacted just before the node stops, or just after.
func TestOutrunCallersAreAnsweredAtTheEnd(t *testing.T) {
	r, _ := newManualReplica(t)
	var outcomes []error
	wait := proposal{caller: callback(func(_ Result, err error) { outcomes = append(outcomes, err) })}
	event := outrun{[]waitingRun{{first: 7, term: 1, proposals: []proposal{wait}}}}
	r.post(event)
	r.stop(nil)
	r.post(event)
	require.Len(t, outcomes, 2)
	for _, err := range outcomes {
		require.Equal(t, &OutcomeUnknownError{Index: 7, Term: 1, Cause: errOvertaken}, err)
	}
}

// A node that cannot start with its new disk stops, or it would set one disk after the other aside.
func TestDamageBetweenDisksStopsTheReplica(t *testing.T) {
	r, _ := newManualReplica(t)
	r.fail(ErrCorrupt)
	require.NoError(t, r.inbox.closedBecause())
	r.fail(ErrCorrupt)
	require.ErrorIs(t, r.inbox.closedBecause(), ErrStopped)
	require.Equal(t, ErrCorrupt, r.stopCause())
}

// The receiver has one job at a time, whatever the env does. Chunks keep their order.
func TestReceiverHasOneJobAtATime(t *testing.T) {
	r, e := newManualReplica(t)
	var chunks []snapshotChunk
	for offset := range uint64(2) {
		request := &InstallSnapshot{Header: Header{From: "b"}, LastIndex: 5, LastTerm: 1, Size: 9, Offset: offset}
		chunks = append(chunks, snapshotChunk{request, ignoreAnswer})
	}
	r.carryOutSnapshots(work{errands: errands{chunks: chunks, needless: 5}})
	for _, want := range []*InstallSnapshot{nil, chunks[0].request, chunks[1].request} {
		mustTurn(t, r)
		require.Len(t, e.jobs, 1)
		result := e.runJob()
		stored, _ := result.(chunkStored)
		require.True(t, want == stored.chunk.request)
		r.post(result)
	}
	mustTurn(t, r)
	require.Empty(t, e.jobs)
}

// More chunks than can wait are refused. Those that wait when the node stops are answered, and so is
// the one that is being stored.
func TestChunksThatWaitAreBounded(t *testing.T) {
	r, e := newManualReplica(t)
	answered := make([]error, maxChunks+2)
	w := work{}
	for i := range answered {
		w.chunks = append(w.chunks, snapshotChunk{&InstallSnapshot{}, func(_ peerResponse, err error) { answered[i] = err }})
	}
	r.carryOutSnapshots(w)
	for i, err := range answered {
		require.Equal(t, i >= maxChunks, err != nil, "chunk %d", i)
	}
	require.ErrorContains(t, answered[maxChunks], fmt.Sprintf("has %d chunks of snapshots to store already", maxChunks))
	require.True(t, r.inbox.post(chunkStored{chunk: snapshotChunk{&InstallSnapshot{}, func(_ peerResponse, err error) { answered[maxChunks] = err }}}))
	r.stop(errors.New("the disk is gone"))
	r.post(e.runJob())
	for i, err := range answered[:maxChunks+1] {
		require.ErrorIs(t, err, ErrStopped, "chunk %d", i)
	}
}

// The last work of a node can both end a read and call it slow.
func TestReadBecomesSlowAsTheNodeFails(t *testing.T) {
	cluster := newCluster(t, "a b c")
	cluster.elect("a")
	g := newReadGroup(ReadLinearizable)
	cluster.do("a", &g.readWait)
	r, _ := newManualReplica(t)
	r.driver = cluster.node("a").driver
	w := r.driver.advance(cluster.now+readDelay, []driverEvent{failed{ErrCorrupt}}, nil)
	require.Len(t, w.notices, 1)
	require.ErrorIs(t, r.carryOutNow(w), ErrCorrupt)
	r.stop(ErrCorrupt)
	<-g.woken
	<-g.ended
	require.ErrorIs(t, g.err, ErrStopped)
}

// A node may fail in the very step that commits an entry: whoever waits for the
// entry is told, though nobody applies it.
func TestStepThatFailsEndsTheWaitsForWhatItCommitted(t *testing.T) {
	r, _ := newManualReplica(t)
	cause := errors.New("the disk is gone")
	var outcomes []error
	run := waitingRun{first: 7, term: 1, proposals: []proposal{{caller: callback(func(_ Result, err error) { outcomes = append(outcomes, err) })}}}
	err := r.carryOutNow(work{errands: errands{failure: cause}, apply: &applyTask{waiting: []waitingRun{run}}})
	require.Equal(t, cause, err)
	r.stop(err)
	require.Len(t, outcomes, 1)
	var unknown *OutcomeUnknownError
	require.ErrorAs(t, outcomes[0], &unknown)
	require.Equal(t, Index(7), unknown.Index)
	require.ErrorIs(t, outcomes[0], cause)
}

// Whoever asked for the status just before the end gets the last one.
func TestStatusAskedForAtTheEndIsAnswered(t *testing.T) {
	r, _ := newManualReplica(t)
	answer := make(chan Status, 1)
	require.True(t, r.inbox.ask(answer))
	r.stop(nil)
	require.Len(t, answer, 1)
	require.Contains(t, (<-answer).Reason, "stopped")
	require.False(t, r.inbox.ask(answer))
}

// Who has the answer to a command finds it applied in the status, even before the loop has
// heard of it from the applier, and in the last status of a node that stops.
func TestStatusIsNotOlderThanAnAnswer(t *testing.T) {
	r, _ := newManualReplica(t)
	var applied []Index
	look := proposal{caller: callback(func(Result, error) { applied = append(applied, r.status(0).AppliedIndex) })}
	run := waitingRun{first: 1, term: 1, proposals: []proposal{look, look}}
	commands := MakeEntries(LogEntry{Term: 1, Index: 1, Kind: EntryCommand}, LogEntry{Term: 1, Index: 2, Kind: EntryCommand})
	task := &applyTask{first: 1, last: 2, entries: commands, waiting: []waitingRun{run}}
	r.applier.accept(task)
	require.NoError(t, r.applier.run(task))
	require.Equal(t, []Index{1, 2}, applied, "nor newer than what is applied")
	r.stop(nil)
	require.Equal(t, Index(2), r.lastStatus().AppliedIndex)
}

// Answers to a sender's AppendEntries keep their order to the end: what waits
// for the disk came before what is still in the inbox.
func TestAppendsAreAnsweredInOrderAtTheEnd(t *testing.T) {
	r, _ := newManualReplica(t)
	var answered []int
	respond := func(i int) responder {
		return func(peerResponse, error) { answered = append(answered, i) }
	}
	r.driver.appendReplies = []reply{{respond: respond(1)}}
	require.True(t, r.inbox.post(arrived{&AppendEntries{}, respond(2)}))
	r.stop(nil)
	require.Equal(t, []int{1, 2}, answered)
}
