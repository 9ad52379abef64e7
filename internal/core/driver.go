package core

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Driver is the deterministic layer between the core and the goroutines of a node. It checks
// incoming messages, holds back outgoing ones until what they promise is durable, and tracks the
// callers that wait. It hands out at most one write and one task for the applier at a time. Like
// the core it is stepped, by [Driver.Advance]. It has no goroutine and no channel.
type Driver struct {
	core     *Core
	verify   bool // check invariants after every step
	settings DriverSettings

	// Messages that wait until their promise is durable, each list in order. See [Driver.release].
	appendReplies []reply
	replies       []reply
	requests      []Request

	waiting       []WaitingRun  // callers whose proposals are in this leader's log, by index
	applied       proto.Index   // after a repair it is ahead of the log for a while
	kept          proto.Index   // a DurableStateMachine has applied up to here before a repair, and the sessions must catch up
	applying      bool          // the applier has a task
	applyingSince time.Duration // when it got that
	handedOut     proto.Index   // the last entry given to the applier; callers may get their results before applied says so

	holdsCalls bool // calls wait until this node leads, see [Core.isAboutToLead]

	// A leader may consent to a repair of this node at any moment, or has done so. The node reports a penalty
	// meanwhile, so that no leader withdraws the consent.
	asksForRepair bool

	consentWithheldUntil time.Duration // this leader was too unhealthy to consent to a repair; until then it hands over if it can
	damage               error         // what the last pass over the files has found, if it is to be repaired

	unfinished      []batchSize // this leader's batches that are not yet both applied and on its own disk, in order
	unfinishedBytes int         // their sizes added up

	rejected     map[proto.NodeID]string        // peers that this node refuses, each with the reason
	loggedAt     map[proto.NodeID]time.Duration // when the log last mentioned that
	peerTimeouts map[proto.NodeID]timeouts      // as each peer last stated them, if they differ from this node's
	refused      uint64                         // how many requests were refused
	missedUntil  time.Duration                  // a request for an earlier disk of this node has come; until then its cluster counts as existing
	work         Work
	spareSave    *proto.SaveBatch // for the next work; nil if none was given back
	spareTask    *ApplyTask       // likewise

	sleep           sleep
	backlog         backlog
	survey          clusterSurvey
	compaction      compaction
	rescue          rescue
	budget          budget
	admission       admission
	comparison      comparison
	addresses       addresses
	reconfiguration reconfiguration
	reconciler      reconciler
	reads           reads
	resolutions     []*Resolution // callers of Node.Resolve
	restore         *RestoreCall  // nil: no caller waits
	isTrying        bool          // the applier tries the state of a backup
	rebuild         rebuild
}

// DriverSettings are the parts of Config that the driver needs.
type DriverSettings struct {
	MaxApplyBytes     int
	MaxUnappliedBytes int
	LogCacheBytes     int
	SnapshotEntries   int // 0: only when a caller or a follower needs one
	SnapshotBytes     int
	TrailingEntries   int
	Peers             map[proto.NodeID]string
	TicketAddresses   map[proto.NodeID]string // the addresses in the ticket of a repair
	ReturnsAs         proto.MemberRole        // if not 0, the disk replaces a damaged one, so the state machine may be ahead of the log
	StateFromDisk     uint64                  // that damaged disk, if the state machine has kept the state that it had with it
	AsksToVote        bool                    // the node asks to become a voter
	StatesAddress     bool                    // its own address is one that others can use
	RemoveDeadAfter   time.Duration

	Checksums        ChecksumSource
	CompareInterval  time.Duration
	Version          string
	StopOnDivergence bool
}

// batchSize is the size of a batch in the log; see [CommandBatch.Size].
type batchSize struct {
	last  proto.Index
	bytes int
}

// CommandBatch is a run of commands for a leader to append. Its body goes into the log as it is, and
// from there into every frame.
type CommandBatch struct {
	Body      []byte
	Proposals []Proposal
	Term      proto.Term    // the only one in which they may be appended; 0: any
	Appended  proto.EntryID // the first entry, once the log has it
}

