package raft

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/raft/raft/internal/quorum"
)

// Members compare their states. From time to time the leader appends a mark. Each member applies the
// log up to exactly there, computes a checksum, and exchanges it with all others. Each judges for itself.

// describeComparison says in words what is wrong, if anything.
func describeComparison(r Comparison) string {
	switch {
	case r.Split:
		return fmt.Sprintf("the states of %v differ at entry %d, and no majority agrees: the state machine may not be deterministic", r.Compared, r.Index)
	case len(r.Differing) > 0:
		return fmt.Sprintf("the state of %v differs from the majority's at entry %d", r.Differing, r.Index)
	default:
		return ""
	}
}

// comparisonMark is the data of an EntryNoop at which states are compared. Earlier releases ignore it.
const comparisonMark = "compare"

// checksumSource says where the checksums of a state machine come from.
type checksumSource uint8

const (
	noChecksums     checksumSource = iota
	machineChecksum                // it is a ChecksumStateMachine
	viewChecksum                   // its views are ChecksumViews
	unknownChecksum                // it has views, and none was seen yet
)

// comparison is what a driver knows about checksums.
type comparison struct {
	source    checksumSource
	since     time.Duration       // when the last comparison began or ended on this node
	passed    Index               // the last mark that the state machine has reached
	viewing   bool                // the view that is captured or open is for a checksum
	sums      map[NodeID]stateSum // the latest of each member, and of this node
	waitUntil time.Duration       // for the checksums of others; 0 once that is over
	result    Comparison
	agreedAt  Index // the last mark at which this node had the majority's checksum

	// A mark is judged among the members that it had. Later ones would weigh old checksums against
	// fewer voters, or count the state that they got from one of them twice.
	computedFor configuration // of the checksum that is being computed; zero if that is of no mark
	members     configuration // of this node's last checksum

	// With StopOnDivergence, a diverged node stops once this time has come and this change is durable.
	stopAt     time.Duration
	recordedBy uint64
}

// findings has the last entry at which each member of Comparison.Differing was found to differ. It
// never changes.
type findings map[NodeID]Index

// checksummed: the state machine has returned its checksum at an entry, or an error.
type checksummed struct {
	index Index
	sum   uint64
	err   error
}

// isComparisonDue reports whether this node leads and is to begin a comparison.
func (d *driver) isComparisonDue(now time.Duration) bool {
	c, p, interval := d.core, &d.comparison, d.settings.compareInterval
	if c.recompare {
		interval = min(interval, 10*c.settings.electionTimeout)
	}
	return c.role == Leader && now-p.since >= interval && len(c.configuration.members) > 1 &&
		c.handover == nil && !p.viewing && (c.marked <= d.applied || c.marked > c.log.last())
}

// advanceComparison does what is due by time.
func (d *driver) advanceComparison(now time.Duration) {
	c, p := d.core, &d.comparison
	if p.source == noChecksums {
		return
	}
	if p.source != unknownChecksum && d.isComparisonDue(now) {
		d.step(now, proposed{1, appendEntry(nil, EntryNoop, []byte(comparisonMark))})
		c.marked, p.since, c.recompare = c.log.last(), now, false
	}
	if p.waitUntil > 0 && now >= p.waitUntil {
		p.waitUntil = 0
		d.judge(now)
	}
}

// followDiverged tells the core which members are known to differ. It forgets those that were removed
// or replaced since.
func (d *driver) followDiverged() {
	c, r := d.core, &d.comparison.result
	isGone := func(id NodeID) bool {
		from, isMember := c.configuration.origins[id]
		return id != c.settings.id && (!isMember || from.added > r.Index)
	}
	if slices.ContainsFunc(r.Differing, isGone) {
		r.Differing = slices.DeleteFunc(slices.Clone(r.Differing), isGone)
	}
	c.diverged = d.comparisonResult().Differing
}

// comparisonResult returns the last result, with this node among the differing exactly if its record
// says so. It may have restarted since, or lack the checksums of others.
func (d *driver) comparisonResult() Comparison {
	c, r := d.core, d.comparison.result
	switch isListed := slices.Contains(r.Differing, c.settings.id); {
	case c.isDiverged() && !isListed:
		r.Index, r.Split = cmp.Or(r.Index, c.divergence().at), false
		r.Differing = slices.Sorted(slices.Values(append(slices.Clip(r.Differing), c.settings.id)))
	case !c.isDiverged() && isListed:
		r.Differing = slices.DeleteFunc(slices.Clone(r.Differing), func(id NodeID) bool { return id == c.settings.id })
	}
	return r
}

