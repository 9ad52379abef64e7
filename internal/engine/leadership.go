package engine

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// Leader is raft.Node.Leader.
func (n *Node) Leader() replica.Leadership {
	if l := n.leadership.Load(); l != nil {
		return *l
	}
	return replica.Leadership{}
}

// WatchLeader is raft.Node.WatchLeader, with the values that convert returns.
func WatchLeader[L any](ctx context.Context, n *Node, convert func(replica.Leadership) L) <-chan L {
	n.mu.Lock()
	defer n.mu.Unlock()
	ch := make(chan L, 1)
	ch <- convert(n.Leader())
	return Watch(ctx, &n.watchers, ch, func(l replica.Leadership, _ *L) L { return convert(l) })
}

// PublishLeadership tells the watchers who leads, in place of what they have not read yet.
func (l *loop) PublishLeadership(leadership replica.Leadership) {
	n := l.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.Leader() != leadership {
		n.leadership.Store(&leadership)
		n.endJobs()
		n.watchers.send(leadership)
	}
}

// WatchLeader implements [replica.Env], if the transport is over TCP.
func (l *loop) WatchLeader(term proto.Term, leader proto.NodeID, incarnation uint64) {
	l.endWatch()
	l.endWatch = func() {}
	if tcp := l.node.transport.TCP(); tcp != nil && term > 0 {
		l.endWatch = l.node.home.watchLeader(tcp, term, leader, incarnation)
	}
}
