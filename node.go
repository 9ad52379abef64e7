package raft

import (
	"context"
	"fmt"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/transport"
)

// Node is one member of a cluster. Make it with [NewNode], start it with [Node.Start], and stop it with [Node.Stop].
// Its methods may be called from any goroutine, but the [StateMachine] must not call one that waits.
type Node struct {
	// Immutable.
	config    Config
	engine    *engine.Node
	replica   *replica.Replica
	transport *transport.Transport
	isDurable bool // its state machine is a DurableStateMachine

	tuning tuning
}

// NewNode returns a node that is ready to start. It writes nothing. sm is nil for a witness. The error matches
// [ErrConfig] and names every problem. Unless NewNode fails, the node owns the transport and closes it when it stops.
func NewNode(config Config, sm StateMachine, transport Transport) (*Node, error) {
	given := config.clone()
	config = config.withDefaults()
	if err := config.validate(); err != nil {
		return nil, err
	}
	if sm == nil && !config.Witness || transport == nil {
		return nil, fmt.Errorf("%w of node %q: want a state machine and a transport, neither of them nil", ErrConfig, config.ID)
	}
	adapted := adaptTransport(transport)
	if err := config.resolve(adapted); err != nil {
		return nil, err
	}
	if err := checkMachine(&config, sm); err != nil {
		return nil, err
	}
	return newNode(&given, config, sm, adapted, engine.NewNode), nil
}

// newNode returns a node with a valid config, which is given with its defaults.
func newNode(given *Config, config Config, sm StateMachine, t *transport.Transport, newEngine engine.NodeMaker) *Node {
	n := &Node{config: config, transport: t, tuning: tuning{given: given, fields: tunable}}
	_, n.isDurable = sm.(DurableStateMachine)
	parts := engine.Parts{Settings: config.engineSettings(), Machine: funcsOf(sm, config.ApplyErrors), Handler: n}
	parts.Replica = config.replicaSettings(parts.Machine, t)
	parts.Replica.Procedures.CheckAddress = t.CheckMember
	n.engine = newEngine(parts, t)
	n.replica, n.tuning.current = n.engine.Replica, &n.config
	return n
}

// Run is [Node.Start] for a caller that waits until the node has stopped. It returns nil once ctx ends or [Node.Stop]
// is called, and otherwise the fatal error. If ctx ends, the node does not hand over leadership. When Run returns,
// every waiting call has ended, and every goroutine except one that waits for a blocked logger.
func (n *Node) Run(ctx context.Context) error { return n.engine.Run(ctx) }

// Start runs the node in the background, until [Node.Stop] or a fatal error. It returns once the node listens and has
// applied what it knew to be committed when it last stopped. It does not wait for a leader. If ctx ends first, the node
// stops. A Node can be started once.
//
// The errors to act on are [ErrConfig], [ErrDataDirInUse], [ErrNoData], [ErrCorrupt], [ErrRemoved] and [ErrOtherDisk].
// [Node.Err] reports those that occur later.
func (n *Node) Start(ctx context.Context) error { return n.engine.Start(ctx) }

// Stop hands over leadership if the node leads, stops the node, and waits for that. If ctx ends first, Stop returns its
// error and the node continues to stop. Waiting commands fail with [ErrStopped], or with an [*OutcomeUnknownError] if
// they are in the log. Stop may be called several times, and before the start.
func (n *Node) Stop(ctx context.Context) error { return n.engine.Stop(ctx) }

// Done returns a channel that is closed once the node has stopped.
func (n *Node) Done() <-chan struct{} { return n.engine.Done() }

// Err returns why the node stopped, as soon as any call returns [ErrStopped]. It returns nil while the node runs and
// after a clean stop.
func (n *Node) Err() error { return n.engine.Err() }
