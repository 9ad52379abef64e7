package raft

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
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
	if err := cmp.Or(config.validate(), config.checkAddresses(h.transport), h.awaitSettled(ctx, group)); err != nil {
		return nil, err
	}
	t, err := h.shared.Create(group, peers)
	if err != nil {
		return nil, err
	}
	home := h.homeOf(t)
	select {
	case <-home.made:
	case <-ctx.Done():
		return nil, fmt.Errorf("raft: group %d has not started on host %s: %w", group, h.config.ID, replica.ContextError(ctx))
	}
	if home.node == nil {
		return nil, home.err
	}
	if err := home.node.awaitStart(ctx); err != nil {
		return nil, err
	}
	return home.node, nil
}

// awaitSettled returns once the directory is open, and the replica of a group is not in the middle of its stop.
func (h *Host) awaitSettled(ctx context.Context, group GroupID) error {
	if err := h.awaitOpened(ctx); err != nil {
		return err
	}
	if n, ok := h.Node(group); ok && n.replica.Inbox.ClosedBecause() != nil {
		return awaitStop(ctx, n.done, "node", h.config.ID)
	}
	return nil
}

func (h *Host) awaitOpened(ctx context.Context) error {
	h.mu.RLock()
	ran := h.ran
	h.mu.RUnlock()
	switch {
	case ctx.Err() != nil:
		return replica.ContextError(ctx)
	case !ran:
		return fmt.Errorf("%w: host %s has not been started", ErrStopped, h.config.ID)
	}
	select {
	case <-h.opened:
	case <-h.done:
		return proto.StoppedError(h.config.ID, h.Err())
	case <-ctx.Done():
		return replica.ContextError(ctx)
	}
	return nil
}

// Node returns the replica of a group. It may have stopped, see [Node.Err]. There is none if HostConfig.Open has refused it.
func (h *Host) Node(group GroupID) (*Node, bool) {
	if home := h.home(group); home != nil {
		return home.node, true
	}
	return nil, false
}

func (h *Host) home(group GroupID) *hostedHome {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.homes[group]
}

// Nodes yields the replicas that [Host.Node] returns at the beginning of the loop, in the order of their groups.
func (h *Host) Nodes() iter.Seq2[GroupID, *Node] {
	return func(yield func(GroupID, *Node) bool) {
		for _, home := range h.sortedHomes() {
			if !yield(home.tenant.Group, home.node) {
				return
			}
		}
	}
}

func (h *Host) sortedHomes() []*hostedHome {
	h.mu.RLock()
	homes := slices.Collect(maps.Values(h.homes))
	h.mu.RUnlock()
	slices.SortFunc(homes, func(a, b *hostedHome) int { return cmp.Compare(a.tenant.Group, b.tenant.Group) })
	return homes
}

// Delete removes the log and the snapshots of a replica that has stopped: because [Node.RemoveMember] has removed it, by
// [Node.Stop], or with an error. It does not change the members of the group, nor touch what the state machine has stored.
// It does nothing if the host has no replica of the group.
//
// The host remembers the deletion for good. A later replica of the group has another incarnation, and counts only once a
// leader has added it.
//
// The error matches [ErrDataDirInUse] if the replica runs. If ctx ends, the deletion may still happen.
func (h *Host) Delete(ctx context.Context, group GroupID) error {
	if err := h.awaitSettled(ctx, group); err != nil {
		return err
	}
	ended := make(chan error, 1)
	isBegun := h.goActive(func() {
		err := h.shared.Delete(group)
		h.forgetUnlessKept(group)
		ended <- err
	})
	if !isBegun {
		return proto.StoppedError(h.config.ID, h.Err())
	}
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return fmt.Errorf("raft: host %s is still deleting group %d: %w", h.config.ID, group, replica.ContextError(ctx))
	}
}

// goActive runs f on a goroutine that the stop waits for. It reports false if the host is stopping.
func (h *Host) goActive(f func()) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if !h.stopping {
		h.active.Go(f)
	}
	return !h.stopping
}

// homeOf returns the home of a tenant, and makes it for the first that asks.
func (h *Host) homeOf(t *host.Tenant) *hostedHome {
	h.mu.Lock()
	defer h.mu.Unlock()
	if home := h.homes[t.Group]; home != nil && home.tenant == t {
		return home
	}
	if home := h.starts[t]; home != nil {
		return home
	}
	home := &hostedHome{host: h, tenant: t, made: make(chan struct{})}
	if hasEnded, err := t.Ended(); hasEnded {
		home.err = cmp.Or(err, proto.StoppedError(h.config.ID, nil))
		close(home.made)
	} else {
		h.starts[t] = home
	}
	return home
}

// publish makes a node the replica of its group. It reports false if the host is stopping.
func (h *Host) publish(home *hostedHome) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stopping {
		return false
	}
	h.forget(home.tenant.Group)
	delete(h.starts, home.tenant)
	h.homes[home.tenant.Group] = home
	h.noteCrowd()
	return true
}

// forgetUnlessKept forgets the node of a group if its tenant was deleted, or has been replaced.
func (h *Host) forgetUnlessKept(group GroupID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if home := h.homes[group]; home != nil && home.tenant != h.shared.Tenant(group) {
		h.forget(group)
		h.noteCrowd()
	}
}

// forget drops the stopped node of a group, if there is one, and keeps what it has counted. mu is held.
func (h *Host) forget(group GroupID) {
	if home := h.homes[group]; home != nil {
		h.retired.Add(&home.node.replica.Meters)
		delete(h.homes, group)
	}
}

// noteCrowd tells a TCPTransport whether it carries several groups. mu is held.
func (h *Host) noteCrowd() {
	if tcp := h.transport.TCP(); tcp != nil {
		tcp.Connections.SetCrowded(len(h.homes) > 1)
	}
}

// maxResuming bounds the replicas that read their files at once when a host starts.
const maxResuming = 32

// resume starts the replicas that the directory holds, and waits for them.
func (h *Host) resume(homes []*hostedHome) {
	places := make(chan struct{}, maxResuming)
	var starting sync.WaitGroup
	for _, home := range homes {
		places <- struct{}{}
		home.start()
		starting.Go(func() {
			home.awaitServing()
			<-places
			home.awaitCatchingUp()
		})
	}
	starting.Wait()
}
