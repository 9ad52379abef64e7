package core

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// Membership changes (thesis §4.1 to §4.3), the core's part.

// ApplyChanges returns the configuration that changes lead to. It is a joint one if more than one voter
// changes, because otherwise two majorities might have no voter in common (§4.3). The intents in stated
// replace those that follow from the changes. The addresses of the dead members are free for others.
func ApplyChanges(c proto.Configuration, changes []proto.MemberChange, stated map[proto.NodeID]proto.Intent,
	dead ...proto.NodeID) (proto.Configuration, error) {
	if len(changes) == 0 {
		return proto.Configuration{}, fmt.Errorf("%w: no changes are given", proto.ErrInvalidChange)
	}
	after := map[proto.NodeID]proto.Member{}
	for _, m := range c.Members {
		after[m.ID] = m
	}
	touched := map[proto.NodeID]bool{}
	for _, change := range changes {
		if touched[change.Member.ID] {
			return proto.Configuration{}, fmt.Errorf("%w: %q is changed twice at once", proto.ErrInvalidChange, change.Member.ID)
		}
		touched[change.Member.ID] = true
		if change.Kind == proto.ChangeIntent || change.Kind == proto.ChangeRemove && c.Vacancy(change.Member.ID).ID != "" {
			continue // the members stay as they are
		}
		if err := applyChange(change, after); err != nil {
			return proto.Configuration{}, err
		}
	}
	next := nextConfiguration(c, after)
	next.Vacancies = vacanciesAfter(c, changes)
	next.Intents = map[proto.NodeID]proto.Intent{}
	maps.Copy(next.Intents, c.Intents)
	for _, change := range changes {
		id := change.Member.ID
		switch meant, isStated := stated[id]; {
		case change.Kind == proto.ChangeAdd:
			if next.Intents[id] = intentAfterAddition(c.Slot(id), change.Member.Role, meant); next.Intents[id] == (proto.Intent{}) {
				delete(next.Intents, id)
			}
		case isStated:
			next.Intents[id] = meant
		default:
			if err := updateIntent(c.Slot(id), change, next.Intents); err != nil {
				return proto.Configuration{}, err
			}
		}
	}
	replaced := continueReplacements(c, next, changes)
	if err := CheckMembers(next, slices.Concat(displacedMembers(c), dead, replaced)...); err != nil {
		return proto.Configuration{}, err
	}
	return next, nil
}

// continueReplacements updates Intent.Replaces in next, and returns the members that are to be replaced. A replacement outlasts a
// repair and a new incarnation of the learner. It ends with the removal of the member that it was to replace.
func continueReplacements(c, next proto.Configuration, changes []proto.MemberChange) (replaced []proto.NodeID) {
	for _, change := range changes {
		was, s := c.Slot(change.Member.ID), next.Slot(change.Member.ID)
		isRenewed := s.IsVacant || was.IsVacant || s.Intent.Stage == proto.StageMayRepair && s.Intent.Stage != was.Intent.Stage
		if was.Intent.Replaces != "" && s.ID != "" && isRenewed && s.Intended().Role == was.Intended().Role && (s.IsVacant || !proto.Votes(s.Role)) {
			s.Intent.Replaces = was.Intent.Replaces
			next.Intents[s.ID] = s.Intent
		}
	}
	for _, id := range proto.SortedKeys(next.Intents) {
		switch meant, old := next.Intents[id], next.Slot(next.Intents[id].Replaces); {
		case meant.Replaces == "" || next.Slot(id).ID == "":
		case old.ID == "" || old.Role == proto.Leaving:
			meant.Replaces = ""
			next.Intents[id] = meant
		default:
			replaced = append(replaced, old.ID)
		}
	}
	return replaced
}

// intentAfterAddition returns the intent with which an id is added. A member that fills a vacancy is not new. It
// keeps any claim to a vote unless it is demoted, and a call that fails does not remove it.
func intentAfterAddition(s proto.Slot, role proto.MemberRole, stated proto.Intent) proto.Intent {
	switch {
	case !s.IsVacant || proto.Votes(role):
		return stated
	case proto.Votes(stated.Role) && s.HoldsVote():
		return proto.Intent{Role: proto.Voter, Stage: proto.StageReturning}
	case stated.Role == 0 && (proto.Votes(s.Role) || s.Intent.Role == proto.Learner):
		return proto.Intent{Role: proto.Learner}
	default:
		return stated.WithoutRemoval()
	}
}

