package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// When a node takes a snapshot or a backup. For a DurableStateMachine it takes none until a caller or a follower needs one.

type (
	// SnapshotRequested asks for a snapshot of everything that is applied.
	SnapshotRequested struct{ part.Done }
	// BackupRequested asks for a copy of everything that is applied.
	BackupRequested struct{ Target proto.BackupTarget }
)

func (SnapshotRequested) IsEvent() {}
func (BackupRequested) IsEvent()   {}

// Waiter returns what gets the result.
func (e BackupRequested) Waiter() part.Done { return e.Target.End }

// snapshotWaiter is a caller that waits for a snapshot of everything up to index.
type snapshotWaiter struct {
	index proto.Index
	part.Done
}

// RequestSnapshot takes no snapshot if the newest one covers everything that may be applied.
func (o *Owner) RequestSnapshot(t *part.Turn, done part.Done) {
	switch wanted, newest := max(t.Applied, o.handedOut), t.Snapshot().Index; {
	case t.IsWitness(): // it has compacted all that it may
		t.End(done, t.Log().Compacted().Index, nil)
	case wanted > 0 && wanted <= newest:
		o.requested = newest
		t.End(done, newest, nil)
	default:
		o.waiters = append(o.waiters, snapshotWaiter{wanted, done})
	}
}

// WantSnapshot has one taken, however short the log is.
func (o *Owner) WantSnapshot() { o.wanted = true }

// NoteAwaited records whether a follower waits for one.
func (o *Owner) NoteAwaited(isAwaited bool) { o.isAwaited = isAwaited }

func (o *Owner) isWanted() bool { return o.wanted || o.isAwaited }

// awaitsSpace reports whether files are being removed, or the disk measured after that.
func (o *Owner) awaitsSpace(f *Facts) bool { return f.Pressure.IsChanging || o.durable.isRemoving }

func (o *Owner) isRescueDue(f *Facts) bool { return f.WantsRescue && !o.pauses(f) }

func (o *Owner) wantsRescue(f *Facts) bool { return o.isRescueDue(f) && !o.awaitsSpace(f) }

func (o *Owner) wantsSnapshot(f *Facts) bool {
	needsFile := !f.Settings().DurableMachine || len(o.waiters) > 0 || o.isWanted() && !o.syncsForSpace(f)
	return needsFile && o.isCompactionDue(f)
}

// isCompactionDue reports whether it is time for a snapshot, or for the sync that takes its place.
func (o *Owner) isCompactionDue(f *Facts) bool {
	switch limit, isAmidRestore := f.SnapshotLimit(); {
	case o.awaitsSpace(f):
		return false
	case isAmidRestore || f.RestoreHasBegun: // a snapshot would soon be obsolete
		isNeeded := o.isWanted() || o.isUrgent(f) && o.last.Index < limit
		return isNeeded && !o.pauses(f) && limit > f.Snapshot().Index && f.KnowsConfigurationAt(limit)
	case len(o.waiters) > 0 || o.syncsForSpace(f):
		return true
	default:
		return f.Applied > f.Snapshot().Index && (o.isWanted() || o.logIsLong(f.Turn) || o.isUrgent(f)) && !o.pauses(f)
	}
}

func (o *Owner) logIsLong(t *part.Turn) bool { return t.Now >= o.usualTime(t) }

// usualTime returns when a snapshot is due, or [core.Never] unless the log is long enough. All members reach that length at once, and
// commands would wait if a majority wrote snapshots. So each lets the log grow a little more than the member before it, less than
// a quarter in all. If commands pause, it waits an election timeout longer than that member instead.
func (o *Owner) usualTime(t *part.Turn) time.Duration {
	if !o.hasGrown(t, 0) {
		return core.Never
	}
	members := t.Configuration().Members
	place := max(0, slices.IndexFunc(members, func(m proto.Member) bool { return m.ID == t.ID() }))
	if place == 0 || o.hasGrown(t, float64(place)/float64(4*len(members))) {
		return 0
	}
	return o.applyingSince + time.Duration(place)*t.ElectionTimeout()
}

// hasGrown reports whether the log has SnapshotEntries or SnapshotBytes, and a further part of that. It must
// also have as many bytes as the last snapshot or checkpoint, so that a large one is not written again for few
// changes (§5.1.2).
func (o *Owner) hasGrown(t *part.Turn, further float64) bool {
	if o.settings.SnapshotEntries == 0 || t.Applied <= o.last.Index {
		return false
	}
	entries, bytes, size := uint64(t.Applied-o.last.Index), o.sizes.Total-o.last.Bytes, o.size
	if t.Settings().DurableMachine {
		size = o.durable.sessionBytes
	}
	reaches := func(value, limit uint64) bool { return value >= limit+uint64(further*float64(limit)) }
	return (reaches(entries, uint64(o.settings.SnapshotEntries)) || reaches(bytes, uint64(o.settings.SnapshotBytes))) && reaches(bytes, size)
}

