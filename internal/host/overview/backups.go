package overview

import (
	"fmt"
	"slices"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// GroupsToBackUp returns the groups of which a host has a state, sorted, and a function that reports whether another one is left out
// on purpose. A replica that seems to join is not: it may follow a lost one. The error matches [proto.ErrNotAccepted] while the host may lack a group.
func (o Overview) GroupsToBackUp(id proto.NodeID, h *host.Host) (groups []proto.GroupID, isLeftOut func(proto.GroupID) bool, err error) {
	if err := o.Findings.Check(finding.Backups); err != nil {
		return nil, nil, fmt.Errorf("%w: host %s may lack groups: %v", proto.ErrNotAccepted, id, err)
	}
	hasWitness, isDropped := false, map[proto.GroupID]bool{}
	for _, g := range o.Groups {
		hasWitness, isDropped[g.Group] = hasWitness || g.Findings.Has(finding.Witness), !(g.Findings.Set &^ finding.Joining).Counts(finding.Backups)
		if g.Findings.Counts(finding.Backups) {
			groups = append(groups, g.Group)
		}
	}
	if hasWitness && len(groups) == 0 {
		return nil, nil, proto.WithSentinel(fmt.Errorf("%w: host %s has no other replicas: back up the other hosts", proto.ErrWitness, id), proto.ErrNoData)
	}
	slices.Sort(groups)
	return groups, func(group proto.GroupID) bool { return isDropped[group] || h.HasDeleted(group) }, nil
}
