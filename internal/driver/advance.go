package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	"github.com/raft/raft/internal/driver/compare"
	"github.com/raft/raft/internal/driver/restoring"
	"github.com/raft/raft/internal/driver/standing"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// Advance handles the events in order, then the time that has passed, then the batches of proposals, and sets w to the
// resulting work. The loop dequeues as many batches as ProposalCapacity allows.
func (d *Driver) Advance(now time.Duration, events []core.Event, batches []*CommandBatch, w *Work) {
	d.turn.Now = now
	d.learn(events)
	d.decide(batches)
	d.handOut()
	*w = d.work
	d.work = Work{}
}

// learn takes in what has happened since the last batch of steps, and judges this node by it.
func (d *Driver) learn(events []core.Event) {
	t := &d.turn
	d.catchUpWithPulses()
	for _, event := range events {
		d.handle(event)
	}
	d.followSleep()
	if t.IsWitness() { // its entries count as applied once they are committed
		t.Applied = t.Commit()
		d.witness.FollowOwn(t)
		d.core.CompactLog(t.Commit())
		if d.witness.ForgetOwn(t) {
			d.room.FoundSpace(t.Now)
		}
	}
	d.lag.Advance(d.lagFacts())
	if t.Leads() {
		load := d.load()
		d.leading.Time(t, load)
		d.leading.Excuse(t, load)
	}
	d.judgeState()
	t.Penalty = d.penalty()
}

// judgeState acts on what is known about the differences between the states.
func (d *Driver) judgeState() {
	d.record(d.comparison.Believe(&d.turn))
	accepts, wantsSnapshot := d.comparison.Advance(&d.turn)
	if accepts {
		d.core.AcceptState()
	}
	if wantsSnapshot {
		d.state.WantSnapshot()
	}
	d.turn.Differing = d.comparison.Differing(&d.turn)
}

// record changes what the hard state says about this node's state, unless r is nil.
func (d *Driver) record(r *compare.Record) {
	if r != nil {
		d.core.RecordSplit(r.SplitAt)
		d.core.RecordDivergence(r.Divergence)
		d.turn.Differing = d.comparison.Differing(&d.turn)
	}
}

// decide lets each part act. Who leads comes first, so that commands are refused and not left in doubt. What appends to the log
// comes before the reads, whose round then leaves with the entries. Sleep comes last, because all else may prevent it.
func (d *Driver) decide(batches []*CommandBatch) {
	t := &d.turn
	d.advanceLeadership()
	for _, b := range batches {
		d.propose(b)
	}
	d.advanceLog()
	d.advanceMembers()
	d.advanceRestore()
	if d.reads.Advance(d.readFacts()) {
		d.step(core.RoundRequested{})
	}
	d.peers.Advance(t, d.holders())
	d.members.RenewSupport(t)
	d.advanceComparison()
	d.reads.FinishResolutions(t)
	d.advanceSleep()
}

func (d *Driver) advanceLeadership() {
	t := &d.turn
	d.resumeTransfer()
	if !d.findings().Bars(finding.Votes) { // its host passes on no request meanwhile, and so only time could make it campaign
		d.leading.BeginTick()
		if t.Now >= t.HeartbeatDue() {
			d.limitFollowers()
		}
		d.step(core.Tick{})
		d.pace.Tick(t)
	}
	if t.Leads() {
		d.submit(d.leading.Consider(d.leadingFacts()))
	}
	t.HoldsCalls = t.HoldsCalls && d.standing.IsAboutToServe(d.standingFacts(t.Now))
}

func (d *Driver) resumeTransfer() {
	for d.submit(d.leading.Resume(&d.turn)) {
	}
}

// advanceLog looks after the entries: those that the next turn may append, those that readers wait for, and the space for all.
func (d *Driver) advanceLog() {
	t := &d.turn
	if t.Leads() {
		d.leading.Time(t, d.load())
		if mark := d.witness.NextMark(t, int64(d.settings.MaxUnappliedBytes), d.room.Waiting()); mark != nil {
			d.submit(core.CommandsProposed{Count: 1, Body: mark})
			d.witness.Follow(t)
		}
	}
	d.room.Advance(d.spaceFacts())
	d.feed.Advance(t, d.settings.MaxApplyBytes)
	d.advanceRetention()
	d.work.Jobs = d.feed.TakeJobs()
	d.advanceRescue()
	if t.IsHosted {
		d.room.Pin(d.state.Stored(t), d.state.IsLacking(t), d.catchUp.Pinned(t))
	}
	d.room.Measure(t, d.piecesBytes(), d.state.HasView(), &d.work.Space)
}

