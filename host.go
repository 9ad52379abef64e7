package raft

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/engine/logging"
	"github.com/raft/raft/internal/guard"
	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/transport"
)

// Host runs the members of many groups in one process. Each group is a cluster with its own leader and its own
// state machine, and its member here, its replica, is an ordinary [*Node]. All of them share one directory,
// one log with one sync, one transport, and the budgets in [HostConfig].
//
// Make it with [NewHost], start it with [Host.Start], and add groups with [Host.Create]. Its methods may be called
// from any goroutine.
type Host struct {
	// Immutable.
	config    HostConfig // with defaults
	given     Config     // without
	transport *transport.Transport
	log       *zap.Logger // never blocks
	logQueue  *logging.Queue
	epoch     time.Time
	ctx       context.Context // of the nodes' runs; ends when the host fails, or its start is given up
	cancel    context.CancelCauseFunc
	opened    chan struct{} // closed once shared is set, and the transport serves
	stopped   chan struct{} // closed by Stop
	done      chan struct{}

	shared *host.Host
	hostWorkers
	watches  leaderWatches
	events   watchers[Event]
	logLimit logging.GroupLimit
	viewing  sync.Mutex // held while Overview asks the replicas

	mu       sync.RWMutex // guards what follows
	ran      bool
	stopping bool
	err      error
	homes    map[GroupID]*hostedHome // the last run of each replica that has a Node
	starts   map[*host.Tenant]*hostedHome
	active   sync.WaitGroup // runs of replicas, and deletions; grows only until stopping is set
	retired  replica.Meters // of nodes that are not in homes any more
}

// NewHost checks the configuration and returns a host that is ready to start. It writes nothing. The error
// matches [ErrConfig] and names every problem.
//
// The host owns the transport and closes it when it stops. If NewHost fails, the transport stays with the caller.
func NewHost(config HostConfig, transport Transport) (*Host, error) {
	given := config.clone()
	config = config.withDefaults()
	if err := config.validate(); err != nil {
		return nil, err
	}
	if transport == nil {
		return nil, fmt.Errorf("%w of host %q: want a transport, not nil", ErrConfig, config.ID)
	}
	adapted := adaptTransport(transport)
	if err := config.resolve(adapted); err != nil {
		return nil, err
	}
	logger, lines := logging.NewQueue(config.Logger)
	h := &Host{
		config: config, given: given, transport: adapted, epoch: host.Epoch(time.Now(), config.HeartbeatInterval, config.ElectionTimeout), logQueue: lines,
		opened: make(chan struct{}), stopped: make(chan struct{}), done: make(chan struct{}),
		hostWorkers: newHostWorkers(), homes: map[GroupID]*hostedHome{}, starts: map[*host.Tenant]*hostedHome{},
	}
	h.log = logger.WithOptions(withEvents(&h.events)).Named("raft").With(zap.String("node", string(config.ID)))
	h.logLimit.Log = h.log
	h.ctx, h.cancel = context.WithCancelCause(context.Background())
	adapted.SetOwner(func(panicked error) { hostEnv{h}.Fail(fmt.Errorf("raft: host %s: %w", config.ID, panicked)) })
	return h, nil
}

// Start opens the directory, listens for other hosts, and starts the replicas that the directory holds. It returns once
// each of them has started as by [Node.Start], or has failed to. It does not wait for one that applies nothing for
// 10 election timeouts. A replica that cannot start does not stop the host: see [Host.Status] and [Node.Err].
//
// The error matches [ErrDataDirInUse], [ErrNoData] or [ErrCorrupt] as that of a node does. ctx bounds the start only:
// if it ends first, the host stops, and Start returns its error. Start may be called once.
func (h *Host) Start(ctx context.Context) error {
	h.mu.Lock()
	ran, stopping := h.ran, h.stopping
	h.ran = true
	h.mu.Unlock()
	switch {
	case stopping && !ran:
		return proto.StoppedError(h.config.ID, nil)
	case ran:
		return ErrAlreadyRun
	}
	started := make(chan struct{})
	go func() { h.finish(h.run(started)) }()
	select {
	case <-started:
		if h.ctx.Err() == nil && !h.isStopping() {
			return nil
		}
		<-h.done
	case <-h.done:
	case <-ctx.Done():
		h.cancel(nil)
		return fmt.Errorf("raft: host %s has not started: %w", h.config.ID, context.Cause(ctx))
	}
	if err := h.Err(); err != nil {
		return err
	}
	return proto.StoppedError(h.config.ID, nil)
}

