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

	"github.com/raft/raft/internal/engine/logging"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store/scrub"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/transport"
)

// Node is one member of a cluster. Make it with [NewNode], start it with [Node.Start] or [Node.Run], and stop it
// with [Node.Stop]. A [Host] makes and starts a Node for each of its groups. Its methods may be called from any
// goroutine. The methods of the [StateMachine] must not call one that waits.
type Node struct {
	// Immutable.
	config    Config
	replica   *replica.Replica
	loop      *loop
	home      home
	transport *transport.Transport // for calls; home serves and closes it
	log       *zap.Logger          // never blocks
	logQueue  *logging.Queue       // from log to the user's logger
	scrubber  *scrub.Scrubber
	started   chan struct{} // closed once the loop runs
	done      chan struct{} // closed at the end of Run

	// Set by Run before anything else uses them.
	storage          Storage
	committedAtStart Index // the last entry that the storage has as committed

	// pool holds waiters between calls of Propose. Each node has its own, because a channel made in
	// a testing/synctest bubble must not leave it.
	pool sync.Pool

	hasJobs atomic.Bool // WhileLeading was called, so a context may name a term

	tuning tuning

	finding atomic.Value // the text of the last damage that was logged

	watchers watchers[Leadership]
	events   watchers[Event]

	callbacks callbacks
	forwards  atomic.Int64 // asynchronous commands on their way to the leader

	leadership atomic.Pointer[Leadership] // what the watchers know; stored under mu

	mu       sync.Mutex // guards what follows
	ran      bool
	stopping bool
	serving  bool  // the loop has begun
	err      error // what Run returns
	jobs     map[*runningJob]bool

	restores      int           // calls of Restore that keep jobs from starting
	restoresEnded chan struct{} // closed when the last of them ends; nil without any
}

// NewNode checks the configuration and returns a node that is ready to run. It writes nothing. The
// error matches [ErrConfig] and names every problem.
//
// The node owns the transport and closes it when it stops. If NewNode fails, the transport stays
// with the caller.
func NewNode(config Config, sm StateMachine, transport Transport) (*Node, error) {
	given := config.clone()
	config = config.withDefaults()
	if err := config.validate(); err != nil {
		return nil, err
	}
	if sm == nil || transport == nil {
		return nil, fmt.Errorf("%w of node %q: want a state machine and a transport, neither of them nil", ErrConfig, config.ID)
	}
	adapted := adaptTransport(transport)
	if err := config.resolve(adapted); err != nil {
		return nil, err
	}
	home := new(ownHome)
	adapted.SetOwner(func(panicked error) { home.node.replica.ReportPanic(panicked) })
	n, err := newNode(&given, config, sm, adapted, home, func(*replica.Settings) {})
	home.node = n
	return n, err
}

// resolve checks the addresses of a valid Config with a transport, and makes DataDir independent of the working directory.
func (c *Config) resolve(transport *transport.Transport) (err error) {
	if err := c.checkAddresses(transport); err != nil || c.Storage != nil {
		return err
	}
	if c.DataDir, err = vfs.Resolve(c.DataDir); err != nil {
		return fmt.Errorf("%w of node %q: DataDir cannot be resolved: %w", ErrConfig, c.ID, err)
	}
	return nil
}

func (c *Config) checkAddresses(transport *transport.Transport) error {
	peers := slices.Sorted(maps.Values(c.Peers))
	for _, address := range append([]string{c.Address}, peers...) {
		if err := transport.CheckAddress(address, peers); err != nil {
			return fmt.Errorf("%w of node %q: %w", ErrConfig, c.ID, err)
		}
	}
	return nil
}

// newNode returns a node with a valid config, which is given with its defaults. configure completes the settings
// of its replica.
func newNode(given *Config, config Config, sm StateMachine, transport *transport.Transport, home home, configure func(*replica.Settings)) (*Node, error) {
	if err := checkMachine(sm); err != nil {
		return nil, fmt.Errorf("%w of node %q: %w", ErrConfig, config.ID, err)
	}
	logger, lines := logging.NewQueue(config.Logger)
	n := &Node{
		config: config, home: home, transport: transport,
		logQueue: lines, jobs: map[*runningJob]bool{}, tuning: tuning{given: given, fields: tunable},
		scrubber: scrub.New(config.ScrubInterval, config.ScrubRate),
		started:  make(chan struct{}), done: make(chan struct{}),
	}
	n.tuning.current, n.loop = &n.config, newLoop(n)
	machine := funcsOf(sm, config.ApplyErrors)
	settings := config.replicaSettings(machine, transport.HasStreams())
	settings.Epoch = n.loop.epoch
	settings.Procedures.CheckAddress = transport.CheckAddress
	configure(&settings)
	n.replica = replica.New(settings, machine, n.loop)
	n.loop.replica, n.callbacks.fail = n.replica, n.replica.ReportPanic
	n.pool.New = func() any { return n.replica.Inbox.NewWaiter() }
	n.showStarting("the node is not running: Run has not been called")
	n.log = logger.WithOptions(zap.WrapCore(home.wrapLog), withEvents(&n.events)).Named("raft").With(zap.String("node", string(config.ID)))
	return n, nil
}