func (d *Driver) advanceMembers() {
	t := &d.turn
	if t.Leads() {
		d.members.AdvanceCallers(d.memberFacts())
		d.changeMembers()
	}
	d.submit(d.leading.Settle(t))
	d.submit(d.peers.Moves(t))
	if !d.members.IsIdle(t) {
		d.members.Advance(d.memberFacts())
		d.changeMembers()
	}
	d.witness.CountCopies(t)
}

// changeMembers carries out what the last call of that part has decided.
func (d *Driver) changeMembers() {
	decided := d.members.Decided()
	if decided.Heartbeats {
		d.step(core.HeartbeatsRequested{})
	}
	if next := decided.Next; next != nil {
		d.step(core.ConfigurationProposed{Next: *next})
		if len(next.Vacancies) > 0 { // a member may have moved to the vacant address
			d.peers.SuspectMoves()
		}
	}
}

func (d *Driver) advanceRestore() {
	t := &d.turn
	var next restoring.Step
	for goesOn := d.restore.IsUnderWay(t); goesOn; goesOn = d.submit(next.Append) {
		next = d.restore.Advance(d.restoreFacts())
	}
	d.restore.NoteApplied(t, d.state.Sizes().Total)
	job, awaitsView := d.state.Rebuild(t)
	d.work.Piece, d.work.Rebuild, d.work.CancelsView = next.ReadPiece, job, (next.ClaimsView || awaitsView) && d.state.GivesWay()
}

// markBytes is the size of the entry that begins a comparison.
var markBytes = len(proto.AppendEntry(nil, proto.EntryNoop, []byte(core.ComparisonMark)))

func (d *Driver) advanceComparison() {
	t := &d.turn
	if d.comparison.WantsMark(t) && !d.state.IsComputingChecksum() && d.room.ForCommands(d.spaceFacts()) >= raftlog.RunOverhead &&
		(!t.IsAsleep || d.leading.TakeSlot(t)) { // all sleepers of a host may be due at once
		d.append(markBytes, core.MarkProposed{})
		d.comparison.NoteMark(t.Now)
	}
	d.record(d.comparison.EndWait(t))
}

// handOut gathers the work: what the core wants written and sent, and then the applier's next task.
func (d *Driver) handOut() {
	t, w := &d.turn, &d.work
	w.Notices = d.sleep.TakeNotices()
	d.finishSteps()
	d.recordInviter(standing.NextInviter(t))
	if batch, ok := d.core.NextWrite(t.Now); ok {
		w.Save = placed(&d.spareSave, batch)
	}
	d.core.Release(&t.Messages)
	d.writeReports()
	w.Peers = d.UpdateAddresses()
	d.removeUselessFiles()
	w.Erases = d.state.BeginErasure(t, d.room.Compacted(), d.room.WriteWaits())
	if len(d.commands.waiting) > 0 && d.findings().Bars(finding.Answers) { // their results would come from this node's state
		d.failFrom(0, d.comparison.Refusal(t))
	}
	d.schedule()
	d.evict()
	w.Report = d.reads.TakeReport(t)
	w.Messages, w.Outcomes, t.Messages, t.Outcomes = t.Messages, t.Outcomes, core.Messages{}, nil
}

// finishSteps has the core send each follower what has become due.
func (d *Driver) finishSteps() {
	t, w := &d.turn, &d.work
	if t.Leads() {
		for _, p := range t.Followers {
			d.advanceCatchUp(p)
		}
		d.pace.ReleaseSpare(t)
		d.limitFollowers()
	}
	d.prepareCore()
	w.ImmediateEffects = d.core.Finish(t.Now)
	if t.Leads() {
		d.pace.Finish(t)
	}
	if w.Campaigns {
		d.leading.TakeSlot(t)
	}
	d.leading.ReleaseSlot(t, d.witness.LastMark())
	w.ClosesStream, w.SpoolBytes = d.state.AdvanceStream(t)
	for _, p := range t.Followers {
		followTransfer(t, p)
	}
	d.state.NoteAwaited(w.WantsSnapshot)
}

// UpdateAddresses returns where the peers may listen, or nil if that has not changed.
func (d *Driver) UpdateAddresses() map[proto.NodeID]proto.Candidates {
	if !d.peers.IsOutdated(&d.turn, d.members.Revision()) {
		return nil
	}
	return d.peers.Addresses(&d.turn, d.members.Revision(), d.members.Newcomers())
}
