package engine

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// WatchLeader is raft.Node.WatchLeader, with the values that convert returns.
func WatchLeader[L any](ctx context.Context, n *Node, convert func(replica.Leadership) L) <-chan L {
	n.mu.Lock()
	defer n.mu.Unlock()
	ch := make(chan L, 1)
	ch <- convert(n.tellWatchers())
	return Watch(ctx, &n.watchers, ch, func(l replica.Leadership, _ *L) L { return convert(l) })
}

// PublishLeadership implements [replica.Env].
func (l *loop) PublishLeadership(replica.Leadership) {
	l.node.mu.Lock()
	defer l.node.mu.Unlock()
	l.node.tellWatchers()
}

// tellWatchers tells the watchers who leads, in place of what they have not read yet, and returns that. mu is held.
func (n *Node) tellWatchers() replica.Leadership {
	if present := n.Replica.Leader(); present != n.told {
		n.told = present
		n.watchers.send(present)
	}
	return n.told
}

// WatchLeader implements [replica.Env], if the transport is over TCP.
func (l *loop) WatchLeader(term proto.Term, leader proto.NodeID, incarnation uint64) {
	l.endWatch()
	l.endWatch = func() {}
	if tcp := l.node.transport.TCP(); tcp != nil && term > 0 {
		l.endWatch = l.node.home.watchLeader(tcp, term, leader, incarnation)
	}
}