// ProposalBytes is what a command counts in addition to its entry, for its place in the queue and
// its waiting caller. Otherwise small commands would take far more memory than the bounds say.
const ProposalBytes = 64

// Size returns what the batch counts against the bounds on memory.
func (b *CommandBatch) Size() int { return len(b.Body) + ProposalBytes*len(b.Proposals) }

// Proposal is one command in a batch.
type Proposal struct {
	End    int    // of its entry in the batch's body
	Caller Caller // nil if it has cancelled while the batch was in the inbox
}

// Caller waits for the outcome of a command. The driver only passes it on.
type Caller interface {
	Complete(proto.Result, error)
}

// ApplyTask asks the applier to apply a run of committed entries, to restore a snapshot, to
// capture the state, or to try that of a backup.
type ApplyTask struct {
	Restore proto.EntryID // if not zero
	Capture *CaptureTask  // if not nil
	Trial   *RestoreCall  // if not nil

	Replaces proto.Index // with Restore: the highest index that the state before it may have stored

	First, Last proto.Index
	Entries     proto.Entries    // all of them; empty: the applier reads them
	Terms       proto.TermStarts // of the log
	Waiting     []WaitingRun     // the callers that wait for the entries, in order
}

// WaitingRun holds callers that wait for consecutive entries of one term. The log holds these
// entries, and the callers are answered by index.
type WaitingRun struct {
	First     proto.Index
	Term      proto.Term
	Proposals []Proposal
}

func (w WaitingRun) last() proto.Index { return w.First + proto.Index(len(w.Proposals)) - 1 }

// Work is what one call of Advance asks the goroutines to do.
type Work struct {
	ImmediateEffects
	Peers             map[proto.NodeID]string // the addresses of other nodes; nil: unchanged
	Save              *proto.SaveBatch
	Apply             *ApplyTask
	Snapshot          *proto.SnapshotJob
	Rebuild           *RebuildJob
	Piece             *RestoreCall // whose next piece is to be read
	Room              RoomWork
	DamagedReads      []Event // for followers; this leader is to hand over because of them, see [ReadDamaged]
	Requests          []Request
	Notices           []proto.RoutedNotice
	Replies           []reply
	Failed            []FailedRun
	Outcomes          []waitOutcome
	SlowReadNotifiers []func() // notify readers that their reads are slow
	SlowReads         bool     // notify the readers that gather in the inbox too, because no timer runs for them

	Readers      int           // how many were confirmed, for Metrics
	ReadersSince time.Duration // when they began to wait
}

// Done receives the result of a wait, an index or an error. Every event that a caller waits for
// embeds it.
type Done func(proto.Index, error)

// Waiter returns d. It makes each event that embeds a Done an [AwaitedEvent].
func (d Done) Waiter() Done { return d }

// waitOutcome is the result of a wait that has ended.
type waitOutcome struct {
	Done
	Index proto.Index
	Err   error
}

// endWait ends a wait with an index or an error.
func (d *Driver) endWait(done Done, index proto.Index, err error) {
	d.work.Outcomes = append(d.work.Outcomes, waitOutcome{done, index, err})
}

// FailedRun holds callers whose waits end with an error.
type FailedRun struct {
	WaitingRun
	Err error // returned as it is, or as the cause of an unknown outcome if First is set
}

// SendReplies passes replies to their peers.
func SendReplies(replies []reply) {
	for _, r := range replies {
		r.send()
	}
}

// FailAll ends waits with errors.
func FailAll(runs []FailedRun, end func(Caller, error)) {
	for _, run := range runs {
		for i, p := range run.Proposals {
			err := run.Err
			if run.First > 0 {
				err = &proto.OutcomeUnknownError{Index: run.First + proto.Index(i), Term: run.Term, Cause: run.Err}
			}
			end(p.Caller, err)
		}
	}
}

