package raft

import (
	"cmp"
	"context"
	"iter"
)

// Create starts the replica of a group on this host, and returns it once it has started as by [Node.Start]. It does not
// wait for the others. If the replica runs already, Create returns it, and if it has stopped, Create starts it again.
// From then on it starts with the host, until it is deleted.
//
// peers are as Config.Peers with Config.Join. To found a group, call Create on each founder with the same peers: the
// group begins once all of them run. A replica that finds the group existing asks it for admission, see Config.Admit.
// Without peers it waits to be added, or for [Node.Found]. To move a replica here, Create is not needed: the leader's
// [Node.AddVoter] opens it. If the group misses a replica that this host has lost, one without peers asks for that place.
//
// If a [DurableStateMachine] holds the state of an earlier replica, that stays until the group is founded or has admitted
// this replica. HostConfig.Open then replaces the state machine, which may be after Create has returned.
//
// A host that has deleted a replica of the group never founds that group again, and no founder does with it.
//
// The error matches [ErrOverloaded] if the host has MaxGroups replicas, [ErrConfig] if peers are wrong, and [ErrStopped]
// if the host does not run. It wraps that of HostConfig.Open, or that with which the replica has failed to start.
// If ctx ends, the replica may still start.
func (h *Host) Create(ctx context.Context, group GroupID, peers map[NodeID]string) (*Node, error) {
	config := h.config.groupConfig(peers)
	if err := cmp.Or(config.validate(), config.checkAddresses(h.transport)); err != nil {
		return nil, err
	}
	n, err := h.engine.Create(ctx, group, peers)
	if err != nil {
		return nil, err
	}
	return nodeOf(n), nil
}

// Node returns the replica of a group. It may have stopped, see [Node.Err]. There is none if HostConfig.Open has refused it.
func (h *Host) Node(group GroupID) (*Node, bool) {
	if n, ok := h.engine.Node(group); ok {
		return nodeOf(n), true
	}
	return nil, false
}

// Nodes yields the replicas that [Host.Node] returns at the beginning of the loop, in the order of their groups.
func (h *Host) Nodes() iter.Seq2[GroupID, *Node] {
	return func(yield func(GroupID, *Node) bool) {
		for group, n := range h.engine.Nodes() {
			if !yield(group, nodeOf(n)) {
				return
			}
		}
	}
}

// Delete removes the log and the snapshots of a replica that has stopped: because [Node.RemoveMember] has removed it, by
// [Node.Stop], or with an error. It does not change the members of the group, nor touch what the state machine has stored.
// It does nothing if the host has no replica of the group.
//
// The host remembers the deletion for good. A later replica of the group has another incarnation, and counts only once a
// leader has added it.
//
// The error matches [ErrDataDirInUse] if the replica runs. If ctx ends, the deletion may still happen.
func (h *Host) Delete(ctx context.Context, group GroupID) error { return h.engine.Delete(ctx, group) }