// wantsSource reports whether it is time to learn whether views have checksums. A leader needs that
// to begin a comparison, and a doubted node to know whether one can clear it.
func (d *driver) wantsSource(now time.Duration) bool {
	c, p := d.core, &d.comparison
	return p.source == unknownChecksum && (d.isComparisonDue(now) || c.withholdsState() && now-p.since >= 10*c.settings.electionTimeout)
}

// scheduleChecksum asks the applier for a checksum if the state is at a mark, and reports whether it
// did. It also asks once to learn whether views have checksums. There is only one view at a
// time, and commands must not wait for it, so a member that is writing a snapshot misses the mark.
func (d *driver) scheduleChecksum(now time.Duration) bool {
	p := &d.comparison
	if p.source == noChecksums || d.isAhead() {
		return false
	}
	var members configuration
	if d.applied == d.core.marked && d.applied > p.passed {
		if p.passed = d.applied; !d.core.wasMemberAt(d.applied) {
			return false
		}
		members = d.core.configurationAt(d.applied)
	} else if !d.wantsSource(now) {
		return false
	}
	if p.source != machineChecksum && d.compaction.writing {
		return false
	}
	p.computedFor = members
	p.since, p.viewing = now, p.source != machineChecksum
	task := &captureTask{metadata: SnapshotMetadata{EntryID: EntryID{Index: d.applied}}, forChecksum: true}
	d.applying, d.work.apply = true, &applyTask{capture: task}
	return true
}

// wasMemberAt reports whether this node is known to have been a member at an entry, with its present disk.
func (c *core) wasMemberAt(index Index) bool {
	return c.knowsConfigurationAt(index) && c.counts(c.configurationAt(index))
}

// learnSource records what the first view shows.
func (p *comparison) learnSource(view SnapshotView) {
	if p.source != unknownChecksum || view == nil {
		return
	}
	p.source = noChecksums
	if _, ok := view.(ChecksumView); ok {
		p.source = viewChecksum
	}
}

// handleChecksummed sends this node's checksum to all other members. They answer with theirs, so each
// pair has two chances.
func (d *driver) handleChecksummed(now time.Duration, e checksummed) {
	c, p := d.core, &d.comparison
	p.viewing = false
	switch {
	case errors.Is(e.err, errNoChecksum):
		return
	case e.err != nil:
		c.warn("compute no checksum", "", "at entry %d: %s", e.index, wordsOf(e.err))
		return
	case p.computedFor.index == 0: // it only showed that there are checksums
		p.since = 0
		return
	}
	own := stateSum{index: e.index, sum: e.sum, version: d.settings.version, differedAt: c.divergence().at, isDoubted: c.divergence().isDoubted}
	p.since, p.members = now, p.computedFor
	p.waitUntil = now + min(10*c.settings.electionTimeout, d.settings.compareInterval/2) // over before the next mark begins a new wait
	for _, m := range c.configuration.members {
		if m.ID != c.settings.id {
			d.sendSum(m.ID, own)
		}
	}
	d.recordSum(now, c.settings.id, own)
}

// sendSum sends this node's checksum to a member, with what this node has found about that member.
func (d *driver) sendSum(to NodeID, own stateSum) {
	c := d.core
	own.receiverDiffersAt = c.differsAt(to)
	call := &ForwardRequest{Header: c.header(to, c.configuration.disk(to)), Kind: ForwardChecksum, Payload: own.marshal()}
	d.work.requests = append(d.work.requests, request{to: to, message: call, term: c.currentTerm, role: c.role, timeout: 2 * c.settings.electionTimeout})
}

// handleChecksum records the checksum of a member, and answers with the latest of this node.
func (d *driver) handleChecksum(now time.Duration, r *ForwardRequest, respond responder) {
	var theirs stateSum
	err := theirs.unmarshal(r.Payload)
	if err == nil && d.core.checkAnswer(r.From, r.Incarnation) == nil {
		d.recordSum(now, r.From, theirs)
		if _, isMember := d.core.configuration.member(r.From); isMember {
			d.hearDiffering(now, r.From, theirs.receiverDiffersAt)
		}
	}
	own := d.comparison.sums[d.core.settings.id]
	d.work.replies = append(d.work.replies, reply{respond: respond, response: forwardResponse(Result{Response: own.marshal()}, err)})
}

