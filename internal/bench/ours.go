package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft"
)

// ourNode is a node of this library, with its defaults.
type ourNode struct {
	*raft.Node
	machine *machine
	cancel  context.CancelFunc
	session *ourSession // nil: commands are proposed without one
}

// ourSession is a session that the first command opens.
type ourSession struct {
	opened  atomic.Pointer[raft.Session]
	opening sync.Mutex
}

func newOurSession(o options) *ourSession {
	if !o.Session {
		return nil
	}
	return new(ourSession)
}

func (s *ourSession) on(ctx context.Context, n *raft.Node) (*raft.Session, error) {
	if session := s.opened.Load(); session != nil {
		return session, nil
	}
	s.opening.Lock()
	defer s.opening.Unlock()
	if session := s.opened.Load(); session != nil {
		return session, nil
	}
	session, err := n.OpenSession(ctx)
	s.opened.Store(session)
	return session, err
}

// ourMachine adapts machine to this library's interface.
type ourMachine struct{ *machine }

func (m ourMachine) Apply(command []byte) ([]byte, error) {
	m.apply(command)
	return nil, nil
}

func (m ourMachine) Snapshot() ([]byte, error) {
	var b bytes.Buffer
	err := m.state().write(&b)
	return b.Bytes(), err
}

func (m ourMachine) Restore(snapshot []byte) error {
	s, err := readState(bytes.NewReader(snapshot))
	if err == nil {
		m.set(s)
	}
	return err
}

func ourID(node int) raft.NodeID { return raft.NodeID(fmt.Sprintf("n%d", node)) }

// ourSettings translates options.
func ourSettings(o options) (raft.Config, raft.Transport, error) {
	addresses := map[raft.NodeID]string{}
	for i, address := range o.Addresses {
		addresses[ourID(i)] = address
	}
	config := raft.NewConfig(ourID(o.Node), o.Addresses[o.Node], addresses)
	config.DataDir = o.Dir
	config.Logger = zap.NewNop() // the other libraries log nothing either
	config.ForwardProposals = o.Forward
	if o.ShortTimeouts {
		config.ElectionTimeout = 150 * time.Millisecond
	}
	if o.Groups > 0 {
		config.ElectionTimeout, config.HeartbeatInterval = groupElectionTimeout, groupHeartbeat
	}
	config.Witness = o.Witness && o.Node == witnessNode
	if o.NoRateLimit {
		config.SnapshotRate = math.MaxInt
	}
	if err := configure(&config, o.Ours); err != nil {
		return config, nil, err
	}
	var tcp []raft.TCPOption
	if o.RoundTrip > 0 {
		tcp = append(tcp, raft.WithDialer(delayedDialer(o.RoundTrip)))
	}
	if o.TLS {
		tcp = append(tcp, raft.WithKey(make([]byte, 32))) // a constant, so that the processes of a cell need share no file
	} else if !strings.HasPrefix(config.Address, "127.") {
		tcp = append(tcp, raft.WithPlainText()) // between network namespaces
	}
	return config, raft.NewTCPTransport(addresses, 2*time.Second, tcp...), nil
}

func openOurs(o options) (node, error) {
	config, transport, err := ourSettings(o)
	if err != nil {
		return nil, err
	}
	m := new(machine)
	var applier raft.StateMachine
	if !config.Witness {
		applier = ourMachine{m}
	}
	n, err := runOurNode(config, applier, transport, m)
	if err != nil {
		return nil, err
	}
	n.session = newOurSession(o)
	return n, nil
}

// runOurNode starts a node whose state machine keeps its sum in m.
func runOurNode(config raft.Config, applier raft.StateMachine, transport raft.Transport, m *machine) (*ourNode, error) {
	n, err := raft.NewNode(config, applier, transport)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { _ = n.Run(ctx) }()
	return &ourNode{Node: n, machine: m, cancel: cancel}, nil
}

// configure overrides fields of config from JSON.
func configure(config *raft.Config, fields string) error {
	d := json.NewDecoder(strings.NewReader(fields))
	d.DisallowUnknownFields()
	if err := d.Decode(config); err != nil {
		return fmt.Errorf("-ours %s: %w", fields, err)
	}
	return nil
}

func (n *ourNode) Leads() bool { return n.Leader().IsSelf }

func (n *ourNode) Transfer(ctx context.Context, to int) error {
	return n.TransferLeadership(ctx, ourID(to))
}

func (n *ourNode) Propose(ctx context.Context, command []byte) error {
	if n.session == nil {
		_, err := n.Node.Propose(ctx, command)
		return err
	}
	session, err := n.session.on(ctx, n.Node)
	if err == nil {
		_, err = session.Propose(ctx, command)
	}
	return err
}

// ourFuture is an asynchronous command.
type ourFuture struct {
	outcome chan error
	done    func(raft.Result, error)
}

// ourFutures are pooled, as the waiters of the limit are.
var ourFutures = sync.Pool{New: func() any {
	f := &ourFuture{outcome: make(chan error, 1)}
	f.done = func(_ raft.Result, err error) { f.outcome <- err }
	return f
}}

// Wait may be called once.
func (f *ourFuture) Wait() error {
	err := <-f.outcome
	ourFutures.Put(f)
	return err
}

func (n *ourNode) ProposeAsync(command []byte) (future, error) {
	f := ourFutures.Get().(*ourFuture)
	n.Node.ProposeAsync(command, f.done)
	return f, nil
}

func (n *ourNode) ReadIndex(ctx context.Context) error {
	_, err := n.Node.ReadIndex(ctx)
	return err
}

func (n *ourNode) State() state { return n.machine.state() }

func (n *ourNode) Close() error {
	n.cancel() // unlike Stop, this does not transfer leadership
	<-n.Done()
	return n.Err()
}
