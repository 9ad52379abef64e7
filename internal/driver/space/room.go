// Package space divides a node's disk between the log and the snapshots. Only a snapshot lets a node remove entries, so the
// log never takes the space of the next one. As space gets short, the node removes what it can do without, and then takes that
// snapshot early. docs/internals/disk-space.md has the rules.
package space

import (
	"fmt"
	"math"
	"time"

	"github.com/raft/raft/internal/core/raftlog"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Room is what a node knows about its disk, and has done about a lack of space.
type Room struct {
	budget
	measurement
	admission admission
	followers part.Each[statement]
	refused   refusedWrite
	pin       pin

	grant     part.Grant
	compacted proto.Index   // up to where the log on the disk is
	fullAt    time.Duration // when the disk became full, or the node last found some space
	lacked    int64         // the size at which the last snapshot failed for lack of space; 0 if it did not

	dropping bool          // the older snapshot is being removed
	keptFor  proto.Index   // the snapshot that could not be verified, so that older ones stay
	dropAt   time.Duration // when to try that again

	isLogged bool // a log line has said that the disk is full
	isOwn    bool // the last heartbeat has said that the others have space
}

// Facts are what the use of the disk depends on.
type Facts struct {
	*part.Turn
	Stored part.Stored
	Pieces int64 // bytes of the entries of a restore that is under way
	Staged int64 // the size of its backup, on the leader
	Limit  part.WitnessLimit

	// These count only while the disk is full.
	IsFreeing        bool // the state machine does something that frees space
	HasRestoreCaller bool // whose files would fill any other leader too
	MayHandOver      bool // for a command that does not fit

	RestoreGoesOn bool // a majority takes its pieces
}

// Jobs are what a turn does about disk space.
type Jobs struct {
	Measure         bool          // Measured must follow
	ReleaseRecycled bool          // before that, the log removes the files that it keeps for reuse
	ShrinkLog       bool          // and those that are too large for the volume
	Probe           int64         // and checks that this much of the stated free space can be had
	DropOlderThan   proto.EntryID // if not zero, OlderDropped must follow
}

type (
	// Measured reports the space on the disk.
	Measured proto.DiskSpace
	// OlderDropped reports that the snapshots before one were removed, or why not.
	OlderDropped struct {
		Than proto.EntryID
		Err  error
	}
	// Changed reports that the last measurement is outdated.
	Changed struct{}
)

func (Measured) IsEvent()     {}
func (OlderDropped) IsEvent() {}
func (Changed) IsEvent()      {}

// New returns a room without a limit.
func New() Room { return Room{admission: admission{granted: math.MaxInt64}} }

// Pressure returns how short the node is of space.
func (r *Room) Pressure(t *part.Turn, s part.Stored) part.Pressure {
	isLong, hasWaited := r.reaches(t, part.LogLong), r.isFull && t.Now >= r.fullAt+t.ElectionTimeout()/4
	p := part.Pressure{
		IsChanging: r.isChanging(), IsTight: r.isTight, IsShort: r.isShort, IsLong: isLong, IsFull: r.isFull, HasWaited: hasWaited,
		IsScarce:        r.isTight || r.isFull || isLong && r.grant.Kept > r.grant.Unused,
		EndsNecessities: hasWaited && (r.isTight || r.grant.Kept > r.pin.bytes),
		ExceedsShare:    r.exceedsShare(t, s), SnapshotLacked: r.lacked > 0,
		Spare: math.MaxUint64, Margin: r.disk.Margin,
	}
	if disk := &r.disk; disk.Total > 0 {
		p.Spare = uint64(max(0, disk.Free+disk.Log+disk.Newest+disk.Older+disk.Unfinished-2*int64(s.SnapshotBytes))) / 4
	}
	return p
}

// isChanging reports whether space is about to be freed or measured.
func (r *Room) isChanging() bool { return r.dropping || r.changes > 0 }

// reaches reports whether the log has a level on its host. A compaction that is not written yet outdates that.
func (r *Room) reaches(t *part.Turn, level part.Level) bool {
	return r.grant.Level >= level && t.Log().Compacted().Index <= r.compacted
}

// exceedsShare reports whether the replica must take no further commands until it has compacted its log. One that is writing a
// snapshot goes further, because a large state takes long. An overdrawn log stays so, because a compaction may free little.
func (r *Room) exceedsShare(t *part.Turn, s part.Stored) bool {
	return canShrink(s) && (r.grant.Level == part.LogOverdrawn || r.reaches(t, part.LogFull) && !s.IsWriting || r.isAtCeiling())
}

// canShrink reports whether a log can have a bound. Any other might wait for ever.
func canShrink(s part.Stored) bool { return s.CouldCompact && !s.MustGrow }

// FoundSpace records that commands have fitted, or that files are about to be freed.
func (r *Room) FoundSpace(now time.Duration) { r.fullAt = now }

// SnapshotEnded records the size at which a snapshot has found no space, or 0.
func (r *Room) SnapshotEnded(lacked int64) {
	r.lacked = lacked
	r.FilesChanged()
}

// Allow limits the steps that follow to what the host leaves. Only a measurement gives space on the volume back.
func (r *Room) Allow(g *part.Grant, s part.Stored) {
	granted := &r.admission.granted
	if taken := g.OthersSpace - r.grant.OthersSpace; taken > 0 && r.disk.Total > 0 {
		r.shrink(taken / copies)
		*granted = min(*granted, max(0, r.commands, min(r.small, smallBytes)))
	}
	r.grant, r.onHost, r.isBound, r.isExempt = *g, g.Bytes, g.IsShared() && !s.MustGrow, !s.CouldCompact
	*granted = min(*granted, r.BelowCeiling())
}

// AddDemand adds what the entries will take of a host's volume.
func (r *Room) AddDemand(t *part.Turn, d *part.Demand) {
	log := t.Log()
	d.LacksSpace, d.Pinned = r.lacks(), r.pin.bytes
	d.Space, d.Unwritten = log.BytesAfter(log.Durable()), log.CostAfter(log.Durable(), raftlog.RunOverhead+SharedRunBytes)
	if !t.IsWitness() {
		d.Space += r.growth + int64(t.Log().Grown()-r.grown) // for the next snapshot
	}
}

// lacksShare reports whether the host's LogBytes limits the log. After a compaction it does until the next measurement.
func (r *Room) lacksShare(f Facts) bool {
	return r.exceededShare || r.isAtCeiling() || r.exceedsShare(f.Turn, f.Stored)
}

// Describe says in words how much space there is.
func (r *Room) Describe(f Facts) string {
	disk := r.disk
	if r.lacksShare(f) {
		return "the group's log exceeds its share of the host's LogBytes, and is not compacted yet"
	}
	if lacksInodes(disk) {
		return fmt.Sprintf("%d of %d inodes are free", disk.FreeInodes, disk.Inodes)
	}
	text := fmt.Sprintf("%d of %d bytes are free, and the next snapshot may need %d", disk.Free, disk.Total, r.nextSnapshot(f))
	if disk.IsLimited {
		text += "; the system states more and refuses it, as under a quota of bytes or inodes"
	}
	return text
}

// isFreeing reports whether work is under way that frees space.
func (r *Room) isFreeing(f Facts) bool {
	return r.isFull && r.lacked == 0 && (r.isChanging() || f.IsFreeing)
}

// IsLongFull reports whether the disk has been full for longer than a passing shortage lasts.
func (r *Room) IsLongFull(f Facts) bool {
	passing := f.ElectionTimeout() / 2
	if r.isFreeing(f) {
		passing *= 4
	}
	return r.isFull && f.Now >= r.fullAt+passing
}

// Penalty returns what a full disk counts against this node.
func (r *Room) Penalty(f Facts) fitness.Penalty {
	switch {
	case !r.IsLongFull(f):
		return fitness.None
	case r.isExhausted && !r.sharesShortage(f) && !f.HasRestoreCaller:
		return fitness.Unready
	default:
		return fitness.Slow
	}
}

// NoteLeaderReport records whether the leader says that the others have space.
func (r *Room) NoteLeaderReport(othersHaveSpace bool) { r.isOwn = othersHaveSpace }

// Explain adds the disk space to a status.
func (r *Room) Explain(f Facts, s *proto.Status) {
	s.DiskFreeBytes, s.DiskBytes = uint64(r.disk.Free), uint64(r.disk.Total)
	if r.isFull || r.WriteWaits() {
		s.Addf(proto.CauseDiskFull, "the disk is full: %s", r.Describe(f))
	}
	if f.Role() == proto.Follower && f.Configuration().Votes(f.ID()) && r.isOwn && r.IsLongFull(f) {
		s.Addf(proto.CauseCannotCommit, "the other voters commit without it")
	}
	if f.Leads() && !majorityHasSpace(f.Turn, true) {
		s.Addf(proto.CauseDiskFull, "no majority of the voters has disk space for commands")
	}
}

// AddNeed adds what waits for space.
func (r *Room) AddNeed(n *part.Need) {
	if !r.measuring && r.lacks() { // no heartbeat comes soon enough
		n.WakeAt(r.dueAt)
	}
	n.IsUnsettled = n.IsUnsettled || r.isFull
	n.NeedsFollowers = n.NeedsFollowers || r.admission.isBlocked
}
