package raft

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/raft/raft/internal/logqueue"
	"github.com/raft/raft/internal/scrub"
	"github.com/raft/raft/internal/session"
	"github.com/raft/raft/internal/vfs"
)

// Node is one member of a cluster. Make it with [NewNode], start it with [Node.Run] and stop it
// with [Node.Stop]. Its methods may be called from any goroutine. The methods of the [StateMachine]
// must not call one that waits.
type Node struct {
	// Immutable.
	config    Config
	machine   StateMachine
	durable   DurableStateMachine // machine, if it implements this; otherwise nil
	transport Transport
	log       *zap.Logger     // never blocks
	lines     *logqueue.Queue // from log to the user's logger
	inbox     *inbox
	scrubber  *scrub.Scrubber
	started   chan struct{} // closed once the loop runs
	done      chan struct{} // closed at the end of Run

	storage  Storage                // set by Run before anything else uses it
	known    Index                  // the last entry that the storage has as committed; set by Run
	sessions *session.Table         // set by Run, then owned by the applier
	doubted  string                 // the last doubt about Address that was logged; set by Run, then owned by the goroutine that calls UpdatePeers
	identity atomic.Pointer[Header] // header of the requests that callers' goroutines send; set by Run and by the loop

	// pool holds waiters between calls of Propose. Each node has its own, because a channel made in
	// a testing/synctest bubble must not leave it.
	pool  sync.Pool
	lease leaseView

	commonKind atomic.Uint32 // the last kind of entries that may be proposed; set by the loop

	toStop atomic.Bool // tells the loop to end

	backup atomic.Pointer[backupProgress] // the last one that was begun, until it ends

	listening  bool // the transport serves; owned by Run
	repair     repairState
	repairs    atomic.Uint64 // how often data were set aside
	repairedAt atomic.Pointer[time.Time]

	watchers watchers[Leadership]
	events   watchers[Event]
	meters   meters

	closingViews sync.WaitGroup
	callbacks    callbacks
	forwards     forwards
	joining      joining

	mu         sync.Mutex // guards what follows
	ran        bool
	stopping   bool
	serving    bool       // the loop has begun
	err        error      // why the node stopped; set before any call returns ErrStopped
	last       Status     // used while no loop runs
	leadership Leadership // what the watchers know
}

// NewNode checks the configuration and returns a node that is ready to run. It writes nothing. The
// error matches [ErrConfig] and names every problem.
//
// The node owns the transport and closes it when it stops. If NewNode fails, the transport stays
// with the caller.
func NewNode(config Config, sm StateMachine, transport Transport) (*Node, error) {
	config = config.withDefaults()
	if err := config.validate(); err != nil {
		return nil, err
	}
	if sm == nil || transport == nil {
		return nil, fmt.Errorf("%w of node %q: want a state machine and a transport, neither of them nil", ErrConfig, config.ID)
	}
	peers := slices.Sorted(maps.Values(config.Peers))
	for _, address := range append([]string{config.Address}, peers...) {
		if err := checkAddress(transport, address, peers); err != nil {
			return nil, fmt.Errorf("%w of node %q: %w", ErrConfig, config.ID, err)
		}
	}
	if config.Storage == nil {
		var err error
		if config.DataDir, err = vfs.Resolve(config.DataDir); err != nil {
			return nil, fmt.Errorf("%w of node %q: DataDir cannot be resolved: %w", ErrConfig, config.ID, err)
		}
	}
	if err := checkMachine(sm); err != nil {
		return nil, fmt.Errorf("%w of node %q: %w", ErrConfig, config.ID, err)
	}
	durable, _ := sm.(DurableStateMachine)
	logger, lines := logqueue.New(config.Logger)
	n := &Node{
		config: config, machine: sm, durable: durable, transport: transport,
		lines:    lines,
		inbox:    newInbox(config.MaxPendingBytes, config.MaxBatchBytes),
		scrubber: scrub.New(config.ScrubInterval, config.ScrubRate),
		started:  make(chan struct{}), done: make(chan struct{}),
		pool: sync.Pool{New: newWaiter},
		last: Status{ID: config.ID}.inactive(CauseStarting, "the node is not running: Run has not been called"),
	}
	withEvents := zap.WrapCore(func(core zapcore.Core) zapcore.Core { return zapcore.NewTee(core, eventCore{readers: &n.events}) })
	n.log = logger.WithOptions(withEvents).Named("raft").With(zap.String("node", string(config.ID)))
	n.commonKind.Store(uint32(lastKind))
	n.identity.Store(new(Header))
	return n, nil
}

