package membership

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Before a leader adds a node, it asks which incarnation the node has, so that the configuration that adds a member names
// its incarnation. The question is a pre-vote request addressed to WhichIncarnation.

// query asks nodes until they have named their incarnations.
type query struct {
	ChangeRequested // that adds them; of a slot, it names only the id
	purpose         QueryPurpose
	generation      proto.Index                  // of that slot
	number          proto.Index                  // of the question
	began           time.Duration                // when the first question was sent, or the change last had to wait
	since           time.Duration                // when the present one was first sent
	incarnations    map[proto.NodeID]incarnation // zero: no answer yet
	askAt           time.Duration                // when the question is repeated
	lastError       string                       // why the last question had no answer
	isRefused       bool                         // that was a refusal, so the node runs
	refusedAt       string                       // the address of that refusal, if it is another than the query names, and the node is there
}

// incarnation is what a node answers.
type incarnation struct {
	number    uint64
	isWitness bool
}

// QueryPurpose says what happens with the answer to a question.
type QueryPurpose uint8

const (
	forChange      QueryPurpose = iota // the change is made
	ForIncarnation                     // the caller gets the incarnation
	ForFirstAnswer                     // the same, or 0 once a question to that address has failed
	forSlot                            // the log is to name it, for a vacancy or for a member that was added before it ran
)

// IncarnationRequested asks which incarnation answers for an id at an address.
type IncarnationRequested struct {
	Member       proto.Member
	Purpose      QueryPurpose
	NeedsAddress bool // see [ChangeRequested]
	part.Done
}

func (IncarnationRequested) IsEvent() {}

// queryTimeouts is after how many election timeouts without an answer a change fails.
const queryTimeouts = 10

// newcomers returns the ids of the members that a change adds, with no incarnations yet.
func (e ChangeRequested) newcomers() map[proto.NodeID]incarnation {
	incarnations := map[proto.NodeID]incarnation{}
	for _, change := range e.Changes {
		if change.Kind == proto.ChangeAdd {
			incarnations[change.Member.ID] = incarnation{}
		}
	}
	return incarnations
}

// Newcomers returns the nodes that this leader asks for their incarnations, in order to add them.
func (m *Members) Newcomers() (members []proto.Member) {
	for _, q := range m.queries {
		for _, change := range q.Changes {
			if change.Kind == proto.ChangeAdd {
				members = append(members, change.Member)
			}
		}
	}
	return members
}

// Revision grows when they change.
func (m *Members) Revision() uint64 { return m.revision }

// Dismissal returns what the answer to a pre-vote tells a stranger, or 0. A leader tells a removed member for a short while only. One that
// was away finds out by asking. core/dismissal.go has what follows from that.
func (m *Members) Dismissal(t *part.Turn, of proto.NodeID) proto.Index {
	isStranger := t.Configuration().Slot(of).ID == "" && !slices.ContainsFunc(m.Newcomers(), func(one proto.Member) bool { return one.ID == of })
	if !isStranger || !t.Leads() || !t.CommittedInTerm() || !t.IsConfigurationFinal() {
		return 0
	}
	return t.Commit()
}

// Ask asks a node for its incarnation without adding it.
func (m *Members) Ask(t *part.Turn, e IncarnationRequested) {
	if !t.Serves() {
		t.End(e.Done, 0, t.NotLeader())
		return
	}
	change := adding(e.Member, e.Done)
	change.NeedsAddress = e.NeedsAddress
	m.startQuery(t, change, e.Purpose)
}

func adding(m proto.Member, done part.Done) ChangeRequested {
	return ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeAdd, Member: m}}, Done: done}
}

// startQuery starts to ask the members that a change adds for their incarnations.
func (m *Members) startQuery(t *part.Turn, e ChangeRequested, purpose QueryPurpose) {
	if len(m.queries) == MaxQueuedChanges {
		t.End(e.Done, 0, fmt.Errorf("%w: %d other calls are already waiting for new members", proto.ErrChangeInProgress, MaxQueuedChanges))
		return
	}
	q := m.renew(t, &query{ChangeRequested: e, purpose: purpose, began: t.Now})
	m.queries, m.revision = append(m.queries, q), m.revision+1
	q.send(t, q.missing(), 0)
}

// renew gives a query a new question, and forgets the answers.
func (m *Members) renew(t *part.Turn, q *query) *query {
	m.asked++
	q.number, q.since, q.incarnations = m.asked, t.Now, q.newcomers()
	return q
}

// endQuery forgets a query, and with it the addresses of its newcomers.
func (m *Members) endQuery(q *query) {
	m.queries, m.revision = slices.DeleteFunc(slices.Clone(m.queries), func(other *query) bool { return other == q }), m.revision+1
}

