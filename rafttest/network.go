package rafttest

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/raft/raft"
)

// network connects the members of a Cluster.
type network interface {
	transport(config raft.Config) (raft.Transport, error)
	cut(from, to int)
	Heal()
}

type memoryNetwork struct{ *raft.MemoryNetwork }

func (n memoryNetwork) transport(config raft.Config) (raft.Transport, error) {
	return n.Transport(config.ID), nil
}

func (n memoryNetwork) cut(from, to int) { n.Cut(idOf(from), idOf(to)) }

// socketNetwork gives a member a new port at each start, because another process may have taken the
// last one.
type socketNetwork struct {
	mu          sync.Mutex
	ports       map[string]string // by the address of a member, while it listens
	cuts        map[link]bool
	connections map[link][]net.Conn
}

type link struct{ from, to string }

func newSocketNetwork() *socketNetwork {
	return &socketNetwork{ports: map[string]string{}, cuts: map[link]bool{}, connections: map[link][]net.Conn{}}
}

func (n *socketNetwork) transport(config raft.Config) (raft.Transport, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports[config.Address] = listener.Addr().String()
	dial := func(ctx context.Context, to string) (net.Conn, error) { return n.dial(ctx, link{config.Address, to}) }
	return raft.NewTCPTransport(config.Peers, 2*time.Second, raft.WithListener(port{listener, n, config.Address}), raft.WithDialer(dial)), nil
}

// port is a listener that is not dialed once it is closed.
type port struct {
	net.Listener
	network *socketNetwork
	address string
}

func (p port) Close() error {
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	delete(p.network.ports, p.address)
	return p.Listener.Close()
}

func (n *socketNetwork) dial(ctx context.Context, l link) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cuts[l] || n.ports[l.to] == "" {
		return nil, fmt.Errorf("rafttest: %s is down or cut off", l.to)
	}
	connection, err := new(net.Dialer).DialContext(ctx, "tcp", n.ports[l.to])
	if err == nil {
		n.connections[l] = append(n.connections[l], connection)
	}
	return connection, err
}

func (n *socketNetwork) cut(from, to int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := link{addressOf(from), addressOf(to)}
	n.cuts[l] = true
	for _, connection := range n.connections[l] {
		_ = connection.Close() // its transport may have closed it
	}
	delete(n.connections, l)
}

func (n *socketNetwork) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cuts)
}
