package replica

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/compare"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/store"
)

// applier passes committed commands to the state machine, and answers their proposers. In a Node it runs
// beside the turns.
type applier struct {
	machine   MachineFuncs
	sessions  *session.Table
	values    *valueLog
	responses *responseKeeper
	now       func() time.Duration
	replica   reporter
	stopped   atomic.Bool     // the node is stopping, so leave the rest of the task
	ctx       context.Context // ends at the same time, for a restore
	cancel    context.CancelFunc
	storage   store.Storage // for entries that are not in memory
	readBytes int           // how many bytes are read at once

	alreadyApplied proto.Index // the state machine has these entries already, so they change only the sessions
	reached        proto.Index // the last entry that the state machine and the sessions reflect, unless midChange is set
	lastCommand    proto.Index // that the state machine has; 0 after a restore
	midChange      bool        // a change of the state has begun and not ended

	idleAfter proto.EntryID // no command follows, up to the present entry; zero: not known
	recent    recentRepeats

	awaitsFirstSync bool // the node does not know of a command that the state machine has made durable

	checkpointed proto.Index       // the entry of the checkpoint on the disk
	unsynced     *unsyncedRestore  // nil: none
	checkpoint   *proto.Checkpoint // that no Sync has covered yet; nil: none

	mu      sync.Mutex          // guards waiting, which a node that stops claims too
	waiting []driver.WaitingRun // callers of the present task that are not answered yet, in order

	restoring atomic.Pointer[progress] // nil unless the state machine restores a snapshot
	answered  atomic.Uint64            // the last entry whose proposer was answered; the loop learns it later
	executing executing
	answering bool                // callbacks of proposers are running, not the state machine
	claimed   []driver.WaitingRun // callers that are still to be answered

	size     int // of the next chunk, in commands
	commands []Command
	results  []ApplyResult
	steps    []sessionStep // of the session entries in the chunk
	repeats  []proto.Index // for the next event, see [state.EntriesApplied]
}

// reporter receives the events of an applier.
type reporter interface {
	Post(core.Event)
	postApplied(state.EntriesApplied)
}

func newApplier(machine MachineFuncs, sessions *session.Table, storage store.Storage, readBytes int,
	now func() time.Duration, replica reporter) *applier {
	a := &applier{machine: machine, sessions: sessions, values: new(valueLog), responses: new(responseKeeper), storage: storage, readBytes: readBytes, now: now, replica: replica}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

// stop makes the applier leave the rest of its task. Any goroutine may call it.
func (a *applier) stop() {
	a.stopped.Store(true)
	a.cancel()
}

const (
	// maxApplyCommands bounds a chunk, which is what ApplyBatch gets at once.
	maxApplyCommands = 4096

	// SlowChunk is how long a chunk may take for the next one to be larger.
	SlowChunk = 5 * time.Millisecond
)

// accept takes over the callers of a task, before the task is run.
func (a *applier) accept(task *driver.ApplyTask) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waiting = task.Waiting
}

// claim removes the waits for entries up to an index, and returns them. The caller must end them.
func (a *applier) claim(index proto.Index) []driver.WaitingRun {
	a.mu.Lock()
	defer a.mu.Unlock()
	return driver.ClaimWaiting(&a.waiting, index)
}

// claimAll is claim for a task that is not finished.
func (a *applier) claimAll() []driver.WaitingRun { return a.claim(math.MaxUint64) }

// run carries out a task.
func (a *applier) run(task *driver.ApplyTask) error {
	switch {
	case task.Restore != proto.EntryID{}:
		return a.restore(task.Restore, task.Replaces)
	case task.Check != nil:
		a.replica.Post(a.machine.check(task.Check))
		return nil
	case task.Capture != nil:
		return a.capture(task.Capture)
	default:
		return a.applyAll(task)
	}
}

// applyAll applies entries. It reads those that are not in memory piece by piece, and stops if a
// snapshot has replaced them meanwhile.
func (a *applier) applyAll(task *driver.ApplyTask) error {
	a.commands, a.steps = a.commands[:0], a.steps[:0]
	a.size = 1
	if a.machine.ApplyBatch != nil {
		a.size = maxApplyCommands
	}
	for next := task.First; next <= task.Last; {
		entries, err := a.entries(task, next)
		if errors.Is(err, proto.ErrCompacted) {
			a.replica.Post(driver.EntriesCompacted{Waiting: a.claimAll()})
			return nil
		}
		if err != nil {
			return fmt.Errorf("cannot read the log to apply entries %d to %d: %w", next, task.Last, err)
		}
		a.midChange = true
		last, err := a.applyInChunks(entries)
		if err != nil || a.stopped.Load() && a.machine.ApplyBatch == nil { // that one leaves its chunk
			return err
		}
		a.reached, a.midChange = last, false
		if a.stopped.Load() {
			a.recent.Add(last, a.repeats)
			return nil
		}
		next = proto.LastIndex(entries) + 1
		a.syncFirstCommands(entries)
		a.report(state.EntriesApplied{Index: next - 1, Bytes: entries.Size(), Done: next > task.Last})
	}
	return nil
}