// missing returns the newcomers that have not answered.
func (q *query) missing() []proto.NodeID {
	return slices.DeleteFunc(proto.SortedKeys(q.incarnations), func(id proto.NodeID) bool { return q.incarnations[id].number > 0 })
}

// send sends the present question. vacancy is the generation of the one that the node is to fill, or 0.
func (q *query) send(t *part.Turn, to []proto.NodeID, vacancy proto.Index) {
	q.askAt = t.Now + t.HeartbeatInterval()
	for _, id := range to {
		r := proto.NewIdentify(t.Header(id, proto.WhichIncarnation), t.Term(), t.Settings().Address)
		r.LastLogIndex, r.Added, r.KnowsWitnesses = q.number, vacancy, true
		r.Cluster, r.Members = t.Settings().Cluster, new(t.MemberIncarnations())
		t.Ask(id, r, 0)
	}
}

// incarnationIn returns the incarnation that a node has named, or why it cannot be added.
func incarnationIn(e *core.ResponseReceived) (incarnation, error) {
	switch response, _ := e.Response.(*proto.VoteResponse); {
	case errors.Is(e.Err, proto.ErrWrongCluster):
		return incarnation{}, fmt.Errorf("%w: %w: %w", proto.ErrInvalidChange, proto.ErrCannotFollow, e.Err)
	case errors.Is(e.Err, proto.ErrCannotFollow): // its host opens no replica
		return incarnation{}, fmt.Errorf("%w: %w", proto.ErrInvalidChange, e.Err)
	case response == nil:
		return incarnation{}, e.Err
	default:
		return incarnation{response.Incarnation, response.Witness}, nil
	}
}

// Answered records the answer of a node to a question, and makes the change once all newcomers have answered. Answers to earlier
// questions do not count, because the node may have lost that incarnation since.
func (m *Members) Answered(f Facts, question proto.Index, e *core.ResponseReceived) {
	all := slices.Concat(m.queries, m.slotQueries)
	i := slices.IndexFunc(all, func(q *query) bool { return q.number == question })
	if i < 0 || errors.Is(e.Err, proto.ErrAddressChanged) { // it is asked again
		return
	}
	q := all[i]
	isElsewhere := e.Address != "" && e.Address != q.addressOf(e.From) // a host stays at the address of its other groups until calls fail there
	q.refusedAt = ""
	switch found, err := incarnationIn(e); {
	case q.purpose == forSlot: // it never gives up, and only the last answer counts
		q.incarnations[e.From] = found
		if err != nil {
			q.lastError = proto.ErrorText(err)
		}
	case isElsewhere && err == nil && q.NeedsAddress:
		m.endQuery(q)
		f.End(q.Done, 0, q.stillAnswers(f.Turn, e.From, e.Address))
	case isElsewhere && e.Err != nil && !errors.Is(e.Err, proto.ErrCannotFollow): // another cluster may have its old address
		q.noteFailure(e.Err)
		if proto.IsRefusalOfOneGroup(e.Err) {
			q.refusedAt = e.Address
		}
	case errors.Is(err, proto.ErrInvalidChange):
		m.endQuery(q)
		f.End(q.Done, 0, err)
	case q.purpose != forChange && err == nil, q.purpose == ForFirstAnswer:
		m.endQuery(q)
		f.End(q.Done, proto.Index(found.number), nil)
	case err != nil:
		q.noteFailure(err)
	default:
		q.incarnations[e.From] = found
		if len(q.missing()) == 0 {
			m.finishQuery(f, q)
		}
	}
}

// finishQuery makes a change whose newcomers have all answered. One that has to wait keeps the answers for as long as they count.
func (m *Members) finishQuery(f Facts, q *query) {
	if f.Now >= q.since+f.ElectionTimeout() {
		m.renew(f.Turn, q) // they may have lost their disks since
		q.send(f.Turn, q.missing(), 0)
		return
	}
	if _, err := m.checkedChange(f, q.ChangeRequested, q.incarnations); errors.Is(err, core.ErrTooEarly) {
		q.began = f.Now
		return
	}
	m.endQuery(q)
	m.changeTo(f, q.ChangeRequested, q.incarnations)
}

func (q *query) noteFailure(err error) {
	_, q.isRefused = proto.AsRemoteError(err)
	q.lastError = proto.ErrorText(err)
}

// addressOf returns the address that a query names for a newcomer.
func (q *query) addressOf(id proto.NodeID) string {
	return q.Changes[slices.IndexFunc(q.Changes, func(c proto.MemberChange) bool { return c.Member.ID == id })].Member.Address
}

