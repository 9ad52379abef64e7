package raft

import (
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
	machine   machineFuncs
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
	logger, lines := logqueue.New(config.Logger)
	n := &Node{
		config: config, machine: funcsOf(sm), transport: transport,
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
		for _, p := range b.proposals {
			n.end(p.caller, err)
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

// pause waits for d. It returns false if ctx ends or the node stops first.
func (n *Node) pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-n.inbox.ended:
	}
	return false
}