func (a *applier) report(e state.EntriesApplied) {
	e.Repeats, e.HasSessions, a.repeats = a.repeats, a.sessions.WasUsed(), nil
	a.recent.Add(e.Index, e.Repeats)
	a.replica.postApplied(e)
}

// entries returns entries of a task, from first on.
func (a *applier) entries(task *driver.ApplyTask, first proto.Index) (proto.Entries, error) {
	if task.Entries.First() > 0 {
		return task.Entries, nil
	}
	return readLog(a.storage, task.Terms, first, task.Last, a.readBytes)
}

// applyInChunks applies entries in chunks, and answers their proposers after each. A BatchStateMachine gets
// all commands at once. For any other state machine the chunks double from one command while they
// are fast. That batches the answers without delaying any for long. It returns the end of the last chunk.
func (a *applier) applyInChunks(entries proto.Entries) (proto.Index, error) {
	start := a.now()
	reported := start
	for entry := range entries.All() {
		command, ok := entry.Data, true
		if entry.Kind != proto.EntryCommand || entry.Index <= a.alreadyApplied { // two calls are much for a small command
			if err := proto.CheckKind(entry); err != nil {
				return 0, err
			}
			command, ok = a.commandIn(entry)
		}
		if !ok {
			continue
		}
		a.commands = append(a.commands, Command{entry.Index, entry.Term, command})
		if len(a.commands) < a.size {
			continue
		}
		if err := a.applyChunk(); err != nil || a.stopped.Load() {
			return entry.Index, err
		}
		now := a.now()
		if now-reported >= SlowChunk { // otherwise the end of the task comes soon enough
			a.report(state.EntriesApplied{Index: entry.Index})
			reported = now
		}
		if took := now - start; took < SlowChunk {
			a.size = min(2*a.size, maxApplyCommands)
		} else if a.machine.ApplyBatch == nil {
			a.size = max(1, a.size/2)
		}
		start = now
	}
	return proto.LastIndex(entries), a.applyChunk()
}

// commandIn returns the command of a session's entry, if it has one to execute.
func (a *applier) commandIn(entry proto.LogEntry) (command []byte, ok bool) {
	if entry.Index <= a.alreadyApplied {
		a.repeats, a.idleAfter = replaySession(a.sessions, entry, a.repeats), proto.EntryID{Index: entry.Index, Term: entry.Term}
		return nil, false
	}
	switch entry.Kind {
	case proto.EntryOpenSession, proto.EntrySessionCommand, proto.EntryCloseSession:
		a.steps = append(a.steps, sessionStep{})
		step := &a.steps[len(a.steps)-1]
		command = step.begin(a.sessions, entry)
		a.repeats = step.noteRepeat(entry, a.repeats)
		return command, step.Executes
	default:
		return nil, false
	}
}

// applyChunk applies the gathered commands, and answers their proposers.
func (a *applier) applyChunk() error {
	n := len(a.commands)
	if n == 0 && len(a.steps) == 0 {
		return nil
	}
	a.results = slices.Grow(a.results[:0], n)[:n]
	if err := a.execute(); err != nil {
		return err
	}
	a.finishSessions()
	if a.stopped.Load() {
		return nil
	}
	a.values.add(a.commands, a.results, a.steps)
	a.responses.add(a.commands, a.results)
	a.answering = true
	a.answer()
	a.answering = false
	clear(a.results) // frees what was answered, and the next commands must find their results empty
	clear(a.commands)
	clear(a.steps)
	a.commands, a.steps = a.commands[:0], a.steps[:0]
	return nil
}

// finishSessions records the results of session commands in their sessions.
func (a *applier) finishSessions() {
	next := 0
	for i := range a.steps {
		step, reply := &a.steps[i], session.Reply{}
		if step.Executes {
			for a.commands[next].Index < step.Index {
				next++
			}
			reply, step.value = replyOf(a.results[next], a.machine.Errors), a.results[next].Value
		}
		a.sessions.Finish(&step.Step, &reply)
	}
}

// execute passes the gathered commands to the state machine. A panic becomes an error, which stops
// the node.
func (a *applier) execute() (err error) {
	if len(a.commands) == 0 {
		return nil
	}
	at, last := a.commands[0].Index, &a.commands[len(a.commands)-1]
	a.lastCommand, a.idleAfter = last.Index, proto.EntryID{Index: last.Index, Term: last.Term}
	defer func() {
		a.executing.first.Store(0)
		if p := recover(); p != nil {
			err = ofApplication(fmt.Errorf("state machine panicked at entry %d: %v\n%s", at, p, debug.Stack()))
		}
	}()
	if a.machine.ApplyBatch != nil {
		a.executing.last.Store(uint64(last.Index))
		a.executing.first.Store(uint64(at))
		if err := a.machine.ApplyBatch(a.commands, a.results); err != nil {
			return ofApplication(fmt.Errorf("state machine could not apply entries %d to %d: %w", at, a.lastGathered(), err))
		}
		return nil
	}
	for i, command := range a.commands {
		if a.stopped.Load() {
			break
		}
		at = command.Index
		a.executing.first.Store(uint64(at))
		a.results[i].Response, a.results[i].Err = a.machine.Apply(command.Data)
	}
	return nil
}

