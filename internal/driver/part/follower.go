package part

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// Follower is what a leader has seen and heard of a member. The driver records it. What a part decides about that member is in an [Each].
type Follower struct {
	*core.Progress
	Seat int // no other follower has it at the same time

	Report
	Machine  Machine
	Attempts Attempts

	IsAsleep, IsLeftOut bool // it gets no heartbeats: it has agreed to that, or its host is absent

	MayHaveRestarted bool          // a message to it has failed since its last report
	ShortUntil       time.Duration // it was full, and is expected to be so again until then
	PausedUntil      time.Duration // it had no disk space for the last entries
	Slack            time.Duration // how much older its contact may be, because it is heard only as often as pulses go
	AdvancedAt       time.Duration // when its match index last grew
	ExcusedUntil     time.Duration // its silence counts from then
}

// Report is what a follower has last said about itself, see [proto.HeartbeatResponse].
type Report struct {
	Handicap    fitness.Penalty
	IsFull      bool // it has no disk space for commands
	RestoreRoom uint64
	LastKind    proto.EntryKind // the last kind of entries that it understands; 0 until it has answered
	Version     uint64
	IsHasty     bool // it has a shorter election timeout than this leader
	CannotCall  bool // this leader

	// Its waits expire, because a leader with a bad link may get no further report.
	Reach               time.Duration
	SaveWait, ApplyWait fitness.Past
}

// Machine is what a leader knows about the state machine of a follower. That acknowledges a snapshot or entries once they are on
// its disk, and may then need long to restore or apply them.
type Machine struct {
	IsKnown   bool   // it has told this leader, or has got a snapshot from it
	IsLacking bool   // it has yet to restore a snapshot
	Round     uint64 // answers to heartbeats up to this round may be from before the last one arrived

	Applied fitness.Applied
}

// Attempts is what a leader remembers of the snapshots that it has sent to a follower since that last had all it needed.
type Attempts struct {
	Present *core.Transfer // as of the last batch of steps
	Since   time.Duration  // when that began

	HasFailed bool          // the last one has ended without success, and not for the sake of another follower
	Took      time.Duration // until that failure
	RetryAt   time.Duration // no stream before
}

// Each is what one part keeps about each follower. The zero value has a zero T for all.
type Each[T any] struct{ seats []seat[T] }

type seat[T any] struct {
	of    *Follower
	value T
}

// Of returns the value of a follower. It is valid until the next call.
func (e *Each[T]) Of(p *Follower) *T {
	for len(e.seats) <= p.Seat {
		e.seats = append(e.seats, seat[T]{})
	}
	s := &e.seats[p.Seat]
	if s.of != p {
		*s = seat[T]{of: p}
	}
	return &s.value
}

// Follower returns the follower with an id, or nil.
func (t *Turn) Follower(id proto.NodeID) *Follower {
	for _, p := range t.Followers {
		if p.ID() == id {
			return p
		}
	}
	return nil
}

// Quorum returns the largest value that a majority has reached, if own is that of this node.
func (t *Turn) Quorum(own uint64, of func(*Follower) uint64) uint64 {
	return t.QuorumValue(own, func(p *core.Progress) uint64 { return of(t.Follower(p.ID())) })
}

// Majority reports whether the followers that meet a condition are a majority, with or without this leader.
func (t *Turn) Majority(withLeader bool, meets func(*Follower) bool) bool {
	return t.Quorum(proto.BoolToUint(withLeader), func(p *Follower) uint64 { return proto.BoolToUint(meets(p)) }) == 1
}

// MajorityInContact is Majority among the followers that are in contact.
func (t *Turn) MajorityInContact(withLeader bool, meets func(*Follower) bool) bool {
	return t.Majority(withLeader, func(p *Follower) bool { return meets(p) && t.IsInContact(p) })
}

// IsInContact reports whether a follower has answered within an election timeout.
func (t *Turn) IsInContact(p *Follower) bool { return t.Now < p.Contact()+t.ElectionTimeout() }

// IsHeard reports whether a follower has answered just now, so that its reports are current.
func (t *Turn) IsHeard(p *Follower) bool { return t.Now < p.Contact()+2*t.HeartbeatInterval()+p.Slack }

// MayCatchUp reports whether a node is this leader, or a member in contact with it.
func (t *Turn) MayCatchUp(id proto.NodeID) bool {
	p := t.Follower(id)
	return id == t.ID() || p != nil && !p.IsRemoved() && !p.HasOtherIncarnation() && t.IsInContact(p)
}

// KeepsUp reports whether such a node also has an entry. One with a full or hung disk answers, and stores nothing.
func (t *Turn) KeepsUp(id proto.NodeID, with proto.Index) bool {
	return t.MayCatchUp(id) && (id == t.ID() || t.Follower(id).Match() >= with)
}

// LacksCompacted reports whether a follower lacks, or may lack, entries that are compacted.
func (t *Turn) LacksCompacted(p *Follower) bool { return t.State.LacksCompacted(p.Progress) }

// IsGettingState reports whether a follower is in contact, and is receiving or restoring a snapshot, or is about to.
func (t *Turn) IsGettingState(p *Follower) bool {
	isReceiving := (t.LacksCompacted(p) || p.Attempts.Present != nil) && !p.Attempts.HasFailed && p.LastError() == "" && !t.WithholdsState()
	return (isReceiving || p.Machine.IsLacking) && t.IsInContact(p) && !p.HasOtherIncarnation()
}

// KnownPenalty returns what a follower has reported, unless a comparison has found worse.
func (t *Turn) KnownPenalty(p *Follower) fitness.Penalty {
	if slices.Contains(t.Differing, p.ID()) {
		return fitness.Diverged
	}
	return p.Handicap
}

// IsWorse reports whether a follower is known to be unable to serve, and is worse than this leader.
func (t *Turn) IsWorse(id proto.NodeID) bool {
	p := t.Follower(id)
	return p != nil && t.KnownPenalty(p) > max(t.Penalty, fitness.Slow)
}

// KeepsVote reports whether a member is a voter, also once the change under way has ended.
func (t *Turn) KeepsVote(id proto.NodeID) bool {
	return slices.Contains(t.Configuration().Incoming, id)
}

// HoldsVote reports whether a member votes, or gets its vote back after a repair.
func (t *Turn) HoldsVote(id proto.NodeID) bool { return t.Configuration().Slot(id).HoldsVote() }
