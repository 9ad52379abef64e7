package driver

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/quorum"
)

// Members compare their states. From time to time the leader appends a mark. Each member applies the log up to
// exactly that entry, computes a checksum, and exchanges it with all others. Each member evaluates the checksums
// itself.

// DescribeComparison says in words what is wrong, if anything.
func DescribeComparison(r proto.Comparison) string {
	switch {
	case r.Split:
		return fmt.Sprintf("the states of %v differ at entry %d, and no majority agrees: the state machine may not be deterministic",
			r.Compared, r.Index)
	case len(r.Differing) > 0:
		return fmt.Sprintf("the state of %v differs from the majority's at entry %d", r.Differing, r.Index)
	default:
		return ""
	}
}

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
	source    ChecksumSource
	since     time.Duration                        // when the last comparison began or ended on this node
	passed    proto.Index                          // the last mark that the state machine has reached
	viewing   bool                                 // the view that is captured or open is for a checksum
	sums      map[proto.NodeID]proto.StateChecksum // the latest of each member, and of this node
	waitUntil time.Duration                        // for the checksums of others; 0 once that is over
	result    proto.Comparison
	agreedAt  proto.Index // the last mark at which this node had the majority's checksum

	// A mark is evaluated among the members at that entry. A later configuration would weigh old checksums against
	// fewer voters, or count twice a state that a new member got from an old one.
	computedFor proto.Configuration // of the checksum that is being computed; zero if that is of no mark
	members     proto.Configuration // of this node's last checksum

	// With StopOnDivergence, a diverged node stops once this time has come and this change is durable.
	stopAt     time.Duration
	recordedBy uint64
}

// findings has the last entry at which each member of Comparison.Differing was found to differ. It
// never changes.
type findings map[proto.NodeID]proto.Index

// ChecksumComputed reports the checksum of the state machine at an entry, or an error.
type ChecksumComputed struct {
	Index proto.Index
	Sum   uint64
	Err   error
}

// isComparisonDue reports whether this node leads and is to begin a comparison.
func (d *Driver) isComparisonDue(now time.Duration) bool {
	c, p := d.core, &d.comparison
	if d.sleep.isAsleep && !d.owesComparison() {
		return false
	}
	return c.Role() == proto.Leader && now >= d.nextComparison() && len(c.Configuration().Members) > 1 &&
		c.Handover() == nil && !c.Configuration().Restore.IsUnderWay() && !p.viewing && (c.Marked() <= d.applied || c.Marked() > c.Log().Last())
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
	hasMissed := func(r followerRest) bool { return r.state == agreed && d.comparison.sums[r.id].Index < c.Marked() }
	isIncomplete := d.comparison.sums[c.ID()].Index < c.Marked() || slices.ContainsFunc(d.sleep.leading.peers, hasMissed)
	return d.comparison.source != NoChecksums && len(d.followers) > 0 && (c.Marked() != c.Log().Last() || d.recompare || d.hasNewState || isIncomplete)
}

// advanceComparison does what is due by time.
func (d *Driver) advanceComparison(now time.Duration) {
	c, p := d.core, &d.comparison
	if p.source == NoChecksums {
		return
	}
	if c.WithholdsState() { // a comparison may clear it
		d.recompare = d.recompare || slices.ContainsFunc(d.followers, func(p *follower) bool {
			return d.lacksCompacted(p) && !p.IsRemoved() && !p.HasOtherDisk() && p.Disk() != proto.AwaitedDisk && now < p.Contact()+c.ElectionTimeout()
		})
	}
	if p.source != UnknownChecksum && d.isComparisonDue(now) && d.refusalForRoom(now, raftlog.RunOverhead) == nil {
		d.append(now, markBytes, core.MarkProposed{})
		p.since, d.recompare, d.hasNewState = now, false, false
	}
	if p.waitUntil > 0 && now >= p.waitUntil {
		p.waitUntil = 0
		d.evaluateChecksums(now)
	}
}

// updateDiverged lists the members that are known to differ. It drops those that were removed or
// replaced since.
func (d *Driver) updateDiverged() {
	c, r := d.core, &d.comparison.result
	if d.diverged = nil; len(r.Differing) == 0 && !c.IsDiverged() {
		return
	}
	isGone := func(id proto.NodeID) bool {
		from, isMember := c.Configuration().Origins[id]
		return id != c.ID() && (!isMember || from.Added > r.Index)
	}
	if slices.ContainsFunc(r.Differing, isGone) {
		r.Differing = slices.DeleteFunc(slices.Clone(r.Differing), isGone)
	}
	d.diverged = d.comparisonResult().Differing
}