// The events of the driver, in addition to those of the core.
type (
	// EntriesApplied reports that the state machine has applied the entries of the current task up to Index.
	EntriesApplied struct {
		Index proto.Index
		Bytes int  // of applied entries that no earlier event has counted
		Done  bool // the whole task is applied
	}
	// SnapshotRestored reports that the state machine has restored a snapshot.
	SnapshotRestored struct {
		ID      proto.EntryID
		Size    uint64
		SyncErr error // why a DurableStateMachine has not made it durable
	}
	// PartialRemoved reports that the store has carried out ImmediateEffects.DiscardPartialUpTo.
	PartialRemoved struct{}
	// ScrubDone reports the end of a pass over the files.
	ScrubDone struct{ Damage error }
	// RepairAsked sets Driver.asksForRepair.
	RepairAsked struct{ IsUnderWay bool }
	// ConsentWithheld reports that a member has asked for a repair while this leader withholds its state.
	ConsentWithheld struct{}
	// NodeFailed reports an error of a goroutine that stops the node.
	NodeFailed struct{ Err error }
)

// NewDriver returns a driver for a core.
func NewDriver(c *Core, settings DriverSettings) *Driver {
	d := &Driver{
		core: c, settings: settings, verify: CheckInvariants, loggedAt: map[proto.NodeID]time.Duration{},
		compaction: compaction{fresh: true}, addresses: newAddresses(settings.Peers, settings.StatesAddress),
		comparison: comparison{source: settings.Checksums}, peerTimeouts: map[proto.NodeID]timeouts{},
		admission: admission{granted: math.MaxInt64},
	}
	c.version = digestOf(settings.Version)
	d.holdsCalls = c.isAboutToLead(0) || d.isAboutToFound(0)
	return d
}

// Advance handles the events in order, then the time that has passed, then the batches of
// proposals, and returns the resulting work. The loop dequeues as many batches as ProposalRoom
// allows.
func (d *Driver) Advance(now time.Duration, events []Event, batches []*CommandBatch) Work {
	d.catchUpWithPulses(now)
	for _, event := range events {
		d.handle(now, event)
	}
	d.advanceReadiness(now)
	d.resumeTransfer(now) // before the core hands over by priority
	d.step(now, tick{})
	d.holdsCalls = d.holdsCalls && (d.core.isAboutToLead(now) || d.isAboutToFound(now))
	for _, b := range batches {
		d.propose(now, b)
	}
	d.advanceAdmission(now)
	d.advanceRescue(now)
	d.advanceRoom(now)
	d.advanceMembership(now)
	d.advanceRestore(now)
	d.awaitSnapshot()
	d.advanceReads(now)
	d.askForCommit(now)
	d.advanceSurvey(now)
	d.advanceComparison(now)
	d.finishResolutions(now)
	d.advanceSleep(now)
	d.core.recordName()
	effects := d.core.finish(now)
	d.releasePlace(now)
	d.collect(effects)
	if batch, ok := d.core.nextWrite(now); ok {
		d.work.Save = placed(&d.spareSave, batch)
	}
	d.release()
	d.work.Peers = d.UpdateAddresses()
	if !d.applying {
		d.applyingSince = now
	}
	d.schedule(now)
	d.setSleepAlarm(now)
	d.evictNeedless()
	d.core.log.Evict(d.cacheBytes(), d.applied)
	d.work.SlowReads = d.reads.notifyAt == 0 && !d.WantsReads()
	out := d.work
	d.work = Work{}
	return out
}

// Deadline returns when the driver must be advanced at the latest.
func (d *Driver) Deadline() time.Duration {
	next := d.sleep.alarm
	if d.isUnused() {
		next = Never
	} else if !d.sleep.isAsleep {
		next = d.core.deadline()
	}
	for _, at := range [...]time.Duration{d.reads.notifyAt, d.compaction.reopenAt, d.roomDeadline(), d.diskQueryDeadline()} {
		if at > 0 {
			next = min(next, at)
		}
	}
	return next
}

// Reuse takes back the work that Advance returned, once it is carried out. Later work reuses its memory.
func (d *Driver) Reuse(w *Work) {
	d.work.Requests, d.work.Replies, d.work.Outcomes = cleared(w.Requests), cleared(w.Replies), cleared(w.Outcomes)
	if w.Save != nil {
		*w.Save, d.spareSave = proto.SaveBatch{}, w.Save
	}
	if w.Apply != nil {
		*w.Apply, d.spareTask = ApplyTask{}, w.Apply
	}
}

