package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/engine/logging"
	"github.com/raft/raft/internal/guard"
	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/transport"
)

// Host is the inside of a raft.Host: the goroutines that its replicas share.
type Host struct {
	// Immutable.
	settings  Settings
	sharing   host.Settings
	open      OpenFunc
	Serve     ServeFunc // may be nil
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
	Events   Watchers[Event]
	logLimit logging.GroupLimit
	viewing  sync.Mutex // held while Overview asks the replicas

	callBytes       atomic.Int64 // of the requests that Serve has
	expectsRestores atomic.Bool  // and has not warned of a replica that takes none

	mu       sync.RWMutex // guards what follows
	ran      bool
	stopping bool
	err      error
	homes    map[proto.GroupID]*hostedHome // the last run of each replica that has a Node
	starts   map[*host.Tenant]*hostedHome
	active   sync.WaitGroup // runs of replicas, and deletions; grows only until stopping is set
	retired  replica.Meters // of nodes that are not in homes any more
}

// OpenFunc makes the node of a tenant with newNode. peers are those of [host.Tenant.Peers].
type OpenFunc func(t *host.Tenant, peers map[proto.NodeID]string, ask host.AskFunc, newNode NodeMaker) (*Node, error)

// NewHost returns a host that owns t.
func NewHost(s Settings, sharing host.Settings, t *transport.Transport, open OpenFunc) *Host {
	logger, lines := logging.NewQueue(s.Logger)
	h := &Host{
		settings: s, sharing: sharing, open: open, transport: t, epoch: host.Epoch(time.Now(), s.HeartbeatInterval, s.ElectionTimeout), logQueue: lines,
		opened: make(chan struct{}), stopped: make(chan struct{}), done: make(chan struct{}),
		hostWorkers: newHostWorkers(), homes: map[proto.GroupID]*hostedHome{}, starts: map[*host.Tenant]*hostedHome{},
	}
	h.log = logger.WithOptions(withEvents(&h.Events)).Named("raft").With(zap.String("node", string(s.ID)))
	h.logLimit.Log = h.log
	h.ctx, h.cancel = context.WithCancelCause(context.Background())
	t.SetOwner(func(panicked error) { hostEnv{h}.Fail(fmt.Errorf("raft: host %s: %w", s.ID, panicked)) })
	return h
}

// Start is raft.Host.Start.
func (h *Host) Start(ctx context.Context) error {
	h.mu.Lock()
	ran, stopping := h.ran, h.stopping
	h.ran = true
	h.mu.Unlock()
	switch {
	case stopping && !ran:
		return proto.StoppedError(h.settings.ID, nil)
	case ran:
		return proto.ErrAlreadyRun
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
		return fmt.Errorf("raft: host %s has not started: %w", h.settings.ID, context.Cause(ctx))
	}
	if err := h.Err(); err != nil {
		return err
	}
	return proto.StoppedError(h.settings.ID, nil)
}

// run serves until the host stops, and closes started once its replicas have started.
func (h *Host) run(started chan<- struct{}) (err error) {
	c := &h.settings
	if err := h.transport.CheckStart(h.ctx, c.ID, c.Address, c.Peers, nil); err != nil {
		return joinClose(err, h.transport.Close())
	}
	if h.shared, err = host.Open(h.sharing, hostEnv{h}); err != nil {
		return joinClose(fmt.Errorf("raft: host %s cannot open its directory: %w", c.ID, err), h.transport.Close())
	}
	if damage := h.shared.DamageAtStart; damage != nil {
		h.log.Error("repair all replicas", zap.String("because", proto.ErrorText(damage)))
	}
	tenants := h.shared.Tenants()
	var members []proto.Member
	for _, t := range tenants {
		members = append(members, t.Configuration().Members...)
	}
	if err := h.transport.CheckStart(h.ctx, c.ID, c.Address, c.Peers, members); err != nil {
		return joinClose(joinClose(err, h.transport.Close()), h.shared.Close())
	}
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
	c := &h.settings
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
	h.shared.Stop(hostFailureIn(h.ctx), h.handOverAll, func() {
		h.endPulses()
		for _, home := range h.sortedHomes() {
			home.node.beginStop(h.pulseContext) // which has ended, so it does not hand over again
		}
	})
	h.active.Wait()
}

func (h *Host) isStopping() bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.stopping
}

func (h *Host) isOpened() bool {
	select {
	case <-h.opened:
		return true
	default:
		return false
	}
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
	h.Events.close()
	h.logQueue.Flush()
	close(h.done)
}

// Stop is raft.Host.Stop.
func (h *Host) Stop(ctx context.Context) error {
	ctx, release := h.outlastJobs(ctx)
	defer release()
	h.mu.Lock()
	select {
	case <-h.stopped:
	default:
		close(h.stopped)
		if !h.ran {
			go func() { h.finish(h.transport.Close()) }()
		}
	}
	h.stopping = true
	h.mu.Unlock()
	return awaitStop(ctx, h.done, "host", h.settings.ID)
}

// Done is raft.Host.Done.
func (h *Host) Done() <-chan struct{} { return h.done }

// Err is raft.Host.Err.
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