// handleChecksumAnswer records the checksum in an answer, if there is one.
func (d *driver) handleChecksumAnswer(now time.Duration, e answered) {
	var theirs stateSum
	if r, ok := e.response.(*ForwardResponse); ok && theirs.unmarshal(r.Payload) == nil {
		d.recordSum(now, e.from, theirs)
	}
}

// recordSum keeps the latest checksum of each member, and none of other nodes.
func (d *driver) recordSum(now time.Duration, id NodeID, s stateSum) {
	p := &d.comparison
	if s.index <= p.sums[id].index {
		return
	}
	if p.sums == nil {
		p.sums = map[NodeID]stateSum{}
	}
	p.sums[id] = s
	maps.DeleteFunc(p.sums, func(id NodeID, _ stateSum) bool {
		_, member := d.core.configuration.member(id)
		return !member
	})
	if s.index == p.sums[d.core.settings.id].index {
		d.judge(now)
	}
}

// judge publishes a result once a member is found to differ, all have answered, or the wait is over.
func (d *driver) judge(now time.Duration) {
	c, p, self := d.core, &d.comparison, d.core.settings.id
	before := d.comparisonResult()
	o := compareSums(p.members, p.sums, p.sums[self], before.Differing)
	isNew := func(id NodeID) bool { return !slices.Contains(before.Differing, id) }
	if o.Index == 0 || !slices.ContainsFunc(o.outvoted, isNew) && !o.isComplete && p.waitUntil > 0 {
		return
	}
	if finding := describeComparison(o.Comparison); finding != "" && finding != describeComparison(p.result) {
		for _, id := range o.Differing {
			c.warn("state differs", id, "%s", finding)
		}
		if o.Split {
			c.warn("state differs", "", "%s", finding)
		}
	}
	found := findings{}
	for _, id := range o.Differing {
		if found[id] = c.findings[id]; slices.Contains(o.outvoted, id) {
			found[id] = o.Index
		}
	}
	p.result, p.waitUntil, c.findings = o.Comparison, 0, found
	if slices.Contains(o.outvoted, self) {
		d.noteDiffering(now, o.Index)
	} else if slices.Contains(o.confirmed, self) {
		p.agreedAt = o.Index
		d.noteAgreeing(o.Index)
	}
	d.followDiverged()
}

// sumsOutcome is what the checksums of one mark show.
type sumsOutcome struct {
	Comparison
	outvoted   []NodeID // differ from the majority at this mark; the rest of Differing did so earlier
	confirmed  []NodeID // agree with a majority of all voters
	isComplete bool
}

// compareSums compares the checksums of the index and version of own. A majority is one of the voters
// that may run this version: those that have not answered count against it, and one of several is
// none. A member that was named before needs a majority of all voters to be cleared, or else it could
// clear itself during an upgrade.
func compareSums(c configuration, sums map[NodeID]stateSum, own stateSum, named []NodeID) sumsOutcome {
	r, isComplete := sumsOutcome{Comparison: Comparison{Index: own.index, Checksum: own.sum}}, true
	voters, votes, sound, unnamed := c.voters(), map[uint64]int{}, map[uint64]int{}, map[uint64]bool{}
	for _, m := range c.members {
		switch s, weight := sums[m.ID], int(boolToUint(c.isVoter(m.ID))); {
		case s.index != own.index:
			isComplete = false
		case s.version != own.version:
			voters -= weight
		default:
			r.Compared = append(r.Compared, m.ID)
			votes[s.sum] += weight
			if s.differedAt > 0 && !s.isDoubted {
				named = append(slices.Clip(named), m.ID)
			} else if s.differedAt == 0 && weight > 0 && !slices.Contains(named, m.ID) {
				sound[s.sum]++
			}
		}
	}
	right, isDecided := majoritySum(votes, sound, max(quorum.Majority(voters), min(2, c.voters())))
	for _, m := range c.members {
		sum, isCompared := sums[m.ID].sum, slices.Contains(r.Compared, m.ID)
		isUpgraded := sums[m.ID].index == own.index && !isCompared
		differs := slices.Contains(named, m.ID) && !isUpgraded
		switch {
		case !isCompared || !isDecided:
		case sum != right:
			differs, r.outvoted = true, append(r.outvoted, m.ID)
		case votes[right] >= quorum.Majority(c.voters()):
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
func comparisonStatus(r Comparison) *Comparison {
	if r.Index == 0 {
		return nil
	}
	r.Compared, r.Differing = slices.Clone(r.Compared), append([]NodeID(nil), r.Differing...)
	return &r
}
