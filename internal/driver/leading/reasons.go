package leading

import (
	"fmt"
	"slices"

	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
)

// reason is one reason for a leader to give up leadership of its own accord. Times are in election timeouts.
type reason struct {
	name string

	// fact returns what is the matter, or "" if the reason does not apply. A sleeping leader asks only after an event, so
	// a delay belongs in first.
	fact func(*Leadership, *Facts) string

	// accepts reports whether a voter may succeed. The best of those does. Without this function the leader steps down.
	accepts func(*Leadership, *Facts, *part.Follower) bool

	first int // from the election to the first attempt
	pause int // from one attempt to the next

	needsPreferred bool // only a member that is preferred to this node may succeed
	outlastsTerm   bool // the pause goes on if this node is elected again
	abstains       bool // after stepping down it lets the others elect a leader
	isUrgent       bool // this node may be unable to commit, so it waits for nothing
	isRoutine      bool // this node has not failed: operators get no warning, and it gets no probation
	takesLeave     bool // no other leader hands over to this node for a while
	needsSlot      bool // it waits for an election slot, because all groups of a host may have it at once
}

// reasons are tried in this order, in each batch of steps. There is no other way to hand over unasked.
var reasons = []reason{
	{name: "stalled disk", fact: stalledDisk},
	{name: "stuck entries", fact: stuckEntries, abstains: true},
	{name: "witness", fact: witnessing, accepts: hasWholeLog, pause: 1, isRoutine: true},
	{name: "lost vote", fact: lostVote, accepts: isAnyVoter, pause: 10, isRoutine: true},
	{name: "divergence", fact: divergence, accepts: needsNoSnapshot, pause: 2},
	{name: "exhausted disk", fact: exhaustedDisk, accepts: hasSpace, pause: 1, outlastsTerm: true},
	{name: forLargeCommand, fact: largeCommand, accepts: hasSpace, pause: 10, outlastsTerm: true},
	{name: "damaged read", fact: damagedRead, accepts: isNoWorse, pause: 2},
	{name: "damaged files", fact: damagedFiles, accepts: isNoWorse, first: 1, pause: 4},
	{name: "unreadable state", fact: unreadableState, accepts: isFit, pause: 10, takesLeave: true},
	{name: "lateness", fact: lateness, accepts: isFaster, pause: 2, isUrgent: true, needsSlot: true},
	{name: "no calls", fact: uncallability, accepts: reachesMajority, first: 2, pause: 2, isUrgent: true, needsSlot: true},
	{name: "unready", fact: unreadiness, accepts: isFit, first: 1, pause: 10},
	{name: "drain", fact: drain, accepts: isBest, needsPreferred: true, pause: 2, isRoutine: true, needsSlot: true},
	{name: "preference", fact: preference, accepts: isTrusted, needsPreferred: true, first: 10, pause: 10, isRoutine: true, needsSlot: true},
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
func stalledDisk(l *Leadership, f *Facts) string {
	if !f.DiskHangs(l.settings.DiskStallLimit) {
		return ""
	}
	return f.DescribeStall()
}

func stuckEntries(_ *Leadership, f *Facts) string {
	if !f.IsStuck {
		return ""
	}
	return fmt.Sprintf("no majority has disk space for the entries up to %d", f.Log().Last())
}

func witnessing(_ *Leadership, f *Facts) string {
	return factIf(f.IsWitness(), "this node is a witness")
}

func lostVote(_ *Leadership, f *Facts) string {
	return factIf(f.Departure() > 0, "this node is not a voter any more")
}

func divergence(_ *Leadership, f *Facts) string {
	return factIf(f.WithholdsState(), "this node's state differs from the majority's, or may")
}

func exhaustedDisk(_ *Leadership, f *Facts) string {
	return factIf(f.IsFullAlone && f.IsExhausted, "the disk of this node is full")
}

// largeCommand applies to a leader that has disk space only for smaller commands. The command may be too large for every member.
func largeCommand(_ *Leadership, f *Facts) string {
	return factIf(f.IsFullAlone && !f.IsExhausted, "the disk of this node is full")
}

func damagedRead(_ *Leadership, f *Facts) string {
	return factIf(f.FailsFollower, "a follower needs data that is damaged here")
}

// damagedFiles lets even the only other voter take over if there is a third member, whose repair may need a leader with a good copy.
func damagedFiles(_ *Leadership, f *Facts) string {
	return factIf(f.NeedsRepair && len(f.Configuration().Members) >= 3, "this node needs a repair")
}

// uncallability applies to a leader that its followers hear, but cannot call. They cannot forward commands or reads.
func uncallability(_ *Leadership, f *Facts) string {
	cannotCall := func(p *part.Follower) bool { return p.CannotCall }
	mayCall := func(p *part.Follower) bool { return !p.CannotCall }
	return factIf(slices.ContainsFunc(f.Followers, cannotCall) && !f.Majority(true, mayCall), "no majority can call this node")
}

func unreadiness(_ *Leadership, f *Facts) string {
	return factIf(f.Penalty == fitness.Unready, "this node cannot serve")
}

func drain(l *Leadership, f *Facts) string {
	return factIf(f.Host.IsDraining && l.isOutranked(f.Turn), "the host of this node is draining")
}

func preference(l *Leadership, f *Facts) string {
	return factIf(!f.Host.IsDraining && l.isOutranked(f.Turn) && !f.HasOperation && l.postponed == nil, "another voter is preferred")
}

func isAnyVoter(*Leadership, *Facts, *part.Follower) bool { return true }

// hasWholeLog accepts any data voter that could win, however badly it would serve.
func hasWholeLog(_ *Leadership, f *Facts, p *part.Follower) bool {
	return p.Match() == f.Log().Last() && f.IsHeard(p)
}

// needsNoSnapshot accepts even an unready voter, because that gives no wrong answers.
func needsNoSnapshot(_ *Leadership, f *Facts, p *part.Follower) bool {
	penalty := penaltyOf(f.Turn, p)
	isCurrent := penalty == fitness.None && p.Match() > 0 || penalty < fitness.Silent && p.Match() >= f.Commit()
	return p.Answered() > 0 && !f.LacksCompacted(p) && isCurrent
}

func hasSpace(_ *Leadership, f *Facts, p *part.Follower) bool {
	return !p.IsFull && penaltyOf(f.Turn, p) <= fitness.Slow
}

func isNoWorse(_ *Leadership, f *Facts, p *part.Follower) bool { return !f.IsWorse(p.ID()) }

func isFit(l *Leadership, f *Facts, p *part.Follower) bool {
	mayLag := l.settings.Balances || f.Host.IsDraining // under load a spare follower always does
	return p.Answered() > 0 && (p.Match() >= f.Commit() || mayLag) && penaltyOf(f.Turn, p) == fitness.None
}

// reachesMajority accepts a follower that cannot call this leader, and so reaches a majority without it.
func reachesMajority(l *Leadership, f *Facts, p *part.Follower) bool {
	return p.CannotCall && isFit(l, f, p)
}

// isBest accepts only the best successor, so that leadership does not move twice.
func isBest(l *Leadership, f *Facts, p *part.Follower) bool {
	return isFit(l, f, p) && f.KeepsVote(p.ID()) && p.ID() == l.bestSuccessor(f.Turn)
}

// isTrusted accepts the best successor, unless that is on probation.
func isTrusted(l *Leadership, f *Facts, p *part.Follower) bool {
	return f.Now >= l.record.Until(p.ID()) && isBest(l, f, p)
}
