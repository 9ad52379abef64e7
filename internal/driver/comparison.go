package driver

import (
	"errors"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	"github.com/raft/raft/internal/driver/compare"
	proto "github.com/raft/raft/internal/proto"
)

// Members compare their states. From time to time the leader appends a mark. Each member applies the log up to
// exactly that entry, computes a checksum, and exchanges it with all others. Each member evaluates the checksums
// itself.

// markBytes is the size of the entry of a mark.
var markBytes = len(proto.AppendEntry(nil, proto.EntryNoop, []byte(core.ComparisonMark)))

// ChecksumSource says where the checksums of a state machine come from.
type ChecksumSource uint8

const (
	NoChecksums     ChecksumSource = iota
	MachineChecksum                // it is a ChecksumStateMachine
	viewChecksum                   // its views are ChecksumViews
	UnknownChecksum                // it has views, and none was seen yet
)

// comparison is what a driver knows about checksums.
type comparison struct {
	source      ChecksumSource
	since       time.Duration       // when the last comparison began or ended on this node
	passed      proto.Index         // the last mark that the state machine has reached
	viewing     bool                // the view that is captured or open is for a checksum
	computedFor proto.Configuration // the members at the mark of that checksum; zero if it is of no mark

	tally    compare.Tally
	diverged []proto.NodeID   // members whose state is known to differ
	report   divergenceReport // the latest, in a heartbeat or in an answer to one
	agreedAt proto.Index      // the last mark at which this node had the majority's checksum

	// With StopOnDivergence, a diverged node stops once this time has come and this change is durable.
	stopAt     time.Duration
	recordedBy uint64
}

// ChecksumComputed reports the checksum of the state machine at an entry, or an error.
type ChecksumComputed struct {
	Index proto.Index
	Sum   uint64
	Err   error
}

// isComparisonDue reports whether this node leads and is to begin a comparison.
func (d *Driver) isComparisonDue(now time.Duration) bool {
	c, p := d.core, &d.comparison
	if d.isAsleep && !d.owesComparison() {
		return false
	}
	return c.Role() == proto.Leader && now >= d.nextComparison() && d.hasStatesToCompare() &&
		c.Handover() == nil && !c.Configuration().Restore.IsUnderWay() && !p.viewing && (c.Marked() <= d.applied || c.Marked() > c.Log().Last())
}

func (d *Driver) hasStatesToCompare() bool {
	return len(d.core.Configuration().Members) > 1+int(proto.BoolToUint(d.currentOrder().witness != ""))
}

func (d *Driver) nextComparison() time.Duration {
	interval := min(d.settings.CompareInterval, core.Never/2)
	if d.recompare {
		interval = min(interval, 10*d.core.ElectionTimeout())
	}
	return d.comparison.since + interval
}

// owesComparison reports whether a sleeping leader has to wake for a comparison.
func (d *Driver) owesComparison() bool {
	c := d.core
	hasMissed := func(p *follower) bool {
		return d.sleep.HasAgreed(p.ID()) && !p.IsWitness() && d.comparison.tally.Sum(p.ID()).Index < c.Marked()
	}
	isIncomplete := d.comparison.tally.Sum(c.ID()).Index < c.Marked() || slices.ContainsFunc(d.followers, hasMissed)
	hasState := func(p *follower) bool { return !p.IsWitness() }
	return d.comparison.source != NoChecksums && slices.ContainsFunc(d.followers, hasState) && (c.Marked() != c.Log().Last() || d.recompare || d.hasNewState || isIncomplete)
}

// advanceComparison does what is due by time.
func (d *Driver) advanceComparison(now time.Duration) {
	c, p := d.core, &d.comparison
	if c.SplitAt() > 0 && (p.source == NoChecksums || !d.hasStatesToCompare()) { // no comparison would end it
		c.RecordSplit(0)
	}
	if p.source == NoChecksums {
		return
	}
	d.recompare = d.recompare || c.Role() == proto.Leader && c.WithholdsState() // a comparison may clear it
	if p.source != UnknownChecksum && d.isComparisonDue(now) && d.refusalForSpace(now, raftlog.RunOverhead) == nil {
		d.append(now, markBytes, core.MarkProposed{})
		p.since, d.recompare, d.hasNewState = now, false, false
	}
	if p.tally.EndWait(now) {
		d.evaluateChecksums(now)
	}
}

