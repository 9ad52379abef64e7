package raft

import (
	"context"
	"fmt"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/transport"
)

// Node is one member of a cluster. Make it with [NewNode], start it with [Node.Start] or [Node.Run], and stop it
// with [Node.Stop]. A [Host] makes and starts a Node for each of its groups. The methods of a Node may be called
// from any goroutine, but the [StateMachine] must not call a method that waits.
type Node struct {
	// Immutable.
	config    Config
	engine    *engine.Node
	replica   *replica.Replica
	transport *transport.Transport

	tuning tuning
}

// NewNode checks the configuration and returns a node that is ready to run. It writes nothing. The
// error matches [ErrConfig] and names every problem. sm is nil for a witness, see Config.Witness.
//
// The node owns the transport and closes it when it stops. If NewNode fails, the transport stays
// with the caller.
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
	parts := engine.Parts{Settings: config.engineSettings(), Machine: funcsOf(sm, config.ApplyErrors), Handler: n}
	parts.Replica = config.replicaSettings(parts.Machine, t.HasStreams())
	parts.Replica.Procedures.CheckAddress = t.CheckMember
	n.engine = newEngine(parts, t)
	n.replica, n.tuning.current = n.engine.Replica, &n.config
	return n
}

// Run starts the node and serves until ctx ends, [Node.Stop] is called, or the node meets a fatal error. Run
// returns the fatal error. It returns nil if ctx ended or Stop was called, even if Stop was called before Run. Run
// may be called once. Further calls return [ErrAlreadyRun].
//
// If ctx ends, the node stops without handing over leadership. When Run returns, every waiting call and [Node.View]
// has ended, and so has every goroutine of the node, except one that waits for a blocked logger.
func (n *Node) Run(ctx context.Context) error { return n.engine.Run(ctx) }

// Start is [Node.Run] in the background. It returns once the node listens for its peers and its state
// machine has caught up with what the node knew to be committed when it last stopped. It does not
// wait for a leader, see [Node.WaitForLeader].
//
// If the node cannot start, Start returns the error that Run would return. ctx bounds only the start: if ctx ends
// first, the node stops, and Start returns the error of ctx. After a successful start the node runs until
// [Node.Stop] is called or a fatal error occurs, see [Node.Done] and [Node.Err].
func (n *Node) Start(ctx context.Context) error { return n.engine.Start(ctx) }

// Stop stops the node and waits until Run has returned. A leader first hands over leadership, as
// [Node.TransferLeadership] does, so that the other members need not wait for an election. If ctx ends first, Stop
// returns the error of ctx, and the node continues to stop.
//
// Proposals that are not in the log yet fail with [ErrStopped]. Those that are in the log without
// an outcome fail with [*OutcomeUnknownError]. Stop may be called several times. If it is called
// before Run, Run returns at once.
func (n *Node) Stop(ctx context.Context) error { return n.engine.Stop(ctx) }

// Done returns a channel that is closed once the node has stopped.
func (n *Node) Done() <-chan struct{} { return n.engine.Done() }

// Err returns why the node stopped. It returns nil while the node runs and after a clean stop. The
// reason is available as soon as any call returns [ErrStopped], which may be before Run returns.
func (n *Node) Err() error { return n.engine.Err() }