// Reclaim takes back the work of a step that has failed, once its replies are sent. Stop ends the waits in it.
func (d *Driver) Reclaim(w Work) {
	d.work = w
	d.work.Replies = nil
}

// step passes one event to the core and ends the waits that fail because of it. If verify is set,
// it checks the invariants.
func (d *Driver) step(now time.Duration, event Event) {
	wasLeader, committed := d.core.role == proto.Leader, d.core.commitIndex
	var before stateSummary
	if d.verify {
		before = d.core.summary()
	}
	d.core.step(now, event)
	if d.verify {
		d.core.checkInvariants()
		checkStep(before, d.core)
	}
	if wasLeader && d.core.role != proto.Leader {
		// Entries that this leader had not committed may or may not survive. The present commit
		// index does not tell, because the step that ended the leadership may have committed a
		// successor's entries at these indexes.
		d.failFrom(committed+1, errLeadershipLost)
		d.unfinished, d.unfinishedBytes = nil, 0
		d.endLeadership(d.notLeader())
	}
	d.endReplacedWaits(d.core.log.Compacted().Index)
	if d.verify {
		d.checkWaiting()
	}
}

// checkWaiting panics if a caller waits for an entry that the log does not hold.
func (d *Driver) checkWaiting() {
	for _, w := range d.waiting {
		if !d.core.log.Matches(w.First, w.Term) || !d.core.log.Matches(w.last(), w.Term) {
			panic(fmt.Sprintf("raft: invariant broken on %s: callers wait for entries %d to %d of term %d, which are not in its log",
				d.core.settings.ID, w.First, w.last(), w.Term))
		}
	}
}

// handle handles one event. Events for the core are checked first and then passed on.
func (d *Driver) handle(now time.Duration, event Event) {
	switch e := event.(type) {
	case *RequestReceived:
		d.receiveRequest(now, e)
	case *ResponseReceived:
		d.receiveResult(now, e)
	case AppendLost:
		d.noteRefusal(now, e.To, e.Err)
		d.step(now, event)
	case SaveDone:
		d.handleSaveDone(now)
	case *EntriesApplied:
		d.applied = e.Index
		d.applying, d.compaction.fresh = !e.Done, false
		d.advanceMark(e.Bytes)
		d.finishBatches()
	case SnapshotRestored:
		d.handleRestored(e)
		d.finishBatches()
	case EntriesCompacted:
		d.handleEntriesCompacted(e)
	case RestoreFailed:
		d.handleRestoreFailed(now, e.Err)
	case StateCaptured:
		d.handleCaptured(now, e)
	case ChecksumComputed:
		d.applying = false
		d.handleChecksumComputed(now, e)
	case StateSynced:
		d.handleSynced(now, e)
	case SnapshotWritten:
		d.handleSnapshotWritten(now, e)
	case SnapshotRequested:
		d.handleSnapshotRequested(e)
	case BackupRequested:
		d.compaction.backups = append(d.compaction.backups, e.Target)
	case ChangeRequested:
		d.handleChangeRequested(now, e)
	case ChangeCancelled:
		d.handleChangeCancelled(e)
	case DiskRequested:
		d.handleDiskRequested(now, e)
	case ObservationRequested:
		d.handleObservationRequested(now, e)
	case *IntentAwaited:
		d.handleIntentAwaited(now, e)
	case IntentWaitCancelled:
		d.handleIntentWaitCancelled(e)
	case RoomMeasured:
		d.handleRoomMeasured(now, proto.DiskRoom(e))
	case RoomChanged:
		d.noteFilesChanged()
	case NoticeReceived:
		d.handleNotice(now, proto.RoutedNotice(e))
	case PeerReturned:
		d.handlePeerReturned(now, e)
	case OlderDropped:
		d.handleOlderDropped(now, e)
	case SaveRefused:
		d.handleSaveRefused(e.Batch)
	case PartialRemoved:
	case ScrubDone:
		d.handleScrubDone(e)
	case ReadDamaged:
		d.handleReadDamaged(now, e)
	case JoinAsked:
		d.handleJoinAsked(e)
	case AddressInUse:
		d.addresses.recordInUse(e)
	case FoundersNamed:
		d.addresses.recordFounders(e.Members)
	case RepairAsked:
		d.asksForRepair = e.IsUnderWay
	case ConsentWithheld:
		d.consentWithheldUntil = now + 2*d.core.settings.ElectionTimeout
	case TransferRequested:
		d.handleTransferRequested(now, e)
	case LeaveRequested:
		d.handleLeaveRequested(now, e)
	case *ReadWait:
		d.handleRead(now, e)
	case ReadCancelled:
		d.handleReadCancelled(e)
	case ResolveRequested:
		d.handleResolveRequested(e)
	case ResolveCancelled:
		d.handleResolveCancelled(e)
	case *RestoreCall:
		d.handleRestoreCall(e)
	case RestoreCancelled:
		d.failRestore(e.Call, e.Cause)
	case TrialEnded:
		d.handleTrialEnded(e)
	case PieceRead:
		d.handlePieceRead(e)
	case NodeFailed:
		_ = d.core.fail(e.Err)
	default:
		d.step(now, event)
	}
}

