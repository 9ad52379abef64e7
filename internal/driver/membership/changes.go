package membership

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

type (
	// ChangeRequested asks a leader to change the members.
	ChangeRequested struct {
		ID       uint64 // that tells it from the other requests to this node
		Expected proto.Index
		Changes  []proto.MemberChange
		part.Done

		Intents             map[proto.NodeID]proto.Intent // replace the intents that follow from the changes
		MayAwaitIncarnation bool                          // a new member that does not answer is added without an incarnation
		NeedsAddress        bool                          // the change fails if a new member answers at another address than it names

		command proto.Index // the last one when the leader got the request, see [checkReplacement]
	}
	// ChangeCancelled reports that the caller of a ChangeRequested has stopped waiting.
	ChangeCancelled struct{ ID uint64 }
)

func (ChangeRequested) IsEvent() {}
func (ChangeCancelled) IsEvent() {}

// changeWaiter is a caller that waits for a change that the leader has appended.
type changeWaiter struct {
	index proto.Index // of its first entry, which decides the outcome because any leader ends a joint phase
	term  proto.Term
	part.Done
}

// Change makes a change for a caller, or has it wait.
func (m *Members) Change(f Facts, e ChangeRequested) {
	e.command = cmp.Or(e.command, f.LastCommand)
	m.changeTo(f, e, nil)
}

// changeTo proposes the configuration that the requested changes lead to. incarnations has the incarnation of each member that they
// add, or is nil if these are not known yet.
func (m *Members) changeTo(f Facts, e ChangeRequested, incarnations map[proto.NodeID]incarnation) {
	if f.HoldsCalls && len(m.queued) < MaxQueuedChanges {
		m.queued = append(m.queued, e)
		return
	}
	if !f.Serves() {
		f.End(e.Done, 0, f.NotLeader())
		return
	}
	m.finishChange(f.Turn) // the previous change may have been committed just now
	next, err := m.checkedChange(f, e, incarnations)
	switch {
	case errors.Is(err, core.ErrTooEarly) && len(m.queued) < MaxQueuedChanges:
		m.queued = append(m.queued, e)
	case errors.Is(err, core.ErrTooEarly):
		f.End(e.Done, 0, fmt.Errorf("%w: %d other changes are already waiting", proto.ErrChangeInProgress, MaxQueuedChanges))
	case err != nil:
		f.End(e.Done, 0, err)
	case incarnations == nil && len(e.newcomers()) > 0 && f.Settings().Incarnation > 0:
		m.startQuery(f.Turn, e, forChange)
	default:
		m.propose(next)
		m.change = &changeWaiter{f.Log().Last() + 1, f.Term(), e.Done}
	}
}

// tryChange makes a change for which no caller waits. It returns nil also if the change has to wait.
func (m *Members) tryChange(f Facts, e ChangeRequested, incarnations map[proto.NodeID]incarnation) error {
	next, err := m.checkedChange(f, e, incarnations)
	switch {
	case err == nil:
		m.propose(next)
	case errors.Is(err, core.ErrTooEarly), errors.Is(err, proto.ErrChangeInProgress):
		return nil
	}
	return err
}

// Cancel drops a change that is not in the log yet. Otherwise it might be made long after its caller has given up.
func (m *Members) Cancel(t *part.Turn, id uint64) {
	drop := func(e ChangeRequested) bool {
		if e.ID == id {
			t.End(e.Done, 0, proto.ErrNotAccepted)
		}
		return e.ID == id
	}
	m.queued = slices.DeleteFunc(m.queued, drop)
	for _, q := range m.queries {
		if drop(q.ChangeRequested) {
			m.endQuery(q)
		}
	}
}

// finishChange ends the wait for a change once its last configuration is committed.
func (m *Members) finishChange(t *part.Turn) {
	if w := m.change; w != nil && t.Leads() && m.isFinal(t) {
		m.change = nil
		t.End(w.Done, t.Configuration().Index, nil) // no other change is under way: it may be the end of the joint phase
	}
}

// Addition returns the change that adds a member as a learner, with the intent that it gets its role. The
// leader may have moved away from the member's address, and then states its own.
func Addition(c proto.Configuration, m proto.Member, leader proto.NodeID, leaderAddress string) ChangeRequested {
	e := ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeAdd, Member: proto.MergeMember(m, proto.Member{Role: proto.Learner})}}}
	if proto.Votes(m.Role) {
		e.Intents = map[proto.NodeID]proto.Intent{m.ID: {Role: proto.Voter}}
	}
	if own, _ := c.Member(leader); own.Address == m.Address {
		e.Changes = append(e.Changes, proto.MemberChange{Kind: proto.ChangeUpdate, Member: proto.MergeMember(own, proto.Member{Address: leaderAddress})})
	}
	return e
}

// UpdateChange returns the change that gives a member other fields and another intent.
func UpdateChange(m proto.Member, next proto.Intent) ChangeRequested {
	return ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeUpdate, Member: m}}, Intents: map[proto.NodeID]proto.Intent{m.ID: next}}
}

// ConsentToRepair returns the change that allows a member to repair its storage. It takes the member's vote away.
func ConsentToRepair(s proto.Slot) ChangeRequested {
	next := proto.Intent{Role: s.Intent.Role, Stage: proto.StageMayRepair, Added: s.Intent.Added, LacksVote: !s.HoldsVote()}
	change := proto.MemberChange{Kind: proto.ChangeIntent, Member: s.Member}
	if s.IsMember() && proto.Votes(s.Role) {
		next.Role, change.Kind, change.Member.Role = proto.Voter, proto.ChangeUpdate, proto.Learner
	}
	return ChangeRequested{Changes: []proto.MemberChange{change}, Intents: map[proto.NodeID]proto.Intent{s.ID: next}}
}

// RemovedError reports that another call has removed a member.
func RemovedError(id proto.NodeID) error {
	return fmt.Errorf("%w: %q was removed meanwhile", proto.ErrUnknownMember, id)
}

// DemotedError reports that another call has made a member a learner.
func DemotedError(id proto.NodeID) error {
	return fmt.Errorf("%w: another call has made %s a learner meanwhile", proto.ErrInvalidChange, id)
}
