package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// Create is raft.Host.Create, for valid peers.
func (h *Host) Create(ctx context.Context, group proto.GroupID, peers map[proto.NodeID]string) (*Node, error) {
	if err := h.awaitSettled(ctx, group); err != nil {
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
		return nil, fmt.Errorf("raft: group %d has not started on host %s: %w", group, h.settings.ID, replica.ContextError(ctx))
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
func (h *Host) awaitSettled(ctx context.Context, group proto.GroupID) error {
	if err := h.awaitOpened(ctx); err != nil {
		return err
	}
	if n, ok := h.Node(group); ok && n.Replica.Inbox.ClosedBecause() != nil {
		return awaitStop(ctx, n.done, "node", h.settings.ID)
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
		return fmt.Errorf("%w: host %s has not been started", proto.ErrStopped, h.settings.ID)
	}
	select {
	case <-h.opened:
	case <-h.done:
		return proto.StoppedError(h.settings.ID, h.Err())
	case <-ctx.Done():
		return replica.ContextError(ctx)
	}
	return nil
}

// Pause waits for a heartbeat interval. It returns an error if the host does not run, or ctx ends.
func (h *Host) Pause(ctx context.Context) error {
	if err := h.awaitOpened(ctx); err != nil {
		return err
	}
	select {
	case <-time.After(h.settings.HeartbeatInterval):
		return nil
	case <-h.done:
		return proto.StoppedError(h.settings.ID, h.Err())
	case <-ctx.Done():
		return replica.ContextError(ctx)
	}
}

// Node is raft.Host.Node.
func (h *Host) Node(group proto.GroupID) (*Node, bool) {
	if home := h.home(group); home != nil {
		return home.node, true
	}
	return nil, false
}

func (h *Host) home(group proto.GroupID) *hostedHome {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.homes[group]
}

// Nodes is raft.Host.Nodes.
func (h *Host) Nodes() iter.Seq2[proto.GroupID, *Node] {
	return func(yield func(proto.GroupID, *Node) bool) {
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

// Delete is raft.Host.Delete. It waits for a deletion that is under way, such as one whose caller has given up.
func (h *Host) Delete(ctx context.Context, group proto.GroupID) error {
	for {
		if err := h.tryDelete(ctx, group); !errors.Is(err, proto.ErrChangeInProgress) {
			return err
		}
		if err := h.Pause(ctx); err != nil {
			return err
		}
	}
}

func (h *Host) tryDelete(ctx context.Context, group proto.GroupID) error {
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
		return proto.StoppedError(h.settings.ID, h.Err())
	}
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return fmt.Errorf("raft: host %s is still deleting group %d: %w", h.settings.ID, group, replica.ContextError(ctx))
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
		home.err = cmp.Or(err, proto.StoppedError(h.settings.ID, nil))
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
func (h *Host) forgetUnlessKept(group proto.GroupID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if home := h.homes[group]; home != nil && home.tenant != h.shared.Tenant(group) {
		h.forget(group)
		h.noteCrowd()
	}
}

// forget drops the stopped node of a group, if there is one, and keeps what it has counted. mu is held.
func (h *Host) forget(group proto.GroupID) {
	if home := h.homes[group]; home != nil {
		h.retired.Add(&home.node.Replica.Meters)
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