// isUrgent reports whether the log must be compacted before its usual time. That is of no use while a claim holds what is covered already.
func (o *Owner) isUrgent(f *Facts) bool {
	if !f.Pressure.IsShort && !f.Pressure.IsLong {
		return false
	}
	in := f.Incoming()
	isReplaced := in != nil && in.LastError() == "" // a leader's snapshot is arriving, and needs the space
	return !isReplaced && f.Applied > o.last.Index && !o.isCoveredClaimed(f)
}

// Frees reports whether work is under way that frees disk space.
func (o *Owner) Frees(f *Facts) bool {
	awaitsCommit := f.Leads() && f.Applied < f.Log().Last() // a snapshot follows
	awaitsFollowers := f.Leads() && o.covered > f.Log().Compacted().Index && !f.WithholdsState()
	writes, _ := o.Demand(f)
	return o.isBusy() || awaitsCommit || awaitsFollowers || writes
}

// ReplacesSnapshot reports whether a node that is short of space holds two snapshots for a moment, or is about to.
func (o *Owner) ReplacesSnapshot(f *Facts) bool {
	p := &f.Pressure
	isDue := p.IsShort && o.last.Index < f.Commit() && !o.pauses(f)
	return p.IsTight && !p.SnapshotLacked && (isDue || o.HasView() || p.IsChanging)
}

func (o *Owner) beginSnapshot(f *Facts) CaptureTask {
	o.captured = part.Mark{Index: f.Applied, Bytes: o.sizes.Total}
	if limit, isAmidRestore := f.SnapshotLimit(); isAmidRestore {
		o.captured = o.sizes.At(limit)
	}
	return CaptureTask{Metadata: metadataAt(f.Turn, o.captured.Index), SyncsFirst: f.Settings().DurableMachine}
}

// metadataAt describes a snapshot of an entry, without its sessions.
func metadataAt(t *part.Turn, index proto.Index) proto.SnapshotMetadata {
	term, _ := t.Log().Term(index)
	configuration := t.ConfigurationAt(index)
	return proto.SnapshotMetadata{
		EntryID:       proto.EntryID{Index: index, Term: term},
		Configuration: proto.ConfigurationEntry{Index: configuration.Index, Data: configuration.Data},
	}
}

// Newest returns what the newest snapshot covers.
func (o *Owner) Newest() part.Mark { return o.last }

// HasSessions reports whether the view that is open has any.
func (o *Owner) HasSessions() bool { return o.view.hasSessions }

// endSnapshot records a new snapshot. Without one the node continues with a longer log.
func (o *Owner) endSnapshot(t *part.Turn, e Written) {
	switch {
	case e.Superseded: // a leader has sent a newer one meanwhile, or a rescue has found this one intact
		o.endWaitsUpTo(t, e.Newest.Index)
	case e.Err != nil:
		o.fail(t, e.Err)
		o.endWaits(t, fmt.Errorf("raft: node %s could not take a snapshot: %w", t.ID(), e.Err))
	default:
		o.last, o.covered, o.size = o.captured, o.captured.Index, e.Size
		o.wanted, o.lastError, o.retryAt = false, "", 0
		o.endWaitsUpTo(t, e.ID.Index)
	}
}

// endWaitsUpTo ends the waits for snapshots that cover entries up to index.
func (o *Owner) endWaitsUpTo(t *part.Turn, index proto.Index) {
	o.waiters = slices.DeleteFunc(o.waiters, func(w snapshotWaiter) bool {
		ends := w.index <= index
		if ends {
			o.requested = index
			t.End(w.Done, index, nil)
		}
		return ends
	})
}

func (o *Owner) endWaits(t *part.Turn, err error) {
	for _, w := range o.waiters {
		t.End(w.Done, 0, err)
	}
	o.waiters = nil
}

// LastCapture returns the task that captures the state of a node that has stopped, or nil if no snapshot can be taken there.
func (o *Owner) LastCapture(t *part.Turn) *CaptureTask {
	at, _ := t.SnapshotLimit()
	if at == 0 || at < max(t.Snapshot().Index, t.Log().Compacted().Index) || o.isAhead(t) || !t.KnowsConfigurationAt(at) {
		return nil
	}
	o.captured = o.sizes.At(at)
	return &CaptureTask{Kind: proto.ToFile, Metadata: metadataAt(t, at)}
}

// RequestBackup has a backup wait for the view.
func (o *Owner) RequestBackup(t *part.Turn, target proto.BackupTarget) {
	if err := t.RefusalOfWitness(); err != nil {
		t.End(target.End, 0, err)
		return
	}
	o.backups = append(o.backups, target)
}

// wantsBackup does not wait for disk space, because a restore could overtake the backup meanwhile.
func (o *Owner) wantsBackup(*Facts) bool { return len(o.backups) > 0 }

func (o *Owner) beginBackup(f *Facts) CaptureTask {
	o.view.backup, o.backups = o.backups[0], o.backups[1:]
	return CaptureTask{Metadata: metadataAt(f.Turn, f.Applied), Backup: o.view.backup}
}

// endBackup ends the part of the node. The caller may still have a lot to write.
func (o *Owner) endBackup(t *part.Turn, e Written) { t.End(o.view.backup.End, 0, e.Err) }
