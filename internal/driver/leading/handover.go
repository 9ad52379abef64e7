package leading

import (
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// offer is the last handover that no caller has asked for, until that has failed.
type offer struct {
	to     proto.NodeID // "": there is none
	reason int          // its row
}

// Consider acts on the first reason that applies, is due, and has a successor if it needs one. It returns an event for the core, or nil.
func (l *Leadership) Consider(f *Facts) core.Event {
	if e := l.followOffer(f); e != nil {
		return e
	}
	l.noteAbsences(f.Turn)
	l.noteObstacles(f)
	for i := range reasons {
		if fact := reasons[i].fact(l, f); fact != "" && f.Now >= l.nextAttempt(f.Turn, &reasons[i]) {
			if e := l.giveUp(f, i, fact); e != nil {
				return e
			}
		}
	}
	return nil
}

// followOffer takes a handover back whose reason has ended, unless that was urgent or the successor knows of it. It also deals with a
// successor that has not taken over.
func (l *Leadership) followOffer(f *Facts) core.Event {
	to, r := l.offered.to, &reasons[l.offered.reason]
	switch h := f.Handover(); {
	case to == "":
		return nil
	case h != nil && h.To() == to && !h.IsSent() && !r.isUrgent && r.fact(l, f) == "":
		l.offered = offer{}
		return core.HandoverCancelled{Because: "its reason has ended"}
	case h != nil:
		return nil
	}
	l.offered = offer{}
	if r.isUrgent {
		return core.ResignationRequested{Because: fmt.Sprintf("it serves badly, and %s has not taken over", to), Abstains: true}
	}
	l.record.Add(f.Now, to, fitness.Minor, f.ElectionTimeout())
	return nil
}

// NoteAnswer spares a successor its probation if it declines. It works, and has held up commands for one round trip only.
func (l *Leadership) NoteAnswer(t *part.Turn, from proto.NodeID, r *proto.TimeoutNowResponse) {
	if !r.Started && l.offered.to == from && !reasons[l.offered.reason].isUrgent && t.Handover() == nil {
		l.offered = offer{}
	}
}

// considers reports whether a follower may succeed for a reason, now or later.
func (l *Leadership) considers(t *part.Turn, r *reason, p *part.Follower) bool {
	return MaySucceed(t, p) && (!r.needsPreferred || l.isPreferredToSelf(t, p.ID()))
}

// nextAttempt returns from when this leader may act on a reason.
func (l *Leadership) nextAttempt(t *part.Turn, r *reason) time.Duration {
	if last, ok := l.attempts[r.name]; ok && (r.outlastsTerm || last >= l.electedAt) {
		return last + time.Duration(r.pause)*t.ElectionTimeout()
	}
	return l.electedAt + time.Duration(r.first)*t.ElectionTimeout()
}

// MayHandOverForCommand reports whether this leader could give way for a command that does not fit on its disk.
func (l *Leadership) MayHandOverForCommand(t *part.Turn) bool {
	i := slices.IndexFunc(reasons, func(r reason) bool { return r.name == forLargeCommand })
	return t.Now >= l.nextAttempt(t, &reasons[i])
}

// noteAttempt begins the pause of every reason that applies. Each attempt holds up commands, so several reasons must not
// make more attempts than the most urgent one.
func (l *Leadership) noteAttempt(f *Facts) {
	for i := range reasons {
		if r := &reasons[i]; r.fact(l, f) != "" {
			part.Put(&l.attempts, r.name, f.Now)
		}
	}
}

// giveUp returns the event that begins a handover or steps down, or nil if there is no successor.
func (l *Leadership) giveUp(f *Facts, row int, fact string) core.Event {
	t, r := f.Turn, &reasons[row]
	if r.accepts == nil {
		l.noteAttempt(f)
		return core.ResignationRequested{Because: fact, Abstains: r.abstains}
	}
	if e := l.Settle(t); e != nil || f.Handover() != nil || !r.isUrgent && !l.mayHandOver(f) { // no caller of the last one is to wait for this one
		return e
	}
	accepts := func(p *part.Follower) bool { return l.considers(t, r, p) && r.accepts(l, f, p) }
	to := l.bestSuccessorAmong(t, accepts)
	if r.isUrgent {
		to = l.longestLogAmong(t, accepts)
	}
	if to == "" || r.needsSlot && !l.TakeSlot(t) {
		return nil
	}
	if !r.isRoutine {
		f.Warn("give up leadership", to, "%s", fact)
	}
	l.noteAttempt(f)
	if r.isUrgent {
		l.record.Add(f.Now, f.ID(), fitness.Minor, f.ElectionTimeout())
	}
	if r.takesLeave {
		l.leave.begin(t)
	}
	l.offered = offer{to, row}
	return core.HandoverRequested{To: to, HasFailed: !r.isRoutine, IsUrgent: r.isUrgent}
}

// mayHandOver reports whether this leader may begin a handover of its own accord. It commits an entry first,
// unless a follower may wait for what it withholds, lacks or cannot read: the commit may depend on that follower.
func (l *Leadership) mayHandOver(f *Facts) bool {
	return f.CommittedInTerm() || f.WithholdsNeededSnapshot() || f.IsWitness() || f.FailsFollower || unreadableState(l, f) != ""
}

// AddSleeperNeed wakes a sleeping leader for each reason that applies and may find a successor. One that is awake tries
// them at each heartbeat.
func (l *Leadership) AddSleeperNeed(f *Facts, n *part.Need) {
	for i := range reasons {
		r := &reasons[i]
		isConsidered := func(p *part.Follower) bool { return l.considers(f.Turn, r, p) }
		isAsleep := func(p *part.Follower) bool { return p.IsAsleep && isConsidered(p) }
		switch {
		case r.fact(l, f) == "" || r.accepts != nil && !slices.ContainsFunc(f.Followers, isConsidered):
		case f.Now < l.nextAttempt(f.Turn, r):
			n.WakeAt(l.nextAttempt(f.Turn, r))
		case !l.slot.isWanted && slices.ContainsFunc(f.Followers, isAsleep): // a late pulse may have made it seem silent
			n.WakeAt(f.Now + f.ElectionTimeout())
		}
	}
}
