package host

import (
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// rosterFindings is what the rosters say about the group of a tenant.
type rosterFindings struct {
	otherClusters []proto.NodeID // hosts, sorted
	isTold        bool           // the replica knows them
	isPoisoned    bool           // the application has stopped so many replicas that no majority is left
	victims       []proto.NodeID // whose replicas have not been started since it was
}

func (t *Tenant) inRosters() rosterFindings {
	t.host.rosters.mu.Lock()
	defer t.host.rosters.mu.Unlock()
	return t.findings
}

// AwaitsUpdate reports whether the replica on a peer has failed when its group was poisoned, and has not been started since. That
// peer is not ready once the group has a majority again. If the mended hosts were not either, no update would reach it.
func (t *Tenant) AwaitsUpdate(peer proto.NodeID) bool {
	return slices.Contains(t.inRosters().victims, peer)
}

// compareRosters renews the findings of all tenants, and tells the replicas of other clusters.
func (h *Host) compareRosters() {
	r := &h.rosters
	others, failures := r.compare(h.settings.ID, h.groups())
	for _, t := range h.Tenants() {
		found := rosterFindings{otherClusters: others[t.Group], isPoisoned: len(failures[t.Group]) > 0 && t.isPoisonedBy(failures[t.Group])}
		for _, id := range proto.SortedKeys(failures[t.Group]) {
			if failures[t.Group][id] == proto.Poisoned {
				found.victims = append(found.victims, id)
			}
		}
		running := t.running()
		r.mu.Lock()
		isNews := !slices.Equal(found.otherClusters, t.findings.otherClusters) || !t.findings.isTold && len(found.otherClusters) > 0
		found.isTold = true
		t.findings = found
		if own := r.own[t.Group]; found.isPoisoned && own.Failure == proto.Failed {
			own.Failure = proto.Poisoned
			r.own[t.Group], r.version = own, r.version+2
		}
		r.mu.Unlock()
		if isNews && running != nil {
			running.ReportOtherClusters(found.otherClusters)
		}
	}
}

// compare returns the hosts that serve another cluster under the number of a group, and the failures of each group's replicas
// by host. It leaves out the failures of groups that this host does not have.
func (r *rosters) compare(self proto.NodeID, groups []proto.GroupID) (others map[proto.GroupID][]proto.NodeID, failures map[proto.GroupID]map[proto.NodeID]proto.Failure) {
	others, failures = map[proto.GroupID][]proto.NodeID{}, map[proto.GroupID]map[proto.NodeID]proto.Failure{}
	note := func(id proto.NodeID, e proto.RosterEntry) {
		if e.Failure != proto.NotFailed && isAmong(groups, e.Group) {
			if failures[e.Group] == nil {
				failures[e.Group] = map[proto.NodeID]proto.Failure{}
			}
			failures[e.Group][id] = e.Failure
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, group := range proto.SortedKeys(r.own) {
		note(self, r.own[group])
	}
	for _, id := range proto.SortedKeys(r.peers) {
		p := r.peers[id]
		p.hasFinding = false
		for _, e := range p.entries {
			if own := r.own[e.Group]; differ(own.Fingerprint, e.Fingerprint) || differ(own.Founding, e.Founding) {
				others[e.Group], p.hasFinding = append(others[e.Group], id), true
			} else {
				note(id, e)
			}
		}
	}
	return others, failures
}

// differ reports whether two numbers are both known, and not the same.
func differ(a, b uint64) bool { return a != 0 && b != 0 && a != b }

// isPoisonedBy reports whether the failed members leave no majority.
func (t *Tenant) isPoisonedBy(failures map[proto.NodeID]proto.Failure) bool {
	c := t.Configuration()
	works := func(id proto.NodeID) uint64 { return proto.BoolToUint(failures[id] == proto.NotFailed) }
	return len(c.Members) > 0 && c.QuorumValue(works) == 0
}