// updateIntent sets the intent that follows from a caller's change of this slot. A learner that awaits promotion
// keeps that intent if the change sets another field. Otherwise the change can only mean that it stays a learner.
func updateIntent(s proto.Slot, change proto.MemberChange, intents map[proto.NodeID]proto.Intent) error {
	switch m := change.Member; {
	case change.Kind != proto.ChangeUpdate || proto.Votes(s.Role) && proto.Votes(m.Role):
	case proto.Votes(m.Role) && s.Incarnation == proto.AwaitedIncarnation:
		return fmt.Errorf("%w: %s has not answered since it was added, so its incarnation is unknown: start it with Join", proto.ErrCannotFollow, m.ID)
	case proto.Votes(m.Role) && s.Intent.Stage == proto.StageMayRepair && !change.Force:
		return fmt.Errorf("%w: %s is about to repair its storage", proto.ErrChangeInProgress, m.ID)
	case proto.Votes(m.Role):
		intents[m.ID] = proto.Intent{}
	case proto.Votes(s.Role), proto.Votes(s.Intent.Role) && proto.EqualMembers(m, s.Member):
		intents[m.ID] = s.Intent.WithRole(proto.Learner, proto.FallbackRetry)
	}
	return nil
}

// CheckAmbiguousUpdates returns an error for an update that may or may not mean a demotion. It comes from a caller that
// has not said which configuration it has seen, and so may not know that a voter is a learner for a repair.
func CheckAmbiguousUpdates(c proto.Configuration, changes []proto.MemberChange) error {
	for _, change := range changes {
		s := c.Slot(change.Member.ID)
		if change.Kind == proto.ChangeUpdate && change.Member.Role == proto.Learner && s.Role == proto.Learner && s.HoldsVote() &&
			!proto.EqualMembers(change.Member, s.Member) {
			return fmt.Errorf("%w: %s is a learner until its data is replaced: demote or update it with EnsureMember", proto.ErrChangeInProgress, s.ID)
		}
	}
	return nil
}

// vacanciesAfter returns the vacancies that changes leave. Adding or removing an id ends its vacancy.
func vacanciesAfter(c proto.Configuration, changes []proto.MemberChange) []proto.Member {
	vacancies := slices.Clone(c.Vacancies)
	for _, change := range changes {
		if change.Kind == proto.ChangeIntent {
			continue
		}
		vacancies = slices.DeleteFunc(vacancies, func(m proto.Member) bool { return m.ID == change.Member.ID })
		if change.Kind == proto.ChangeVacate {
			change.Member.Witness = false // the next incarnation says what it is
			vacancies = append(vacancies, change.Member)
		}
	}
	return vacancies[max(0, len(vacancies)-proto.MaxVacancies):]
}

// applyChange makes the change in members.
func applyChange(change proto.MemberChange, members map[proto.NodeID]proto.Member) error {
	m := change.Member
	present, known := members[m.ID]
	switch change.Kind {
	case proto.ChangeAdd:
		if known {
			return fmt.Errorf("%w: %s, at %s", proto.ErrMemberExists, m.ID, present.Address)
		}
	case proto.ChangeUpdate, proto.ChangeRemove, proto.ChangeVacate:
		if !known {
			return fmt.Errorf("%w: %q", proto.ErrUnknownMember, m.ID)
		}
	default:
		return fmt.Errorf("%w: unknown kind of change %d", proto.ErrInvalidChange, change.Kind)
	}
	if change.Kind == proto.ChangeRemove || change.Kind == proto.ChangeVacate {
		delete(members, m.ID)
		return nil
	}
	if err := CheckRole(m); err != nil {
		return err
	}
	m.Metadata, m.Witness = bytes.Clone(m.Metadata), present.Witness // that belongs to the incarnation
	members[m.ID] = m
	return nil
}

