package raft

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/raft/raft/internal/invariants"
)

// driver is the deterministic layer between the core and the goroutines of a node. It checks
// incoming messages, holds back outgoing ones until what they promise is durable, and tracks the
// callers that wait. It hands out at most one write and one task for the applier at a time. Like
// the core it is stepped, by [driver.advance]. It has no goroutine and no channel.
type driver struct {
	core     *core
	verify   bool // check invariants after every step
	settings driverSettings

	// Held back until what they promise is durable, each list in order.
	appendReplies []reply
	replies       []reply
	requests      []request

	waiting   []waitingRun // callers whose proposals are in this leader's log, by index
	applied   Index        // after a repair it is ahead of the log for a while
	kept      Index        // a DurableStateMachine has this from before a repair, and the sessions have to catch up with it
	applying  bool         // the applier has a task
	handedOut Index        // the last entry that it was given; callers may get their results before applied says so

	holdsCalls bool // until this node leads, see [core.isAboutToLead]

	// A leader may excuse this node at any moment, or has done so. The node reports a handicap meanwhile, so
	// that no leader takes the excuse back.
	asksForRepair bool

	owesConsentUntil time.Duration // so long it is unready as a leader, and lets a sound voter take over
	damage           error         // what the last pass over the files has found, if it is to be repaired

	unfinished      []sized // this leader's batches that are not yet both applied and on its own disk, in order
	unfinishedBytes int     // their sizes added up

	rejected    map[NodeID]string        // peers that this node refuses, each with the reason
	loggedAt    map[NodeID]time.Duration // when the log last mentioned that
	refused     uint64                   // how many requests were refused
	missedUntil time.Duration            // a cluster has called this node by another disk, and counts as alive until then
	work        work

	backlog         backlog
	survey          survey
	compaction      compaction
	comparison      comparison
	addresses       addresses
	reconfiguration reconfiguration
	reconciler      reconciler
	reads           reads
	resolutions     []*resolution // callers of Node.Resolve
}

type driverSettings struct {
	maxApplyBytes     int
	maxUnappliedBytes int
	logCacheBytes     int
	snapshotEntries   int // 0: only when a caller or a follower needs one
	snapshotBytes     int
	trailingEntries   int
	peers             map[NodeID]string
	ticketed          map[NodeID]string // the addresses in the ticket of a repair
	returnsAs         MemberRole        // if not 0, the disk replaces a damaged one, so the state machine may be ahead of the log
	outlived          uint64            // that damaged disk, if the state machine has kept the state that it had with it
	asksToVote        bool              // the node asks to become a voter
	statesAddress     bool              // its own address is one that others can use
	removeDeadAfter   time.Duration

	checksums        checksumSource
	compareInterval  time.Duration
	version          string
	stopOnDivergence bool
}

// sized is the size of a batch in the log; see [commandBatch.size].
type sized struct {
	last  Index
	bytes int
}

// commandBatch is a run of commands for a leader to append. Its body goes into the log as it is, and
// from there into every frame.
type commandBatch struct {
	body      []byte
	proposals []proposal
	appended  EntryID // the first entry, once the log has it
}

// proposalBytes is what a command counts in addition to its entry, for its place in the queue and
// its waiting caller. Otherwise small commands would take far more memory than the bounds say.
const proposalBytes = 64

// size returns what the batch counts against the bounds on memory.
func (b *commandBatch) size() int { return len(b.body) + proposalBytes*len(b.proposals) }

// proposal is one command in a batch.
type proposal struct {
	end    int    // of its entry in the batch's body
	caller caller // nil if it has cancelled while the batch was in the inbox
}

// caller waits for the outcome of a command. The driver only passes it on.
type caller interface {
	complete(Result, error)
}

// applyTask asks the applier to apply a run of committed entries, to restore a snapshot, or to
// capture the state.
type applyTask struct {
	restore EntryID      // if not zero
	capture *captureTask // if not nil

	first, last Index
	entries     Entries      // all of them; empty: the applier reads them
	terms       termStarts   // of the log
	waiting     []waitingRun // the callers that wait for the entries, in order
}

// waitingRun holds callers that wait for consecutive entries of one term. The log holds these
// entries, and the callers are answered by index.
type waitingRun struct {
	first     Index
	term      Term
	proposals []proposal
}

func (w waitingRun) last() Index { return w.first + Index(len(w.proposals)) - 1 }

