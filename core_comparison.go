package raft

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/raft/raft/internal/quorum"
	"github.com/raft/raft/internal/wire"
)

// Members compare their states. From time to time the leader appends a mark. Each member applies the
// log up to exactly there, computes a checksum, and exchanges it with all others. Each judges for itself.

// finding says in words what is wrong, if anything.
func (r Comparison) finding() string {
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
	stopAt    time.Duration       // when this node stops because it differs; 0 if it does not
	result    Comparison
}

// stateSum is the checksum of a member's state at a mark.
type stateSum struct {
	index   Index
	sum     uint64
	version string
}

// checksummed: the state machine has returned its checksum at an entry, or an error.
type checksummed struct {
	index Index
	sum   uint64
	err   error
}

// marshal encodes it as [index, checksum, version].
func (s stateSum) marshal() []byte {
	return wire.AppendString(wire.AppendUint(wire.AppendUint(wire.AppendArrayLen(nil, 3), uint64(s.index)), s.sum), s.version)
}

// unmarshal reads what marshal wrote, and ignores further fields.
func (s *stateSum) unmarshal(data []byte) error {
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	*s = stateSum{Index(r.Uint()), r.Uint(), r.String(maxNameBytes)}
	if r.Skip(fields - 3); r.Err() != nil {
		return fmt.Errorf("%w: checksum of a state: %w", ErrInvalidMessage, r.Err())
	}
	return nil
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
	if p.stopAt > 0 && now >= p.stopAt {
		_ = c.fail(fmt.Errorf("%w: node %s, at entry %d: find the cause, then replace the member by one with an empty storage", ErrDiverged, c.settings.id, p.result.Index))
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
	c.diverged, c.comparedAt = d.comparisonResult().Differing, r.Index
}

// comparisonResult returns the last result, with this node among the differing if its leader says so. It may have
// restarted since, or lack the checksums of others. Its own later agreement with others counts more.
func (d *driver) comparisonResult() Comparison {
	r, at, id := d.comparison.result, d.core.leaderNamesAt, d.core.settings.id
	knowsBetter := r.Index >= at && len(r.Compared) > 1 && !r.Split
	if at == 0 || knowsBetter || slices.Contains(r.Differing, id) {
		return r
	}
	r.Index, r.Split = cmp.Or(r.Index, at), false
	r.Differing = slices.Sorted(slices.Values(append(slices.Clip(r.Differing), id)))
	return r
}

// scheduleChecksum asks the applier for a checksum if the state is at a mark, and reports whether it
// did. A leader also asks once to learn whether views have checksums. There is only one view at a
// time, and commands must not wait for it, so a member that is writing a snapshot misses the mark.
func (d *driver) scheduleChecksum(now time.Duration) bool {
	p := &d.comparison
	if p.source == noChecksums || d.isAhead() {
		return false
	}
	if d.applied == d.core.marked && d.applied > p.passed {
		p.passed = d.applied
	} else if p.source != unknownChecksum || !d.isComparisonDue(now) {
		return false
	}
	if p.source != machineChecksum && d.compaction.writing {
		return false
	}
	p.since, p.viewing = now, p.source != machineChecksum
	task := &captureTask{metadata: SnapshotMetadata{EntryID: EntryID{Index: d.applied}}, forChecksum: true}
	d.applying, d.work.apply = true, &applyTask{capture: task}
	return true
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
	case p.passed == 0: // it only showed that there are checksums
		p.since = 0
		return
	}
	own := stateSum{e.index, e.sum, d.settings.version}
	p.since = now
	p.waitUntil = now + min(10*c.settings.electionTimeout, d.settings.compareInterval/2) // over before the next mark begins a new wait
	for _, m := range c.configuration.members {
		if m.ID != c.settings.id {
			call := &ForwardRequest{Header: c.header(m.ID, c.configuration.disk(m.ID)), Kind: ForwardChecksum, Payload: own.marshal()}
			d.work.requests = append(d.work.requests, request{to: m.ID, message: call, term: c.currentTerm, role: c.role, timeout: 2 * c.settings.electionTimeout})
		}
	}
	d.recordSum(now, c.settings.id, own)
}

// handleChecksum records the checksum of a member, and answers with the latest of this node.
func (d *driver) handleChecksum(now time.Duration, r *ForwardRequest, respond responder) {
	var theirs stateSum
	err := theirs.unmarshal(r.Payload)
	if err == nil && d.core.checkAnswer(r.From, r.Incarnation) == nil {
		d.recordSum(now, r.From, theirs)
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

// judge publishes a result once a member is known to differ, all have answered, or the wait is over.
func (d *driver) judge(now time.Duration) {
	c, p := d.core, &d.comparison
	result, isComplete := compareSums(c.configuration, p.sums, p.sums[c.settings.id], p.result.Differing)
	isNew := func(id NodeID) bool { return !slices.Contains(p.result.Differing, id) }
	if result.Index == 0 || !slices.ContainsFunc(result.Differing, isNew) && !isComplete && p.waitUntil > 0 {
		return
	}
	if finding := result.finding(); finding != "" && finding != p.result.finding() {
		for _, id := range result.Differing {
			c.warn("state differs", id, "%s", finding)
		}
		if result.Split {
			c.warn("state differs", "", "%s", finding)
		}
	}
	p.result, p.waitUntil = result, 0
	if d.settings.stopOnDivergence && p.stopAt == 0 && slices.Contains(result.Differing, c.settings.id) {
		p.stopAt = now + c.settings.electionTimeout // so that its checksum reaches the others
	}
}

// compareSums compares the checksums of the index and version of own. A majority is one of the voters
// that may run this version: those that have not answered count against it. A member that was named
// before needs a majority of all voters to be cleared, or else it could clear itself during an upgrade.
func compareSums(c configuration, sums map[NodeID]stateSum, own stateSum, named []NodeID) (r Comparison, isComplete bool) {
	r, isComplete = Comparison{Index: own.index, Checksum: own.sum}, true
	voters, votes, unnamed := c.voters(), map[uint64]int{}, map[uint64]bool{}
	for _, m := range c.members {
		switch s, weight := sums[m.ID], int(boolToUint(c.isVoter(m.ID))); {
		case s.index != own.index:
			isComplete = false
		case s.version != own.version:
			voters -= weight
		default:
			r.Compared = append(r.Compared, m.ID)
			votes[s.sum] += weight
		}
	}
	for _, m := range c.members {
		sum, isCompared := sums[m.ID].sum, slices.Contains(r.Compared, m.ID)
		isUpgraded := sums[m.ID].index == own.index && !isCompared
		differs := slices.Contains(named, m.ID) && !isUpgraded
		for other, agreeing := range votes { // at most one has a majority
			if isCompared && agreeing >= quorum.Majority(voters) {
				differs = sum != other || differs && agreeing < quorum.Majority(c.voters())
			}
		}
		if differs {
			r.Differing = append(r.Differing, m.ID)
		} else if isCompared {
			unnamed[sum] = true
		}
	}
	r.Split = len(unnamed) > 1
	return r, isComplete
}

// status returns a copy, or nil if there has been no comparison.
func (r Comparison) status() *Comparison {
	if r.Index == 0 {
		return nil
	}
	r.Compared, r.Differing = slices.Clone(r.Compared), append([]NodeID(nil), r.Differing...)
	return &r
}
