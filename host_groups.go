package raft

import (
	"cmp"
	"context"
	"iter"
)

// Create starts the replica of a group on this host, and returns it once it has started as by [Node.Start]. It
// does not wait for the group's other members. If the replica is already running, Create returns it. If the
// replica has stopped, Create starts it again. From then on the replica starts with the host, until it is deleted.
//
// peers has the meaning of Config.Peers with Config.Join:
//
//   - To bootstrap a group, call Create on each initial member with the same peers. The group begins once all of
//     them run.
//   - If the group already exists, the replica asks to be admitted, see Config.Admit.
//   - If peers is empty, the replica waits to be added, or for [Node.Found].
//
// Create is not needed to move a replica to this host, because [Node.AddVoter] on the leader opens the replica. If
// this host lost its data and the group still lists it as a member, the new replica asks to rejoin, even if peers
// is empty.
//
// If a [DurableStateMachine] holds the state of an earlier replica, the new replica bootstraps no group. The state
// is kept until a group that has its commands admits the replica. HostConfig.Open then replaces the state machine,
// possibly after Create has returned. If Create finds that no other initial member knows the group, the error
// matches [ErrOtherDisk]. Otherwise the replica waits, and Status.Reason names the remedies.
//
// Once a host has deleted its replica of a group, that group cannot be bootstrapped again with this host among the
// initial members. If peers lists this host then, and the others answer that they have deleted or lost theirs, the
// group has ended or moved away, and the error matches [ErrOtherDisk].
//
// The error matches [ErrOverloaded] if the host has MaxGroups replicas, [ErrConfig] if peers is invalid, and
// [ErrStopped] if the host is not running. If HostConfig.Open fails or the replica fails to start, the error wraps
// that failure. If ctx ends, the replica may still start.
func (h *Host) Create(ctx context.Context, group GroupID, peers map[NodeID]string) (*Node, error) {
	config := h.config.groupConfig(peers)
	if err := cmp.Or(config.validate(), config.checkAddresses(h.transport), h.transport.CheckGroup(config.ID, peers)); err != nil {
		return nil, err
	}
	n, err := h.engine.Create(ctx, group, peers)
	if err != nil {
		return nil, err
	}
	return nodeOf(n), nil
}

// Node returns the replica of a group, and whether the host has one. The replica may have stopped, see [Node.Err].
// There is no replica if HostConfig.Open has refused it.
func (h *Host) Node(group GroupID) (*Node, bool) {
	if n, ok := h.engine.Node(group); ok {
		return nodeOf(n), true
	}
	return nil, false
}

// Nodes yields the replicas that [Host.Node] would return when the loop begins, sorted by group.
func (h *Host) Nodes() iter.Seq2[GroupID, *Node] {
	return func(yield func(GroupID, *Node) bool) {
		for group, n := range h.engine.Nodes() {
			if !yield(group, nodeOf(n)) {
				return
			}
		}
	}
}

// Delete removes the log and the snapshots of a stopped replica. The replica may have stopped by [Node.Stop], with
// an error, or because [Node.RemoveMember] has removed it. Delete changes neither the members of the group nor
// what the state machine has stored. It does nothing if the host has no replica of the group.
//
// The host remembers the deletion permanently. A later replica of the group has another incarnation, and counts
// only once a leader has added it.
//
// The error matches [ErrDataDirInUse] if the replica is running. If ctx ends, the deletion may still happen.
func (h *Host) Delete(ctx context.Context, group GroupID) error { return h.engine.Delete(ctx, group) }
