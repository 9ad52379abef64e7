package driver

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// What a node does about damage in its files while its state machine has the state. Unless it can leave the damage to
// other members, it rescues that state: it takes a snapshot, and drops the log that this covers. No damaged byte is
// needed after that. docs/internals/repair.md has the cases.

// rescue is the damage that a driver knows of, and how far it is in getting rid of it.
type rescue struct {
	upTo      proto.Index   // the last entry that a damaged file may hold; 0: no damage is known
	hasBegun  bool          // the damaged files are to be dropped
	isWriting bool          // the last captured state is for the rescue
	isSaved   bool          // a snapshot has been taken since the last finding
	reads     []core.Event  // for followers, which have met the damage and wait for that snapshot
	readAt    time.Duration // when the last of them did
	droppedBy uint64        // the change whose write removes the last damaged file
	count     uint64        // of the snapshots that rescues have taken
}

// ReadDamaged reports that a read for a follower has found damage.
type ReadDamaged struct {
	Read    core.Event // an EntriesRead or a ChunkRead, which stops the node unless it is obsolete
	IsFinal bool       // this leader has tried in vain to hand over
}

// DamagedRead is a failed read because of which a leader is to hand over.
type DamagedRead struct {
	Read    core.Event
	Rescues uint64 // when the failure was reported, see [View]
}

// DamageReplaced reports that a snapshot has taken the place of the bytes at which a read has failed.
type DamageReplaced struct{ Read core.Event }

func (ReadDamaged) IsEvent()    {}
func (DamageReplaced) IsEvent() {}

func (d *Driver) noteDamage() { d.rescue.upTo, d.rescue.isSaved = max(1, d.core.Log().Last()), false }

// setDamage records why the disk is to be repaired, or nil if it need not be.
func (d *Driver) setDamage(now time.Duration, damage error) {
	hasEnded := d.damage != nil && damage == nil
	d.damage = damage
	if hasEnded {
		d.withdrawTransferForDamage(now)
	}
}

func (d *Driver) handleScrubDone(now time.Duration, e ScrubDone) {
	if d.core.Settings().Repairs {
		d.setDamage(now, e.Damage)
	}
	if e.Damage != nil {
		d.noteDamage()
	} else if !d.rescue.hasBegun && len(d.rescue.reads) == 0 {
		d.rescue.upTo = 0
	}
}

// handleReadDamaged finds another source for what a follower needs. That is another leader if the cluster can do
// without this one, and otherwise a new snapshot.
func (d *Driver) handleReadDamaged(now time.Duration, e ReadDamaged) {
	c, r := d.core, &d.rescue
	d.noteDamage()
	d.advanceRescue(now)
	canRescue := d.serves() && !c.WithholdsState() && d.stateCovers(e.Read)
	switch {
	case c.Settings().Repairs && !e.IsFinal && !(canRescue && r.hasBegun):
		d.work.DamagedReads = append(d.work.DamagedReads, DamagedRead{e.Read, r.count})
	case canRescue:
		r.reads, r.readAt = append(r.reads, e.Read), now
	default:
		d.step(now, e.Read)
	}
}

// handleDamageReplaced lets the follower go on. A handover that still waits for it would begin once it has caught up.
func (d *Driver) handleDamageReplaced(now time.Duration, e DamageReplaced) {
	d.core.AbandonRead(e.Read)
	d.withdrawTransferForDamage(now)
}

// decideDamagedReads stops a leader whose reads have failed, once a majority without it has answered since. An earlier
// answer may be that of a voter which has just failed.
func (d *Driver) decideDamagedReads(now time.Duration) {
	c, r := d.core, &d.rescue
	switch {
	case c.Role() != proto.Leader || c.WithholdsState() || d.othersAreMajority(now, now-r.readAt):
		for _, read := range r.reads {
			d.step(now, read)
		}
		r.reads = nil
	case !d.othersAreMajority(now, c.ElectionTimeout()):
		d.beginRescue("a follower needs the damaged data, and the majority needs this node")
	}
}

// stateCovers reports whether a snapshot of the present state can take the place of what a read was for.
func (d *Driver) stateCovers(read core.Event) bool {
	entries, isOfLog := read.(core.EntriesRead)
	limit, isAmidRestore := d.snapshotLimit()
	return !isOfLog || entries.First <= limit || !isAmidRestore && entries.First <= d.handedOut
}

// othersAreMajority reports whether the voters that have answered this leader within a time are a majority without it.
func (d *Driver) othersAreMajority(now, within time.Duration) bool {
	c := d.core
	silent := c.SilentVoters(now, within, c.Configuration())
	return core.HasMajorityWithout(c.Configuration(), append(silent, c.ID()), 0)
}

// advanceRescue begins a rescue once known damage cannot be left to other members. Followers report their damage as a
// penalty, so the leader makes a good copy if none is left. A state that may be wrong is no better than a damaged log.
func (d *Driver) advanceRescue(now time.Duration) {
	c := d.core
	if d.rescue.upTo == 0 || d.rescue.hasBegun {
		return
	}
	switch {
	case c.WithholdsState() || c.IsWitness():
	case d.isInEveryMajority():
		d.beginRescue("no majority is possible without this node")
	case c.Role() == proto.Leader && !d.hasSoundVoter(now):
		d.beginRescue("no other voter is known to have a good copy")
	}
	if len(d.rescue.reads) > 0 && !d.rescue.hasBegun {
		d.decideDamagedReads(now)
	}
}