// work is what one call of advance asks the goroutines to do.
type work struct {
	errands
	peers     map[NodeID]string // the addresses of other nodes; nil: unchanged
	save      *SaveBatch
	apply     *applyTask
	snapshot  *snapshotJob
	requests  []request
	replies   []reply
	failed    []failedRun
	outcomes  []waitOutcome
	notices   []func() // notify readers that their reads are slow
	slowReads bool     // notify the readers that gather in the inbox too, because no timer runs for them

	readers      int           // how many were confirmed, for Metrics
	readersSince time.Duration // when they began to wait
}

// done receives the result of a wait, an index or an error. Every event that a caller waits for
// embeds it.
type done func(Index, error)

func (d done) waiter() done { return d }

// waitOutcome is the result of a wait that has ended.
type waitOutcome struct {
	done
	index Index
	err   error
}

// endWait ends a wait with an index or an error.
func (d *driver) endWait(done done, index Index, err error) {
	d.work.outcomes = append(d.work.outcomes, waitOutcome{done, index, err})
}

// failedRun holds callers whose waits end with an error.
type failedRun struct {
	waitingRun
	err error // returned as it is, or as the cause of an unknown outcome if first is set
}

// The events of the driver, in addition to those of the core.
type (
	// appliedUpTo: the state machine has applied entries of the current task, up to index.
	appliedUpTo struct {
		index Index
		bytes int  // of applied entries that no earlier event has counted
		done  bool // the whole task is applied
	}
	// restored: the state machine has restored a snapshot.
	restored struct {
		id   EntryID
		size uint64
	}
	// partialRemoved: the store has dealt with errands.needless.
	partialRemoved struct{}
	// scrubbed: a pass over the files has ended.
	scrubbed struct{ damage error }
	// repairAsked sets driver.asksForRepair.
	repairAsked struct{ isUnderWay bool }
	// consentWithheld: a member has asked for a repair, and this leader withholds its state.
	consentWithheld struct{}
	// failed: a goroutine met an error that stops the node.
	failed struct{ err error }
)

func newDriver(c *core, settings driverSettings) *driver {
	return &driver{
		core: c, settings: settings, verify: invariants.Checked, rejected: map[NodeID]string{}, loggedAt: map[NodeID]time.Duration{},
		compaction: compaction{fresh: true}, addresses: newAddresses(settings.peers, settings.statesAddress), comparison: comparison{source: settings.checksums},
		holdsCalls: c.isAboutToLead(0),
	}
}

// advance handles the events in order, then the time that has passed, then the batches of
// proposals, and returns the resulting work. The loop dequeues as many batches as proposalRoom
// allows.
func (d *driver) advance(now time.Duration, events []driverEvent, batches []*commandBatch) work {
	for _, event := range events {
		d.admit(now, event)
	}
	d.advanceReadiness(now)
	d.resumeTransfer(now) // before the core hands over by priority
	d.step(now, tick{})
	d.holdsCalls = d.holdsCalls && d.core.isAboutToLead(now)
	for _, b := range batches {
		d.propose(now, b)
	}
	d.advanceMembership(now)
	d.advanceReads(now)
	d.askForCommit(now)
	d.advanceSurvey(now)
	d.advanceComparison(now)
	d.finishResolutions(now)
	d.core.recordName()
	effects := d.core.finish(now)
	d.collect(effects)
	if batch, ok := d.core.nextWrite(now); ok {
		save := batch // a copy, so that batch is on the heap only if there is something to write
		d.work.save = &save
	}
	d.release()
	d.work.peers = d.updateAddresses()
	d.schedule(now)
	d.core.log.evict(d.settings.logCacheBytes, d.applied)
	d.work.slowReads = d.reads.notifyAt == 0 && !d.wantsReads()
	out := d.work
	d.work = work{}
	return out
}

// deadline returns when the driver must be advanced at the latest.
func (d *driver) deadline() time.Duration {
	next := d.core.deadline()
	for _, at := range [...]time.Duration{d.reads.notifyAt, d.compaction.reopenAt} {
		if at > 0 {
			next = min(next, at)
		}
	}
	return next
}

// reuse takes back the work that advance returned, once it is carried out. The next work reuses its
// slice of replies.
func (d *driver) reuse(w work) { d.work.replies = emptied(w.replies) }

