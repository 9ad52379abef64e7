package driver

import (
	"errors"
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// When a node takes a snapshot, and how much of the log it keeps (thesis §5.1, §5.1.2): the
// driver's part. The applier asks the state machine for its state between two tasks, and the
// snapshot writer writes the file.

// compaction is what a driver knows about its own snapshots. For a DurableStateMachine it takes
// none until a caller or a follower needs one, see [durableState].
type compaction struct {
	capturing bool          // the applier is asked for the state, or to make it durable
	writing   bool          // a snapshot is being written
	wanted    bool          // this node needs one
	isAwaited bool          // a follower in contact needs one, by the last step
	retryAt   time.Duration // no attempt before, because the last one failed
	lastError string        // why the last attempt failed

	restoreError string        // why the snapshot that the state machine needs could not be opened
	reopenAt     time.Duration // when to try that again; 0: nothing waits

	sessions  bool          // the last captured state has sessions
	restoring proto.Index   // the snapshot that the state machine is restoring; 0: none
	isPartial bool          // the state machine holds a part of a snapshot, from before the start
	beganOld  bool          // see [RecoveredState.IsOld]
	fresh     bool          // nothing was restored or applied since the start
	size      uint64        // of the newest snapshot
	last      appliedMark   // what the newest snapshot covers, or what the state machine has made durable
	covered   proto.Index   // the log may be compacted up to here
	captured  appliedMark   // what the last captured state covers; more is applied while it is written
	bytes     uint64        // of entries applied since the start
	marks     []appliedMark // samples of the applied bytes, oldest first
	waiters   []snapshotWaiter
	backups   []proto.BackupTarget // backups that wait for a view of the state
	copying   proto.BackupTarget   // the backup that has the view or is about to get it; nil if none
}

// isWanted reports whether a snapshot is needed, however short the log is.
func (p *compaction) isWanted() bool { return p.wanted || p.isAwaited }

// appliedMark says how many bytes had been applied when the applied index was index.
type appliedMark struct {
	index proto.Index
	bytes uint64
}

// snapshotWaiter is a caller that waits for a snapshot of everything up to index.
type snapshotWaiter struct {
	index proto.Index
	Done
}

// CaptureTask asks the applier to capture the state, or only to make it durable.
type CaptureTask struct {
	Metadata    proto.SnapshotMetadata
	SyncOnly    bool
	SyncsFirst  bool               // so that no start restores a snapshot of the state that a DurableStateMachine has
	Backup      proto.BackupTarget // gets the state in place of a snapshot; nil: none
	ForChecksum bool               // only its checksum is wanted
}

type (
	// SnapshotRequested asks for a snapshot of everything that is applied.
	SnapshotRequested struct{ Done }
	// BackupRequested asks for a copy of everything that is applied.
	BackupRequested struct{ Target proto.BackupTarget }
	// StateCaptured reports that the applier has captured the state, or has failed to.
	StateCaptured struct {
		Job    proto.SnapshotJob
		Synced StateSynced // with CaptureTask.SyncsFirst
		Err    error
	}
	// EntriesCompacted reports that the applier needs entries that are compacted.
	EntriesCompacted struct {
		Waiting []WaitingRun // the callers of its task that are not answered
	}
	// RestoreFailed reports that the snapshot to restore was replaced or could not be opened.
	RestoreFailed struct {
		Err error // why it could not be opened; nil: it was replaced
	}
)

func (e BackupRequested) Waiter() Done { return e.Target.End }

// snapshotRetryDelay is the pause after a snapshot failed. A caller that wants one does not wait for it.
const snapshotRetryDelay = time.Minute

// reopenAfter is the pause after a snapshot could not be opened to be restored.
const reopenAfter = 100 * time.Millisecond

// needsRestore reports whether the state machine lacks entries that the log does not have. After
// the start it also restores a newer snapshot, which saves it from applying the entries that this
// covers.
func (d *Driver) needsRestore() bool {
	c := d.core
	return !c.IsWitness() && (d.applied < c.Log().Compacted().Index || (d.compaction.fresh || d.compaction.isPartial) && d.applied < c.Snapshot().Index)
}

// highestStoredIndex returns a bound on the index that a DurableStateMachine has on its disk. An interrupted restore may
// have stored that of the snapshot.
func (d *Driver) highestStoredIndex() proto.Index {
	if d.compaction.isPartial {
		return d.core.Snapshot().Index
	}
	return max(d.applied, d.kept)
}

// hidesState reports whether readers must wait, because the state machine may hold a part of a snapshot, or
// the state of an earlier replica.
func (d *Driver) hidesState() bool {
	return d.holdsOldState() || d.lacksState()
}

// lacksState reports whether the state machine has yet to restore a snapshot, or is doing so.
func (d *Driver) lacksState() bool {
	return d.compaction.isPartial || d.compaction.restoring > 0 || d.needsRestore()
}

// awaitSnapshot stops a node with a partial state and no snapshot, once a leader has sent it entries instead.
func (d *Driver) awaitSnapshot() {
	if c := d.core; d.compaction.isPartial && c.Snapshot().Index == 0 && c.Commit() > 0 {
		_ = c.Fail(fmt.Errorf("raft: the state machine of node %s holds part of a lost snapshot, and the leader sends "+
			"entries instead: discard its state, %s, and let it join again", c.ID(), proto.DiscardData))
	}
}

// needsCapture reports whether it is time for a snapshot.
func (d *Driver) needsCapture(now time.Duration) bool {
	p := &d.compaction
	switch limit, isAmidRestore := d.snapshotLimit(); {
	case p.capturing || p.writing || d.applied == 0 || d.isAhead() || d.core.IsWitness():
		return false
	case !d.core.KnowsConfigurationAt(d.applied): // wait until more is applied
		return false
	case len(p.backups) > 0 && d.stream.phase == streamClosed: // if it waited for the disk, a restore could overtake it
		return true
	case d.space.IsChanging() || d.durable.isRemoving:
		return false
	case d.stream.phase != streamClosed: // only a sync needs no view
		return !isAmidRestore && d.coveredMark().index < d.heldAfter(now) && (d.syncsForSpace(now) || !d.pausesSnapshots(now) && (d.logIsLong() || d.isCompactionUrgent(now)))
	case d.isRescueDue(now):
		return true
	case isAmidRestore || d.hasBegunRestore(): // a snapshot would soon be obsolete
		isNeeded := p.isWanted() || d.isCompactionUrgent(now) && p.last.index < limit
		return isNeeded && !d.pausesSnapshots(now) && limit > d.core.Snapshot().Index && d.core.KnowsConfigurationAt(limit)
	case len(p.waiters) > 0:
		return true
	case d.syncsForSpace(now):
		return true
	case d.pausesSnapshots(now) || d.applied <= d.core.Snapshot().Index:
		return false
	case p.isWanted():
		return true
	default:
		return d.logIsLong() || d.isCompactionUrgent(now)
	}
}

// pausesSnapshots reports whether the last snapshot has failed too recently for another. The pause is short if commands
// may wait for it: a follower needs one, the disk is full, or the replica has used up its part of the host's log.
func (d *Driver) pausesSnapshots(now time.Duration) bool {
	if d.compaction.retryAt == 0 {
		return false
	}
	freesSpace := d.space.IsFull() && !d.space.SnapshotLacksSpace()
	return now < d.retryAfterFailure(d.compaction.isAwaited || len(d.rescue.reads) > 0 || freesSpace || d.exceedsLogShare())
}

// retryAfterFailure returns when the pause after a failed snapshot ends.
func (d *Driver) retryAfterFailure(isShort bool) time.Duration {
	if isShort {
		return d.compaction.retryAt - max(0, snapshotRetryDelay-4*d.core.ElectionTimeout())
	}
	return d.compaction.retryAt
}

// isAhead reports whether the state machine has more than the log or the sessions, after a repair.
func (d *Driver) isAhead() bool { return d.applied < d.kept || d.applied > d.core.Commit() }

// logIsLong reports whether a snapshot is due, after SnapshotEntries or SnapshotBytes. The log must
// also have as many bytes as the last snapshot or checkpoint, so that a large one is not written again for few
// changes (§5.1.2).
func (d *Driver) logIsLong() bool {
	p := &d.compaction
	if d.settings.SnapshotEntries == 0 {
		return false
	}
	entries, bytes := d.applied-p.last.index, p.bytes-p.last.bytes
	long := entries >= proto.Index(d.settings.SnapshotEntries) || bytes >= uint64(d.settings.SnapshotBytes)
	size := p.size
	if d.compactsBySync() {
		size = d.durable.sessionBytes
	}
	return d.applied > p.last.index && long && bytes >= size
}

func (d *Driver) scheduleCapture(now time.Duration) {
	p, isStreaming := &d.compaction, d.stream.phase != streamClosed
	at, bytes := d.applied, p.bytes
	if limit, isAmidRestore := d.snapshotLimit(); isAmidRestore && len(p.backups) == 0 {
		at, bytes = limit, p.markAt(limit).bytes
	}
	task := &CaptureTask{Metadata: d.metadataAt(at)}
	if len(p.backups) > 0 && !isStreaming {
		task.Backup, p.copying, p.backups = p.backups[0], p.backups[0], p.backups[1:]
	}
	d.rescue.isWriting = d.isRescueDue(now)
	needsView := p.isWanted() && !d.syncsForSpace(now) || len(p.waiters) > 0 || task.Backup != nil || d.rescue.isWriting
	task.SyncOnly = d.compactsBySync() && (!needsView || isStreaming)
	task.SyncsFirst = d.compactsBySync() && task.Backup == nil
	p.capturing, d.applying, p.captured = true, true, appliedMark{at, bytes}
	d.work.Apply = &ApplyTask{Capture: task}
}

// metadataAt describes a snapshot of an entry, without its sessions.
func (d *Driver) metadataAt(index proto.Index) proto.SnapshotMetadata {
	term, _ := d.core.Log().Term(index)
	configuration := d.core.ConfigurationAt(index)
	return proto.SnapshotMetadata{
		EntryID:       proto.EntryID{Index: index, Term: term},
		Configuration: proto.ConfigurationEntry{Index: configuration.Index, Data: configuration.Data},
	}
}

// handleCaptured hands a captured state to the snapshot writer, or to a stream.
func (d *Driver) handleCaptured(now time.Duration, e StateCaptured) {
	d.applying, d.compaction.capturing = false, false
	d.comparison.learnSource(e.Job.View)
	d.noteDurable(e.Synced)
	if d.stream.phase == streamCapturing {
		d.handleStreamCaptured(now, e)
		return
	}
	if !e.Job.ForChecksum {
		d.compaction.sessions = len(e.Job.Metadata.Sessions) > 0
	} else if e.Err != nil {
		d.handleChecksumComputed(now, ChecksumComputed{Index: e.Job.Metadata.Index, Err: e.Err})
		return
	}
	if e.Err != nil && d.compaction.copying != nil {
		d.endBackup(e.Err)
		return
	}
	if e.Err != nil {
		d.snapshotFailed(now, e.Err)
		return
	}
	d.compaction.writing = true
	d.work.Snapshot = &e.Job
}

// couldCompact reports whether the log can get shorter without further commands. A sync covers no entry after the
// last command, because the state machine knows only the indexes of commands.
func (d *Driver) couldCompact() bool {
	c, p := d.core, &d.compaction
	return !c.IsWitness() && c.Commit() > c.Log().Compacted().Index && (c.Commit() > d.durable.complete || p.covered > c.Log().Compacted().Index)
}

// handleSnapshotWritten records a new snapshot, and compacts the log.
func (d *Driver) handleSnapshotWritten(now time.Duration, e SnapshotWritten) {
	p := &d.compaction
	p.writing = false
	if d.rebuild.metadata != nil {
		d.handleRebuilt(now, e)
		return
	}
	if d.comparison.viewing {
		d.handleChecksumComputed(now, ChecksumComputed{e.ID.Index, e.Sum, e.Err})
		return
	}
	if p.copying != nil {
		d.endBackup(e.Err)
		return
	}
	d.space.SnapshotEnded(e.Lacked)
	if d.rescue.isWriting && (e.Err == nil || e.Superseded && e.Newest.Index >= e.ID.Index) {
		defer d.handleRescued(now, e.ID.Index)
	}
	if e.Superseded { // a leader has sent a newer one meanwhile, or a rescue has found this one intact
		d.core.SnapshotTaken(e.Newest)
		d.endSnapshotWaitsUpTo(e.Newest.Index)
		return
	}
	if e.Err != nil {
		d.snapshotFailed(now, e.Err)
		return
	}
	p.wanted, p.retryAt = false, 0
	d.core.NoteSessionsIn(p.sessions)
	d.core.SnapshotTaken(e.ID)
	d.compact(now, p.captured, e.Size)
	d.endSnapshotWaitsUpTo(e.ID.Index)
	d.core.Info("snapshot taken", "", "it covers entry %d, in %d bytes; the log starts at %d", e.ID.Index, e.Size, d.core.Log().FirstKept())
}

// snapshotFailed records why there is no new snapshot. The node continues with a longer log.
func (d *Driver) snapshotFailed(now time.Duration, err error) {
	d.viewFailed(now, err)
	d.endSnapshotWaits(fmt.Errorf("raft: node %s could not take a snapshot: %w", d.core.ID(), err))
}

// viewFailed begins the pause after a failure.
func (d *Driver) viewFailed(now time.Duration, err error) {
	p := &d.compaction
	p.lastError, p.retryAt = proto.ErrorText(err), now+snapshotRetryDelay
	d.core.Info("no snapshot taken", "", "%s", p.lastError)
}

// endSnapshotWaitsUpTo ends the waits for snapshots that cover entries up to index.
func (d *Driver) endSnapshotWaitsUpTo(index proto.Index) {
	p := &d.compaction
	p.waiters = slices.DeleteFunc(p.waiters, func(w snapshotWaiter) bool {
		ends := w.index <= index
		if ends {
			d.durable.requested = index
			d.endWait(w.Done, index, nil)
		}
		return ends
	})
}

// endBackup ends the part of the node in a backup. The caller may still have a lot to write.
func (d *Driver) endBackup(err error) {
	d.endWait(d.compaction.copying.End, 0, err)
	d.compaction.copying = nil
}

// endBackups ends all backups of a node that stops.
func (d *Driver) endBackups(err error) {
	if d.compaction.copying != nil {
		d.endBackup(err)
	}
	for _, job := range d.compaction.backups {
		d.endWait(job.End, 0, err)
	}
	d.compaction.backups = nil
}

func (d *Driver) endSnapshotWaits(err error) {
	for _, w := range d.compaction.waiters {
		d.endWait(w.Done, 0, err)
	}
	d.compaction.waiters = nil
}

func (d *Driver) handleBackupRequested(e BackupRequested) {
	if err := d.refusalOfWitness(); err != nil {
		d.endWait(e.Target.End, 0, err)
		return
	}
	d.compaction.backups = append(d.compaction.backups, e.Target)
}

// handleSnapshotRequested takes no snapshot if the newest one covers everything that may be applied.
func (d *Driver) handleSnapshotRequested(e SnapshotRequested) {
	if d.core.IsWitness() { // it has compacted all that it may
		d.endWait(e.Done, d.core.Log().Compacted().Index, nil)
		return
	}
	wanted := max(d.applied, d.handedOut)
	if newest := d.core.Snapshot().Index; wanted > 0 && wanted <= newest {
		d.durable.requested = newest
		d.endWait(e.Done, newest, nil)
		return
	}
	d.compaction.waiters = append(d.compaction.waiters, snapshotWaiter{wanted, e.Done})
}

// compact removes entries up to a mark from the log, because what is durable covers them. It keeps
// the trailing ones, and those that followers in contact need. Both are bounded in bytes.
func (d *Driver) compact(now time.Duration, at appliedMark, size uint64) {
	p := &d.compaction
	p.last, p.covered, p.size, p.lastError = at, at.index, size, ""
	d.trimLog(now, at)
}

// trimLog is compact for a mark that is known to be covered. It keeps less if disk space is short.
func (d *Driver) trimLog(now time.Duration, at appliedMark) {
	p, covered, spare := &d.compaction, at.index, d.space.SpareBytes(d.compaction.size)
	upTo := covered - min(covered, proto.Index(d.settings.TrailingEntries))
	upTo = max(upTo, p.indexWithinBytes(at, min(uint64(d.settings.SnapshotBytes), spare/2)))
	keep := p.indexWithinBytes(at, min(4*max(uint64(d.settings.SnapshotBytes), p.size), spare))
	upTo, keep = d.boundsWhileFull(now, upTo, keep, covered)
	upTo = min(upTo, d.heldAfter(now), d.retainedAfter(keep))
	if b := &d.spare; b.dueAt > 0 { // followers have had no chance to get these entries
		keep = min(keep, b.first-1)
	}
	if d.core.WithholdsState() && len(p.waiters) == 0 { // it can give a lagging voter only entries
		upTo = min(upTo, keep)
	}
	if accepted := d.core.Learned().AcceptedAt; accepted <= covered {
		upTo, keep = max(upTo, accepted), max(keep, accepted)
	}
	d.core.CompactLog(now, min(upTo, covered), keep)
	first := d.core.Log().FirstKept()
	p.marks = slices.DeleteFunc(p.marks, func(m appliedMark) bool { return m.index < first })
}

// coveredMark returns up to where the log may be compacted.
func (d *Driver) coveredMark() appliedMark {
	c, p := d.core, &d.compaction
	return p.markAt(min(max(p.covered, c.Snapshot().Index), d.applied, c.Log().Durable()))
}

// trimCovered compacts the log without a further snapshot or sync.
func (d *Driver) trimCovered(now time.Duration) {
	if at := d.coveredMark(); at.index > d.core.Log().Compacted().Index && !d.isAhead() {
		d.trimLog(now, at)
	}
}

// advanceMark counts the bytes of entries that were applied.
func (d *Driver) advanceMark(bytes int) {
	p := &d.compaction
	p.bytes += uint64(bytes)
	if d.settings.SnapshotEntries == 0 {
		return
	}
	if n := len(p.marks); n == 0 || p.bytes-p.marks[n-1].bytes >= min(uint64(d.settings.SnapshotBytes), max(d.space.SpareBytes(d.compaction.size), uint64(d.space.Disk().Margin)))/32 {
		p.marks = append(p.marks, appliedMark{d.applied, p.bytes})
	}
}

// markAt returns about how many bytes had been applied at an index.
func (p *compaction) markAt(index proto.Index) appliedMark {
	at := appliedMark{index, p.bytes}
	for _, m := range slices.Backward(p.marks) {
		if m.index < index {
			break
		}
		at.bytes = m.bytes
	}
	return at
}

// indexWithinBytes returns an index such that the entries after it, up to a mark, have about the given number
// of bytes at most. It returns 0 if the whole log has no more than that.
func (p *compaction) indexWithinBytes(at appliedMark, bytes uint64) proto.Index {
	for _, m := range slices.Backward(p.marks) {
		if m.index <= at.index && at.bytes-m.bytes > bytes {
			return m.index
		}
	}
	return 0
}

// handleRestored records that the state machine has restored a snapshot.
func (d *Driver) handleRestored(e SnapshotRestored) {
	p := &d.compaction
	d.applied, d.applying, p.isPartial = e.ID.Index, false, false
	p.last, p.size, p.restoring, p.restoreError = appliedMark{e.ID.Index, p.bytes}, e.Size, 0, ""
	p.marks, p.lastError, p.retryAt = nil, "", 0
	d.space.SnapshotEnded(0)
	d.durable.restored, d.retention.countedFrom = e.ID.Index, e.ID.Index
	d.noteDurable(e.Synced)
	if e.Synced.Err != nil {
		p.lastError = proto.ErrorText(e.Synced.Err)
		d.core.Warn("cannot make restored state durable", "", "%s", p.lastError)
	}
	d.endSnapshotWaitsUpTo(e.ID.Index)
	d.judgeRestored(e.ID)
	d.endReplacedWaits(e.ID.Index) // the log may still have them
}

// handleEntriesCompacted ends a task whose entries are gone. If a snapshot has replaced them, the callers that
// wait for them do not learn their outcome.
func (d *Driver) handleEntriesCompacted(e EntriesCompacted) {
	d.applying = false
	cause := ErrReplacedBySnapshot
	if d.core.Log().Compacted().Index <= d.applied {
		cause = d.core.Fail(fmt.Errorf("raft: node %s cannot read the log to apply entries from %d on: %w, and no snapshot has replaced them",
			d.core.ID(), d.applied+1, proto.ErrCompacted))
	}
	d.Abandon(e.Waiting, cause)
}

// handleRestoreFailed records why a snapshot could not be opened, and logs each reason once. The next
// task is a newer snapshot, the log, or the same snapshot if it still exists.
func (d *Driver) handleRestoreFailed(now time.Duration, err error) {
	p := &d.compaction
	d.applying = false
	if err == nil {
		p.restoring, p.restoreError = 0, ""
		return
	}
	p.fresh, p.reopenAt = true, now+reopenAfter
	if reason := proto.ErrorText(err); reason != p.restoreError {
		p.restoreError = reason
		d.core.Info("cannot restore snapshot", "", "%s", reason)
	}
}

// endReplacedWaits ends the waits for entries up to an index, because a snapshot has replaced them.
func (d *Driver) endReplacedWaits(index proto.Index) {
	for _, w := range ClaimWaiting(&d.waiting, index) {
		d.work.Failed = append(d.work.Failed, FailedRun{WaitingRun: w, Err: ErrReplacedBySnapshot})
	}
}

// ErrReplacedBySnapshot is the cause of an unknown outcome if a snapshot replaces the entry that a caller waits
// for.
var ErrReplacedBySnapshot = errors.New("a snapshot replaced the entry before it was applied here")

func (d *Driver) addCompactionNeed(n *need) {
	n.wakeAt(d.compaction.reopenAt)
	n.wakeIfLater(d.compaction.retryAt)
	n.hasWork = n.hasWork || d.compaction.writing
}
