package raft

import (
	"context"
	"time"
)

// Who leads, as users see it. The rules of elections are in core_election.go.

// WatchLeader returns a new channel that holds the current leadership and then receives every
// change. A slow reader gets only the latest value and never delays the node. The channel is closed
// once ctx has ended or the node has stopped.
func (n *Node) WatchLeader(ctx context.Context) <-chan Leadership {
	n.mu.Lock()
	defer n.mu.Unlock()
	ch := make(chan Leadership, 1)
	ch <- n.leadership
	return n.watchers.add(ctx, ch)
}

// WaitForLeader returns the leadership once this node knows a leader. The error matches [ErrStopped]
// if the node stops first. If ctx ends, it is that of ctx.
func (n *Node) WaitForLeader(ctx context.Context) (Leadership, error) {
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	for leadership := range n.WatchLeader(watching) {
		if leadership.Leader != "" {
			return leadership, nil
		}
	}
	if ctx.Err() != nil {
		return Leadership{}, contextError(ctx)
	}
	return Leadership{}, stoppedBy(n.config.ID, n.Err())
}

// publish tells the watchers who leads, in place of what they have not read yet.
func (n *Node) publish(l Leadership) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.leadership != l {
		n.leadership = l
		n.watchers.send(func(*Leadership) Leadership { return l })
	}
}

// TransferLeadership hands leadership over to another voter. If to is empty, it prefers a voter that
// can serve, then the highest Priority, then the longest log.
// It returns once that voter leads (thesis §3.10). Proposals wait in their queue meanwhile.
// Call it on the leader. If to is the leader itself, it does nothing.
//
// If this node can serve and the other voter cannot, the call first waits up to 8 election timeouts
// for that to change. Commands go on meanwhile, and a later transfer replaces this one.
//
// The error matches [ErrTransferFailed] if the other voter does not become ready, or does not take
// over within an election timeout, and this node continues to lead. It also does if to is a learner,
// has diverged or has returned with another disk, and while another handover is under way. If no
// member has the id, the error is [ErrUnknownMember]. If ctx ends, its error is returned, and the
// transfer continues.
func (n *Node) TransferLeadership(ctx context.Context, to NodeID) error {
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	_, err := n.callLeader(ctx, ForwardTransfer, callAbout(Member{ID: to}))
	return err
}

// handOver transfers leadership before this node stops, if it leads and another voter can take
// over.
func (n *Node) handOver(ctx context.Context) {
	if n.Status().Role != Leader {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*n.config.ElectionTimeout+time.Second)
	defer cancel()
	outcomes := newOutcomes()
	n.replica.handOver(outcomes.send)
	_, _ = outcomes.await(ctx, func() {}) // if it fails, the others elect a leader
}

// watchLeader implements [env], if the transport is over TCP.
func (l *loop) watchLeader(term Term, leader NodeID, disk uint64) {
	l.endWatch()
	tcp := l.node.features.tcp
	if tcp == nil || term == 0 {
		return
	}
	ctx, cancel := context.WithCancel(l.ctx)
	l.endWatch = cancel
	l.workers.Go(func() {
		for tcp.connections.AwaitEnd(ctx, string(leader), disk) { // after a false alarm the leader answers again
			l.node.replica.leaderEnded(term)
		}
	})
}