// takeBack takes back the work of a step that has failed, once its replies are sent. stop ends the
// waits in it.
func (d *driver) takeBack(w work) {
	d.work = w
	d.work.replies = nil
}

// emptied clears a slice of replies for reuse. It drops a slice that has grown beyond maxParked.
func emptied(replies []reply) []reply {
	if cap(replies) > maxParked {
		return nil
	}
	clear(replies)
	return replies[:0]
}

// step passes one event to the core and ends the waits that fail because of it. If verify is set,
// it checks the invariants.
func (d *driver) step(now time.Duration, event driverEvent) {
	wasLeader, committed := d.core.role == Leader, d.core.commitIndex
	var before milestone
	if d.verify {
		before = d.core.milestone()
	}
	d.core.step(now, event)
	if d.verify {
		d.core.checkInvariants()
		checkStep(before, d.core)
	}
	if wasLeader && d.core.role != Leader {
		// Entries that this leader had not committed may or may not survive. The present commit
		// index does not tell, because the step that ended the leadership may have committed a
		// successor's entries at these indexes.
		d.failFrom(committed+1, errLeadershipLost)
		d.unfinished, d.unfinishedBytes = nil, 0
		d.endLeadership(d.notLeader())
	}
	d.endOvertaken(d.core.log.compacted.Index)
	if d.verify {
		d.checkWaiting()
	}
}

// checkWaiting panics if a caller waits for an entry that the log does not hold.
func (d *driver) checkWaiting() {
	for _, w := range d.waiting {
		if !d.core.log.matches(w.first, w.term) || !d.core.log.matches(w.last(), w.term) {
			panic(fmt.Sprintf("raft: invariant broken on %s: callers wait for entries %d to %d of term %d, which are not in its log", d.core.settings.id, w.first, w.last(), w.term))
		}
	}
}

// admit handles one event. Events for the core are checked first and then passed on.
func (d *driver) admit(now time.Duration, event driverEvent) {
	switch e := event.(type) {
	case arrived:
		d.admitRequest(now, event)
	case answered:
		d.admitAnswer(now, event)
	case appendLost:
		d.noteRefusal(now, e.to, e.err)
		d.step(now, event)
	case written:
		d.step(now, event)
		d.finishBatches()
	case appliedUpTo:
		d.applied = e.index
		d.applying, d.compaction.fresh = !e.done, false
		d.advanceMark(e.bytes)
		d.finishBatches()
	case restored:
		d.handleRestored(e)
		d.finishBatches()
	case outrun:
		d.handleOutrun(e)
	case restoreFailed:
		d.handleRestoreFailed(now, e.err)
	case captured:
		d.handleCaptured(now, e)
	case checksummed:
		d.applying = false
		d.handleChecksummed(now, e)
	case synced:
		d.handleSynced(now, e)
	case snapshotWritten:
		d.handleSnapshotWritten(now, e)
	case snapshotWanted:
		d.handleSnapshotWanted(e)
	case backupWanted:
		d.compaction.backups = append(d.compaction.backups, e.target)
	case changeWanted:
		d.handleChangeWanted(now, e)
	case changeCancelled:
		d.handleChangeCancelled(e)
	case diskWanted:
		d.handleDiskWanted(now, e)
	case observationWanted:
		d.handleObservationWanted(now, e)
	case *intentAwaited:
		d.handleIntentAwaited(now, e)
	case intentWaitCancelled:
		d.handleIntentWaitCancelled(e)
	case partialRemoved:
	case scrubbed:
		d.damage = e.damage
	case joinAsked:
		d.handleJoinAsked(e)
	case repairAsked:
		d.asksForRepair = e.isUnderWay
	case consentWithheld:
		d.owesConsentUntil = now + 2*d.core.settings.electionTimeout
	case transferWanted:
		d.handleTransferWanted(now, e)
	case leaveWanted:
		d.handleLeaveWanted(now, e)
	case *readWait:
		d.handleRead(now, e)
	case readCancelled:
		d.handleReadCancelled(e)
	case resolveWanted:
		d.handleResolveWanted(e)
	case resolveCancelled:
		d.handleResolveCancelled(e)
	case failed:
		_ = d.core.fail(e.err)
	default:
		d.step(now, event)
	}
}

