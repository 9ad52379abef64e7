// Package witness is what a witness does in place of applying entries and taking snapshots, and what its leader does for it: that marks
// the floor, and stops commands before the witness overflows. None of this is needed for safety: package core decides what a witness may
// forget. docs/internals/witness.md has the rules.
package witness

import (
	"cmp"
	"math"
	"time"

	"github.com/raft/raft/internal/core/raftlog"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Care is what any member keeps for that. The zero value is that of a cluster without a witness.
type Care struct {
	// On the witness.
	own       Ledger
	forgotten proto.Index

	leading

	hasOneCopy   bool
	oneCopySince time.Duration
}

// leading is zero unless this node leads.
type leading struct {
	marks   Marks
	refused int64 // the size of the last batch, if it was refused for space

	// The commit index at sampledAt, and an election timeout or more before.
	sample, recent proto.Index
	sampledAt      time.Duration
}

// Resume counts the next entries of the log of a witness that starts.
func (c *Care) Resume(t *part.Turn, entries proto.Entries) {
	if entries.First() == t.Log().FirstKept() {
		c.own.Begin(t.Log().Compacted())
	}
	c.own.Add(entries)
}

// FollowOwn counts what the log of a witness has got.
func (c *Care) FollowOwn(t *part.Turn) { c.own.Follow(t.Log()) }

// ForgetOwn drops what it has lost, and reports whether there is any.
func (c *Care) ForgetOwn(t *part.Turn) bool {
	compacted := t.Log().Compacted().Index
	if compacted <= c.forgotten {
		return false
	}
	c.forgotten = compacted
	c.own.Forget(compacted)
	return true
}

// Room returns what a witness tells its leader.
func (c *Care) Room(t *part.Turn, d Disk) Room { return RoomOf(t.Log().Last(), c.own.Total(), d) }

// BeginTenure forgets what an earlier leadership has left.
func (c *Care) BeginTenure() { c.leading = leading{} }

// NoteReport reads the answer of the witness to a heartbeat.
func (c *Care) NoteReport(answer *proto.HeartbeatResponse) { c.marks.Room = RoomIn(answer) }

// NoteRefused records the size of a batch that was refused for space, or 0 if one was accepted.
func (c *Care) NoteRefused(bytes int64) { c.refused = bytes }

// Follow counts what a leader has appended.
func (c *Care) Follow(t *part.Turn) { c.marks.Follow(t.Log()) }

// NextMark returns the entry that a leader is to append, or nil. next is the size of the batch that waits. Follow comes after that entry.
func (c *Care) NextMark(t *part.Turn, maxWindow, next int64) []byte {
	if !t.Serves() || t.Witness == "" {
		return nil
	}
	if t.Now >= c.sampledAt+t.ElectionTimeout() {
		c.recent, c.sample, c.sampledAt = c.sample, t.Commit(), t.Now
	}
	c.Follow(t)
	needed := max(next, c.refused, raftlog.RunOverhead) // a comparison asks for that much, and waits in no inbox
	floor := t.Floor()
	if t.Handover() != nil || !c.marks.IsDue(floor, c.allowed(t, maxWindow, needed) < needed) {
		return nil
	}
	c.marks.Appended(floor, t.Log().Last()+1)
	return proto.FloorMark(floor)
}

// LastMark returns the index of the last one, or 0.
func (c *Care) LastMark() proto.Index { return c.marks.At() }

// RecentCommit returns an entry that was committed a moment ago. A member that lacks it does not keep up.
func (c *Care) RecentCommit() proto.Index { return c.recent }

// allowed returns how many bytes of commands the witness takes, if the next batch has a size. One that is silent or has no
// vote sets no limit, because commits do not need it, and a stub catches it up.
func (c *Care) allowed(t *part.Turn, maxWindow, next int64) int64 {
	if p := t.Follower(t.Witness); p == nil || !t.Configuration().Votes(t.Witness) || !t.IsInContact(p) {
		return math.MaxInt64
	}
	return c.marks.Allowed(min(maxWindow, Unknown), next)
}

// Limit returns what the witness takes.
func (c *Care) Limit(t *part.Turn, maxWindow, next int64) part.WitnessLimit {
	limit := part.WitnessLimit{ForNext: math.MaxInt64, ForAny: math.MaxInt64, OnlyLags: c.marks.OnlyLags(next)}
	if t.Witness != "" {
		limit.ForNext, limit.ForAny, limit.KnowsRoom = c.allowed(t, maxWindow, next), c.allowed(t, maxWindow, 0), c.marks.KnowsRoom()
	}
	return limit
}

// CountCopies records since when a cluster with a witness has relied on one data member. Only a leader knows which ones keep up.
func (c *Care) CountCopies(t *part.Turn) {
	if t.Witness == "" {
		c.hasOneCopy = false
		return
	}
	var copies int
	var lastHeard time.Duration
	for _, m := range t.Configuration().Members {
		switch p := t.Follower(m.ID); {
		case m.Witness || !t.Configuration().Votes(m.ID):
		case p == nil || t.KeepsUp(m.ID, c.recent) && (p.HasResponded() || p.LastError() == ""):
			copies++
		default:
			lastHeard = max(lastHeard, p.Contact())
		}
	}
	if !c.hasOneCopy {
		c.oneCopySince = cmp.Or(lastHeard, t.Now)
	}
	c.hasOneCopy = copies <= 1
}

// OneCopySince returns Status.OneCopySince, and whether there is one.
func (c *Care) OneCopySince() (time.Duration, bool) { return c.oneCopySince, c.hasOneCopy }

// Explain adds what concerns the witness to a status. refuses says that commands have waited too long for space.
func (c *Care) Explain(t *part.Turn, s *proto.Status, maxWindow int64, refuses bool) {
	if t.IsWitness() {
		s.WitnessBytes, s.SnapshotIndex = uint64(c.own.Total()), t.Log().Compacted().Index
	}
	if t.Leader() != t.ServingLeader() {
		s.Addf(proto.CauseNoLeader, "the witness %s leads only until a data member has its entries", t.Leader())
	}
	if c.hasOneCopy {
		s.Addf(proto.CauseOneCopy, "only one data member votes and keeps up, so the state has one copy")
	}
	if (refuses || c.refused > 0) && c.allowed(t, maxWindow, c.refused) < max(1, c.refused) {
		s.AddReason(proto.CauseDiskFull, t.DescribeFullWitness())
	}
}