// Run starts the node and serves until ctx ends, [Node.Stop] is called, or the node meets an error
// that it cannot continue after. It returns that error, and nil after ctx or Stop, even if Stop was
// called first. Run may be called once. Further calls return [ErrAlreadyRun].
//
// If ctx ends, the node stops without handing over leadership. When Run returns, every waiting call
// has ended, and so has every goroutine of the node, except one that waits for a blocked logger.
func (n *Node) Run(ctx context.Context) error {
	if err := n.claimRun(); errors.Is(err, ErrStopped) {
		return nil
	} else if err != nil {
		return err
	}
	err := n.run(ctx)
	n.finish(err)
	return err
}

// claimRun reserves the one run of the node, or reports why it cannot run.
func (n *Node) claimRun() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.ran:
		return ErrAlreadyRun
	case n.stopping:
		n.ran = true
		return stoppedBy(n.config.ID, nil)
	}
	n.ran = true
	n.last.Reason = "the node is starting: it reads what its storage holds"
	return nil
}

// Start is [Node.Run] in the background. It returns once the node listens for its peers and its state
// machine has caught up with what the node knew to be committed when it last stopped. It does not
// wait for a leader, see [Node.WaitForLeader].
//
// If the node cannot start, Start returns the error that Run would return. ctx bounds the start
// only: if it ends first, the node stops, and Start returns its error. Afterwards the node runs
// until [Node.Stop] is called or it meets an error, see [Node.Done] and [Node.Err].
func (n *Node) Start(ctx context.Context) error {
	if err := n.claimRun(); err != nil {
		return err
	}
	running, giveUp := context.WithCancel(context.Background())
	go func() {
		defer giveUp()
		n.finish(n.run(running))
	}()
	err := n.awaitStart(ctx)
	if err != nil {
		giveUp()
	}
	return err
}

// awaitStart waits until the node has started.
func (n *Node) awaitStart(ctx context.Context) error {
	select {
	case <-n.started:
	case <-n.done:
	case <-ctx.Done():
		return fmt.Errorf("raft: node %s has not started: %w", n.config.ID, contextError(ctx))
	}
	_, err := n.Read(ctx, ReadOptions{Level: ReadLocal, MinIndex: n.known})
	for errors.Is(err, ErrNotLeader) { // it is between two disks
		n.pause(ctx, n.config.HeartbeatInterval)
		_, err = n.Read(ctx, ReadOptions{Level: ReadLocal, MinIndex: n.known})
	}
	if !errors.Is(err, ErrStopped) {
		return err
	}
	<-n.done
	return cmp.Or(n.Err(), err)
}

// Stop stops the node and waits until Run has returned. If ctx ends first, Stop returns its error,
// and the node continues to stop. A leader first hands over leadership, as
// [Node.TransferLeadership] does, so that the other members need not wait for an election.
//
// Proposals that are not in the log yet fail with [ErrStopped]. Those that are in the log without
// an outcome fail with [*OutcomeUnknownError]. Stop may be called several times. If it is called
// before Run, Run returns at once.
func (n *Node) Stop(ctx context.Context) error {
	n.mu.Lock()
	first, ran := !n.stopping, n.ran
	n.stopping = true
	n.mu.Unlock()
	if first && ran {
		n.handOver(ctx)
	}
	if first {
		n.toStop.Store(true)
		n.inbox.signal()
	}
	if first && !ran {
		n.abort(nil)
		go func() { n.finish(n.transport.Close()) }()
	}
	select {
	case <-n.done:
		return nil
	case <-ctx.Done():
	}
	select {
	case <-n.done:
		return nil
	default:
		return fmt.Errorf("raft: node %s is still stopping: %w", n.config.ID, context.Cause(ctx))
	}
}

// Done returns a channel that is closed once the node has stopped.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns why the node stopped. It returns nil while the node runs and after a clean stop. The
// reason is available as soon as any call returns [ErrStopped], which may be before Run returns.
func (n *Node) Err() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

