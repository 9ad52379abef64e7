package raft

import "cmp"

// Slot is all that a configuration says about an id: as a member, as a vacancy, or as neither.
type Slot struct {
	Member // no ID: it is neither
	Intent Intent

	IsVacant    bool
	Incarnation uint64 // see [Configuration.Incarnation]
	Added       Index  // the entry that added it; 0 for an initial member

	// Generation rises whenever the id is added or removed, or gets another incarnation, role or intent. What was
	// decided about the id holds for one generation. All ids that are neither share one.
	Generation Index
}

// Slot returns what the configuration says about an id.
func (c Configuration) Slot(id NodeID) Slot {
	s := Slot{Intent: c.Intents[id], Incarnation: c.Incarnation(id), Added: c.Origins[id].Added}
	s.Member, _ = c.Member(id)
	if s.ID == "" {
		s.Member, s.Added = c.Vacancy(id), s.Intent.Added
		s.IsVacant = s.ID != ""
	}
	s.Generation = max(s.Added, s.Intent.Generation)
	if s.ID == "" {
		s.Generation = c.LastRemoval
	}
	return s
}

// IsMember reports whether the slot holds a member, and not a vacancy or nothing.
func (s Slot) IsMember() bool { return s.ID != "" && !s.IsVacant }

// Intended returns the member with the role that it is meant to have.
func (s Slot) Intended() Member {
	s.Role = cmp.Or(s.Intent.Role, s.Role)
	return s.Member
}

// HoldsVote reports whether the member is a voter, or is a learner only because its incarnation is being replaced.
func (s Slot) HoldsVote() bool {
	return !s.Intent.LacksVote && (Votes(s.Role) || Votes(s.Intent.Role) && s.Intent.Stage != stageNone)
}
