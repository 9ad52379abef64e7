package raft

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Callers that wait until the reconciler has reached an intent.

type (
	// intentAwaited: a caller waits until a member has a role and a disk.
	intentAwaited struct {
		id   NodeID
		role MemberRole
		done

		// If withdrawal is set, the caller gives up the intent with a fallback that it has stated after
		// the entry statedAfter. It waits for that fallback, and gets withdrawal.
		withdrawal  error
		statedAfter Index
	}
	// intentWaitCancelled: the caller has stopped waiting.
	intentWaitCancelled struct{ wait *intentAwaited }
)

type intentWait struct {
	*intentAwaited
	since   time.Duration
	failure error // why the reconciler gives the intent up
}

// maxIntentWaits bounds these callers. Each member may ask about itself.
const maxIntentWaits = 2 * maxContacts

func (d *driver) handleIntentAwaited(now time.Duration, e *intentAwaited) {
	r := &d.reconciler
	switch {
	case d.core.role != Leader:
		d.endWait(e.done, 0, d.notLeader())
	case len(r.waits) == maxIntentWaits:
		d.endWait(e.done, 0, fmt.Errorf("%w: %d others wait for newcomers", ErrChangeInProgress, maxIntentWaits))
	default:
		r.waits = append(r.waits, intentWait{intentAwaited: e, since: now})
		for i := range r.catchUps {
			if r.catchUps[i].id == e.id {
				r.catchUps[i].askedAt = now
			}
		}
	}
}

func (d *driver) handleIntentWaitCancelled(e intentWaitCancelled) {
	r := &d.reconciler
	r.waits = slices.DeleteFunc(r.waits, func(w intentWait) bool { return w.intentAwaited == e.wait })
}

// withdraws reports whether the caller gives up the intent of a seat.
func (w intentWait) withdraws(s seat) bool {
	return w.withdrawal != nil && w.id == s.ID && s.intent.fallback != fallbackRetry && s.intent.generation > w.statedAfter
}

// withdrawalOf returns why a caller gives up the intent of a seat, or nil.
func (d *driver) withdrawalOf(s seat) error {
	for _, w := range d.reconciler.waits {
		if w.withdraws(s) {
			return w.withdrawal
		}
	}
	return nil
}

// finishIntentWaits ends the waits that the committed configuration decides.
func (d *driver) finishIntentWaits(now time.Duration) {
	if r := &d.reconciler; len(r.waits) > 0 && d.core.isSettled() {
		r.waits = slices.DeleteFunc(r.waits, func(w intentWait) bool {
			isOver, err := d.judgeIntent(now, w)
			if isOver {
				d.endWait(w.done, d.core.configuration.index, err)
			}
			return isOver
		})
	}
}

func (d *driver) judgeIntent(now time.Duration, w intentWait) (isOver bool, err error) {
	switch s := d.core.configuration.seat(w.id); {
	case s.isMember() && (s.Role == Voter || w.role == Learner):
		return true, nil
	case w.withdrawal != nil && w.failure == nil && !w.withdraws(s):
		return true, &OutcomeUnknownError{Cause: w.withdrawal}
	case s.ID == "":
		return true, cmp.Or(w.failure, removedMeanwhile(w.id))
	case w.role == Voter && s.meant().Role != Voter:
		return true, cmp.Or(w.failure, demotedMeanwhile(w.id))
	case s.isVacant && now >= max(w.since, d.searchOf(w.id).since)+10*d.core.settings.electionTimeout:
		return true, silentNewcomer(w.id, 10*d.core.settings.electionTimeout, d.searchOf(w.id).lastError)
	default:
		return false, nil
	}
}

// endIntentWaits tells the callers that wait for a member why it gets no further. The intent stays.
func (d *driver) endIntentWaits(id NodeID, err error) {
	r := &d.reconciler
	r.waits = slices.DeleteFunc(r.waits, func(w intentWait) bool {
		if w.id == id {
			d.endWait(w.done, 0, err)
		}
		return w.id == id
	})
}

func demotedMeanwhile(id NodeID) error {
	return fmt.Errorf("%w: another call has made %s a learner meanwhile", ErrInvalidChange, id)
}