// finishBatches removes the batches that are both applied and on the leader's own disk. The
// followers may be faster than that disk.
func (d *Driver) finishBatches() {
	for len(d.unfinished) > 0 && d.unfinished[0].last <= min(d.applied, d.core.log.Durable()) {
		d.unfinishedBytes -= d.unfinished[0].bytes
		d.unfinished = d.unfinished[1:]
	}
}

// ProposalRoom returns how many bytes of proposals the loop may dequeue. A node that cannot append
// them gets all of them, to refuse them.
func (d *Driver) ProposalRoom() int {
	switch c := d.core; {
	case d.holdsCalls:
		return 0
	case c.role != proto.Leader:
		return math.MaxInt
	case c.handover != nil || c.departure > 0:
		return 0 // they wait until another node leads, or this one continues
	case c.configuration.Restore.IsUnderWay():
		return 0
	}
	return d.settings.MaxUnappliedBytes - d.unfinishedBytes
}

// propose appends a batch of commands to the log, or refuses it.
func (d *Driver) propose(now time.Duration, b *CommandBatch) {
	if len(b.Proposals) == 0 {
		return
	}
	c := d.core
	if b.Term != 0 && (b.Term != c.currentTerm || c.role != proto.Leader) { // the error names no leader to forward to
		err := fmt.Errorf("%w: the command is bound to term %d, which node %s does not lead any more", proto.ErrNotLeader, b.Term, c.settings.ID)
		d.work.Failed = append(d.work.Failed, FailedRun{WaitingRun{Proposals: b.Proposals}, err})
		return
	}
	if c.role != proto.Leader {
		c.noteCallerWithoutLeader(now)
		err := &proto.NotLeaderError{Leader: c.leader, Address: d.leaderAddress()}
		d.work.Failed = append(d.work.Failed, FailedRun{WaitingRun{Proposals: b.Proposals}, err})
		return
	}
	if c.configuration.Restore.IsUnderWay() { // the batch was dequeued before this node led
		d.work.Failed = append(d.work.Failed, FailedRun{WaitingRun{Proposals: b.Proposals}, &proto.NotLeaderError{}})
		return
	}
	if !d.admit(now, b) {
		return
	}
	first := c.log.Last() + 1
	d.step(now, commandsProposed{len(b.Proposals), b.Body})
	b.Appended = proto.EntryID{Index: first, Term: c.currentTerm}
	d.waiting = enqueue(d.waiting, WaitingRun{first, c.currentTerm, b.Proposals})
	d.unfinished = enqueue(d.unfinished, batchSize{c.log.Last(), b.Size()})
	d.unfinishedBytes += b.Size()
}

// leaderAddress returns where the leader listens, as the leader has said or else as the
// configuration says.
func (d *Driver) leaderAddress() string {
	if d.core.leaderAddress != "" {
		return d.core.leaderAddress
	}
	m, _ := d.core.configuration.Member(d.core.leader)
	return m.Address
}

var errLeadershipLost = errors.New("leadership was lost")

