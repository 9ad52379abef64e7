package raft

import (
	"math"

	"github.com/raft/raft/internal/wire"
)

// Intent is what a configuration says about the future of a member or a vacancy. It never changes what
// counts: only Member.Role and the named incarnation do. A demotion is an intent too, so that a request to join does not undo it.
type Intent struct {
	Role     MemberRole // Voter: it is promoted once it has caught up; Learner: it was demoted; 0: it stays what it is
	Stage    Stage
	Fallback Fallback

	// Generation is the entry that last changed the intent or the role. In a change it is 0, and the
	// leader fills it in.
	Generation Index

	// Only of a vacancy.
	Incarnation uint64 // the new incarnation that may fill it without further consent
	Added       Index  // the entry that had added the member

	// LacksVote says that a member had no vote when it began to replace its incarnation, whatever it is meant to be.
	LacksVote bool

	// Replaces is the member whose role this learner gets once it has caught up, in the change that removes that member.
	Replaces NodeID
}

// Stage is how far a member is with the replacement of its incarnation. The numbers are part of the format.
type Stage uint8

// The stages.
const (
	stageNone      Stage = 0
	StageMayRepair Stage = 1 // it may give its incarnation up for a repair at any moment, and return with another
	StageReturning Stage = 2 // it had a vote with an earlier incarnation
)

// Fallback is what becomes of a learner that cannot be promoted. The numbers are part of the format.
type Fallback uint8

// The fallbacks.
const (
	FallbackRetry  Fallback = 0 // it is promoted whenever that becomes possible
	FallbackStay   Fallback = 1 // it stays a learner
	FallbackRemove Fallback = 2 // it is removed
)

// WithRole returns the intent that a caller states by asking for a role.
func (i Intent) WithRole(role MemberRole, fallback Fallback) Intent {
	next := Intent{Role: role, Stage: i.Stage, Fallback: fallback}
	if role == Learner && i.Stage == StageReturning {
		next.Stage = stageNone
	}
	next.LacksVote = next.Stage == StageMayRepair && (i.LacksVote || role == Learner)
	if Votes(role) && Votes(i.Role) {
		next.Replaces = i.Replaces
	}
	return next
}

// WithoutRemoval returns the intent without FallbackRemove. It is for a member that another caller relies on.
func (i Intent) WithoutRemoval() Intent {
	i.Fallback = min(i.Fallback, FallbackStay)
	return i
}

// IsPending reports whether a leader has something to do for a member with this intent.
func (i Intent) IsPending() bool {
	return Votes(i.Role) || i.Stage == StageMayRepair || i.Replaces != ""
}

// encode appends [role, stage, fallback, generation, incarnation, added], followed by LacksVote and Replaces as far as they are set.
func (i Intent) encode(dst []byte) []byte {
	fields := 6 + int(max(BoolToUint(i.LacksVote), 2*BoolToUint(i.Replaces != "")))
	dst = wire.AppendArrayLen(dst, fields)
	for _, n := range [...]uint64{uint64(i.Role), uint64(i.Stage), uint64(i.Fallback), uint64(i.Generation), i.Incarnation, uint64(i.Added)} {
		dst = wire.AppendUint(dst, n)
	}
	if fields > 6 {
		dst = wire.AppendBool(dst, i.LacksVote)
	}
	if fields > 7 {
		dst = wire.AppendString(dst, string(i.Replaces))
	}
	return dst
}

// decodeIntent reads what encode wrote. It ignores further fields.
func decodeIntent(r *wire.Reader) Intent {
	fields := r.ArrayLen()
	small := func() uint8 { return uint8(min(r.Uint(), math.MaxUint8)) }
	i := Intent{Role: MemberRole(small()), Stage: Stage(small()), Fallback: Fallback(small()), Generation: Index(r.Uint()),
		Incarnation: r.Uint(), Added: Index(r.Uint())}
	if fields > 6 {
		i.LacksVote, fields = r.Bool(), fields-1
	}
	if fields > 6 {
		i.Replaces, fields = NodeID(r.String(MaxIDBytes)), fields-1
	}
	r.Skip(fields - 6)
	if fields < 6 || i.Role > Learner {
		r.Fail("not an intent")
	}
	return i
}
