package driver

import (
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// When a leader gives up leadership of its own accord. The core only carries that out.

// handoverReason is one reason to do so. Times are in election timeouts.
type handoverReason struct {
	name string

	// fact returns what is the matter, or "" if the reason does not apply. A sleeping leader asks only after an event, so
	// a delay belongs in first.
	fact func(d *Driver, now time.Duration) string

	// accepts reports whether a voter may succeed. The best of those does. Without this function the leader steps down.
	accepts func(d *Driver, now time.Duration, p *follower) bool

	// among limits the successors by what only an event changes. nil: any member that may lead.
	among func(d *Driver, id proto.NodeID) bool

	first int // from the election to the first attempt
	pause int // from one attempt to the next

	outlastsTerm bool // the pause goes on if this node is elected again
	abstains     bool // after stepping down it lets the others elect a leader
	isUrgent     bool // this node may be unable to commit, so it waits for nothing
	isRoutine    bool // this node has not failed: operators get no warning, and it gets no probation
	needsSlot    bool // it waits for an election slot, because all groups of a host may have it at once, see [electionSlot]
}

// handoverReasons are tried in this order, in each batch of steps.
var handoverReasons = []handoverReason{
	{name: "stalled disk", fact: (*Driver).stalledDisk},
	{name: "stuck entries", fact: (*Driver).stuckEntries, abstains: true},
	{name: "witness", fact: (*Driver).witnessing, accepts: (*Driver).hasWholeLog, pause: 1, isRoutine: true},
	{name: "lost vote", fact: (*Driver).lostVote, accepts: (*Driver).isAnyVoter, pause: 10, isRoutine: true},
	{name: "divergence", fact: (*Driver).divergence, accepts: (*Driver).needsNoSnapshot, pause: 2},
	{name: "exhausted disk", fact: (*Driver).exhaustedDisk, accepts: (*Driver).hasSpace, pause: 1, outlastsTerm: true},
	{name: forLargeCommand, fact: (*Driver).largeCommand, accepts: (*Driver).hasSpace, pause: 10, outlastsTerm: true},
	{name: "lateness", fact: (*Driver).lateness, accepts: (*Driver).isFaster, pause: 2, isUrgent: true, needsSlot: true},
	{name: "no calls", fact: (*Driver).uncallability, accepts: (*Driver).reachesMajority, first: 2, pause: 2, isUrgent: true, needsSlot: true},
	{name: "unready", fact: (*Driver).unreadiness, accepts: (*Driver).isFit, first: 1, pause: 10},
	{name: "drain", fact: (*Driver).drain, accepts: (*Driver).isBest, among: (*Driver).isPreferredToSelf, pause: 2, isRoutine: true, needsSlot: true},
	{name: "preference", fact: (*Driver).preference, accepts: (*Driver).isTrusted, among: (*Driver).isPreferredToSelf, first: 10, pause: 10, isRoutine: true, needsSlot: true},
}

// forLargeCommand names the reason whose pause decides how long such a command waits.
const forLargeCommand = "large command"

func factIf(applies bool, fact string) string {
	if !applies {
		return ""
	}
	return fact
}

// stalledDisk applies although the followers could still commit entries, because this leader would contribute nothing.
func (d *Driver) stalledDisk(now time.Duration) string {
	if !d.diskHangs(now, d.settings.DiskStallLimit) {
		return ""
	}
	return d.describeStall(now)
}

func (d *Driver) stuckEntries(time.Duration) string {
	if !d.admission.isStuck {
		return ""
	}
	return fmt.Sprintf("no majority has disk space for the entries up to %d", d.core.Log().Last())
}

func (d *Driver) lostVote(time.Duration) string {
	return factIf(d.core.Departure() > 0, "this node is not a voter any more")
}

func (d *Driver) divergence(time.Duration) string {
	return factIf(d.core.WithholdsState(), "this node's state differs from the majority's, or may")
}

func (d *Driver) exhaustedDisk(now time.Duration) string {
	return factIf(d.space.IsExhausted() && d.othersHaveSpace(now) && d.isLongFull(now), "the disk of this node is full")
}

// largeCommand applies to a leader that has disk space only for smaller commands. The command may be too large for every member.
func (d *Driver) largeCommand(now time.Duration) string {
	return factIf(!d.space.IsExhausted() && d.othersHaveSpace(now) && d.isLongFull(now), "the disk of this node is full")
}

func (d *Driver) unreadiness(time.Duration) string {
	return factIf(d.penalty == fitness.Unready, "this node cannot serve")
}

func (d *Driver) drain(time.Duration) string {
	return factIf(d.host.IsDraining && d.isOutranked(), "the host of this node is draining")
}

func (d *Driver) preference(time.Duration) string {
	return factIf(!d.host.IsDraining && d.isOutranked() && !d.hasOperation(), "another voter is preferred")
}

// hasOperation reports whether a change of the leader would fail a caller's operation, or begin a catch-up anew.
func (d *Driver) hasOperation() bool {
	r := &d.reconfiguration
	return d.hasRestoreCaller() ||
		len(r.queued)+len(r.incarnationQueries)+len(r.observations)+len(d.reconciler.waits) > 0 || r.postponed != nil ||
		slices.ContainsFunc(d.followers, func(p *follower) bool { return (p.Transfer() != nil || p.hold.after > 0) && d.isHeard(d.advancedAt, p) })
}

func (d *Driver) isAnyVoter(time.Duration, *follower) bool { return true }

// needsNoSnapshot accepts even an unready voter, because that gives no wrong answers.
func (d *Driver) needsNoSnapshot(now time.Duration, p *follower) bool {
	penalty := d.penaltyOf(now, p)
	isCurrent := penalty == fitness.None && p.Match() > 0 || penalty < fitness.Silent && p.Match() >= d.core.Commit()
	return p.Answered() > 0 && !d.lacksCompacted(p) && isCurrent
}

func (d *Driver) hasSpace(now time.Duration, p *follower) bool {
	return !p.isFull && d.penaltyOf(now, p) <= fitness.Slow
}

func (d *Driver) isFit(now time.Duration, p *follower) bool {
	mayLag := d.settings.Balances || d.host.IsDraining // under load a spare follower always does
	return p.Answered() > 0 && (p.Match() >= d.core.Commit() || mayLag) && d.penaltyOf(now, p) == fitness.None
}

// isBest accepts only the best successor, so that leadership does not move twice.
func (d *Driver) isBest(now time.Duration, p *follower) bool {
	return d.isFit(now, p) && d.keepsVote(p.ID()) && p.ID() == d.bestSuccessor(now)
}

// isTrusted accepts the best successor, unless that is on probation.
func (d *Driver) isTrusted(now time.Duration, p *follower) bool {
	return now >= d.record.Until(p.ID()) && d.isBest(now, p)
}

// considers reports whether a follower may succeed for a reason, now or later.
func (d *Driver) considers(r *handoverReason, p *follower) bool {
	return d.maySucceed(p) && (r.among == nil || r.among(d, p.ID()))
}

// nextAttempt returns from when this leader may act on a reason.
func (d *Driver) nextAttempt(r *handoverReason) time.Duration {
	timeout := d.core.ElectionTimeout()
	if last, ok := d.attempts[r.name]; ok && (r.outlastsTerm || last >= d.electedAt) {
		return last + time.Duration(r.pause)*timeout
	}
	return d.electedAt + time.Duration(r.first)*timeout
}

// pausesHandover reports whether a reason has to wait.
func (d *Driver) pausesHandover(now time.Duration, name string) bool {
	i := slices.IndexFunc(handoverReasons, func(r handoverReason) bool { return r.name == name })
	return now < d.nextAttempt(&handoverReasons[i])
}

// readHandoverAnswer spares a successor its probation if it declines. It works, and has held up commands for one round trip only.
func (d *Driver) readHandoverAnswer(from proto.NodeID, r *proto.TimeoutNowResponse) {
	if !r.Started && d.offered.To == from && !d.offered.IsUrgent && d.core.Handover() == nil {
		d.offered = core.HandoverRequested{}
	}
}

// considerHandover acts on the first reason that applies, is due, and has a successor if it needs one.
func (d *Driver) considerHandover(now time.Duration) {
	if d.core.Role() != proto.Leader {
		return
	}
	if o := d.offered; o.To != "" && d.core.Handover() == nil { // it has not taken over
		d.offered = core.HandoverRequested{}
		if o.IsUrgent {
			d.step(now, core.ResignationRequested{Because: fmt.Sprintf("it serves badly, and %s has not taken over", o.To), Abstains: true})
			return
		}
		d.record.Add(now, o.To, fitness.Minor, d.core.ElectionTimeout())
	}
	d.noteAbsences(now)
	for i := range handoverReasons {
		r := &handoverReasons[i]
		if fact := r.fact(d, now); fact != "" && now >= d.nextAttempt(r) && d.giveUp(now, r, fact) {
			return
		}
	}
}

// noteAttempt begins the pause of every reason that applies. Each attempt holds up commands, so several reasons must not
// make more attempts than the most urgent one.
func (d *Driver) noteAttempt(now time.Duration) {
	for i := range handoverReasons {
		if r := &handoverReasons[i]; r.fact(d, now) != "" {
			put(&d.attempts, r.name, now)
		}
	}
}

// giveUp begins a handover or steps down, and reports whether it could.
func (d *Driver) giveUp(now time.Duration, r *handoverReason, fact string) bool {
	if r.accepts == nil {
		d.noteAttempt(now)
		d.step(now, core.ResignationRequested{Because: fact, Abstains: r.abstains})
		return true
	}
	d.finishHandover(now) // so that no caller of the previous one is taken to wait for this one
	if d.core.Handover() != nil || !r.isUrgent && !d.mayHandOver() {
		return false
	}
	accepts := func(p *follower) bool { return d.considers(r, p) && r.accepts(d, now, p) }
	to := d.bestSuccessorAmong(now, accepts)
	if r.isUrgent {
		to = d.longestLogAmong(now, accepts)
	}
	if to == "" || r.needsSlot && !d.takeSlot(now) {
		return false
	}
	if !r.isRoutine {
		d.core.Warn("give up leadership", to, "%s", fact)
	}
	d.noteAttempt(now)
	if r.isUrgent {
		d.record.Add(now, d.core.ID(), fitness.Minor, d.core.ElectionTimeout())
	}
	d.offered = core.HandoverRequested{To: to, HasFailed: !r.isRoutine, IsUrgent: r.isUrgent}
	d.step(now, d.offered)
	return true
}

// mayHandOver reports whether this leader may begin a handover of its own accord. It commits an entry first,
// unless a follower may wait for a snapshot that it withholds or lacks: the commit may depend on that follower.
func (d *Driver) mayHandOver() bool {
	c := d.core
	return c.Handover() == nil && (c.CommittedInTerm() || c.WithholdsNeededSnapshot() || c.IsWitness())
}

// addHandoverNeed wakes a sleeping leader for each reason that applies and may find a successor. One that is awake tries
// them at each heartbeat.
func (d *Driver) addHandoverNeed(n *need) {
	c := d.core
	n.isUnsettled = n.isUnsettled || d.penalty != fitness.None
	n.needsFollowers = n.needsFollowers || c.Handover() != nil || c.Departure() > 0 || d.reconfiguration.postponed != nil
	n.hasWork = n.hasWork || d.reconfiguration.handover != nil
	if !d.isAsleep || c.Role() != proto.Leader {
		return
	}
	for i := range handoverReasons {
		r := &handoverReasons[i]
		isConsidered := func(p *follower) bool { return d.considers(r, p) }
		isAsleep := func(p *follower) bool { return isConsidered(p) && d.sleep.HasAgreed(p.ID()) }
		switch {
		case r.fact(d, n.now) == "" || r.accepts != nil && !slices.ContainsFunc(d.followers, isConsidered):
		case n.now < d.nextAttempt(r):
			n.wakeAt(d.nextAttempt(r))
		case slices.ContainsFunc(d.followers, isAsleep): // a late pulse may have made it seem silent
			n.wakeAt(n.now + c.ElectionTimeout())
		}
	}
	n.wakeIfLater(d.staging.until)
}