// finishBatches removes the batches that are both applied and on the leader's own disk. The
// followers may be faster than that disk.
func (d *driver) finishBatches() {
	for len(d.unfinished) > 0 && d.unfinished[0].last <= min(d.applied, d.core.log.durable) {
		d.unfinishedBytes -= d.unfinished[0].bytes
		d.unfinished = d.unfinished[1:]
	}
}

// proposalRoom returns how many bytes of proposals the loop may dequeue. A node that cannot append
// them gets all of them, to refuse them.
func (d *driver) proposalRoom() int {
	switch c := d.core; {
	case d.holdsCalls:
		return 0
	case c.role != Leader:
		return math.MaxInt
	case c.handover != nil || c.departure > 0:
		return 0 // they wait until another node leads, or this one continues
	}
	return d.settings.maxUnappliedBytes - d.unfinishedBytes
}

// propose appends a batch of commands to the log, or refuses it.
func (d *driver) propose(now time.Duration, b *commandBatch) {
	if len(b.proposals) == 0 {
		return
	}
	c := d.core
	if c.role != Leader {
		err := &NotLeaderError{Leader: c.leader, Address: d.leaderAddress()}
		d.work.failed = append(d.work.failed, failedRun{waitingRun{proposals: b.proposals}, err})
		return
	}
	first := c.log.last() + 1
	d.step(now, proposed{len(b.proposals), b.body})
	b.appended = EntryID{first, c.currentTerm}
	d.waiting = append(d.waiting, waitingRun{first, c.currentTerm, b.proposals})
	d.unfinished = append(d.unfinished, sized{c.log.last(), b.size()})
	d.unfinishedBytes += b.size()
}

// leaderAddress returns where the leader listens, as the leader has said or else as the
// configuration says.
func (d *driver) leaderAddress() string {
	if d.core.leaderAddress != "" {
		return d.core.leaderAddress
	}
	m, _ := d.core.configuration.member(d.core.leader)
	return m.Address
}

var errLeadershipLost = errors.New("leadership was lost")

// failFrom ends the waits for entries from index on, because of cause.
func (d *driver) failFrom(index Index, cause error) {
	for i, w := range d.waiting {
		if w.last() < index {
			continue
		}
		keep := 0
		if w.first < index {
			keep = int(index - w.first)
		}
		d.work.failed = append(d.work.failed, failedRun{waitingRun{w.first + Index(keep), w.term, w.proposals[keep:]}, cause})
		d.waiting[i].proposals = w.proposals[:keep]
	}
	d.waiting = slices.DeleteFunc(d.waiting, func(w waitingRun) bool { return len(w.proposals) == 0 })
}

// collect takes over the effects of the core.
func (d *driver) collect(e effects) {
	d.requests = append(d.requests, e.requests...)
	for _, r := range e.replies {
		if beat, ok := r.response.(*HeartbeatResponse); ok {
			beat.Handicap = uint8(d.core.handicap) // only here does it reflect the heartbeat itself
		}
		if _, ok := r.response.(*AppendResponse); ok {
			d.appendReplies = append(d.appendReplies, r)
		} else {
			d.replies = append(d.replies, r)
		}
	}
	d.core.out.replies = emptied(e.replies)
	d.boundParked(&d.replies, maxParked)
	d.boundParked(&d.appendReplies, maxWindow)
	d.work.errands = e.errands
	d.compaction.wanted = d.compaction.wanted || e.wantSnapshot
}

// maxParked bounds the replies that wait for the disk. Peers give up and ask again long before a
// hung disk answers, so the replies would pile up. Replies to AppendEntries have the bound
// maxWindow, because a leader may have a whole window under way.
const maxParked = 1024

// boundParked answers the oldest replies with an error if there are more than most.
func (d *driver) boundParked(replies *[]reply, most int) {
	for n := len(*replies) - most; n > 0; n-- {
		err := fmt.Errorf("raft: node %s: too many answers wait for its disk", d.core.settings.id)
		d.work.replies = append(d.work.replies, reply{respond: (*replies)[0].respond, err: err})
		*replies = (*replies)[1:]
	}
}