func (q *query) stillAnswers(t *part.Turn, id proto.NodeID, at string) error {
	return fmt.Errorf("%w: %s still answers at %s, and host %s has one address for it in all groups: stop it before it moves to %s",
		proto.ErrOtherDisk, id, at, t.ID(), q.addressOf(id))
}

func (q *query) isOverdue(t *part.Turn) bool {
	return t.Now >= q.began+queryTimeouts*t.ElectionTimeout()
}

// advanceQueries repeats unanswered questions, and fails the changes that have waited too long. A learner
// that may await its incarnation is added after one election timeout.
func (m *Members) advanceQueries(f Facts) {
	timeout := f.ElectionTimeout()
	for _, q := range m.queries {
		switch {
		case len(q.missing()) == 0:
			m.finishQuery(f, q)
		case q.MayAwaitIncarnation && !q.isRefused && f.Now >= q.began+timeout:
			m.endQuery(q)
			m.changeTo(f, q.ChangeRequested, map[proto.NodeID]incarnation{q.missing()[0]: {number: proto.AwaitedIncarnation}})
		case q.isOverdue(f.Turn) && q.NeedsAddress && q.refusedAt != "":
			m.endQuery(q)
			f.End(q.Done, 0, q.stillAnswers(f.Turn, q.missing()[0], q.refusedAt))
		case q.isOverdue(f.Turn):
			m.endQuery(q)
			f.End(q.Done, 0, silentNewcomer(f.Turn, q.missing()[0], q.lastError))
		case f.Now >= q.askAt:
			q.send(f.Turn, q.missing(), 0)
		}
	}
}

func silentNewcomer(t *part.Turn, id proto.NodeID, lastError string) error {
	return fmt.Errorf("%w: %s has not answered for %v, so its incarnation is unknown: %s; start it with Join, then add it",
		proto.ErrCannotFollow, id, queryTimeouts*t.ElectionTimeout(), proto.OrUnknown(lastError))
}

// subject returns the id of a slot's query.
func (q *query) subject() proto.NodeID { return q.Changes[0].Member.ID }

// queryOf returns the query of a slot, or an empty one.
func (m *Members) queryOf(id proto.NodeID) *query {
	if i := slices.IndexFunc(m.slotQueries, func(q *query) bool { return q.subject() == id }); i >= 0 {
		return m.slotQueries[i]
	}
	return new(query)
}

// queryFor returns the query of a slot: one that is under way, or a new one.
func (m *Members) queryFor(t *part.Turn, s proto.Slot) *query {
	if q := m.queryOf(s.ID); q.generation == s.Generation {
		return q
	}
	return m.renew(t, &query{ChangeRequested: adding(proto.Member{ID: s.ID}, nil), purpose: forSlot, generation: s.Generation, began: t.Now})
}

// advanceSlot has the incarnation that was found appended to the log, or asks again. A vacancy takes only the one that was admitted.
func (m *Members) advanceSlot(f Facts, q *query) {
	c, before := f.Configuration(), m.decided.Next
	s, found := c.Slot(q.subject()), q.incarnations[q.subject()]
	e := ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeIntent, Member: s.Member, Force: true}}}
	if s.IsVacant {
		e = Addition(c, s.Member, f.ID(), f.Settings().Address)
	}
	switch {
	case found.number == 0 || f.ContradictsState():
	case s.IsVacant && found.number != s.Intent.Incarnation:
		q.lastError = "its data directory is not the one that was admitted"
	default:
		if err := m.tryChange(f, e, q.incarnations); err != nil {
			q.incarnations[s.ID], q.lastError = incarnation{}, proto.ErrorText(err)
			if hasNoPlace := found.isWitness && (c.Witness() != "" || s.Intent.Replaces != ""); hasNoPlace && q.isOverdue(f.Turn) {
				m.giveUpSlot(f, s, err)
			} else if s.IsVacant {
				m.endIntentWaits(f.Turn, s.ID, err)
			}
		}
	}
	if f.Now >= q.askAt && m.decided.Next == before {
		q.send(f.Turn, []proto.NodeID{s.ID}, s.Generation*proto.Index(proto.BoolToUint(s.IsVacant)))
	}
}

// giveUpSlot removes a slot that its node can never take, see [core.State.CheckWitnesses].
func (m *Members) giveUpSlot(f Facts, s proto.Slot, refusal error) {
	s.Intent.Fallback = proto.FallbackRemove
	m.applyFallback(f, s, refusal)
	f.Warn("remove member that was refused", s.ID, "%s", proto.ErrorText(refusal))
}
