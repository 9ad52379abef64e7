package raft

import (
	"cmp"
	"math"
	"slices"

	"github.com/raft/raft/internal/wire"
)

// intent is what a configuration says about the future of a member or a vacancy. It never changes what
// counts: only Member.Role and the named disk do. So releases up to 0.2.0 may skip it.
type intent struct {
	role     MemberRole // Voter: it is promoted once it has caught up; Learner: it was demoted; 0: it stays what it is
	stage    stage
	fallback fallback

	// generation is the entry that last changed the intent or the role. In a change it is 0, and the
	// leader fills it in.
	generation Index

	// Only of a vacancy.
	disk  uint64 // the new disk that may fill it without further consent
	added Index  // the entry that had added the member

	// lacksVote says that a member had no vote when it began to replace its disk, whatever it is meant to be.
	lacksVote bool
}

// stage is how far a member is with the replacement of its disk. The numbers are part of the format.
type stage uint8

const (
	stageNone      stage = 0
	stageExcused   stage = 1 // it may give its disk up for a repair at any moment, and return with another
	stageReturning stage = 2 // it had a vote with an earlier disk
)

// fallback is what becomes of a learner that cannot be promoted. The numbers are part of the format.
type fallback uint8

const (
	fallbackRetry  fallback = 0 // it is promoted whenever that becomes possible
	fallbackStay   fallback = 1 // it stays a learner
	fallbackRemove fallback = 2 // it is removed
)

// withRole returns the intent that a caller states by asking for a role.
func (i intent) withRole(role MemberRole, ifStuck fallback) intent {
	next := intent{role: role, stage: i.stage, fallback: ifStuck}
	if role == Learner && i.stage == stageReturning {
		next.stage = stageNone
	}
	next.lacksVote = next.stage == stageExcused && (i.lacksVote || role == Learner)
	return next
}

// kept returns the intent without the removal that would undo an addition, because somebody else relies on the member.
func (i intent) kept() intent {
	i.fallback = min(i.fallback, fallbackStay)
	return i
}

// isPending reports whether a leader has something to do for a member with this intent.
func (i intent) isPending() bool { return i.role == Voter || i.stage == stageExcused }

// encode appends [role, stage, fallback, generation, disk, added], followed by lacksVote if that is set.
func (i intent) encode(dst []byte) []byte {
	dst = wire.AppendArrayLen(dst, 6+int(boolToUint(i.lacksVote)))
	for _, n := range [...]uint64{uint64(i.role), uint64(i.stage), uint64(i.fallback), uint64(i.generation), i.disk, uint64(i.added)} {
		dst = wire.AppendUint(dst, n)
	}
	if i.lacksVote {
		dst = wire.AppendBool(dst, true)
	}
	return dst
}

// decodeIntent reads what encode wrote. It ignores further fields.
func decodeIntent(r *wire.Reader) intent {
	fields := r.ArrayLen()
	small := func() uint8 { return uint8(min(r.Uint(), math.MaxUint8)) }
	i := intent{role: MemberRole(small()), stage: stage(small()), fallback: fallback(small()), generation: Index(r.Uint()), disk: r.Uint(), added: Index(r.Uint())}
	if fields > 6 {
		i.lacksVote, fields = r.Bool(), fields-1
	}
	if r.Skip(fields - 6); fields < 6 || i.role > Learner {
		r.Fail("not an intent")
	}
	return i
}

// seat is all that a configuration says about an id: as a member, as a vacancy, or as neither.
type seat struct {
	Member // no ID: it is neither
	intent intent

	isVacant bool
	disk     uint64 // see [configuration.disk]
	added    Index  // the entry that added it; 0 for a founder

	// generation rises whenever the id is added or removed, or gets another disk, role or intent. What was
	// decided about the id holds for one generation. All ids that have no seat share theirs.
	generation Index
}

func (c configuration) seat(id NodeID) seat {
	s := seat{intent: c.intents[id], disk: c.disk(id), added: c.origins[id].added}
	if s.Member, _ = c.member(id); s.ID == "" {
		s.Member, s.added = c.vacancy(id), s.intent.added
		s.isVacant = s.ID != ""
	}
	if s.generation = max(s.added, s.intent.generation); s.ID == "" {
		s.generation = c.lastRemoval
	}
	return s
}

func (s seat) isMember() bool { return s.ID != "" && !s.isVacant }

// meant returns the member with the role that it is meant to have.
func (s seat) meant() Member {
	s.Role = cmp.Or(s.intent.role, s.Role)
	return s.Member
}

// holdsVote reports whether the member is a voter, or is a learner only because its disk is being replaced.
func (s seat) holdsVote() bool {
	return !s.intent.lacksVote && (s.Role == Voter || s.intent.role == Voter && s.intent.stage != stageNone)
}

// roster lists the members with their disks, for a node that may lack the log.
func (c configuration) roster() []Contact {
	roster := make([]Contact, len(c.members))
	for i, m := range c.members {
		roster[i] = Contact{m.ID, c.disk(m.ID)}
	}
	return roster
}

// diskIn returns the disk that a list names for an id.
func diskIn(contacts []Contact, id NodeID) (disk uint64, isListed bool) {
	if i := slices.IndexFunc(contacts, func(c Contact) bool { return c.ID == id }); i >= 0 {
		return contacts[i].Incarnation, true
	}
	return 0, false
}