// nextConfiguration returns the next configuration on the way to the members in after. That is the last one,
// or a joint one before it.
func nextConfiguration(c proto.Configuration, after map[proto.NodeID]proto.Member) proto.Configuration {
	differ := 0
	for _, id := range c.Incoming {
		if !proto.Votes(after[id].Role) {
			differ++
		}
	}
	next := proto.Configuration{Origins: c.Origins, Founding: c.Founding, LastRemoval: c.LastRemoval, CopiedAt: c.CopiedAt, Gap: c.Gap, TaggedFrom: c.TaggedFrom}
	for _, id := range proto.SortedKeys(after) {
		m := after[id]
		next.Members = append(next.Members, m)
		if proto.Votes(m.Role) {
			next.Incoming = append(next.Incoming, id)
			differ += int(proto.BoolToUint(!slices.Contains(c.Incoming, id)))
		}
	}
	if differ <= 1 {
		return next
	}
	next.Outgoing = slices.Clone(c.Incoming)
	for _, id := range c.Incoming {
		if _, stays := after[id]; !stays {
			m, _ := c.Member(id)
			m.Role = proto.Leaving
			next.Members = append(next.Members, m)
		}
	}
	slices.SortFunc(next.Members, proto.ByID)
	return next
}

// afterJoint returns the configuration that follows the joint phase.
func afterJoint(c proto.Configuration) proto.Configuration {
	c.Members = slices.DeleteFunc(slices.Clone(c.Members), func(m proto.Member) bool { return m.Role == proto.Leaving })
	c.Index, c.Outgoing, c.Data = 0, nil, nil
	return c
}

// CheckMember returns an error if a field other than the role is one that no member may have.
func CheckMember(m proto.Member) error {
	switch {
	case !proto.IsValidID(m.ID):
		return fmt.Errorf("%w: id %q: want %s", proto.ErrInvalidChange, m.ID, proto.ValidIDText)
	case m.Address == "" || len(m.Address) > proto.MaxAddressBytes:
		return fmt.Errorf("%w: %s has an address of %d bytes: want 1 to %d", proto.ErrInvalidChange, m.ID, len(m.Address), proto.MaxAddressBytes)
	case len(m.Metadata) > proto.MaxMetadataBytes:
		return fmt.Errorf("%w: %s has %d bytes of metadata: want at most %d", proto.ErrInvalidChange, m.ID, len(m.Metadata), proto.MaxMetadataBytes)
	default:
		return nil
	}
}

// CheckRole returns an error unless a caller may ask for the role.
func CheckRole(m proto.Member) error {
	if m.Role != proto.Voter && m.Role != proto.Learner {
		return fmt.Errorf("%w: the role of %s is %v: want a voter or a learner", proto.ErrInvalidChange, m.ID, m.Role)
	}
	return nil
}

// CheckMembers returns an error if a leader must not append the configuration. No two members have the same
// address, unless one of them is leaving or displaced.
func CheckMembers(c proto.Configuration, displaced ...proto.NodeID) error {
	seen := map[string]proto.NodeID{}
	for _, m := range c.Members {
		if err := CheckMember(m); err != nil {
			return err
		}
		if m.Role == proto.Leaving || slices.Contains(displaced, m.ID) {
			continue
		}
		if other, taken := seen[m.Address]; taken {
			return fmt.Errorf("%w: %s and %s have the same address %s", proto.ErrInvalidChange, other, m.ID, m.Address)
		}
		seen[m.Address] = m.ID
	}
	switch {
	case len(c.Incoming) == 0:
		return fmt.Errorf("%w: it would leave no voter", proto.ErrInvalidChange)
	case len(c.Members) > proto.MaxContacts:
		return fmt.Errorf("%w: it would make %d members: want at most %d", proto.ErrInvalidChange, len(c.Members), proto.MaxContacts)
	default:
		return nil
	}
}

// displacedMembers returns the members whose address was given to a later member. A new leader does not know yet
// that they are dead.
func displacedMembers(c proto.Configuration) (ids []proto.NodeID) {
	for _, m := range c.Members {
		if slices.ContainsFunc(c.Members, func(other proto.Member) bool {
			return other.ID != m.ID && other.Address == m.Address && c.Origins[other.ID].Added >= c.Origins[m.ID].Added
		}) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
