package raft

import "slices"

// "Voter" can mean four things. Code asks for the one that it needs, so that a further kind of member is a row here.

// duties are what a member of some role does.
type duties struct {
	votes           bool // it counts for majorities, also once the change under way has ended
	storesEntries   bool // a leader sends it the log
	hasState        bool // it applies the entries
	leadsIfItCounts bool // for majorities, as a learner may in a joint phase
}

// dutiesByRole has all roles. In a joint phase a learner or a leaving member may still count, see [Configuration.Votes].
var dutiesByRole = [...]duties{
	Voter:   {votes: true, storesEntries: true, hasState: true, leadsIfItCounts: true},
	Learner: {storesEntries: true, hasState: true, leadsIfItCounts: true},
	Leaving: {storesEntries: true, hasState: true, leadsIfItCounts: true},
}

func dutiesOf(role MemberRole) duties {
	if int(role) >= len(dutiesByRole) {
		return duties{}
	}
	return dutiesByRole[role]
}

// dutiesOf returns the duties of a member. A witness has those of its role, without a state.
func (c Configuration) dutiesOf(id NodeID) duties {
	m, _ := c.Member(id)
	d := dutiesOf(m.Role)
	d.hasState = d.hasState && !m.Witness
	return d
}

// Votes reports whether a member of a role counts for majorities, once no change is under way.
func Votes(role MemberRole) bool { return dutiesOf(role).votes }

// Votes reports whether a member counts for majorities, in a joint phase for that of either half.
func (c Configuration) Votes(id NodeID) bool {
	return slices.Contains(c.Incoming, id) || slices.Contains(c.Outgoing, id)
}

// StoresEntries reports whether a node is a member that keeps the log.
func (c Configuration) StoresEntries(id NodeID) bool { return c.dutiesOf(id).storesEntries }

// HasState reports whether a node is a member with a state machine.
func (c Configuration) HasState(id NodeID) bool { return c.dutiesOf(id).hasState }

// MayLead reports whether a member may campaign. It is handed leadership only if it also has a state.
func (c Configuration) MayLead(id NodeID) bool { return c.Votes(id) && c.dutiesOf(id).leadsIfItCounts }
