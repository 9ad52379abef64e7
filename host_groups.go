package raft

import (
	"cmp"
	"context"
	"iter"
)

// Create starts the replica of a group on this host as by [Node.Start], or returns it if it runs already. The replica
// then starts with the host, until it is deleted. To bootstrap a group, call Create on each initial member with the
// same peers. If the group exists, the replica asks to be admitted, see Config.Admit. With empty peers it waits to be
// added, or rejoins if the group still lists this host. [Node.EnsureMember] needs no Create on the new host.
//
// The error matches [ErrOtherDisk] if a group would begin anew although it has existed: a [DurableStateMachine] holds
// its state and no other initial member knows the group, or this host has deleted its replica and knows no host with one.
// Such a state is kept until a group with its commands admits the replica.
//
// The error matches [ErrOverloaded] at HostConfig.MaxGroups, [ErrConfig] for invalid peers, and [ErrStopped] if the
// host is not running. It wraps a failure of HostConfig.Open or of the start. If ctx ends, the replica may still start.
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

// Node returns the replica of a group, and whether the host has one. It also returns a replica that has stopped or was
// removed from its group, until [Host.Delete]: see [Node.Err]. There is no replica if HostConfig.Open has refused it.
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

// Delete removes the log and the snapshots of a stopped replica, if there is one. It changes neither the group's
// members nor what the state machine has stored. The host remembers the deletion: a later replica of the group counts
// only once a leader has added it. The error matches [ErrDataDirInUse] if the replica is running. If ctx ends, the
// deletion may still happen.
//
// The replica's commands are then erased from the files of the shared log, with the limits of [Node.TakeSnapshot]. Any further
// call completes the erasure after an error, and a start does so after a crash.
func (h *Host) Delete(ctx context.Context, group GroupID) error { return h.engine.Delete(ctx, group) }
