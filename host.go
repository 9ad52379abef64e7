package raft

import (
	"context"
	"fmt"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/transport"
)

// Host runs the members of many Raft groups in one process (multi-Raft). Each group is a cluster with its own
// leader and its own state machine. A group's member on this host is called its replica, and is an ordinary
// [*Node]. All replicas share one directory, one log with one sync, one transport, and the budgets in
// [HostConfig].
//
// An idle group sleeps (quiescence): it runs no timers and sends no messages until it is needed. The hosts
// exchange host heartbeats instead, which stand for all their groups.
//
// Make a Host with [NewHost], start it with [Host.Start], and add groups with [Host.Create]. Its methods may be
// called from any goroutine.
type Host struct {
	config    HostConfig // with defaults
	given     Config     // without
	transport *transport.Transport
	engine    *engine.Host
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
	h := &Host{config: config, given: given, transport: adapted}
	h.engine = engine.NewHost(config.engineSettings(), config.hostSettings(), adapted, h.openReplica)
	return h, nil
}

// Start opens the directory, listens for other hosts, and starts the replicas that the directory holds. It returns
// once each replica has started as by [Node.Start], or has failed to start. It stops waiting for a replica that
// applies nothing for 5 s by default (10 election timeouts). A replica that cannot start does not stop the host:
// see [Host.Status] and [Node.Err].
//
// The error matches [ErrDataDirInUse], [ErrNoData] or [ErrCorrupt] in the same cases as for a node. With Config.Repair,
// a host whose log has damaged records starts, and each of its replicas asks for a repair. ctx bounds
// only the start: if ctx ends first, the host stops, and Start returns the error of ctx. Start may be called once.
func (h *Host) Start(ctx context.Context) error { return h.engine.Start(ctx) }

// Drain, if on is true, hands over the leadership of all groups, and returns once the host leads none. A draining
// host refuses new replicas. Its replicas still vote and serve, but lead only while no other voter is fit to lead.
// The host drains until Drain is called with on false, or until the host stops.
//
// The error matches [ErrTransferFailed] if the remaining groups find no successor for 5 s by default (10 election
// timeouts). A group with one voter never finds one. After that error, or if ctx ends, the host continues to
// drain.
func (h *Host) Drain(ctx context.Context, on bool) error { return h.engine.Drain(ctx, on) }

// Stop stops all replicas as [Node.Stop] does, so leaders hand over first. It then closes the transport and the
// directory. If ctx ends first, Stop returns the error of ctx, and the host continues to stop. Stop may be called
// several times, and before Start.
func (h *Host) Stop(ctx context.Context) error { return h.engine.Stop(ctx) }

// Done returns a channel that is closed once the host has stopped, with all its replicas.
func (h *Host) Done() <-chan struct{} { return h.engine.Done() }

// Err returns why the host stopped. It returns nil while the host runs and after a clean stop. A host stops by
// itself only if its transport panics, or if its log cannot be written.
func (h *Host) Err() error { return h.engine.Err() }
