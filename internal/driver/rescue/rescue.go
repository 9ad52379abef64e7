// Package rescue is what a node does about damage in its files while its state machine has the state. Unless it can leave the damage to
// other members, it rescues that state: it takes a snapshot, and drops the log that this covers. No damaged byte is
// needed after that. docs/internals/repair.md has the cases.
package rescue

import (
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Damage is what a node knows of its damage, and how far it is in getting rid of it.
type Damage struct {
	found error       // by the last pass over the files, if it is to be repaired
	upTo  proto.Index // the last entry that a damaged file may hold; 0: no damage is known

	// A leader may consent to a repair of this node at any moment, or has done so. The node reports a penalty
	// meanwhile, so that no leader withdraws the consent.
	asksForRepair bool

	hasBegun  bool   // the damaged files are to be dropped
	isSaved   bool   // a snapshot has been taken since the last finding
	droppedBy uint64 // the change whose write removes the last damaged file

	reads []failedRead
}

type (
	// ScrubDone reports the end of a pass over the files.
	ScrubDone struct{ Damage error }
	// RepairAsked reports that this node begins to ask for a repair, or has been refused.
	RepairAsked struct{ IsUnderWay bool }
)

func (ScrubDone) IsEvent()   {}
func (RepairAsked) IsEvent() {}

func (d *Damage) note(t *part.Turn) { d.upTo, d.isSaved = max(1, t.Log().Last()), false }

// NoteScrub records the result of a pass over the files.
func (d *Damage) NoteScrub(t *part.Turn, found error) {
	if t.Settings().Repairs {
		d.found = found
	}
	if found != nil {
		d.note(t)
	} else if !d.hasBegun && len(d.reads) == 0 {
		d.upTo = 0
	}
}

// NoteRepairAsked records a RepairAsked.
func (d *Damage) NoteRepairAsked(isUnderWay bool) { d.asksForRepair = isUnderWay }

// Advance begins a rescue once known damage cannot be left to other members. Followers report their damage as a
// penalty, so the leader makes a good copy if none is left. A state that may be wrong is no better than a damaged log.
func (d *Damage) Advance(t *part.Turn, handedOut proto.Index) Reads {
	switch {
	case d.upTo == 0 && len(d.reads) == 0:
		return Reads{}
	case d.upTo == 0 || d.hasBegun || t.WithholdsState() || t.IsWitness():
	case isInEveryMajority(t):
		d.begin(t, "no majority is possible without this node")
	case t.Leads() && !hasSoundVoter(t):
		d.begin(t, "no other voter is known to have a good copy")
	}
	return d.decideReads(t, handedOut)
}

func (d *Damage) begin(t *part.Turn, reason string) {
	d.hasBegun, d.isSaved = true, false
	t.Warn("replace damaged data by a snapshot", "", "%s", reason)
}

// isInEveryMajority reports whether this node is one of at most two voters. Those under repair count, because they return.
func isInEveryMajority(t *part.Turn) bool {
	votes := 0
	for _, m := range slices.Concat(t.Configuration().Members, t.Configuration().Vacancies) {
		votes += int(proto.BoolToUint(t.HoldsVote(m.ID)))
	}
	return votes <= 2 && t.IsVoterOf(t.Configuration())
}

// hasSoundVoter reports whether another voter is in contact, needs nothing from this leader's files, and reports no
// trouble such as damage. A new leader assumes that of each voter for an election timeout.
func hasSoundVoter(t *part.Turn) bool {
	return slices.ContainsFunc(t.Followers, func(p *part.Follower) bool {
		isInContact := !p.HasOtherIncarnation() && t.Now < p.Contact()+t.ElectionTimeout()+p.Slack
		hasCopy := t.Configuration().Votes(p.ID()) && t.Configuration().HasState(p.ID())
		return hasCopy && isInContact && !p.IsReading() && !t.LacksCompacted(p) && t.KnownPenalty(p) == fitness.None
	})
}

// WantsSnapshot reports whether a rescue needs a snapshot of the present state. The first one is taken at once, because
// the rest of the log may never be committed. Another follows once the state covers all of the damaged files.
//
// A node that has lost its leader cannot tell whether another copy is left, so it takes the first one too.
func (d *Damage) WantsSnapshot(t *part.Turn) bool {
	if d.upTo == 0 {
		return false
	}
	at, _ := t.SnapshotLimit()
	if at < t.Snapshot().Index || !t.KnowsConfigurationAt(at) {
		return false
	}
	if d.hasBegun {
		return !d.isSaved || at >= min(d.upTo, t.Log().Last())
	}
	contact, _ := t.LeaderContact(t.Now)
	return !d.isSaved && t.Now >= max(contact, t.StartedAt())+2*t.ElectionTimeout()
}

// NoteSaved records a snapshot that is known to be good. It reports whether the log is to be dropped up to that, whatever
// followers need, and NoteDropped to follow.
func (d *Damage) NoteSaved() (dropsLog bool) {
	d.isSaved = true
	for i := range d.reads {
		_, d.reads[i].isReplaced = d.reads[i].read.(core.ChunkRead) // the new file may have the index of the damaged one
	}
	return d.hasBegun
}

// NoteDropped records the change of the hard state whose write drops the log up to an entry.
func (d *Damage) NoteDropped(t *part.Turn, at proto.Index, change uint64) {
	if at >= min(d.upTo, t.Log().Last()) {
		d.found, d.upTo, d.hasBegun, d.isSaved, d.droppedBy = nil, 0, false, false, change
	}
}

// ToRepair returns what the last pass over the files has found, if the disk is to be repaired.
func (d *Damage) ToRepair() error { return d.found }

// IsInLog reports whether the log may still have damage.
func (d *Damage) IsInLog(t *part.Turn) bool { return d.upTo > t.Log().Compacted().Index }

// IsOnDisk reports whether the files have damage that this node has found, and has not got rid of.
func (d *Damage) IsOnDisk(t *part.Turn) bool { return d.upTo > 0 || !t.IsSaved(d.droppedBy) }

// Penalty returns what the damage counts against this node. A follower shows any, so that its leader does not count on this copy.
func (d *Damage) Penalty(t *part.Turn) fitness.Penalty {
	switch {
	case d.asksForRepair:
		return fitness.Unready
	case d.found != nil, d.upTo > 0 && !t.Leads():
		return fitness.Slow
	default:
		return fitness.None
	}
}