// failFrom ends the waits for entries from index on, because of cause.
func (d *Driver) failFrom(index proto.Index, cause error) {
	for i, w := range d.waiting {
		if w.last() < index {
			continue
		}
		keep := 0
		if w.First < index {
			keep = int(index - w.First)
		}
		d.work.Failed = append(d.work.Failed, FailedRun{WaitingRun{w.First + proto.Index(keep), w.Term, w.Proposals[keep:]}, cause})
		d.waiting[i].Proposals = w.Proposals[:keep]
	}
	d.waiting = slices.DeleteFunc(d.waiting, func(w WaitingRun) bool { return len(w.Proposals) == 0 })
}

// collect takes over the effects of the core.
func (d *Driver) collect(e effects) {
	d.requests = append(d.requests, e.requests...)
	for _, r := range e.replies {
		if beat, ok := r.response.(*proto.HeartbeatResponse); ok {
			beat.Handicap = uint8(d.core.penalty) // only here does it reflect the heartbeat itself
			beat.DiskFull, beat.Room = d.core.room.isFull, d.core.room.stated()
		}
		if _, ok := r.response.(*proto.AppendResponse); ok {
			d.appendReplies = append(d.appendReplies, r)
		} else {
			d.replies = append(d.replies, r)
		}
	}
	d.core.out.requests, d.core.out.replies = cleared(e.requests), cleared(e.replies)
	d.boundHeldReplies(&d.replies, maxHeldReplies)
	d.boundHeldReplies(&d.appendReplies, proto.MaxWindow)
	d.work.ImmediateEffects = e.ImmediateEffects
	d.compaction.isAwaited = e.wantSnapshot
}

// maxHeldReplies bounds the replies that wait for the disk. Peers give up and ask again long before a
// hung disk answers, so the replies would pile up. Replies to AppendEntries have the bound
// MaxWindow, because a leader may have a whole window under way.
const maxHeldReplies = 1024

// boundHeldReplies answers the oldest replies with an error if there are more than most.
func (d *Driver) boundHeldReplies(replies *[]reply, most int) {
	for n := len(*replies) - most; n > 0; n-- {
		err := fmt.Errorf("raft: node %s: too many answers wait for its disk", d.core.settings.ID)
		d.work.Replies = append(d.work.Replies, reply{respond: (*replies)[0].respond, err: err})
		*replies = (*replies)[1:]
	}
}

// release moves the held messages whose [promise] is durable into the work, which sends them. Every message of the
// core leaves through here, or as a [ReadyAck].
//
//   - A request is dropped if the term or this node's role has changed since it was made. For example, a
//     candidate's request may describe entries that a leader has replaced since.
//   - A reply of an earlier term is replaced by one that only states the new term, because the peer waits for an
//     answer.
//   - Replies to AppendEntries keep their order. Any other message may overtake those that still wait.
func (d *Driver) release() {
	c := d.core
	d.requests = slices.DeleteFunc(d.requests, func(r Request) bool {
		stale := r.Term != c.currentTerm || r.role != c.role
		ready := !stale && c.isDurable(r.promise)
		if ready {
			d.work.Requests = append(d.work.Requests, r)
		}
		return stale || ready
	})
	d.replies = slices.DeleteFunc(d.replies, func(r reply) bool {
		return d.releaseReply(r)
	})
	sent := 0
	for sent < len(d.appendReplies) && d.releaseReply(d.appendReplies[sent]) {
		sent++
	}
	d.appendReplies = slices.Delete(d.appendReplies, 0, sent)
}

// releaseReply hands out a reply if it may leave. An error is valid in any term.
func (d *Driver) releaseReply(r reply) bool {
	c := d.core
	if r.term != c.currentTerm && r.err == nil {
		r.response, r.promise = c.staleResponse(r.response), c.promised(0)
	}
	if !c.isDurable(r.promise) {
		return false
	}
	d.work.Replies = append(d.work.Replies, r)
	return true
}

