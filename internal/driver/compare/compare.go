// Package compare has the members compare their states. From time to time the leader appends a mark. Each member applies the log up to
// exactly that entry, computes a checksum, and exchanges it with all others. Each member evaluates the checksums itself.
package compare

import (
	"errors"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Source says where the checksums of a state machine come from.
type Source uint8

const (
	NoChecksums     Source = iota
	MachineChecksum        // it is a ChecksumStateMachine
	viewChecksum           // its views are ChecksumViews
	UnknownChecksum        // it has views, and none was seen yet
)

// Settings are the parts of Config that concern comparisons.
type Settings struct {
	Checksums        Source
	CompareInterval  time.Duration
	Version          string
	StopOnDivergence bool
}

// Comparison is what a node knows about checksums.
type Comparison struct {
	settings Settings

	since       time.Duration       // when the last comparison began or ended on this node
	passed      proto.Index         // the last mark whose checksum it has asked for
	computedFor proto.Configuration // the members at the mark of that checksum; zero if it is of no mark

	tally    tally
	report   report      // the latest, in a heartbeat or in an answer to one
	agreedAt proto.Index // the last mark at which this node had the majority's checksum

	// With StopOnDivergence, a diverged node stops once this time has come and this change is durable.
	stopAt     time.Duration
	recordedBy uint64

	// Only on a leader.
	isEarly     bool // a diverged member may have been healed by a restart, so states are compared early
	hasNewState bool // a follower may have restarted since the last mark
}

// ChecksumComputed reports the checksum of the state machine at an entry, or an error.
type ChecksumComputed struct {
	Index proto.Index
	Sum   uint64
	Err   error
}

func (ChecksumComputed) IsEvent() {}

// New returns that of a node which has compared nothing.
func New(s Settings) Comparison { return Comparison{settings: s} }

// StartClock has the first interval begin.
func (c *Comparison) StartClock(now time.Duration) { c.since = now }

// BeginTenure forgets what an earlier leadership has left.
func (c *Comparison) BeginTenure() { c.isEarly, c.hasNewState = false, false }

// NoteWoken records that a follower has ended its sleep, as after a restart.
func (c *Comparison) NoteWoken() { c.hasNewState = true }

// NoteReport looks at the penalty that a follower reports, before that is recorded. isFirst says that it has not answered this leader before.
func (c *Comparison) NoteReport(t *part.Turn, p *part.Follower, reported fitness.Penalty, isFirst bool) {
	isNamed, saysSo := slices.Contains(t.Differing, p.ID()), reported == fitness.Diverged
	c.isEarly = c.isEarly || p.MayHaveRestarted && (isNamed || saysSo) || saysSo && !isNamed && isFirst
	c.hasNewState = c.hasNewState || p.MayHaveRestarted
}

// isDue reports whether this node leads and is to begin a comparison.
func (c *Comparison) isDue(t *part.Turn) bool {
	return t.Leads() && t.Now >= c.next(t) && (!t.IsAsleep || c.isOwed(t)) && hasStatesToCompare(t) &&
		t.Handover() == nil && !t.Restore().IsUnderWay() && (t.Marked() <= t.Applied || t.Marked() > t.Log().Last())
}

func hasStatesToCompare(t *part.Turn) bool {
	return len(t.Configuration().Members) > 1+int(proto.BoolToUint(t.Witness != ""))
}

func (c *Comparison) next(t *part.Turn) time.Duration {
	interval := min(c.settings.CompareInterval, core.Never/2)
	if c.isEarly {
		interval = min(interval, 10*t.ElectionTimeout())
	}
	return c.since + interval
}

// isOwed reports whether a sleeping leader has to wake for a comparison.
func (c *Comparison) isOwed(t *part.Turn) bool {
	hasMissed := func(p *part.Follower) bool {
		return p.IsAsleep && !p.IsWitness() && c.tally.sums[p.ID()].Index < t.Marked()
	}
	isIncomplete := c.tally.sums[t.ID()].Index < t.Marked() || slices.ContainsFunc(t.Followers, hasMissed)
	hasState := func(p *part.Follower) bool { return !p.IsWitness() }
	return c.settings.Checksums != NoChecksums && slices.ContainsFunc(t.Followers, hasState) &&
		(t.Marked() != t.Log().Last() || c.isEarly || c.hasNewState || isIncomplete)
}

// WantsMark reports whether a leader is to append one. NoteMark follows if it does.
func (c *Comparison) WantsMark(t *part.Turn) bool {
	c.isEarly = c.isEarly || t.Leads() && t.WithholdsState() // a comparison may clear it
	return (c.settings.Checksums == MachineChecksum || c.settings.Checksums == viewChecksum) && c.isDue(t)
}

// NoteMark records that a mark was appended.
func (c *Comparison) NoteMark(now time.Duration) {
	c.since, c.isEarly, c.hasNewState = now, false, false
}

// EndWait evaluates the checksums once the wait for them is over. It also ends a split that no comparison would.
func (c *Comparison) EndWait(t *part.Turn) *Record {
	switch {
	case t.SplitAt() > 0 && (c.settings.Checksums == NoChecksums || !hasStatesToCompare(t)):
		return &Record{Divergence: t.Divergence()}
	case c.tally.endWait(t.Now):
		return c.evaluate(t)
	default:
		return nil
	}
}

// isAtMark reports whether the state is at a mark of a configuration with this node, and has not been asked for its checksum.
func (c *Comparison) isAtMark(t *part.Turn) bool {
	return t.Applied == t.Marked() && t.Applied > c.passed && t.WasMemberAt(t.Applied)
}

// WantsChecksum reports whether the state is at a mark. It also asks once to learn whether views have checksums. A leader needs that to
// begin a comparison. A node that withholds its state needs it to know whether a comparison can clear it.
func (c *Comparison) WantsChecksum(t *part.Turn) (wants, needsView bool) {
	switch source := c.settings.Checksums; {
	case source == NoChecksums:
		return false, false
	case c.isAtMark(t):
		return true, source != MachineChecksum
	default:
		return source == UnknownChecksum && (c.isDue(t) || t.WithholdsState() && t.Now-c.since >= 10*t.ElectionTimeout()), true
	}
}

// NoteAsked records that the state machine is asked for that checksum.
func (c *Comparison) NoteAsked(t *part.Turn) {
	c.since, c.computedFor = t.Now, proto.Configuration{}
	if c.isAtMark(t) {
		c.passed, c.computedFor = t.Applied, t.ConfigurationAt(t.Applied)
	}
}

// NoteView records what the first view shows. It may be nil.
func (c *Comparison) NoteView(view proto.SnapshotView) {
	if c.settings.Checksums != UnknownChecksum || view == nil {
		return
	}
	c.settings.Checksums = NoChecksums
	if _, ok := view.(proto.ChecksumView); ok {
		c.settings.Checksums = viewChecksum
	}
}

// Publish sends this node's checksum to all other members, each with what this node has found about that one. They answer with
// theirs, so each pair has two chances.
func (c *Comparison) Publish(t *part.Turn, e ChecksumComputed) *Record {
	switch {
	case errors.Is(e.Err, proto.ErrNoChecksum):
		return nil
	case e.Err != nil:
		t.Warn("compute no checksum", "", "at entry %d: %s", e.Index, proto.ErrorText(e.Err))
		return nil
	case c.computedFor.Index == 0: // it only showed that there are checksums
		c.since = 0
		return nil
	}
	own := proto.StateChecksum{Index: e.Index, Sum: e.Sum, Version: c.settings.Version, DifferedAt: t.Divergence().At, IsUncertain: t.Divergence().IsUncertain}
	c.since = t.Now
	c.tally.members, c.tally.waitUntil = c.computedFor, t.Now+min(10*t.ElectionTimeout(), c.settings.CompareInterval/2) // over before the next mark
	for _, m := range t.Configuration().Members {
		if sent := own; m.ID != t.ID() && t.Configuration().HasState(m.ID) {
			sent.ReceiverDiffersAt = c.DiffersAt(t, m.ID)
			call := &proto.ForwardRequest{Header: t.Header(m.ID, t.Configuration().Incarnation(m.ID)), Kind: proto.ForwardChecksum, Payload: sent.Marshal()}
			t.Ask(m.ID, call, 2*t.ElectionTimeout())
		}
	}
	return c.recordSum(t, t.ID(), own)
}

// Serve records the checksum of a member and its finding, and answers with the latest checksum of this node.
func (c *Comparison) Serve(t *part.Turn, r *proto.ForwardRequest, respond proto.Responder) (found *Record) {
	var theirs proto.StateChecksum
	err := theirs.Unmarshal(r.Payload)
	if err == nil && t.CheckAnswer(r.From, r.Incarnation) == nil {
		found = c.recordSum(t, r.From, theirs)
		if _, isMember := t.Configuration().Member(r.From); isMember {
			c.NoteFinding(r.From, theirs.ReceiverDiffersAt)
		}
	}
	own := c.tally.sums[t.ID()]
	t.Answer(respond, proto.NewForwardResponse(proto.Result{Response: own.Marshal()}, err), nil)
	return found
}

// Answered records the checksum in an answer, if there is one.
func (c *Comparison) Answered(t *part.Turn, e *core.ResponseReceived) *Record {
	var theirs proto.StateChecksum
	if r, ok := e.Response.(*proto.ForwardResponse); !ok || theirs.Unmarshal(r.Payload) != nil {
		return nil
	}
	return c.recordSum(t, e.From, theirs)
}

func (c *Comparison) recordSum(t *part.Turn, id proto.NodeID, s proto.StateChecksum) *Record {
	if !c.tally.record(id, s, t.ID(), t.Configuration()) {
		return nil
	}
	return c.evaluate(t)
}

// evaluate acts on a result, if there is one.
func (c *Comparison) evaluate(t *part.Turn) *Record {
	v := c.tally.evaluate(selfOf(t))
	if v.Index == 0 {
		return nil
	}
	if finding := Describe(v.Comparison); v.isNews {
		for _, id := range v.Differing {
			t.Warn("state differs", id, "%s", finding)
		}
		if v.Split {
			t.Warn("state differs", "", "%s", finding)
		}
	}
	r := recordOf(t)
	if v.Split {
		r.SplitAt = v.Index
	} else if v.isOutvoted || v.isConfirmed {
		r.SplitAt = 0
	}
	if v.isOutvoted {
		r.Divergence = c.differing(t, v.Index)
	} else if v.isConfirmed {
		c.agreedAt, r.Divergence = v.Index, agreeing(t, v.Index)
	}
	return r
}

func selfOf(t *part.Turn) self {
	own := self{id: t.ID(), splitAt: t.SplitAt()}
	if t.IsDiverged() {
		own.differsAt = t.Divergence().At
	}
	return own
}

// Result returns the last one.
func (c *Comparison) Result(t *part.Turn) proto.Comparison { return c.tally.resultFor(selfOf(t)) }

// Differing returns the members that are known to differ.
func (c *Comparison) Differing(t *part.Turn) []proto.NodeID {
	if len(c.tally.result.Differing) == 0 && !t.IsDiverged() {
		return nil
	}
	c.tally.forgetReplaced(t.ID(), t.Configuration())
	return c.Result(t).Differing
}

// DiffersAt returns the last entry at which a member was found to differ, or 0 if it is not known to
// differ. A finding from before the member was added is about another incarnation.
func (c *Comparison) DiffersAt(t *part.Turn, id proto.NodeID) proto.Index {
	if at := c.tally.foundAt[id]; slices.Contains(t.Differing, id) && at >= t.Configuration().Origins[id].Added {
		return at
	}
	return 0
}

// Explain adds the last result to a status.
func (c *Comparison) Explain(t *part.Turn, s *proto.Status) {
	if r := c.Result(t); r.Index > 0 {
		r.Compared, r.Differing = slices.Clone(r.Compared), append([]proto.NodeID(nil), r.Differing...)
		s.Comparison = &r
		s.AddReason(proto.CauseStatesDiffer, Describe(r))
	}
}

// AddNeed adds what comparisons wait for.
func (c *Comparison) AddNeed(t *part.Turn, awaitsSlot bool, n *part.Need) {
	n.WakeIfLater(c.tally.waitUntil)
	n.IsUnsettled = n.IsUnsettled || len(t.Differing) > 0
	if t.IsAsleep && !awaitsSlot && c.isOwed(t) {
		n.WakeAt(max(c.next(t), t.Now+t.ElectionTimeout()))
	}
}

// Tally is what the last comparison rests on, for the simulation.
type Tally struct {
	Result  proto.Comparison // as it was found
	Members proto.Configuration
	Sums    map[proto.NodeID]proto.StateChecksum
	FoundAt map[proto.NodeID]proto.Index
}

// Tally returns it. It must not be changed.
func (c *Comparison) Tally() Tally {
	return Tally{c.tally.result, c.tally.members, c.tally.sums, c.tally.foundAt}
}