// wantsSource reports whether it is time to learn whether views have checksums. A leader needs that to begin a
// comparison. A node that withholds its state needs it to know whether a comparison can clear it.
func (d *Driver) wantsSource(now time.Duration) bool {
	c, p := d.core, &d.comparison
	return p.source == UnknownChecksum && (d.isComparisonDue(now) || c.WithholdsState() && now-p.since >= 10*c.ElectionTimeout())
}

// scheduleChecksum asks the applier for a checksum if the state is at a mark, and reports whether it
// did. It also asks once to learn whether views have checksums. There is only one view at a
// time, and commands must not wait for it, so a member that is writing or streaming a snapshot misses the mark.
func (d *Driver) scheduleChecksum(now time.Duration) bool {
	p := &d.comparison
	if p.source == NoChecksums || d.isAhead() {
		return false
	}
	var members proto.Configuration
	if d.applied == d.core.Marked() && d.applied > p.passed {
		p.passed = d.applied
		if !d.core.WasMemberAt(d.applied) {
			return false
		}
		members = d.core.ConfigurationAt(d.applied)
	} else if !d.wantsSource(now) {
		return false
	}
	if p.source != MachineChecksum && d.hasView() {
		return false
	}
	p.computedFor = members
	p.since, p.viewing = now, p.source != MachineChecksum
	task := &CaptureTask{Metadata: proto.SnapshotMetadata{EntryID: proto.EntryID{Index: d.applied}}, ForChecksum: true}
	d.applying, d.work.Apply = true, &ApplyTask{Capture: task}
	return true
}

// learnSource records what the first view shows.
func (p *comparison) learnSource(view proto.SnapshotView) {
	if p.source != UnknownChecksum || view == nil {
		return
	}
	p.source = NoChecksums
	if _, ok := view.(proto.ChecksumView); ok {
		p.source = viewChecksum
	}
}

// handleChecksumComputed sends this node's checksum to all other members. They answer with theirs, so each
// pair has two chances.
func (d *Driver) handleChecksumComputed(now time.Duration, e ChecksumComputed) {
	c, p := d.core, &d.comparison
	p.viewing = false
	switch {
	case errors.Is(e.Err, proto.ErrNoChecksum):
		return
	case e.Err != nil:
		c.Warn("compute no checksum", "", "at entry %d: %s", e.Index, proto.ErrorText(e.Err))
		return
	case p.computedFor.Index == 0: // it only showed that there are checksums
		p.since = 0
		return
	}
	own := proto.StateChecksum{Index: e.Index, Sum: e.Sum, Version: d.settings.Version, DifferedAt: c.Divergence().At,
		IsUncertain: c.Divergence().IsUncertain}
	p.since = now
	p.tally.Begin(p.computedFor, now+min(10*c.ElectionTimeout(), d.settings.CompareInterval/2)) // over before the next mark begins a new wait
	for _, m := range c.Configuration().Members {
		if m.ID != c.ID() && c.Configuration().HasState(m.ID) {
			d.sendSum(m.ID, own)
		}
	}
	d.recordSum(now, c.ID(), own)
}

// sendSum sends this node's checksum to a member, with what this node has found about that member.
func (d *Driver) sendSum(to proto.NodeID, own proto.StateChecksum) {
	c := d.core
	own.ReceiverDiffersAt = d.differsAt(to)
	call := &proto.ForwardRequest{Header: c.Header(to, c.Configuration().Incarnation(to)), Kind: proto.ForwardChecksum, Payload: own.Marshal()}
	d.work.Requests = append(d.work.Requests,
		core.Request{To: to, Message: call, Term: c.Term(), Timeout: 2 * c.ElectionTimeout()})
}