// schedule gives the applier its next task, one at a time.
func (d *Driver) schedule(now time.Duration) {
	if now >= d.compaction.reopenAt {
		d.compaction.reopenAt = 0
	}
	switch {
	case d.applying || d.compaction.reopenAt > 0:
	case d.triesBackup():
		d.scheduleTrial(now)
	case d.core.isInstalling() && d.core.hasRestoredSnapshot(): // the index in that state does not fit the old log
	case d.needsRestore():
		d.compaction.fresh, d.compaction.restoring = false, d.core.snapshot.Index
		d.applying, d.work.Apply = true, &ApplyTask{Restore: d.core.snapshot, Replaces: d.highestStoredIndex()}
	case d.compaction.isPartial:
	case d.scheduleChecksum(now):
	case d.mayCapture() && d.needsCapture(now):
		if d.applied <= d.core.log.Durable() { // otherwise wait for the disk, which does not take long
			d.scheduleCapture(now)
		}
	default:
		d.scheduleApply()
	}
}

// scheduleApply gives the applier the next committed entries. These are either entries in memory, up to
// MaxApplyBytes, or all entries before those in memory, which the applier reads piece by piece. The callers that
// wait for the entries move to the task, because the outcome of a committed entry is final.
func (d *Driver) scheduleApply() {
	c := d.core
	until := c.commitIndex
	if d.core.settings.DurableMachine { // after a crash the state must not be ahead of the log
		until = min(until, c.log.Durable())
	}
	if d.applied < c.marked {
		until = min(until, c.marked)
	}
	if d.applied >= until || c.mayForgetCluster() {
		return
	}
	task := placed(&d.spareTask, ApplyTask{First: d.applied + 1, Terms: c.log.Terms()})
	if !c.log.IsCached(task.First) {
		task.Last = min(until, c.log.CachedFrom()-1)
	} else {
		task.Entries = proto.EntriesUpTo(c.log.From(task.First, d.settings.MaxApplyBytes), until)
		task.Last = proto.LastIndex(task.Entries)
	}
	task.Waiting = ClaimWaiting(&d.waiting, task.Last)
	d.applying, d.work.Apply, d.handedOut = true, task, task.Last
}

// ClaimWaiting removes the waits for entries up to an index from waiting, and returns them. The two slices may
// share an array, but no element.
func ClaimWaiting(waiting *[]WaitingRun, index proto.Index) []WaitingRun {
	all, whole := *waiting, 0
	for whole < len(all) && all[whole].last() <= index {
		whole++
	}
	claimed := all[:whole:whole]
	if *waiting = all[whole:]; whole < len(all) && all[whole].First <= index {
		w := &all[whole]
		n := int(index-w.First) + 1
		claimed = append(claimed, WaitingRun{w.First, w.Term, w.Proposals[:n:n]})
		w.First, w.Proposals = index+1, w.Proposals[n:]
	}
	return claimed
}

// Stop ends all waits, and returns the work that notifies the callers. Other nodes may still apply
// commands that are in the log.
func (d *Driver) Stop(cause error) Work {
	err := proto.StoppedError(d.core.settings.ID, cause)
	for _, r := range slices.Concat(d.replies, d.appendReplies) {
		d.work.Replies = append(d.work.Replies, reply{respond: r.respond, err: err})
	}
	for _, e := range d.core.failover.held {
		d.work.Replies = append(d.work.Replies, reply{respond: e.Respond, err: err})
	}
	for _, chunk := range d.work.Chunks {
		d.work.Replies = append(d.work.Replies, reply{respond: chunk.Respond, err: err})
	}
	d.failFrom(0, proto.OrStopped(cause))
	if d.work.Apply != nil {
		d.Abandon(d.work.Apply.Waiting, cause)
	}
	d.endSnapshotWaits(err)
	d.endBackups(err)
	d.endMembershipWaits(err)
	d.endReads(err)
	d.endResolutions(err)
	d.endSleep(err)
	d.failRestore(d.restore, err)
	return d.work
}

// Abandon fails the callers of a task that the applier does not finish.
func (d *Driver) Abandon(waiting []WaitingRun, cause error) {
	for _, w := range waiting {
		d.work.Failed = append(d.work.Failed, FailedRun{w, proto.OrStopped(cause)})
	}
}