func (d *Driver) beginRescue(reason string) {
	d.rescue.hasBegun, d.rescue.isSaved = true, false
	d.core.Warn("replace damaged data by a snapshot", "", "%s", reason)
}

// isInEveryMajority reports whether this node is one of at most two voters. Those under repair count, because they return.
func (d *Driver) isInEveryMajority() bool {
	c := d.core
	votes := 0
	for _, m := range slices.Concat(c.Configuration().Members, c.Configuration().Vacancies) {
		votes += int(proto.BoolToUint(c.Configuration().Slot(m.ID).HoldsVote()))
	}
	return votes <= 2 && c.IsVoterOf(c.Configuration())
}

// hasSoundVoter reports whether another voter is in contact, needs nothing from this leader's files, and reports no
// trouble such as damage. A new leader assumes that of each voter for an election timeout.
func (d *Driver) hasSoundVoter(now time.Duration) bool {
	c := d.core
	return slices.ContainsFunc(d.followers, func(p *follower) bool {
		isInContact := !p.HasOtherIncarnation() && now < p.Contact()+c.ElectionTimeout()+p.slack
		hasCopy := c.Configuration().Votes(p.ID()) && c.Configuration().HasState(p.ID())
		return hasCopy && isInContact && !p.IsReading() && !d.lacksCompacted(p) && d.knownPenalty(p) == fitness.None
	})
}

// isRescueDue reports whether a rescue needs a snapshot of the present state. The first one is taken at once, because
// the rest of the log may never be committed. Another follows once the state covers all of the damaged files.
//
// A node that has lost its leader cannot tell whether another copy is left, so it takes the first one too.
func (d *Driver) isRescueDue(now time.Duration) bool {
	c, r := d.core, &d.rescue
	if r.upTo == 0 || d.pausesSnapshots(now) {
		return false
	}
	at, _ := d.snapshotLimit()
	if at < c.Snapshot().Index || !c.KnowsConfigurationAt(at) {
		return false
	}
	if r.hasBegun {
		return !r.isSaved || at >= min(r.upTo, c.Log().Last())
	}
	contact, _ := c.LeaderContact(now)
	return !r.isSaved && now >= max(contact, c.StartedAt())+2*c.ElectionTimeout()
}

// handleRescued drops the log up to a snapshot that is known to be good, whatever followers need.
func (d *Driver) handleRescued(now time.Duration, at proto.Index) {
	c, r := d.core, &d.rescue
	r.isSaved, r.count = true, r.count+1
	if !r.hasBegun {
		return
	}
	c.CompactLog(now, at, at)
	change := c.NoteChange() // the storage removes files when it writes, even if the log was this short already
	for _, read := range r.reads {
		c.AbandonRead(read)
	}
	r.reads = nil
	if at >= min(r.upTo, c.Log().Last()) {
		d.rescue = rescue{droppedBy: change, count: r.count}
		d.setDamage(now, nil)
	}
}

// IsDamaged reports whether the files have damage that this node has found, and has not got rid of.
func (d *Driver) IsDamaged() bool {
	return d.rescue.upTo > 0 || !d.core.IsSaved(d.rescue.droppedBy)
}

// MayGiveUpDisk reports whether the log records a leader's consent to a repair of this node. That leader had a good copy.
func (d *Driver) MayGiveUpDisk() bool {
	return d.core.Configuration().Intents[d.core.ID()].Stage == proto.StageMayRepair
}

// HasState reports whether the state machine holds a state of the cluster, and is not about to get another one.
func (d *Driver) HasState() bool { return !d.hidesState() && !d.core.IsWitness() }

// LastCapture begins the rescue of a node that has stopped with its state machine at an entry. It returns the task that
// captures that state, or nil if no snapshot can be taken there.
func (d *Driver) LastCapture(applied proto.Index) *CaptureTask {
	c := d.core
	d.applied = applied
	at, _ := d.snapshotLimit()
	if at == 0 || at < max(c.Snapshot().Index, c.Log().Compacted().Index) || d.isAhead() || !c.KnowsConfigurationAt(at) {
		return nil
	}
	d.scheduleCapture(0)
	return &CaptureTask{Metadata: d.work.Apply.Capture.Metadata}
}

// LastCompaction returns the write that ends that rescue, or false if the log has to stay. The hard state is not written
// with it, so it must say already that snapshots hold sessions, see [core.Core.NoteSessionsIn].
func (d *Driver) LastCompaction(saved proto.SnapshotMetadata) (proto.SaveBatch, bool) {
	c := d.core
	isRecorded := len(saved.Sessions) == 0 || !c.Settings().DurableMachine || c.Learned().KeepsSessions && c.IsSaved(c.LastChange())
	return proto.SaveBatch{Compacted: saved.EntryID, Commit: saved.Index}, saved.Index <= c.Log().Durable() && !c.WithholdsState() && isRecorded
}
