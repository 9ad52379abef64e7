package host

import (
	"errors"
	"fmt"
	"maps"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// Create returns the tenant of a group, and starts one unless it is opening or serving. That one asks peers to admit it,
// or bootstraps the group with them, until it is a member.
func (h *Host) Create(group proto.GroupID, peers map[proto.NodeID]string) (*Tenant, error) {
	peers = h.withHolders(group, peers)
	h.mu.Lock()
	t, isNew, err := h.create(group, peers)
	h.mu.Unlock()
	if isNew {
		h.start(t)
	}
	return t, err
}

// create is Create with mu held.
func (h *Host) create(group proto.GroupID, peers map[proto.NodeID]string) (t *Tenant, isNew bool, err error) {
	if t := h.tenants[group]; t != nil && h.closed == nil && (t.state == opening || t.state == serving) {
		return t, false, nil
	}
	last, err := h.checkSpaceFor(group)
	if err != nil {
		return nil, false, err
	}
	if h.tenants[group] == nil && h.IsDraining() {
		return nil, false, h.drainingError(group)
	}
	l := last.successor()
	if _, isInitialMember := peers[h.settings.ID]; last.state == labelDeleted && isInitialMember && len(peers) == 1 {
		return nil, false, fmt.Errorf("%w: host %s has deleted group %d, and never bootstraps it again: use another group number", proto.ErrOtherDisk, h.settings.ID, group)
	}
	l.peers, l.replacesLostDisk = maps.Clone(peers), false
	return h.add(group, l, byCreate), true, nil
}

// checkSpaceFor returns the label of a group whose tenant is stopped or missing, or why no replica of it may begin.
// mu is held.
func (h *Host) checkSpaceFor(group proto.GroupID) (label, error) {
	switch t := h.tenants[group]; {
	case h.closed != nil:
		return label{}, h.closed
	case t != nil && t.state == deleting:
		return label{}, fmt.Errorf("%w: host %s is deleting group %d", proto.ErrChangeInProgress, h.settings.ID, group)
	case t == nil && len(h.tenants) >= h.settings.MaxGroups:
		return label{}, proto.WithSentinel(fmt.Errorf("raft: host %s has %d groups, and MaxGroups is %d: it cannot take group %d",
			h.settings.ID, len(h.tenants), h.settings.MaxGroups, group), proto.ErrOverloaded)
	}
	return h.label(group)
}

func (h *Host) drainingError(group proto.GroupID) error {
	return fmt.Errorf("%w: host %s is draining, and takes no replica of group %d", proto.ErrNotAccepted, h.settings.ID, group)
}

// add replaces the tenant of a group by one that is opening. mu is held.
func (h *Host) add(group proto.GroupID, l label, o origin) *Tenant {
	t := h.newTenant(group, l, o)
	t.isAddition, t.replaced = h.isUnexpected(group), h.tenants[group]
	h.setTenant(group, t)
	return t
}

// start starts a tenant that was just added. No lock is held.
func (h *Host) start(t *Tenant) {
	if t.replaced != nil {
		t.standIn()
		t.replaced.withdraw()
		t.replaced = nil
	}
	h.env.Start(t)
}

// Delete removes the replica of a group, which must have ended, and may block for long. It first makes a tombstone
// durable, so that a crash leaves the whole replica or none. Any further call erases what an error has left.
func (h *Host) Delete(group proto.GroupID) error {
	t, err := h.beginDeleting(group)
	if err != nil {
		return err
	}
	if t != nil {
		err = h.remove(t)
	} else if l, _ := h.label(group); l.state == labelDeleted { // Open has checked the labels
		err = h.removeDir(group, l.generation)
	}
	if err == nil {
		err = h.eraseDeleted(h.betweenWrites)
	}
	if err != nil {
		return fmt.Errorf("raft: host %s cannot delete group %d: %w", h.settings.ID, group, store.WithDiskFull(store.DiskError(err)))
	}
	return nil
}

// remove replaces a tenant that is being deleted by its tombstone.
func (h *Host) remove(t *Tenant) error {
	err := t.writeLabel(t.label.tombstone(), true)
	isDeleted := err == nil
	if isDeleted {
		t.withdraw()
		err = h.removeDir(t.Group, t.label.generation)
		h.unerased.add(t.key())
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	t.state = stopped
	if isDeleted {
		h.setTenant(t.Group, nil)
		if !errors.Is(t.err, proto.ErrRemoved) { // its leader may take a moment to send a heartbeat
			h.noteMissed(t.Group)
		}
	}
	return err
}

// beginDeleting returns the tenant to delete, or nil if there is none or it cannot be deleted.
func (h *Host) beginDeleting(group proto.GroupID) (*Tenant, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch t := h.tenants[group]; {
	case t == nil || h.closed != nil:
		return nil, h.closed
	case t.state == deleting:
		return nil, fmt.Errorf("%w: host %s is deleting group %d already", proto.ErrChangeInProgress, h.settings.ID, group)
	case t.state != stopped:
		return nil, fmt.Errorf("%w: the replica of group %d runs on host %s: remove it from its group, or stop it", proto.ErrDataDirInUse, group, h.settings.ID)
	default:
		t.state = deleting
		return t, nil
	}
}
