package placement

import (
	"cmp"
	"errors"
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

var errUnconfirmed = errors.New("a host has reported it as done, and no overview shows that")

// confirm takes the changes that are done out of open, and counts them. Those that stay have an error.
func (p *planner) confirm(open map[change]error) (done int) {
	for c, answer := range open {
		g, h := p.group(c.group), p.byID[c.from]
		switch isSeen := c.isDeletion && h != nil && h.isUp; {
		case isSeen && (g == nil || g.replicas[h] == nil), !c.isDeletion && g != nil && g.hasCommitted(c):
			done++
			delete(open, c)
		case isSeen && g.replicas[h].State != raft.GroupRemoved: // its group is adding it again
			delete(open, c)
		default:
			open[c] = cmp.Or(answer, errUnconfirmed)
		}
	}
	return done
}

// hasCommitted does not ask a stopped replica, which does not tell what is committed.
func (g *group) hasCommitted(c change) bool {
	if g.view.State == raft.GroupStopped || g.view.Changing || isMember(g.view, c.from) {
		return false
	}
	return c.to == "" || slices.Contains(g.view.Voters, c.to) || c.from != "" && isMember(g.view, c.to) && g.view.Promoting != c.to
}

// awaitsTransfer reports whether a group is sending a snapshot, for which the plan waits.
func (p *planner) awaitsTransfer() bool {
	return slices.ContainsFunc(p.groups, func(g *group) bool {
		return g.obstacle.Passes && slices.ContainsFunc(g.holders(), func(h *host) bool { return len(g.replicas[h].Transfers) > 0 })
	})
}

// unwanted returns the replicas that the goal deletes, and those of them for whose removal a leader vouches. A group whose
// leader was replaced has none for a moment.
func (p *planner) unwanted() (all, vouchedFor []Leftover) {
	all = []Leftover{}
	for _, g := range p.groups {
		for _, l := range g.leftovers() {
			if p.goal.Deletes(l) && (l.IsRemoved || len(g.view.Voters) > 0 && !g.isSplit()) {
				all = append(all, l)
			}
			if p.goal.Deletes(l) && g.isSettled() {
				vouchedFor = append(vouchedFor, l)
			}
		}
	}
	return all, vouchedFor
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
