package membership

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Callers that wait until the reconciler has reached an intent.

type (
	// IntentAwaited waits until a member has a role and an incarnation.
	IntentAwaited struct {
		ID   proto.NodeID
		Role proto.MemberRole
		part.Done

		Replaces proto.NodeID // if not empty, that member must be gone too, and its role takes the place of Role

		// If Withdrawal is set, the caller gives up an intent with a fallback that it has stated after the entry
		// StatedAfter. It waits for that fallback, and gets Withdrawal.
		Withdrawal  error
		StatedAfter proto.Index
	}
	// IntentWaitCancelled reports that the caller has stopped waiting.
	IntentWaitCancelled struct{ Wait *IntentAwaited }
)

func (*IntentAwaited) IsEvent()      {}
func (IntentWaitCancelled) IsEvent() {}

type intentWait struct {
	*IntentAwaited
	since   time.Duration
	failure error // why the reconciler gives the intent up
}

// MaxIntentWaits bounds these callers. Each member may ask about itself.
const MaxIntentWaits = 2 * proto.MaxContacts

// Await begins a wait.
func (m *Members) Await(t *part.Turn, e *IntentAwaited) {
	switch {
	case !t.Serves():
		t.End(e.Done, 0, t.NotLeader())
	case len(m.waits) == MaxIntentWaits:
		t.End(e.Done, 0, fmt.Errorf("%w: %d other calls are already waiting for new members", proto.ErrChangeInProgress, MaxIntentWaits))
	default:
		m.waits = append(m.waits, intentWait{IntentAwaited: e, since: t.Now})
		for i := range m.catchUps {
			if m.catchUps[i].id == e.ID {
				m.catchUps[i].askedAt = t.Now
			}
		}
	}
}

// CancelWait drops one.
func (m *Members) CancelWait(cancelled *IntentAwaited) {
	m.waits = slices.DeleteFunc(m.waits, func(w intentWait) bool { return w.IntentAwaited == cancelled })
}

// withdraws reports whether the caller gives up the intent of a slot.
func (w intentWait) withdraws(s proto.Slot) bool {
	return w.Withdrawal != nil && w.ID == s.ID && s.Intent.Fallback != proto.FallbackRetry && s.Intent.Generation > w.StatedAfter
}

// withdrawalOf returns why a caller gives up the intent of a slot, or nil.
func (m *Members) withdrawalOf(s proto.Slot) error {
	for _, w := range m.waits {
		if w.withdraws(s) {
			return w.Withdrawal
		}
	}
	return nil
}

// finishIntentWaits ends the waits that the committed configuration decides.
func (m *Members) finishIntentWaits(t *part.Turn) {
	if len(m.waits) > 0 && m.isFinal(t) {
		m.waits = slices.DeleteFunc(m.waits, func(w intentWait) bool {
			isOver, err := m.intentOutcome(t, w)
			if isOver {
				t.End(w.Done, t.Configuration().Index, err)
			}
			return isOver
		})
	}
}

func (m *Members) intentOutcome(t *part.Turn, w intentWait) (isOver bool, err error) {
	s, role := t.Configuration().Slot(w.ID), w.Role
	if w.Replaces != "" {
		role = s.Intended().Role
	}
	isReplacing := w.Replaces != "" && t.Configuration().Slot(w.Replaces).ID != ""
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
	case s.IsVacant && t.Now >= max(w.since, m.queryOf(w.ID).began)+queryTimeouts*t.ElectionTimeout():
		return true, silentNewcomer(t, w.ID, m.queryOf(w.ID).lastError)
	default:
		return false, nil
	}
}

// endIntentWaits ends the waits for a member with the reason why it makes no progress. The intent stays.
func (m *Members) endIntentWaits(t *part.Turn, id proto.NodeID, err error) {
	m.waits = slices.DeleteFunc(m.waits, func(w intentWait) bool {
		if w.ID == id {
			t.End(w.Done, 0, err)
		}
		return w.ID == id
	})
}
