package host

import (
	"cmp"
	"maps"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// A group may have moved to hosts of which a replica, or the caller of Create, has never heard. The rosters know them.

// holders returns the other hosts that serve a group, sorted. It leaves out those of another cluster than this host's replica.
func (h *Host) holders(group proto.GroupID) (hosts []proto.NodeID) {
	r := &h.rosters
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, p := range r.peers {
		i, isListed := slices.BinarySearchFunc(p.entries, group, func(e proto.RosterEntry, g proto.GroupID) int { return cmp.Compare(e.Group, g) })
		if isListed && p.entries[i].Fingerprint != 0 && !differ(r.own[group].Fingerprint, p.entries[i].Fingerprint) {
			hosts = append(hosts, id)
		}
	}
	slices.Sort(hosts)
	return hosts
}

func (t *Tenant) holders() []proto.NodeID { return t.host.holders(t.Group) }

// withHolders returns whom a replica asks to admit it. After a deletion it bootstraps nothing, so a list of initial members
// only says whom to ask, and they may all have left. No lock is held.
func (h *Host) withHolders(group proto.GroupID, peers map[proto.NodeID]string) map[proto.NodeID]string {
	if peers[h.settings.ID] == "" || !h.HasDeleted(group) {
		return peers
	}
	peers = maps.Clone(peers)
	for _, id := range h.holders(group) {
		if address := cmp.Or(peers[id], h.routes.Address(id), h.settings.Peers[id]); address != "" {
			peers[id] = address
		}
	}
	return peers
}
