package driver

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	"github.com/raft/raft/internal/driver/addresses"
	"github.com/raft/raft/internal/driver/feed"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/sleep"
	"github.com/raft/raft/internal/driver/space"
	"github.com/raft/raft/internal/driver/witness"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/reach"
)

// Driver is the deterministic layer between the core and the goroutines of a node. It decides what is
// preferable, and tracks the callers that wait. It hands out at most one write and one task for the applier at a time. Like
// the core it is stepped, by [Driver.Advance]. It has no goroutine and no channel.
type Driver struct {
	core     *core.Core
	verify   bool // check invariants after every step
	settings Settings

	advancedAt time.Duration // the time of the last batch of steps

	waiting       []WaitingRun  // callers whose proposals are in this leader's log, by index
	applied       proto.Index   // after a repair it is ahead of the log for a while
	kept          proto.Index   // a DurableStateMachine has applied up to here before a repair, and the sessions must catch up
	applying      bool          // the applier has a task
	applyingSince time.Duration // when it got that
	handedOut     proto.Index   // the last entry given to the applier; callers may get their results before applied says so

	holdsCalls bool // calls wait until this node leads, see [Driver.isAboutToServe]

	// A leader may consent to a repair of this node at any moment, or has done so. The node reports a penalty
	// meanwhile, so that no leader withdraws the consent.
	asksForRepair bool

	damage error // what the last pass over the files has found, if it is to be repaired

	unfinished      []batchSize // this leader's batches that are not yet both applied and on its own disk, in order
	unfinishedBytes int         // their sizes added up

	rejected     map[proto.NodeID]string        // peers that this node refuses, each with the reason
	loggedAt     map[proto.NodeID]time.Duration // when the log last mentioned that
	peerTimeouts map[proto.NodeID]timeouts      // as each peer last stated them, if they differ from this node's
	refused      uint64                         // how many requests were refused
	missedUntil  time.Duration                  // its cluster counts as existing until then: it has addressed an earlier incarnation
	work         Work
	spareSave    *proto.SaveBatch // for the next work; nil if none was given back
	spareTask    *ApplyTask       // likewise

	tenure                  // zero unless this node leads
	record   fitness.Record // of the members that have failed as leaders, this node among them
	followed proto.NodeID   // the last leader, unless it has handed over
	staging  staging
	attempts map[string]time.Duration // when it last gave up leadership, by the name of the reason

	isHosted     bool
	allowance    Allowance // zero without a host
	host         HostState // likewise
	slot         electionSlot
	hostFindings finding.Set
	order        order

	penalty   fitness.Penalty // of this node
	version   versionDigest   // of this node
	supported supportReport

	sleep     sleep.Group
	isAsleep  bool
	rollCalls []rollCall

	uncommittedSince time.Duration // see [Driver.awaitsFirstCommit]; 0: it does not

	backlog         fitness.Backlog
	saves, applies  fitness.Wait
	probes          probes
	toldOfLinks     linkReport    // as it was last sent
	inquireAt       time.Duration // see [Driver.advanceInquiry]; 0: there is no need
	reportedLeader  proto.NodeID  // the last one that a voter has named, see [Driver.askNewIncarnation]
	survey          clusterSurvey
	compaction      compaction
	durable         durableState
	stream          stream
	pin             pin
	rescue          rescue
	space           space.Account
	shortage        shortage
	admission       admission
	comparison      comparison
	addresses       addresses.Book
	reconfiguration reconfiguration
	reconciler      reconciler
	reads           reads
	resolutions     []*Resolution // callers of Node.Resolve
	restore         *RestoreCall  // nil: no caller waits
	isChecking      bool          // the applier checks a backup
	rebuild         rebuild
	witnessed       witness.Ledger // the log of a witness
	oneCopy         oneCopy
	feed            feeding
	retention       retention
}

