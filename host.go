package raft

import (
	"context"
	"fmt"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/transport"
)

// Host runs the members of many Raft groups in one process (multi-Raft). Each group has its own leader and state
// machine. Its member on this host is called a replica, and is an ordinary [*Node]. All replicas share one directory,
// one log and one transport. An idle group sleeps (quiescence), and sends nothing until it is needed.
//
// Make a Host with [NewHost], start it with [Host.Start], and add groups with [Host.Create]. Its methods may be called
// from any goroutine.
type Host struct {
	config    HostConfig // with defaults
	given     Config     // without
	transport *transport.Transport
	engine    *engine.Host
}

// NewHost is [NewNode] for a host, with the same errors and the same ownership of the transport.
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
	h.engine.Serve = config.Serve
	return h, nil
}

// Start starts the host and the replicas in its directory, each as by [Node.Start]. It stops waiting for a replica that
// applies nothing for 5 s by default (10 election timeouts). A replica that cannot start does not stop the host, and
// shows in [Host.Status].
//
// The error matches [ErrDataDirInUse], [ErrNoData] or [ErrCorrupt] as for a node. With Config.Repair, a host with
// damaged log records starts, and its replicas ask for repairs. If ctx ends first, the host stops. Start may be called
// once.
func (h *Host) Start(ctx context.Context) error { return h.engine.Start(ctx) }

// Drain, if on is true, hands over the leadership of all groups, and returns once the host leads none. A draining host
// refuses new replicas. Its replicas still vote and serve, but lead only if no other voter is fit. It drains until
// Drain is called with false, even after an error.
//
// The error matches [ErrTransferFailed] if a group finds no successor for 5 s by default (10 election timeouts), as a
// group with one voter never does.
func (h *Host) Drain(ctx context.Context, on bool) error { return h.engine.Drain(ctx, on) }

// Call passes a request to the HostConfig.Serve of a host, at most once, and returns its response. That host may be this
// one, any in Peers, or a member of one of this host's groups. It must have the same Cluster name. A request and a
// response have at most 33 MiB each. If ctx has no deadline, Call waits for 5 s by default (10 election timeouts).
//
// The error matches [ErrNotAccepted] if Serve has not got the request, and [ErrOutcomeUnknown] if it may have. An error
// or a panic of Serve is a [*RemoteError] with its text, and matches neither.
func (h *Host) Call(ctx context.Context, to NodeID, request []byte) ([]byte, error) {
	return h.engine.Call(ctx, to, request)
}

// Stop is [Node.Stop] for all replicas, and then closes the transport and the directory.
func (h *Host) Stop(ctx context.Context) error { return h.engine.Stop(ctx) }

// Done returns a channel that is closed once the host has stopped, with all its replicas.
func (h *Host) Done() <-chan struct{} { return h.engine.Done() }

// Err is [Node.Err] for the host. A host stops by itself only if its log cannot be written or its transport panics.
func (h *Host) Err() error { return h.engine.Err() }