func (n *Node) showStarting(reason string) {
	n.replica.ShowInactive(proto.Status{ID: n.config.ID}, CauseStarting, reason)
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
	var result error
	n.run(ctx, func(err error) { result = err }) // a node with a host was claimed by it
	return result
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
		return proto.StoppedError(n.config.ID, nil)
	}
	n.ran = true
	n.showStarting("the node is starting: it reads what its storage holds")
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
	go n.run(running, func(error) { giveUp() })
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
		return fmt.Errorf("raft: node %s has not started: %w", n.config.ID, replica.ContextError(ctx))
	}
	_, err := n.Read(ctx, ReadOptions{Level: ReadLocal, MinIndex: n.committedAtStart})
	for errors.Is(err, ErrNotLeader) { // it is between two disks
		n.pause(ctx, n.config.HeartbeatInterval)
		_, err = n.Read(ctx, ReadOptions{Level: ReadLocal, MinIndex: n.committedAtStart})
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
	ctx, release := outlastJobs(ctx, n)
	defer release()
	n.beginStop(ctx)
	return awaitStop(ctx, n.done, "node", n.config.ID)
}

// beginStop hands over leadership, and has the node stop.
func (n *Node) beginStop(ctx context.Context) {
	n.mu.Lock()
	first, ran := !n.stopping, n.ran
	n.stopping = true
	n.mu.Unlock()
	if first && ran {
		n.handOver(ctx)
	}
	if first {
		n.loop.mustStop.Store(true)
		n.loop.Wake()
	}
	if first && !ran {
		n.replica.Stop(nil)
		go func() { n.finish(n.home.stopListening(ctx, nil)) }()
	}
}

// awaitStop waits until a node or a host is done, or ctx ends.
func awaitStop(ctx context.Context, done <-chan struct{}, kind string, id NodeID) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	select {
	case <-done:
		return nil
	default:
		return fmt.Errorf("raft: %s %s is still stopping: %w", kind, id, context.Cause(ctx))
	}
}

// Done returns a channel that is closed once the node has stopped.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns why the node stopped. It returns nil while the node runs and after a clean stop. The
// reason is available as soon as any call returns [ErrStopped], which may be before Run returns.
func (n *Node) Err() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return cmp.Or(n.err, n.replica.StopCause())
}

// outcomes carries the one outcome of a request to the replica.
type outcomes chan indexOutcome

type indexOutcome struct {
	index Index
	err   error
}

func newOutcomes() outcomes { return make(outcomes, 1) }

func (c outcomes) send(index Index, err error) { c <- indexOutcome{index, err} }

// await waits for the outcome. If ctx ends first, it calls cancel and returns the error of ctx.
func (c outcomes) await(ctx context.Context, cancel func()) (Index, error) {
	select {
	case o := <-c:
		return o.index, o.err
	case <-ctx.Done():
		cancel()
		return 0, replica.ContextError(ctx)
	}
}

// runProcedure has the replica run a procedure, and waits for its result. If ctx ends, the procedure decides how
// the call ends.
func (n *Node) runProcedure(ctx context.Context, p procedure.Procedure) (Result, error) {
	if ctx.Err() != nil {
		return Result{}, replica.CancelledInQueue(ctx)
	}
	type ending struct {
		result Result
		err    error
	}
	ends := make(chan ending, 1)
	t := n.replica.Begin(ctx, p, func(result proto.Result, err error) { ends <- ending{Result(result), err} })
	select {
	case end := <-ends:
		return end.result, end.err
	case <-ctx.Done():
	}
	if !n.replica.Interrupt(t) {
		return Result{}, replica.CancelledInQueue(ctx)
	}
	end := <-ends
	return end.result, end.err
}

// run serves until the node stops: with one disk, or after repairs with one after another.
// It then calls ended with the reason. On a host it returns once the node has started.
func (n *Node) run(ctx context.Context, ended func(error)) {
	r := n.replica
	end := func(err error) {
		err = n.release(ctx, err)
		n.finish(err)
		ended(err)
	}
	err := n.start(ctx)
	switch {
	case err == nil:
		r.Serve()
	case errors.Is(err, ctx.Err()): // ctx ended while the node was reading its storage
		err = hostFailureIn(ctx)
		r.Stop(err)
	default:
		r.Fail(err)
	}
	if r.HasStopped() {
		end(err)
		return
	}
	n.loop.serve(ctx, func() { end(r.StopCause()) })
}

// release frees what a node has used, after it has stopped with err. It returns the first error.
func (n *Node) release(ctx context.Context, err error) error {
	r, l := n.replica, n.loop
	l.betweenDisks.Wait()
	r.UnlockDirectory()
	l.releaseDisk()
	l.closingViews.Wait()
	err = joinClose(err, n.closeStorage())
	return joinClose(err, n.home.stopListening(ctx, err))
}

// noteServing records the first start. known is the last entry that the storage has as committed.
func (n *Node) noteServing(known Index) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.serving {
		n.serving, n.committedAtStart = true, known
		close(n.started)
	}
}

// joinClose returns err, or closeErr if err is nil.
func joinClose(err, closeErr error) error {
	if err == nil {
		return closeErr
	}
	return err
}

// finish publishes that the node has stopped.
func (n *Node) finish(err error) {
	n.mu.Lock()
	n.err = err
	n.mu.Unlock()
	n.watchers.close()
	n.loop.calls.Wait() // their contexts have ended
	n.loop.closingViews.Wait()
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
	n.logQueue.Flush()
	n.home.end(err)
	close(n.done)
}

// pause waits for d. It returns false if ctx ends or the node stops first.
func (n *Node) pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-n.replica.Inbox.Ended:
	}
	return false
}
