package procedure

import (
	"bytes"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
)

// A request may arrive long after its sender has given up, and after later calls have succeeded. So a request that
// changes the members or the leader has a stamp: the term, the configuration, and how often the leader has confirmed
// the members in question since. Each call that succeeds changes one of these. The leader acts only on the stamp that
// is current. It refuses any other and returns the current one, with which a sender that still waits asks again.

// Confirmations counts the calls that have succeeded on a leader without an entry, because they found nothing to change.
type Confirmations struct {
	term          proto.Term
	configuration proto.Index
	counts        map[proto.NodeID]uint64 // in that term and configuration, so only of its members
}

// leadership stands in for the member that a transfer is about.
const leadership proto.NodeID = ""

// subjectsOf returns the members that a call is about.
func subjectsOf(kind proto.ForwardKind, c proto.MemberCall) (ids []proto.NodeID) {
	if kind == proto.ForwardTransfer {
		return []proto.NodeID{leadership}
	}
	for _, change := range c.Changes {
		ids = append(ids, change.Member.ID)
	}
	return ids
}

// confirmations returns the counts of the present term and configuration.
func (m *StepContext) confirmations() map[proto.NodeID]uint64 {
	c := m.Confirmations
	if c.counts == nil || c.term != m.Term || c.configuration != m.Configuration.Index {
		*c = Confirmations{m.Term, m.Configuration.Index, map[proto.NodeID]uint64{}}
	}
	return c.counts
}

// refuseIfStale returns the refusal of a request about these members, or nil if the leader may act on it.
func (m *StepContext) refuseIfStale(request *proto.ForwardRequest, subjects ...proto.NodeID) Action {
	if len(request.Stamp) == 0 {
		return nil
	}
	var confirmations uint64
	for _, id := range subjects {
		confirmations += m.confirmations()[id]
	}
	current := proto.NewStamp(m.Term, m.Configuration.Index, confirmations)
	if bytes.Equal(request.Stamp, current) {
		return nil
	}
	return Finish{proto.Result{Term: m.Term, Response: current},
		fmt.Errorf("%w: another call may have succeeded since %s sent this one", proto.ErrChangeInProgress, request.From)}
}

// isStale reports whether a response is a refusal by refuseIfStale. No other with that code states a term.
func isStale(r *proto.ForwardResponse) bool {
	return r != nil && r.Code == proto.CodeChangeInProgress && r.Term > 0 && len(r.Payload) > 0
}

// Stamped returns an action with the stamp that this node takes to be current, if its request needs one.
func (m *StepContext) Stamped(next Action) Action {
	a, asks := next.(AskPeer)
	if !asks || !a.needsStamp() {
		return next
	}
	return a.withStamp(proto.NewStamp(m.Term, m.Committed.Index, 0))
}

// Restamped returns the call to make instead of a, if the response has refused its stamp.
func (a AskPeer) Restamped(response *proto.ForwardResponse) (again AskPeer, isDue bool) {
	if !isStale(response) || !a.needsStamp() || bytes.Equal(a.Request.Stamp, response.Payload) {
		return a, false
	}
	return a.withStamp(response.Payload), true
}

func (a AskPeer) needsStamp() bool {
	kind := a.Request.Kind
	return !a.IsRelayed && (proto.IsMembershipCall(kind) || kind == proto.ForwardJoin || kind == proto.ForwardRepair)
}

func (a AskPeer) withStamp(stamp []byte) AskPeer {
	request := *a.Request // a transport may still refer to it
	request.Stamp, a.Request = stamp, &request
	return a
}

// countIfConfirmed counts the end of a call on this node if it is a success that the log does not show. began is the
// configuration at its first step.
func (m *StepContext) countIfConfirmed(next Action, began proto.Index, subjects []proto.NodeID) {
	if isSuccess(next) && m.Role == proto.Leader && m.Configuration.Index == began {
		for _, id := range subjects {
			m.confirmations()[id]++
		}
	}
}