// Settings are the parts of Config that the driver needs.
type Settings struct {
	MaxApplyBytes     int
	MaxUnappliedBytes int
	LogCacheBytes     int
	SnapshotEntries   int // 0: only when a caller or a follower needs one
	SnapshotBytes     int
	TrailingEntries   int
	WitnessBytes      int
	Peers             map[proto.NodeID]string
	TicketAddresses   map[proto.NodeID]string // the addresses in the ticket of a repair
	ReturnsAs         proto.MemberRole        // if not 0, it replaces a damaged disk, so the state machine may be ahead of the log
	StateFromDisk     uint64                  // the incarnation of that disk, if the state machine has kept its state from then
	HostHasListened   func() bool             // see [core.Conditions]; nil: no host listens for this node
	AsksToVote        bool                    // the node asks to become a voter
	StatesAddress     bool                    // its own address is one that others can use
	RemoveDeadAfter   time.Duration
	DiskStallLimit    time.Duration
	SnapshotRate      int  // bytes per second to one follower
	Balances          bool // leadership goes to the voter with the first rank
	SkipsProbes       bool // for tests that name each message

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
// capture the state, or to check that of a backup.
type ApplyTask struct {
	Restore proto.EntryID // if not zero
	Capture *CaptureTask  // if not nil
	Check   *RestoreCall  // if not nil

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

// Work is what one call of Advance asks the goroutines to do. replica/turn.go carries it out. New work that
// blocks should be a Job, so that no Env has to change.
type Work struct {
	core.ImmediateEffects
	core.Messages
	Peers             map[proto.NodeID]string // the addresses of other nodes; nil: unchanged
	Save              *proto.SaveBatch
	Apply             *ApplyTask
	Snapshot          *proto.SnapshotJob
	CancelsView       bool               // of the last Snapshot; SnapshotWritten still follows
	Stream            *proto.SnapshotJob // the view that SnapshotReads read from here on
	SpoolBytes        int                // of that view; StreamSpooled must follow
	ClosesStream      bool               // StreamClosed must follow
	Useless           *UselessFiles      // to be removed
	Rebuild           *RebuildJob
	Piece             *RestoreCall // whose next piece is to be read
	Space             SpaceWork
	DamagedReads      []DamagedRead
	FeedReads         []FeedRead
	Examination       *ExaminationJob
	Notices           []proto.RoutedNotice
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
	Err  error  // returned as it is, or as the cause of an unknown outcome if First is set
	Body []byte // their entries, if they were refused only because another node leads
}

// SendReplies passes replies to their peers.
func SendReplies(replies []core.Reply) {
	for _, r := range replies {
		r.Send()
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

// New returns a driver for a core.
func New(c *core.Core, settings Settings) *Driver {
	d := &Driver{
		core: c, settings: settings, verify: core.CheckInvariants, loggedAt: map[proto.NodeID]time.Duration{},
		compaction: compaction{fresh: true}, addresses: addresses.New(settings.Peers, settings.StatesAddress),
		comparison: comparison{source: settings.Checksums}, peerTimeouts: map[proto.NodeID]timeouts{},
		admission: admission{granted: math.MaxInt64},
	}
	d.probes.Prober = reach.New(reach.Settings{HeartbeatInterval: c.HeartbeatInterval(), ElectionTimeout: c.ElectionTimeout()})
	d.feed.repeats = feed.Resume(c.Learned().Retention)
	d.version = digestOf(settings.Version)
	d.holdsCalls = d.isAboutToServe(0)
	return d
}

// isAboutToServe reports whether this node is about to lead. It holds calls until then, because no other node could take them.
func (d *Driver) isAboutToServe(now time.Duration) bool {
	return (d.core.IsAboutToLead(now) || d.isAboutToBootstrap(now)) && !d.diskHangs(now, d.core.ElectionTimeout())
}

// Advance handles the events in order, then the time that has passed, then the batches of
// proposals, and returns the resulting work. The loop dequeues as many batches as ProposalCapacity
// allows.
func (d *Driver) Advance(now time.Duration, events []core.Event, batches []*CommandBatch) Work {
	d.advancedAt = now
	d.catchUpWithPulses(now)
	for _, event := range events {
		d.handle(now, event)
	}
	d.advanceWitness(now)
	d.advanceReadiness(now)
	d.resumeTransfer(now)
	d.tick(now)
	d.considerHandover(now) // first, so that the commands are refused and not left in doubt
	d.holdsCalls = d.holdsCalls && d.isAboutToServe(now)
	for _, b := range batches {
		d.propose(now, b)
	}
	d.advanceService(now)
	d.advanceFloor(now)
	d.advanceAdmission(now)
	d.advanceFeed()
	d.advanceRetention(now)
	d.advanceRescue(now)
	d.advancePin()
	d.advanceSpace(now)
	d.advanceMembership(now)
	d.advanceOneCopy(now)
	d.advanceRestore(now)
	d.awaitSnapshot()
	d.advanceReads(now)
	d.advanceSurvey(now)
	d.advanceProbes(now)
	d.advanceInquiry(now)
	d.renewSupportReport()
	d.advanceComparison(now)
	d.finishResolutions(now)
	d.advanceSleep(now)
	d.work.Notices = d.sleep.TakeNotices()
	d.finish(now)
	d.work.Peers = d.UpdateAddresses()
	if !d.applying {
		d.applyingSince = now
	}
	d.removeUselessFiles(now)
	d.endDivergedWaits()
	d.schedule(now)
	d.evictNeedless()
	d.core.Evict(d.cacheBytes(), d.applied)
	d.work.SlowReads = d.reads.notifyAt == 0 && !d.WantsReads()
	out := d.work
	d.work = Work{}
	return out
}

// tick lets the core do what is due by time.
func (d *Driver) tick(now time.Duration) {
	if d.findings().Bars(finding.Votes) { // its host passes on no request meanwhile, and so only time could make it campaign
		return
	}
	d.slot.isWanted = false
	if now >= d.core.HeartbeatDue() {
		d.limitFollowers(now)
	}
	d.step(now, core.Tick{})
	if d.notice.dueAt > 0 && now >= d.notice.dueAt {
		d.releaseNotice()
	}
}

// finish ends a batch of steps, and takes over what the core wants written and sent.
func (d *Driver) finish(now time.Duration) {
	c := d.core
	for _, p := range d.followers {
		d.advanceTransfer(now, p)
	}
	d.advanceSpareBatch(now)
	d.limitFollowers(now)
	c.SetConditions(d.conditions(now))
	d.work.ImmediateEffects = c.Finish(now)
	if c.Role() == proto.Leader {
		d.scheduleNotice(now)
	}
	if d.work.Campaigns {
		d.takeSlot(now)
	}
	d.releaseSlot(now)
	d.closeUnusedStream()
	d.spoolStream(now)
	for _, p := range d.followers {
		d.followTransfer(now, p)
	}
	d.compaction.isAwaited = d.work.WantsSnapshot
	if batch, ok := c.NextWrite(now); ok {
		d.work.Save = placed(&d.spareSave, batch)
	}
	c.Release(&d.work.Messages)
	d.writeReports(now, &d.work.Messages)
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

// step passes one event to the core.
func (d *Driver) step(now time.Duration, event core.Event) {
	before := d.beginStep(now)
	d.core.Step(now, event)
	d.endStep(now, &before)
}

// beforeStep is what endStep needs to know of the state before a step.
type beforeStep struct {
	wasLeader bool
	commit    proto.Index
	summary   core.Summary // if verify is set
}

func (d *Driver) beginStep(now time.Duration) beforeStep {
	c := d.core
	c.SetConditions(d.conditions(now))
	before := beforeStep{wasLeader: c.Role() == proto.Leader, commit: c.Commit()}
	if d.verify {
		before.summary = c.Summary()
	}
	return before
}

// endStep follows what a step has changed, and ends the waits that fail because of it. If verify is set, it checks the
// invariants.
func (d *Driver) endStep(now time.Duration, before *beforeStep) {
	c := d.core
	if d.verify {
		c.CheckInvariants()
		core.CheckStep(before.summary, c)
	}
	if leader := c.Leader(); leader != d.followed && leader != "" {
		d.noteLeader(now, leader)
	}
	switch isLeader := c.Role() == proto.Leader; {
	case isLeader && !before.wasLeader:
		d.tenure = tenure{electedAt: now, notice: commitNotice{index: c.Commit()}}
		d.updateFollowers()
	case isLeader:
		d.updateFollowers()
		if c.Commit() > before.commit {
			d.notice.noteCommit(now)
			d.chooseSpares()
		}
	case before.wasLeader:
		// Entries that this leader had not committed may or may not survive. The present commit
		// index does not tell, because the step that ended the leadership may have committed a
		// successor's entries at these indexes.
		d.failFrom(before.commit+1, errLeadershipLost)
		d.tenure, d.unfinished, d.unfinishedBytes = tenure{}, nil, 0
		d.endLeadership(d.notLeader())
	}
	d.endReplacedWaits(c.Log().Compacted().Index)
	if d.verify {
		d.checkWaiting()
	}
}

// append has a leader append entries of that many bytes.
func (d *Driver) append(now time.Duration, bytes int, proposal core.Event) {
	d.addToSpareBatch(now, bytes+raftlog.RunBytes)
	d.step(now, proposal)
	d.space.Spend(int64(bytes + raftlog.RunOverhead))
	d.notice.noteCommand(now, d.core.Commit(), d.noticeDelay())
}

// checkWaiting panics if a caller waits for an entry that the log does not hold.
func (d *Driver) checkWaiting() {
	for _, w := range d.waiting {
		if !d.core.Log().Matches(w.First, w.Term) || !d.core.Log().Matches(w.last(), w.Term) {
			panic(fmt.Sprintf("raft: invariant broken on %s: callers wait for entries %d to %d of term %d, which are not in its log",
				d.core.ID(), w.First, w.last(), w.Term))
		}
	}
}

// finishBatches removes the batches that are both applied and on the leader's own disk. The
// followers may be faster than that disk.
func (d *Driver) finishBatches() {
	for len(d.unfinished) > 0 && d.unfinished[0].last <= d.lastFinished() {
		d.unfinishedBytes -= d.unfinished[0].bytes
		d.unfinished = d.unfinished[1:]
	}
}

// ProposalCapacity returns how many bytes of proposals the loop may dequeue. A node that cannot append
// them gets all of them, to refuse them.
func (d *Driver) ProposalCapacity() int {
	switch c := d.core; {
	case d.holdsCalls:
		return 0
	case !d.serves():
		return math.MaxInt
	case c.Handover() != nil || c.Departure() > 0:
		return 0 // they wait until another node leads, or this one continues
	case c.Configuration().Restore.IsUnderWay(), d.care.isHolding:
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
	if err := d.refusalOfCommands(b); err != nil {
		d.work.Failed = append(d.work.Failed, FailedRun{Proposals: b.Proposals, Err: err})
		return
	}
	if b.Term != 0 && (b.Term != c.Term() || c.Role() != proto.Leader) { // the error names no leader to forward to
		err := fmt.Errorf("%w: the command is bound to term %d, which node %s does not lead any more", proto.ErrNotLeader, b.Term, c.ID())
		d.work.Failed = append(d.work.Failed, FailedRun{Proposals: b.Proposals, Err: err})
		return
	}
	if c.Role() != proto.Leader {
		d.noteCallerWithoutLeader(now)
		err := d.notLeader()
		d.work.Failed = append(d.work.Failed, FailedRun{Proposals: b.Proposals, Err: err, Body: b.Body})
		return
	}
	if c.Configuration().Restore.IsUnderWay() { // the batch was dequeued before this node led
		d.work.Failed = append(d.work.Failed, FailedRun{Proposals: b.Proposals, Err: &proto.NotLeaderError{}})
		return
	}
	if !d.admit(now, b) {
		return
	}
	first := c.Log().Last() + 1
	d.append(now, len(b.Body), core.CommandsProposed{Count: len(b.Proposals), Body: b.Body})
	b.Appended, d.proposed = proto.EntryID{Index: first, Term: c.Term()}, c.Log().Last()
	d.waiting = core.Enqueue(d.waiting, WaitingRun{first, c.Term(), b.Proposals})
	d.unfinished = core.Enqueue(d.unfinished, batchSize{c.Log().Last(), b.Size()})
	d.unfinishedBytes += b.Size()
}

// leaderAddress returns where the leader listens, as the leader has said or else as the
// configuration says.
func (d *Driver) leaderAddress() string {
	if d.servingLeader() == "" {
		return ""
	}
	if d.core.LeaderAddress() != "" {
		return d.core.LeaderAddress()
	}
	m, _ := d.core.Configuration().Member(d.core.Leader())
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
		d.work.Failed = append(d.work.Failed, FailedRun{WaitingRun: WaitingRun{w.First + proto.Index(keep), w.Term, w.Proposals[keep:]}, Err: cause})
		d.waiting[i].Proposals = w.Proposals[:keep]
	}
	d.waiting = slices.DeleteFunc(d.waiting, func(w WaitingRun) bool { return len(w.Proposals) == 0 })
}

// schedule gives the applier its next task, one at a time.
func (d *Driver) schedule(now time.Duration) {
	if now >= d.compaction.reopenAt {
		d.compaction.reopenAt = 0
	}
	switch {
	case d.applying || d.compaction.reopenAt > 0 || d.core.IsWitness():
	case d.keepsOldState(now):
	case d.isCheckDue():
		d.applying, d.isChecking, d.work.Apply = true, true, &ApplyTask{Check: d.restore}
	case d.core.IsInstalling() && d.core.HasRestoredSnapshot(): // the index in that state does not fit the old log
	case d.needsRestore():
		d.compaction.fresh, d.compaction.restoring = false, d.core.Snapshot().Index
		d.applying, d.work.Apply = true, &ApplyTask{Restore: d.core.Snapshot(), Replaces: d.highestStoredIndex()}
	case d.compaction.isPartial:
	case d.scheduleChecksum(now):
	case d.mayCapture() && d.needsCapture(now):
		if d.applied <= d.core.Log().Durable() && d.saveRepeats() { // otherwise wait for the disk, which does not take long
			d.scheduleCapture(now)
		}
	case d.scheduleStream(now):
	default:
		d.scheduleApply()
	}
}

// scheduleApply gives the applier the next committed entries. These are either entries in memory, up to
// MaxApplyBytes, or all entries before those in memory, which the applier reads piece by piece. The callers that
// wait for the entries move to the task, because the outcome of a committed entry is final.
func (d *Driver) scheduleApply() {
	c := d.core
	until := c.Commit()
	if d.core.Settings().DurableMachine { // after a crash the state must not be ahead of the log
		until = min(until, c.Log().Durable())
	}
	if d.applied < c.Marked() {
		until = min(until, c.Marked())
	}
	if d.applied >= until || c.MayForgetCluster() {
		return
	}
	task := placed(&d.spareTask, ApplyTask{First: d.applied + 1, Terms: c.Log().Terms()})
	if !c.Log().IsCached(task.First) {
		task.Last = min(until, c.Log().CachedFrom()-1)
	} else {
		task.Entries = proto.EntriesUpTo(c.Log().From(task.First, d.settings.MaxApplyBytes), until)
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
	*waiting = all[whole:]
	if whole < len(all) && all[whole].First <= index {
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
	err := proto.StoppedError(d.core.ID(), cause)
	d.work.Replies = append(d.work.Replies, d.core.RefuseAll(err)...)
	for _, chunk := range d.work.Chunks {
		d.work.Replies = append(d.work.Replies, core.Reply{Respond: chunk.Respond, Err: err})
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
	d.endFeed(err)
	d.endSleep(err)
	d.failRestore(d.restore, err)
	return d.work
}

// Abandon fails the callers of a task that the applier does not finish.
func (d *Driver) Abandon(waiting []WaitingRun, cause error) {
	for _, w := range waiting {
		d.work.Failed = append(d.work.Failed, FailedRun{WaitingRun: w, Err: proto.OrStopped(cause)})
	}
}
