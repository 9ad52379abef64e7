package host

import (
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// An initial member that has lost its disk relies on the heartbeats of its group, and a replica that is opening or has stopped
// sends none. Its host stands in for it. It sends pulses to the members that the log names, and the first pulses of each link
// list the groups that have the receiver as a member. A new replica of a listed group has then met its cluster.

// Configuration returns the last one in the log, or the zero value if the replica has been removed.
func (t *Tenant) Configuration() (c proto.Configuration) {
	s, last := t.host.stored(t.Group)
	for _, entry := range s.Configurations {
		if (entry.Index <= last || c.Index == 0 && last > 0) && !s.Removed { // that of a deferred snapshot is ahead of the log
			c, _ = proto.DecodeConfiguration(entry.Index, entry.Data) // the start of the replica reports an error
		}
	}
	return c
}

// standIn takes the members and their addresses from the log, until the replica states them itself.
func (t *Tenant) standIn() {
	c := t.Configuration()
	addresses := map[proto.NodeID]string{}
	for _, m := range slices.Concat(c.Members, c.Vacancies) {
		if c.Slot(m.ID).ID != "" {
			addresses[m.ID] = m.Address
		}
	}
	t.Routes.Name(proto.OnlyAt(addresses))
	t.pulseTo(proto.SortedKeys(addresses), nil)
}

// withdraw ends the pulses of a tenant, and drops its addresses and its entry in the roster.
func (t *Tenant) withdraw() {
	t.editRoster(nil)
	t.Routes.Name(nil)
	t.pulseTo(nil, nil)
}

// groupsWith returns the groups that have elected a leader, and have a peer as a member. The lock of the pulses is held.
func (h *Host) groupsWith(peer proto.NodeID) (groups []proto.GroupID) {
	for _, t := range h.Tenants() {
		if slices.Contains(t.members, peer) && h.log.LastIndex(t.key()) > 1 { // initial members write entry 1 by themselves
			groups = append(groups, t.Group)
		}
	}
	return groups
}

// maxHolders bounds the peers that a host remembers for a group that it lacks. One is enough to keep it from bootstrapping that.
const maxHolders = 16

// noteGroupsOn records that a peer counts this host as a member of groups.
func (h *Host) noteGroupsOn(peer proto.NodeID, groups []proto.GroupID) {
	for _, group := range groups {
		if h.log.LastIndex(uint64(group)) > 0 {
			continue
		}
		h.mu.Lock()
		known := h.heldBy[group]
		if t := h.tenants[group]; t != nil && t.state == serving {
			t.replica.GroupSeen(peer)
		} else if !slices.Contains(known, peer) && len(known) < maxHolders && (known != nil || len(h.heldBy) < h.settings.MaxGroups) {
			h.heldBy[group] = append(known, peer)
		}
		h.mu.Unlock()
	}
}

// passOnHolders tells a replica which peers have listed its group. The host's mu is held.
func (t *Tenant) passOnHolders() {
	for _, peer := range t.host.heldBy[t.Group] {
		t.replica.GroupSeen(peer)
	}
	delete(t.host.heldBy, t.Group)
}