// release hands out the messages that may leave; see [effects] for the rule. It drops requests of
// an earlier term, and of a role that has ended: a candidate's request may describe entries that a
// leader has replaced since. A reply of an earlier term becomes one that states the new term,
// because the peer waits for an answer. Replies to AppendEntries keep their order. Everything else
// may overtake messages that still wait.
func (d *driver) release() {
	c := d.core
	d.requests = slices.DeleteFunc(d.requests, func(r request) bool {
		stale := r.term != c.currentTerm || r.role != c.role
		ready := !stale && c.isDurable(r.promise)
		if ready {
			d.work.requests = append(d.work.requests, r)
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
func (d *driver) releaseReply(r reply) bool {
	c := d.core
	if r.term != c.currentTerm && r.err == nil {
		r.response, r.promise = c.outdated(r.response), c.promised(0)
	}
	if !c.isDurable(r.promise) {
		return false
	}
	d.work.replies = append(d.work.replies, r)
	return true
}

// schedule gives the applier its next task, one at a time.
func (d *driver) schedule(now time.Duration) {
	if now >= d.compaction.reopenAt {
		d.compaction.reopenAt = 0
	}
	switch {
	case d.applying || d.compaction.reopenAt > 0:
	case d.needsRestore():
		d.compaction.fresh, d.compaction.restoring = false, d.core.snapshot.Index
		d.applying, d.work.apply = true, &applyTask{restore: d.core.snapshot}
	case d.scheduleChecksum(now):
	case d.needsCapture(now):
		if d.applied <= d.core.log.durable { // otherwise wait for the disk, which does not take long
			d.scheduleCapture()
		}
	default:
		d.scheduleApply()
	}
}

// scheduleApply gives the applier the next committed entries. These are either entries in memory,
// up to maxApplyBytes, or all entries before those in memory, which the applier reads piece by
// piece. The callers that wait for the entries move to the task, because the outcome of a committed
// entry is settled.
func (d *driver) scheduleApply() {
	c := d.core
	until := c.commitIndex
	if d.core.settings.durableMachine { // after a crash the state must not be ahead of the log
		until = min(until, c.log.durable)
	}
	if d.applied < c.marked {
		until = min(until, c.marked)
	}
	if d.applied >= until || c.founded > c.durableChange {
		return
	}
	task := &applyTask{first: d.applied + 1, terms: c.log.terms}
	if from := c.log.cachedFrom(); task.first < from {
		task.last = min(until, from-1)
	} else {
		task.entries = entriesUpTo(c.log.from(task.first, d.settings.maxApplyBytes), until)
		task.last = lastIndex(task.entries)
	}
	task.waiting = claimWaiting(&d.waiting, task.last)
	d.applying, d.work.apply, d.handedOut = true, task, task.last
}

// claimWaiting removes the waits for entries up to an index from waiting, and returns them.
func claimWaiting(waiting *[]waitingRun, index Index) []waitingRun {
	var claimed []waitingRun
	for len(*waiting) > 0 && (*waiting)[0].first <= index {
		w := &(*waiting)[0]
		n := len(w.proposals)
		if index < w.last() {
			n = int(index-w.first) + 1
		}
		claimed = append(claimed, waitingRun{w.first, w.term, w.proposals[:n:n]})
		if n < len(w.proposals) {
			w.first, w.proposals = w.first+Index(n), w.proposals[n:]
			break
		}
		*waiting = (*waiting)[1:]
	}
	return claimed
}

// stop ends all waits, and returns the work that notifies the callers. Other nodes may still apply
// commands that are in the log.
func (d *driver) stop(cause error) work {
	err := stoppedBy(d.core.settings.id, cause)
	for _, r := range slices.Concat(d.replies, d.appendReplies) {
		d.work.replies = append(d.work.replies, reply{respond: r.respond, err: err})
	}
	for _, e := range d.core.failover.held {
		d.work.replies = append(d.work.replies, reply{respond: e.respond, err: err})
	}
	for _, chunk := range d.work.chunks {
		d.work.replies = append(d.work.replies, reply{respond: chunk.respond, err: err})
	}
	d.failFrom(0, orStopped(cause))
	if d.work.apply != nil {
		d.abandon(d.work.apply.waiting, cause)
	}
	d.endSnapshotWaits(err)
	d.endBackups(err)
	d.endMembershipWaits(err)
	d.endReads(err)
	d.endResolutions(err)
	return d.work
}

// abandon fails the callers of a task that the applier does not finish.
func (d *driver) abandon(waiting []waitingRun, cause error) {
	for _, w := range waiting {
		d.work.failed = append(d.work.failed, failedRun{w, orStopped(cause)})
	}
}