// run serves until the host stops, and closes started once its replicas have started.
func (h *Host) run(started chan<- struct{}) (err error) {
	c := &h.config
	if h.shared, err = host.Open(c.hostSettings(), hostEnv{h}); err != nil {
		return joinClose(fmt.Errorf("raft: host %s cannot open its directory: %w", c.ID, err), h.transport.Close())
	}
	tenants := h.shared.Tenants()
	homes := make([]*hostedHome, len(tenants))
	for i, t := range tenants {
		homes[i] = h.homeOf(t)
	}
	h.startWorkers()
	if err = h.listen(); err == nil {
		h.pulseCalls.Go(func() { h.pulse(h.pulseContext) })
		close(h.opened)
		h.log.Info("host started", zap.Int("groups", len(tenants)))
		h.active.Go(func() {
			h.resume(homes)
			close(started)
		})
		select {
		case <-h.stopped:
		case <-h.ctx.Done():
		}
	}
	h.stopReplicas()
	err = joinClose(err, hostFailureIn(h.ctx))
	err = joinClose(err, h.transport.Close())
	h.stopWorkers()
	return joinClose(err, h.shared.Close())
}

func (h *Host) listen() error {
	c := &h.config
	if tcp := h.transport.TCP(); tcp != nil {
		tcp.Connections.Share()
	}
	if err := h.transport.Serve(transport.Endpoint{ID: c.ID, Address: c.Address, Cluster: c.Cluster, Logger: h.log}, newHostHandler(h)); err != nil {
		return fmt.Errorf("raft: host %s cannot serve at %s: %w", c.ID, c.Address, err)
	}
	return nil
}

// stopReplicas hands over all leadership, stops all nodes, and waits for them.
func (h *Host) stopReplicas() {
	h.shared.RefuseNew(proto.StoppedError(h.config.ID, hostFailureIn(h.ctx)))
	h.mu.Lock()
	h.stopping = true
	h.mu.Unlock()
	h.handOverAll()
	h.endPulses()
	for _, home := range h.sortedHomes() {
		home.node.beginStop(h.pulseContext) // which has ended, so it does not hand over again
	}
	h.shared.Log().CancelWaits()
	h.active.Wait()
}

func (h *Host) isStopping() bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.stopping
}

// finish publishes that the host has stopped.
func (h *Host) finish(err error) {
	h.cancel(nil)
	h.mu.Lock()
	h.err, h.stopping = err, true
	h.mu.Unlock()
	h.logLimit.EndPeriod()
	if err != nil {
		h.log.Error("host stopped", zap.Error(err))
	} else {
		h.log.Info("host stopped")
	}
	h.events.close()
	h.logQueue.Flush()
	close(h.done)
}

// Stop stops all replicas as [Node.Stop] does, so leaders hand over first. It then closes the transport and the
// directory. If ctx ends first, Stop returns its error, and the host continues to stop. Stop may be called several
// times, and before Start.
func (h *Host) Stop(ctx context.Context) error {
	ctx, release := h.outlastJobs(ctx)
	defer release()
	h.mu.Lock()
	select {
	case <-h.stopped:
	default:
		if close(h.stopped); !h.ran {
			go func() { h.finish(h.transport.Close()) }()
		}
	}
	h.stopping = true
	h.mu.Unlock()
	return awaitStop(ctx, h.done, "host", h.config.ID)
}

// Done returns a channel that is closed once the host has stopped, with all its replicas.
func (h *Host) Done() <-chan struct{} { return h.done }

// Err returns why the host stopped. It returns nil while the host runs and after a clean stop. A host stops by itself
// only if its transport panics, or its log cannot be written or has damage that is not that of one group.
func (h *Host) Err() error {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return joinClose(h.err, hostFailureIn(h.ctx))
}

// hostFailure is the cause with which a host ends the runs of its nodes.
type hostFailure struct{ error }

// hostFailureIn returns the error of the host that has ended ctx, or nil if none has.
func hostFailureIn(ctx context.Context) error {
	var failure hostFailure
	errors.As(guard.Error(context.Cause(ctx)), &failure)
	return failure.error
}