// Propose replicates a command. It returns once the command is committed and applied on this node,
// with the response of the state machine. While the queue of proposals is full, Propose waits for
// room until ctx ends. The caller may reuse command after the call.
//
// Errors that match [ErrNotAccepted] mean that the command is not in the log and never will be:
// [*NotLeaderError], [ErrTooLarge], [ErrStopped], or the error of ctx if it ended before the
// command was in the log. An [*OutcomeUnknownError] means that the command may or may not be
// applied. An [*ApplyError] means that the command was applied and the state machine refused it.
//
// With Config.ForwardProposals, a member that does not lead forwards the command to the leader,
// once. The same errors apply. [ErrUnreachable], and [ErrOverloaded] from a leader with too many
// forwarded commands under way, also mean that the command is not in the log. If ctx has no
// deadline, the leader has 10 election timeouts to answer. If this member then has no leader for as
// long, and still lacks the entry, the outcome is unknown.
func (n *Node) Propose(ctx context.Context, command []byte) (Result, error) {
	if err := n.checkCommand(command); err != nil {
		return Result{}, err
	}
	return n.proposeOrForward(ctx, EntryCommand, command)
}

// proposeOrForward is Propose for an entry of any kind whose outcome the applier knows.
func (n *Node) proposeOrForward(ctx context.Context, kind EntryKind, data []byte) (Result, error) {
	result, err := n.propose(ctx, kind, data)
	var elsewhere *NotLeaderError
	if n.config.ForwardProposals && errors.As(err, &elsewhere) && elsewhere.Leader != "" {
		return n.forward(ctx, elsewhere.Leader, forwardKinds[kind], data)
	}
	return result, err
}

// propose is proposeOrForward without forwarding.
func (n *Node) propose(ctx context.Context, kind EntryKind, data []byte) (Result, error) {
	if ctx.Err() != nil {
		return Result{}, leftQueue(ctx)
	}
	if common := EntryKind(n.commonKind.Load()); kind > common {
		return Result{}, fmt.Errorf("%w: %w: an entry of kind %d, and some member understands them up to kind %d: update all members first", ErrNotAccepted, ErrUnsupported, kind, common)
	}
	w := n.pool.Get().(*waiter)
	if err := n.inbox.enqueueWait(ctx, kind, data, proposal{wait: w}); err != nil {
		n.meters.refused.Add(1)
		w.batch = nil // a large command was encoded even if the node has stopped since
		n.pool.Put(w)
		return Result{}, err
	}
	select {
	case <-w.ready:
	case <-ctx.Done():
		if err := n.cancel(ctx, w); err != nil {
			return Result{}, err
		}
	}
	result, err := w.result, w.err
	w.result, w.err, w.batch = Result{}, nil, nil
	n.pool.Put(w)
	return result, err
}

// cancel stops waiting for the result. If the result has already arrived, cancel returns nil.
func (n *Node) cancel(ctx context.Context, w *waiter) error {
	if n.inbox.cancel(w) {
		return leftQueue(ctx)
	}
	select {
	case <-w.ready:
		return nil
	default:
	}
	unknown := &OutcomeUnknownError{Cause: contextError(ctx)}
	if first := w.batch.first.Load(); first > 0 {
		unknown.Index = Index(first) + Index(w.position)
		unknown.Term = Term(w.batch.term.Load())
	}
	return unknown
}

// ProposeAsync replicates a copy of command and does not wait for the outcome. The node calls done
// exactly once, on one of its goroutines and never from inside ProposeAsync. It passes what Propose
// would have returned, or [ErrOverloaded] if the queue of proposals is full. Successes arrive in
// log order, and failures may overtake them. With Config.ForwardAll, a member that does not lead
// forwards the command, and successes arrive in any order.
//
// done must not wait for anything. It may call ProposeAsync. A nil done ignores the outcome. If the
// callback of an applied command exits its goroutine, as runtime.Goexit and t.FailNow do, the node
// stops with an error that says so.
//
// While more than 16,384 callbacks with errors are pending, ProposeAsync blocks for up to 10 ms,
// unless a callback calls it. A callback should propose at most one command: if each proposes
// several that are refused, ever more callbacks are pending.
func (n *Node) ProposeAsync(command []byte, done func(Result, error)) {
	if done == nil {
		done = func(Result, error) {}
	}
	n.callbacks.slowDown()
	err := n.checkCommand(command)
	switch leader := n.identity.Load().To; {
	case err != nil:
	case n.config.ForwardAll && leader != "" && leader != n.config.ID:
		err = n.forwardAsync(leader, bytes.Clone(command), done)
	default:
		err = n.inbox.enqueue(EntryCommand, command, proposal{done: done})
	}
	if err == ErrOverloaded {
		n.meters.refused.Add(1)
	}
	if err != nil {
		n.callbacks.add(func() { done(Result{}, err) })
	}
}

