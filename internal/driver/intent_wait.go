package driver

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Callers that wait until the reconciler has reached an intent.

type (
	// IntentAwaited waits until a member has a role and an incarnation.
	IntentAwaited struct {
		ID   proto.NodeID
		Role proto.MemberRole
		Done

		Replaces proto.NodeID // if not empty, that member must be gone too, and its role takes the place of Role

		// If Withdrawal is set, the caller gives up an intent with a fallback that it has stated after the entry
		// StatedAfter. It waits for that fallback, and gets Withdrawal.
		Withdrawal  error
		StatedAfter proto.Index
	}
	// IntentWaitCancelled reports that the caller has stopped waiting.
	IntentWaitCancelled struct{ Wait *IntentAwaited }
)

type intentWait struct {
	*IntentAwaited
	since   time.Duration
	failure error // why the reconciler gives the intent up
}

// maxIntentWaits bounds these callers. Each member may ask about itself.
const maxIntentWaits = 2 * proto.MaxContacts

func (d *Driver) handleIntentAwaited(now time.Duration, e *IntentAwaited) {
	r := &d.reconciler
	switch {
	case !d.serves():
		d.endWait(e.Done, 0, d.notLeader())
	case len(r.waits) == maxIntentWaits:
		d.endWait(e.Done, 0, fmt.Errorf("%w: %d other calls are already waiting for new members", proto.ErrChangeInProgress, maxIntentWaits))
	default:
		r.waits = append(r.waits, intentWait{IntentAwaited: e, since: now})
		for i := range r.catchUps {
			if r.catchUps[i].id == e.ID {
				r.catchUps[i].askedAt = now
			}
		}
	}
}

func (d *Driver) handleIntentWaitCancelled(e IntentWaitCancelled) {
	r := &d.reconciler
	r.waits = slices.DeleteFunc(r.waits, func(w intentWait) bool { return w.IntentAwaited == e.Wait })
}

// withdraws reports whether the caller gives up the intent of a slot.
func (w intentWait) withdraws(s proto.Slot) bool {
	return w.Withdrawal != nil && w.ID == s.ID && s.Intent.Fallback != proto.FallbackRetry && s.Intent.Generation > w.StatedAfter
}

// withdrawalOf returns why a caller gives up the intent of a slot, or nil.
func (d *Driver) withdrawalOf(s proto.Slot) error {
	for _, w := range d.reconciler.waits {
		if w.withdraws(s) {
			return w.Withdrawal
		}
	}
	return nil
}

// finishIntentWaits ends the waits that the committed configuration decides.
func (d *Driver) finishIntentWaits(now time.Duration) {
	if r := &d.reconciler; len(r.waits) > 0 && d.core.IsConfigurationFinal() {
		r.waits = slices.DeleteFunc(r.waits, func(w intentWait) bool {
			isOver, err := d.intentOutcome(now, w)
			if isOver {
				d.endWait(w.Done, d.core.Configuration().Index, err)
			}
			return isOver
		})
	}
}

func (d *Driver) intentOutcome(now time.Duration, w intentWait) (isOver bool, err error) {
	s, role := d.core.Configuration().Slot(w.ID), w.Role
	if w.Replaces != "" {
		role = s.Intended().Role
	}
	isReplacing := w.Replaces != "" && d.core.Configuration().Slot(w.Replaces).ID != ""
	switch {
	case isReplacing && s.ID != "" && s.Intent.Replaces != w.Replaces:
		return true, cmp.Or(w.failure, fmt.Errorf("%w: %s was given a role meanwhile, and %s stays", proto.ErrInvalidChange, w.ID, w.Replaces))
	case s.IsMember() && !isReplacing && (proto.Votes(s.Role) || role == proto.Learner):
		return true, nil
	case w.Withdrawal != nil && w.failure == nil && !w.withdraws(s):
		return true, &proto.OutcomeUnknownError{Cause: w.Withdrawal}
	case s.ID == "":
		return true, cmp.Or(w.failure, RemovedError(w.ID))
	case proto.Votes(role) && !proto.Votes(s.Intended().Role):
		return true, cmp.Or(w.failure, DemotedError(w.ID))
	case s.IsVacant && now >= max(w.since, d.searchOf(w.ID).since)+10*d.core.ElectionTimeout():
		return true, silentNewcomer(w.ID, 10*d.core.ElectionTimeout(), d.searchOf(w.ID).lastError)
	default:
		return false, nil
	}
}

// endIntentWaits ends the waits for a member with the reason why it makes no progress. The intent stays.
func (d *Driver) endIntentWaits(id proto.NodeID, err error) {
	r := &d.reconciler
	r.waits = slices.DeleteFunc(r.waits, func(w intentWait) bool {
		if w.ID == id {
			d.endWait(w.Done, 0, err)
		}
		return w.ID == id
	})
}

// DemotedError reports that another call has made a member a learner.
func DemotedError(id proto.NodeID) error {
	return fmt.Errorf("%w: another call has made %s a learner meanwhile", proto.ErrInvalidChange, id)
}