// comparisonResult returns the last result, with this node among the differing exactly if its record
// says so. It may have restarted since, or lack the checksums of others.
func (d *Driver) comparisonResult() proto.Comparison {
	c, r := d.core, d.comparison.result
	switch isListed := slices.Contains(r.Differing, c.ID()); {
	case c.IsDiverged() && !isListed:
		r.Index, r.Split = cmp.Or(r.Index, c.Divergence().At), false
		r.Differing = slices.Sorted(slices.Values(append(slices.Clip(r.Differing), c.ID())))
	case !c.IsDiverged() && isListed:
		r.Differing = slices.DeleteFunc(slices.Clone(r.Differing), func(id proto.NodeID) bool { return id == c.ID() })
	}
	return r
}

// wantsSource reports whether it is time to learn whether views have checksums. A leader needs that to begin a
// comparison. A node that withholds its state needs it to know whether a comparison can clear it.
func (d *Driver) wantsSource(now time.Duration) bool {
	c, p := d.core, &d.comparison
	return p.source == UnknownChecksum && (d.isComparisonDue(now) || c.WithholdsState() && now-p.since >= 10*c.ElectionTimeout())
}

// scheduleChecksum asks the applier for a checksum if the state is at a mark, and reports whether it
// did. It also asks once to learn whether views have checksums. There is only one view at a
// time, and commands must not wait for it, so a member that is writing a snapshot misses the mark.
func (d *Driver) scheduleChecksum(now time.Duration) bool {
	p := &d.comparison
	if p.source == NoChecksums || d.isAhead() {
		return false
	}
	var members proto.Configuration
	if d.applied == d.core.Marked() && d.applied > p.passed {
		if p.passed = d.applied; !d.core.WasMemberAt(d.applied) {
			return false
		}
		members = d.core.ConfigurationAt(d.applied)
	} else if !d.wantsSource(now) {
		return false
	}
	if p.source != MachineChecksum && d.compaction.writing {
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
	p.since, p.members = now, p.computedFor
	p.waitUntil = now + min(10*c.ElectionTimeout(), d.settings.CompareInterval/2) // over before the next mark begins a new wait
	for _, m := range c.Configuration().Members {
		if m.ID != c.ID() {
			d.sendSum(m.ID, own)
		}
	}
	d.recordSum(now, c.ID(), own)
}

// sendSum sends this node's checksum to a member, with what this node has found about that member.
func (d *Driver) sendSum(to proto.NodeID, own proto.StateChecksum) {
	c := d.core
	own.ReceiverDiffersAt = d.differsAt(to)
	call := &proto.ForwardRequest{Header: c.Header(to, c.Configuration().Disk(to)), Kind: proto.ForwardChecksum, Payload: own.Marshal()}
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
	own := d.comparison.sums[d.core.ID()]
	d.work.Replies = append(d.work.Replies, core.Reply{Respond: respond, Response: proto.NewForwardResponse(proto.Result{Response: own.Marshal()}, err)})
}

// handleChecksumAnswer records the checksum in an answer, if there is one.
func (d *Driver) handleChecksumAnswer(now time.Duration, e *core.ResponseReceived) {
	var theirs proto.StateChecksum
	if r, ok := e.Response.(*proto.ForwardResponse); ok && theirs.Unmarshal(r.Payload) == nil {
		d.recordSum(now, e.From, theirs)
	}
}

// recordSum keeps the latest checksum of each member, and none of other nodes.
func (d *Driver) recordSum(now time.Duration, id proto.NodeID, s proto.StateChecksum) {
	p := &d.comparison
	if s.Index <= p.sums[id].Index {
		return
	}
	if p.sums == nil {
		p.sums = map[proto.NodeID]proto.StateChecksum{}
	}
	p.sums[id] = s
	maps.DeleteFunc(p.sums, func(id proto.NodeID, _ proto.StateChecksum) bool {
		_, member := d.core.Configuration().Member(id)
		return !member
	})
	if s.Index == p.sums[d.core.ID()].Index {
		d.evaluateChecksums(now)
	}
}

// evaluateChecksums publishes a result once a member is found to differ, all have answered, or the wait is over.
func (d *Driver) evaluateChecksums(now time.Duration) {
	c, p, self := d.core, &d.comparison, d.core.ID()
	before := d.comparisonResult()
	o := compareSums(p.members, p.sums, p.sums[self], before.Differing)
	isNew := func(id proto.NodeID) bool { return !slices.Contains(before.Differing, id) }
	if o.Index == 0 || !slices.ContainsFunc(o.outvoted, isNew) && !o.isComplete && p.waitUntil > 0 {
		return
	}
	if finding := DescribeComparison(o.Comparison); finding != "" && finding != DescribeComparison(p.result) {
		for _, id := range o.Differing {
			c.Warn("state differs", id, "%s", finding)
		}
		if o.Split {
			c.Warn("state differs", "", "%s", finding)
		}
	}
	found := findings{}
	for _, id := range o.Differing {
		if found[id] = d.findings[id]; slices.Contains(o.outvoted, id) {
			found[id] = o.Index
		}
	}
	p.result, p.waitUntil, d.findings = o.Comparison, 0, found
	if slices.Contains(o.outvoted, self) {
		d.noteDiffering(now, o.Index)
	} else if slices.Contains(o.confirmed, self) {
		p.agreedAt = o.Index
		d.noteAgreeing(o.Index)
	}
	d.updateDiverged()
}

// sumsOutcome is what the checksums of one mark show.
type sumsOutcome struct {
	proto.Comparison
	outvoted   []proto.NodeID // differ from the majority at this mark; the rest of Differing did so earlier
	confirmed  []proto.NodeID // agree with a majority of all voters
	isComplete bool
}

// compareSums compares the checksums that have the index and version of own. A majority is counted among the
// voters that may run this version. Voters that have not answered count against it, and a single voter of several
// is no majority. A member that differed before needs a majority of all voters to be cleared, or else it could
// clear itself during an upgrade.
func compareSums(c proto.Configuration, sums map[proto.NodeID]proto.StateChecksum, own proto.StateChecksum, named []proto.NodeID) sumsOutcome {
	r, isComplete := sumsOutcome{Comparison: proto.Comparison{Index: own.Index, Checksum: own.Sum}}, true
	voters, votes, sound, unnamed := c.Voters(), map[uint64]int{}, map[uint64]int{}, map[uint64]bool{}
	for _, m := range c.Members {
		switch s, weight := sums[m.ID], int(proto.BoolToUint(c.IsVoter(m.ID))); {
		case s.Index != own.Index:
			isComplete = false
		case s.Version != own.Version:
			voters -= weight
		default:
			r.Compared = append(r.Compared, m.ID)
			votes[s.Sum] += weight
			if s.DifferedAt > 0 && !s.IsUncertain {
				named = append(slices.Clip(named), m.ID)
			} else if s.DifferedAt == 0 && weight > 0 && !slices.Contains(named, m.ID) {
				sound[s.Sum]++
			}
		}
	}
	right, isDecided := majoritySum(votes, sound, max(quorum.Majority(voters), min(2, c.Voters())))
	for _, m := range c.Members {
		sum, isCompared := sums[m.ID].Sum, slices.Contains(r.Compared, m.ID)
		isUpgraded := sums[m.ID].Index == own.Index && !isCompared
		differs := slices.Contains(named, m.ID) && !isUpgraded
		switch {
		case !isCompared || !isDecided:
		case sum != right:
			differs, r.outvoted = true, append(r.outvoted, m.ID)
		case votes[right] >= quorum.Majority(c.Voters()):
			differs, r.confirmed = false, append(r.confirmed, m.ID)
		}
		if differs {
			r.Differing = append(r.Differing, m.ID)
		} else if isCompared {
			unnamed[sum] = true
		}
	}
	r.Split, r.isComplete = len(unnamed) > 1, isComplete
	return r
}

// majoritySum returns the checksum of a majority, if there is one. sound counts the votes of members
// that have not differed. The other votes count only if they join all of these. Otherwise a wrong
// state would outvote the last right one as soon as sound voters are missing.
func majoritySum(votes, sound map[uint64]int, majority int) (sum uint64, ok bool) {
	for sum, count := range sound { // at most one has a majority
		if count >= majority || len(sound) == 1 && votes[sum] >= majority {
			return sum, true
		}
	}
	return 0, false
}

// comparisonStatus returns a copy, or nil if there has been no comparison.
func comparisonStatus(r proto.Comparison) *proto.Comparison {
	if r.Index == 0 {
		return nil
	}
	r.Compared, r.Differing = slices.Clone(r.Compared), append([]proto.NodeID(nil), r.Differing...)
	return &r
}