func (n *Node) checkCommand(command []byte) error {
	if len(command) > n.config.MaxCommandBytes {
		n.meters.refused.Add(1)
		return fmt.Errorf("%w: %d bytes, MaxCommandBytes is %d", ErrTooLarge, len(command), n.config.MaxCommandBytes)
	}
	return nil
}

// Resolve finds the outcome of a command from the Index and Term of an [*OutcomeUnknownError]. It
// returns true if the entry is committed, and thus is or will be applied. It returns false if the
// entry is not committed and never will be: then proposing the command again cannot apply it twice.
// Resolve works on any member. It waits until the member knows the outcome, which takes a leader
// that commits entries, or until ctx ends.
//
// The error matches [ErrCompacted] if the entry was compacted and the rest of the log does not show
// the outcome. It matches [ErrStopped] if the node stops, and [ErrOverloaded] if 4096 callers are
// already waiting. Both say nothing about the entry. An error whose Index is 0 cannot be resolved.
func (n *Node) Resolve(ctx context.Context, index Index, term Term) (committed bool, err error) {
	if index == 0 || term == 0 {
		return false, fmt.Errorf("raft: cannot resolve entry %d of term %d: want an index and a term above 0; the place of this command in the log is not known", index, term)
	}
	if ctx.Err() != nil {
		return false, contextError(ctx)
	}
	r := &resolution{EntryID: EntryID{index, term}}
	at, err, inTime := n.awaitIndex(ctx, func(done done) any {
		r.done = done
		return resolveWanted{r}
	})
	if !inTime {
		n.inbox.post(resolveCancelled{r})
	}
	return at > 0, err
}

// end ends the wait for a proposal with an error.
func (n *Node) end(p *proposal, err error) {
	if done := p.done; done != nil {
		n.callbacks.add(func() { done(Result{}, err) })
		return
	}
	p.complete(Result{}, err)
}

// Status returns what the node knows at this moment. It waits for the event loop, which never
// blocks.
func (n *Node) Status() Status {
	n.mu.Lock()
	serving := n.serving
	n.mu.Unlock()
	var s Status
	if answer := make(chan Status, 1); serving && n.inbox.ask(answer) {
		s = <-answer
		s.addReason(CauseNotAdmitted, n.joining.reason())
	} else {
		s = n.lastStatus()
	}
	s = s.clone()
	s.Backup, s.Repairs = n.backup.Load().status(), n.repairs.Load()
	if at := n.repairedAt.Load(); at != nil {
		s.LastRepair = *at
	}
	if pass, _ := n.scrubber.Last(); !pass.Ended.IsZero() {
		s.Scrub = &ScrubStatus{Ended: pass.Ended, Bytes: pass.Bytes}
		if pass.Err != nil {
			s.Scrub.Found = wordsOf(pass.Err)
		}
	}
	return s
}

// lastStatus returns the status of a node without an event loop.
func (n *Node) lastStatus() Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.last
}

// TakeSnapshot takes a snapshot of the state at the time of the call or later. It returns the last
// index that the snapshot covers, once the snapshot is durable and the log compacted. If the newest
// snapshot already covers everything that is applied, TakeSnapshot returns the index of that one.
// It works on any member.
//
// An error says why no snapshot could be taken, and does not stop the node. If ctx ends, the
// snapshot is still taken. If the node has stopped, the error matches [ErrStopped].
func (n *Node) TakeSnapshot(ctx context.Context) (Index, error) {
	if ctx.Err() != nil {
		return 0, contextError(ctx)
	}
	index, err, _ := n.awaitIndex(ctx, func(done done) any { return snapshotWanted{done} })
	return index, err
}

