package placement

import (
	"cmp"
	"slices"

	"github.com/raft/raft"
)

// What the overviews prove to an executor. A host that does not answer proves nothing.

func (p *planner) group(id raft.GroupID) *group {
	if i, ok := slices.BinarySearchFunc(p.groups, id, func(g *group, id raft.GroupID) int { return cmp.Compare(g.id, id) }); ok {
		return p.groups[i]
	}
	return nil
}

// shows reports whether a group has committed a move. A stopped replica does not tell what is committed.
func (p *planner) shows(c change) bool {
	g := p.group(c.group)
	if g == nil || g.view.State == raft.GroupStopped || g.view.Changing || isMember(g.view, c.from) {
		return false
	}
	return c.to == "" || slices.Contains(g.view.Voters, c.to) || c.from != "" && isMember(g.view, c.to) && g.view.Promoting != c.to
}

// stateOf returns the state of a leftover, or "" if its host runs without it.
func (p *planner) stateOf(l Leftover) (state raft.GroupState, isKnown bool) {
	h, g := p.byID[l.Host], p.group(l.Group)
	if g != nil && g.replicas[h] != nil {
		state = g.replicas[h].State
	}
	return state, h != nil && h.isUp
}

// awaitsTransfer reports whether an obstacle passes, and its group is sending a snapshot.
func (p *planner) awaitsTransfer(f Finding) bool {
	g := p.group(f.Group)
	return f.Passes && slices.ContainsFunc(g.holders(), func(h *host) bool { return len(g.replicas[h].Transfers) > 0 })
}

// deletions returns the replicas that the goal is to delete, and those of them whose removal both they and their leader confirm.
// A group whose leader was replaced has none for a moment.
func (p *planner) deletions() (all, proven []Leftover) {
	all = []Leftover{}
	for _, g := range p.groups {
		for _, l := range g.leftovers() {
			if p.goal.Deletes(l) && (l.IsRemoved || len(g.view.Voters) > 0 && !g.isSplit()) {
				all = append(all, l)
			}
			if p.goal.Deletes(l) && l.IsRemoved && g.isSettled() {
				proven = append(proven, l)
			}
		}
	}
	return all, proven
}

// unseen returns Outcome.Unseen. It assumes that no group has fewer voters than the smallest that is known.
func (p *planner) unseen() []raft.NodeID {
	var staying, retiring []raft.NodeID
	for _, h := range p.hosts {
		if !h.isUp && !h.retires && h.load > 0 {
			staying = append(staying, h.id)
		}
	}
	for _, id := range p.goal.Retire {
		if h := p.byID[id]; h == nil || !h.isUp {
			retiring = append(retiring, id)
		}
	}
	fits := func(g *group) bool { return len(g.view.Voters) > 0 && len(g.view.Voters) <= len(staying)+len(retiring) }
	if len(staying) == 0 || len(retiring) == 0 || !slices.ContainsFunc(p.groups, fits) {
		return nil
	}
	return append(staying, retiring...)
}
