package raft

import "context"

// TakeSnapshot takes a snapshot of the state at the time of the call or later. It returns the last
// index that the snapshot covers, once the snapshot is durable and the log compacted. If the newest
// snapshot already covers everything that is applied, TakeSnapshot returns the index of that one.
// It works on any member.
//
// An error says why no snapshot could be taken, and does not stop the node. If ctx ends, the
// snapshot is still taken. If the node has stopped, the error matches [ErrStopped].
func (n *Node) TakeSnapshot(ctx context.Context) (Index, error) {
	if ctx.Err() != nil {
		return 0, contextError(ctx)
	}
	outcomes := newOutcomes()
	n.replica.takeSnapshot(outcomes.send)
	return outcomes.await(ctx, func() {})
}
