package driver

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// Before a leader adds a node, it asks which incarnation the node has, so that the configuration that adds a member names
// its incarnation. The query is a pre-vote request addressed to WhichIncarnation.

// incarnationQuery is a change that waits until the members that it adds have named their incarnations.
type incarnationQuery struct {
	ChangeRequested
	purpose      IncarnationQueryPurpose
	number       proto.Index                  // of the question
	began        time.Duration                // when the first question was sent
	since        time.Duration                // when the present one was first sent
	incarnations map[proto.NodeID]incarnation // zero: no answer yet
	askAt        time.Duration                // when the question is repeated
	lastError    string                       // why the last question had no answer
	isRefused    bool                         // that was a refusal, so the node runs
}

// incarnation is what a node answers.
type incarnation struct {
	number    uint64
	isWitness bool
}

// IncarnationQueryPurpose says what happens with the answer to an incarnation query.
type IncarnationQueryPurpose uint8

const (
	forChange      IncarnationQueryPurpose = iota // the change is made
	ForIncarnation                                // the caller gets the incarnation
	ForFirstAnswer                                // the same, or 0 once a question to that address has failed
)

// IncarnationRequested asks which incarnation answers for an id at an address.
type IncarnationRequested struct {
	Member  proto.Member
	Purpose IncarnationQueryPurpose
	Done
}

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

// handleIncarnationRequested asks a node for its incarnation without adding it.
func (d *Driver) handleIncarnationRequested(now time.Duration, e IncarnationRequested) {
	if !d.serves() {
		d.endWait(e.Done, 0, d.notLeader())
		return
	}
	d.startIncarnationQuery(now, ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeAdd, Member: e.Member}}, Done: e.Done}, e.Purpose)
}

// startIncarnationQuery starts to ask the members that a change adds for their incarnations.
func (d *Driver) startIncarnationQuery(now time.Duration, e ChangeRequested, purpose IncarnationQueryPurpose) {
	r := &d.reconfiguration
	if len(r.incarnationQueries) == MaxQueuedChanges {
		d.endWait(e.Done, 0, fmt.Errorf("%w: %d other calls are already waiting for new members", proto.ErrChangeInProgress, MaxQueuedChanges))
		return
	}
	q := &incarnationQuery{ChangeRequested: e, purpose: purpose, began: now}
	r.incarnationQueries = append(r.incarnationQueries, q)
	d.addresses.Outdate()
	d.restartIncarnationQuery(now, q)
}

// restartIncarnationQuery sends a new question to all newcomers.
func (d *Driver) restartIncarnationQuery(now time.Duration, q *incarnationQuery) {
	d.reconfiguration.asked++
	q.number, q.since, q.incarnations = d.reconfiguration.asked, now, q.newcomers()
	d.sendIncarnationQuery(now, q)
}

// missing returns the newcomers that have not answered.
func (q *incarnationQuery) missing() []proto.NodeID {
	return slices.DeleteFunc(proto.SortedKeys(q.incarnations), func(id proto.NodeID) bool { return q.incarnations[id].number > 0 })
}

// sendIncarnationQuery sends the present question to the newcomers that have not answered.
func (d *Driver) sendIncarnationQuery(now time.Duration, q *incarnationQuery) {
	q.askAt = now + d.core.HeartbeatInterval()
	for _, id := range q.missing() {
		d.askForIncarnation(id, q.number)
	}
}

func (d *Driver) askForIncarnation(id proto.NodeID, number proto.Index) {
	c, members := d.core, d.core.MemberIncarnations()
	question := &proto.VoteRequest{
		Header: c.Header(id, proto.WhichIncarnation), Term: c.Term() + 1, PreVote: true, LastLogIndex: number,
		Address: c.Settings().Address, Cluster: c.Settings().Cluster, Members: &members, KnowsWitnesses: true,
	}
	if s := c.Configuration().Slot(id); s.IsVacant && d.searchOf(id).number == number {
		question.Added = s.Generation
	}
	d.work.Requests = append(d.work.Requests, core.Request{To: id, Message: question, Term: c.Term()})
}