// awaitIndex posts an event that leads to an index or an error, and waits for it. If ctx ends
// first, it returns the error of ctx, and inTime is false.
func (n *Node) awaitIndex(ctx context.Context, event func(done done) any) (index Index, err error, inTime bool) {
	type outcome struct {
		index Index
		err   error
	}
	outcomes := make(chan outcome, 1)
	if !n.inbox.post(event(func(index Index, err error) { outcomes <- outcome{index, err} })) {
		return 0, n.inbox.closedBecause(), true
	}
	select {
	case o := <-outcomes:
		return o.index, o.err, true
	case <-ctx.Done():
		return 0, contextError(ctx), false
	}
}

// Leadership says which node leads, as far as one node knows.
type Leadership struct {
	Term    Term
	Leader  NodeID // empty if not known
	Address string // of the leader; empty if not known
	IsSelf  bool   // this node leads
}

// WatchLeader returns a new channel that holds the current leadership and then receives every
// change. A slow reader gets only the latest value and never delays the node. The channel is closed
// once ctx has ended or the node has stopped.
func (n *Node) WatchLeader(ctx context.Context) <-chan Leadership {
	n.mu.Lock()
	defer n.mu.Unlock()
	ch := make(chan Leadership, 1)
	ch <- n.leadership
	return n.watchers.add(ctx, ch)
}

// WaitForLeader returns the leadership once this node knows a leader. The error matches [ErrStopped]
// if the node stops first. If ctx ends, it is that of ctx.
func (n *Node) WaitForLeader(ctx context.Context) (Leadership, error) {
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	for leadership := range n.WatchLeader(watching) {
		if leadership.Leader != "" {
			return leadership, nil
		}
	}
	if ctx.Err() != nil {
		return Leadership{}, contextError(ctx)
	}
	return Leadership{}, stoppedBy(n.config.ID, n.Err())
}

// publish tells the watchers who leads, in place of what they have not read yet.
func (n *Node) publish(l Leadership) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.leadership != l {
		n.leadership = l
		n.watchers.send(func(*Leadership) Leadership { return l })
	}
}

// run serves until the node stops: with one disk, or after repairs with one after another.
func (n *Node) run(ctx context.Context) (err error) {
	for {
		err = joinClose(n.runOnDisk(ctx), n.closeStorage())
		s := n.repair.standIn
		if s == nil {
			break
		}
		if refused := n.setAside(err); refused != nil {
			if err = fmt.Errorf("%w; it cannot be repaired: %s", err, wordsOf(refused)); s.ctx.Err() != nil {
				err = nil // the node was stopped
			}
			n.abort(err)
			break
		}
	}
	if errors.Is(err, ErrOtherDisk) && n.listening {
		select {
		case <-time.After(refusalTime):
		case <-ctx.Done():
		}
	}
	return joinClose(err, n.transport.Close())
}

// refusalTime is how long the transport stays open after a request for another disk has stopped the
// node. Closing it at once could drop the refusal, which is how the leader learns of the other disk.
const refusalTime = 50 * time.Millisecond

// runOnDisk recovers the state and runs the event loop. Afterwards the inbox is closed, or a stand-in
// has it because the error is damage that is to be repaired.
func (n *Node) runOnDisk(ctx context.Context) error {
	d, err := n.start(ctx)
	if err != nil {
		n.abandonStorage()
		if errors.Is(err, ctx.Err()) {
			err = nil // ctx ended while the node was reading its storage
		}
		if n.config.Repair && isDamage(err) && n.repair.standIn == nil {
			n.callStandIn(ctx, n.last, err)
		} else {
			n.abort(err)
		}
		return err
	}
	c := d.core
	l := newLoop(n, d, time.Now()) // start of the first election timeout: no leader could reach this node earlier
	n.checkAddress(c.configuration)
	n.comparePeers(c.configuration)
	book := d.updateAddresses()
	n.transport.UpdatePeers(book)
	if err := n.listen(Local{Fingerprint: c.settings.fingerprint, Incarnation: c.settings.incarnation}); err != nil {
		n.abort(err)
		return err
	}
	if t := tcpIn(n.transport); t != nil {
		t.connections.SetIncarnation(c.settings.incarnation) // after a repair it serves another disk
	}
	n.checkListening(book)
	n.log.Info("started", zap.Uint64("term", uint64(c.currentTerm)), zap.Uint64("last_index", uint64(c.log.last())), zap.Int("members", len(c.configuration.members)))
	n.dismissStandIn()
	n.repair.disk = c.settings.incarnation
	n.mu.Lock()
	if !n.serving {
		n.serving, n.known = true, c.commitIndex
		close(n.started)
	}
	n.mu.Unlock()
	return l.run(ctx)
}