// handleChecksum records the checksum of a member, and answers with the latest of this node.
func (d *Driver) handleChecksum(now time.Duration, r *proto.ForwardRequest, respond proto.Responder) {
	var theirs proto.StateChecksum
	err := theirs.Unmarshal(r.Payload)
	if err == nil && d.core.CheckAnswer(r.From, r.Incarnation) == nil {
		d.recordSum(now, r.From, theirs)
		if _, isMember := d.core.Configuration().Member(r.From); isMember {
			d.applyDivergenceReport(now, r.From, theirs.ReceiverDiffersAt)
		}
	}
	own := d.comparison.tally.Sum(d.core.ID())
	d.work.Replies = append(d.work.Replies, core.Reply{Respond: respond, Response: proto.NewForwardResponse(proto.Result{Response: own.Marshal()}, err)})
}

// handleChecksumAnswer records the checksum in an answer, if there is one.
func (d *Driver) handleChecksumAnswer(now time.Duration, e *core.ResponseReceived) {
	var theirs proto.StateChecksum
	if r, ok := e.Response.(*proto.ForwardResponse); ok && theirs.Unmarshal(r.Payload) == nil {
		d.recordSum(now, e.From, theirs)
	}
}

func (d *Driver) recordSum(now time.Duration, id proto.NodeID, s proto.StateChecksum) {
	if d.comparison.tally.Record(id, s, d.core.ID(), d.core.Configuration()) {
		d.evaluateChecksums(now)
	}
}

// evaluateChecksums acts on a result, if there is one.
func (d *Driver) evaluateChecksums(now time.Duration) {
	c, p := d.core, &d.comparison
	v := p.tally.Evaluate(d.asCompared())
	if v.Index == 0 {
		return
	}
	if finding := compare.Describe(v.Comparison); v.IsNews {
		for _, id := range v.Differing {
			c.Warn("state differs", id, "%s", finding)
		}
		if v.Split {
			c.Warn("state differs", "", "%s", finding)
		}
	}
	if v.Split {
		c.RecordSplit(v.Index)
	} else if v.IsOutvoted || v.IsConfirmed {
		c.RecordSplit(0)
	}
	if v.IsOutvoted {
		d.noteDiffering(now, v.Index)
	} else if v.IsConfirmed {
		p.agreedAt = v.Index
		d.noteAgreeing(v.Index)
	}
	d.updateDiverged()
}

func (d *Driver) asCompared() compare.Self {
	self := compare.Self{ID: d.core.ID(), SplitAt: d.core.SplitAt()}
	if d.core.IsDiverged() {
		self.DiffersAt = d.core.Divergence().At
	}
	return self
}

func (d *Driver) comparisonResult() proto.Comparison {
	return d.comparison.tally.Result(d.asCompared())
}

// updateDiverged lists the members that are known to differ.
func (d *Driver) updateDiverged() {
	c, p := d.core, &d.comparison
	p.diverged = nil
	if p.tally.HasFindings() || c.IsDiverged() {
		p.tally.ForgetReplaced(c.ID(), c.Configuration())
		p.diverged = d.comparisonResult().Differing
	}
}

// differsAt returns the last entry at which a member was found to differ, or 0 if it is not known to
// differ. A finding from before the member was added is about another incarnation.
func (d *Driver) differsAt(id proto.NodeID) proto.Index {
	if at := d.comparison.tally.FoundAt(id); slices.Contains(d.comparison.diverged, id) && at >= d.core.Configuration().Origins[id].Added {
		return at
	}
	return 0
}

// comparisonStatus returns a copy, or nil if there has been no comparison.
func comparisonStatus(r proto.Comparison) *proto.Comparison {
	if r.Index == 0 {
		return nil
	}
	r.Compared, r.Differing = slices.Clone(r.Compared), append([]proto.NodeID(nil), r.Differing...)
	return &r
}

func (d *Driver) addComparisonNeed(n *need) {
	n.wakeIfLater(d.comparison.tally.Deadline())
	n.isUnsettled = n.isUnsettled || len(d.comparison.diverged) > 0
	if d.isAsleep && d.owesComparison() {
		n.wakeAt(max(d.nextComparison(), n.now+d.core.ElectionTimeout()))
	}
}