// answer ends the waits for the gathered commands.
func (a *applier) answer() {
	last := a.lastGathered()
	a.answered.Store(uint64(last)) // first, so that the status covers every answer
	a.claimed = a.claim(last)
	a.endClaimed()
}

// endClaimed ends the claimed waits. Each proposal is removed before its callback runs. If the
// callback exits the goroutine, a new one continues with the next.
func (a *applier) endClaimed() {
	commands, results, steps := a.commands, a.results, a.steps
	for ; len(a.claimed) > 0; a.claimed = a.claimed[1:] {
		for w := &a.claimed[0]; len(w.Proposals) > 0; {
			index, p := w.First, w.Proposals[0]
			w.Proposals[0] = driver.Proposal{} // the array may live on, and must not keep what the callback holds
			w.First, w.Proposals = w.First+1, w.Proposals[1:]
			for len(steps) > 0 && steps[0].Index < index {
				steps = steps[1:]
			}
			if len(steps) > 0 && steps[0].EntryID == (proto.EntryID{Index: index, Term: w.Term}) {
				p.Caller.Complete(steps[0].outcome(a.machine.Errors))
				continue
			}
			for len(commands) > 0 && commands[0].Index < index {
				commands, results = commands[1:], results[1:]
			}
			if len(commands) == 0 || commands[0].Index != index || commands[0].Term != w.Term {
				panic(fmt.Sprintf("raft: a caller waits for entry %d of term %d, which was not applied", index, w.Term))
			}
			var err error
			if results[0].Err != nil {
				err = &proto.ApplyError{Index: index, Err: a.machine.Errors.KeptIn(results[0].Err)}
			}
			p.Caller.Complete(proto.Result{Index: index, Term: w.Term, Response: results[0].Response, Value: results[0].Value}, err)
		}
		a.claimed[0] = driver.WaitingRun{} // the driver's queue shares the array
	}
	a.claimed = nil
}

// lastGathered returns the index of the last gathered entry.
func (a *applier) lastGathered() (last proto.Index) {
	if n := len(a.commands); n > 0 {
		last = a.commands[n-1].Index
	}
	if n := len(a.steps); n > 0 {
		last = max(last, a.steps[n-1].Index)
	}
	return last
}

// capture has the state machine capture its state, return its checksum, or only make it durable.
func (a *applier) capture(task *state.CaptureTask) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = ofApplication(fmt.Errorf("state machine panicked while it was asked for a snapshot of entry %d: %v\n%s", task.Metadata.Index, p, debug.Stack()))
		}
	}()
	captured := state.Captured{Job: proto.SnapshotJob{Kind: task.Kind, Metadata: task.Metadata, Backup: task.Backup}}
	if task.Kind != proto.ToChecksum { // the driver has recorded them
		a.recent = recentRepeats{after: task.Metadata.Index}
	}
	switch {
	case task.Kind == proto.NoView:
		a.replica.Post(a.persist(task.Metadata.EntryID, false))
		return nil
	case task.Purpose == state.ForMachineComparison:
		sum, err := a.machine.Checksum()
		a.replica.Post(compare.ChecksumComputed{Index: task.Metadata.Index, Sum: sum, Err: err})
		return nil
	case task.SyncsFirst:
		captured.Synced = a.persist(task.Metadata.EntryID, true)
	}
	if task.Kind != proto.ToChecksum {
		captured.Job.Metadata.Sessions = a.sessions.Encode()
	}
	if task.Kind != proto.ToBackup {
		proto.ForReadersIn(&captured.Job.Metadata).IdleAfter = a.idleAfter
	}
	captured.Job.View, captured.Err = a.captureView()
	a.replica.Post(captured)
	return nil
}

// captureView returns either a view of the state or an error.
func (a *applier) captureView() (proto.SnapshotView, error) {
	switch view, err := a.machine.Capture(); {
	case err != nil:
		return nil, err
	case view == nil:
		return nil, errors.New("the state machine returned neither a view of its state nor an error")
	default:
		return view, nil
	}
}

// ApplyAlone carries out one task with an applier that belongs to no replica. It returns the events
// for the driver. The tests of package driver use it.
func ApplyAlone(machine MachineFuncs, sessions *session.Table, storage store.Storage, task *driver.ApplyTask) ([]core.Event, error) {
	var events eventList
	now := func() time.Duration { return 0 }
	a := newApplier(machine, sessions, storage, 100, now, &events)
	a.accept(task)
	err := a.run(task)
	return events, err
}

// eventList is a reporter that collects.
type eventList []core.Event

func (l *eventList) Post(event core.Event)              { *l = append(*l, event) }
func (l *eventList) postApplied(e state.EntriesApplied) { l.Post(&e) }