// listen has the transport serve, unless it does already. local has what the storage says.
func (n *Node) listen(local Local) error {
	if n.listening {
		return nil
	}
	n.listening = true
	local.ID, local.Address, local.Cluster, local.Logger = n.config.ID, n.config.Address, n.config.Cluster, n.log
	if err := n.transport.Serve(local, n); err != nil {
		return fmt.Errorf("raft: node %s cannot serve at %s: %w", n.config.ID, n.config.Address, err)
	}
	return nil
}

// abort ends all calls of a node that stops while it has no event loop.
func (n *Node) abort(cause error) {
	n.dismissStandIn()
	n.refuse(n.close(n.last, cause), cause)
}

// joinClose returns err, or closeErr if err is nil.
func joinClose(err, closeErr error) error {
	if err == nil {
		return closeErr
	}
	return err
}

// stoppedBy returns the error of calls on a node whose event loop has ended.
func stoppedBy(id NodeID, cause error) error {
	switch cause {
	case nil:
		return fmt.Errorf("%w: %s", ErrStopped, id)
	case errRepairing:
		return fmt.Errorf("%w: %s: %v", &NotLeaderError{}, id, cause)
	default:
		return fmt.Errorf("%w: %s, because: %v", ErrStopped, id, cause)
	}
}

// close makes all further calls fail, and returns what the loop has not handled.
func (n *Node) close(last Status, cause error) dequeued {
	last = last.inactive(CauseStopped, "the node has stopped")
	if cause != nil {
		last.Reason += ": " + cause.Error()
	}
	n.mu.Lock()
	n.last, n.err = last, cause
	n.mu.Unlock()
	return n.inbox.close(stoppedBy(n.config.ID, cause))
}

// refuse ends calls from the inbox that no event loop will handle.
func (n *Node) refuse(remaining dequeued, cause error) {
	err := stoppedBy(n.config.ID, cause)
	for _, answer := range remaining.asked {
		answer <- n.lastStatus()
	}
	for _, event := range remaining.events {
		if respond := responderOf(event); respond != nil {
			respond(nil, err)
		}
		if e, ok := event.(interface{ waiter() done }); ok {
			e.waiter()(0, err)
		}
		if e, ok := event.(captured); ok && e.err == nil {
			n.closeView(&e.job)
		}
	}
	for _, b := range remaining.batches {
		for i := range b.proposals {
			n.end(&b.proposals[i], err)
		}
	}
}

// closeView closes the view of a snapshot that is not going to be written.
func (n *Node) closeView(job *snapshotJob) {
	if job == nil {
		return
	}
	n.closingViews.Go(func() {
		if err := job.close(); err != nil {
			n.log.Warn("could not close a view of the state machine", zap.Error(err))
		}
	})
}

// responderOf returns the function that answers the request in an event, or nil if there is none.
func responderOf(event any) responder {
	switch e := event.(type) {
	case arrived:
		return e.respond
	case chunkStored:
		return e.chunk.respond
	default:
		return nil
	}
}

// finish publishes that the node has stopped.
func (n *Node) finish(err error) {
	n.mu.Lock()
	n.err = err
	n.mu.Unlock()
	n.publish(Leadership{Term: n.lastStatus().Term})
	n.watchers.close()
	n.forwards.group.Wait() // the transport is closed, which has ended them
	n.callbacks.close()
	switch {
	case errors.Is(err, ErrRemoved):
		n.log.Info("stopped", zap.Error(err)) // not a failure
	case err != nil:
		n.log.Error("stopped", zap.Error(err))
	default:
		n.log.Info("stopped")
	}
	n.events.close()
	n.lines.Flush()
	close(n.done)
}