// incarnationInAnswer returns the incarnation that a node has named, or why it cannot be added.
func (d *Driver) incarnationInAnswer(e *core.ResponseReceived) (incarnation, error) {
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

// handleIncarnationAnswer records a newcomer's answer to a question, and makes the change once all newcomers
// have answered. Answers to earlier questions do not count, because the newcomer may have lost that
// incarnation since.
func (d *Driver) handleIncarnationAnswer(now time.Duration, question proto.Index, e *core.ResponseReceived) {
	i := slices.IndexFunc(d.reconfiguration.incarnationQueries, func(q *incarnationQuery) bool { return q.number == question })
	if i < 0 {
		d.handleSearchAnswer(question, e)
		return
	}
	q := d.reconfiguration.incarnationQueries[i]
	switch found, err := d.incarnationInAnswer(e); {
	case errors.Is(err, proto.ErrWrongCluster) && d.hasMoved(q, e.From) && !d.hasTriedAddress(now, q):
		q.lastError, q.isRefused = proto.ErrorText(e.Err), true // another cluster may have its old address
	case errors.Is(err, proto.ErrInvalidChange):
		d.endIncarnationQuery(q)
		d.endWait(q.Done, 0, err)
	case q.purpose != forChange && err == nil, q.purpose == ForFirstAnswer && d.hasTriedAddress(now, q):
		d.endIncarnationQuery(q)
		d.endWait(q.Done, proto.Index(found.number), nil)
	case err != nil:
		_, q.isRefused = proto.AsRemoteError(err)
		q.lastError = proto.ErrorText(err)
	default:
		q.incarnations[e.From] = found
		switch {
		case len(q.missing()) > 0:
		case now >= q.since+d.core.ElectionTimeout():
			d.restartIncarnationQuery(now, q) // the first to answer may have lost their disks since
		default:
			d.endIncarnationQuery(q)
			d.change(now, q.ChangeRequested, q.incarnations)
		}
	}
}

// hasMoved reports whether a query names another address for a node than the log has.
func (d *Driver) hasMoved(q *incarnationQuery, id proto.NodeID) bool {
	logged := d.addresses.Logged(id)
	return logged != "" && slices.ContainsFunc(q.Changes, func(c proto.MemberChange) bool { return c.Member.ID == id && c.Member.Address != logged })
}

// hasTriedAddress reports whether a question has gone to the address that a query names. A host stays at the address
// of its other groups until calls have failed there, for up to two election timeouts, and may then try a third one.
func (d *Driver) hasTriedAddress(now time.Duration, q *incarnationQuery) bool {
	return !d.isHosted || now >= q.began+5*d.core.ElectionTimeout()
}

// endIncarnationQuery forgets a query, and with it the addresses of its newcomers.
func (d *Driver) endIncarnationQuery(q *incarnationQuery) {
	r := &d.reconfiguration
	d.addresses.Outdate()
	r.incarnationQueries = slices.DeleteFunc(slices.Clone(r.incarnationQueries), func(other *incarnationQuery) bool { return other == q })
}

// incarnationQueryTimeouts is after how many election timeouts without an answer a change fails.
const incarnationQueryTimeouts = 10

// incarnationQueryDeadline returns when the oldest query fails, or 0.
func (d *Driver) incarnationQueryDeadline() time.Duration {
	if queries := d.reconfiguration.incarnationQueries; len(queries) > 0 {
		return queries[0].began + incarnationQueryTimeouts*d.core.ElectionTimeout()
	}
	return 0
}

// advanceIncarnationQueries repeats unanswered questions, and fails the changes that have waited too long. A learner
// that may await its incarnation is added after one election timeout.
func (d *Driver) advanceIncarnationQueries(now time.Duration) {
	timeout := d.core.ElectionTimeout()
	for _, q := range d.reconfiguration.incarnationQueries {
		switch {
		case q.MayAwaitIncarnation && !q.isRefused && now >= q.began+timeout:
			d.endIncarnationQuery(q)
			d.change(now, q.ChangeRequested, map[proto.NodeID]incarnation{q.missing()[0]: {number: proto.AwaitedIncarnation}})
		case now >= q.began+incarnationQueryTimeouts*timeout:
			d.endIncarnationQuery(q)
			d.endWait(q.Done, 0, silentNewcomer(q.missing()[0], incarnationQueryTimeouts*timeout, q.lastError))
		case now >= q.askAt:
			d.sendIncarnationQuery(now, q)
		}
	}
}

func silentNewcomer(id proto.NodeID, waited time.Duration, lastError string) error {
	return fmt.Errorf("%w: %s has not answered for %v, so its incarnation is unknown: %s; start it with Join, then add it",
		proto.ErrCannotFollow, id, waited, proto.OrUnknown(lastError))
}
