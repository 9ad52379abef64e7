package driver

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// Before a leader adds a node, it asks which disk the node has, so that the configuration that adds a member names
// its disk. The query is a pre-vote request for the disk WhichDisk.

// diskQuery is a change that waits until the members that it adds have named their disks.
type diskQuery struct {
	ChangeRequested
	purpose   DiskQueryPurpose
	number    proto.Index             // of the question
	began     time.Duration           // when the first question was sent
	since     time.Duration           // when the present one was first sent
	disks     map[proto.NodeID]uint64 // 0: no answer yet
	askAt     time.Duration           // when the question is repeated
	lastError string                  // why the last question had no answer
	isRefused bool                    // that was a refusal, so the node runs
}

// DiskQueryPurpose says what happens with the answer to a disk query.
type DiskQueryPurpose uint8

const (
	forChange      DiskQueryPurpose = iota // the change is made
	ForDisk                                // the caller gets the disk
	ForFirstAnswer                         // the caller gets the disk, or 0 once a question to that address has failed
)

// DiskRequested asks which disk answers for an id at an address.
type DiskRequested struct {
	Member  proto.Member
	Purpose DiskQueryPurpose
	Done
}

// newcomers returns the ids of the members that a change adds, with no disks yet.
func (e ChangeRequested) newcomers() map[proto.NodeID]uint64 {
	disks := map[proto.NodeID]uint64{}
	for _, change := range e.Changes {
		if change.Kind == proto.ChangeAdd {
			disks[change.Member.ID] = 0
		}
	}
	return disks
}

// handleDiskRequested asks a node for its disk without adding it.
func (d *Driver) handleDiskRequested(now time.Duration, e DiskRequested) {
	if d.core.Role() != proto.Leader {
		d.endWait(e.Done, 0, d.notLeader())
		return
	}
	d.startDiskQuery(now, ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeAdd, Member: e.Member}}, Done: e.Done}, e.Purpose)
}

// startDiskQuery starts to ask the members that a change adds for their disks.
func (d *Driver) startDiskQuery(now time.Duration, e ChangeRequested, purpose DiskQueryPurpose) {
	r := &d.reconfiguration
	if len(r.diskQueries) == MaxQueuedChanges {
		d.endWait(e.Done, 0, fmt.Errorf("%w: %d others wait for newcomers", proto.ErrChangeInProgress, MaxQueuedChanges))
		return
	}
	q := &diskQuery{ChangeRequested: e, purpose: purpose, began: now}
	r.diskQueries = append(r.diskQueries, q)
	d.addresses.Outdate()
	d.restartDiskQuery(now, q)
}

// restartDiskQuery sends a new question to all newcomers.
func (d *Driver) restartDiskQuery(now time.Duration, q *diskQuery) {
	d.reconfiguration.asked++
	q.number, q.since, q.disks = d.reconfiguration.asked, now, q.newcomers()
	d.sendDiskQuery(now, q)
}

// missing returns the newcomers that have not answered.
func (q *diskQuery) missing() []proto.NodeID {
	return slices.DeleteFunc(proto.SortedKeys(q.disks), func(id proto.NodeID) bool { return q.disks[id] > 0 })
}

// sendDiskQuery sends the present question to the newcomers that have not answered.
func (d *Driver) sendDiskQuery(now time.Duration, q *diskQuery) {
	q.askAt = now + d.core.HeartbeatInterval()
	for _, id := range q.missing() {
		d.askForDisk(id, q.number)
	}
}

func (d *Driver) askForDisk(id proto.NodeID, number proto.Index) {
	c, members := d.core, d.core.MemberDisks()
	question := &proto.VoteRequest{
		Header: c.Header(id, proto.WhichDisk), Term: c.Term() + 1, PreVote: true, LastLogIndex: number,
		Address: c.Settings().Address, Cluster: c.Settings().Cluster, Members: &members,
	}
	if s := c.Configuration().Slot(id); s.IsVacant && d.searchOf(id).number == number {
		question.Added = s.Generation
	}
	d.work.Requests = append(d.work.Requests, core.Request{To: id, Message: question, Term: c.Term()})
}

// diskInAnswer returns the disk that a node has named, or why it cannot be added.
func (d *Driver) diskInAnswer(e *core.ResponseReceived) (uint64, error) {
	switch response, _ := e.Response.(*proto.VoteResponse); {
	case errors.Is(e.Err, proto.ErrWrongCluster):
		return 0, fmt.Errorf("%w: %w: %w", proto.ErrInvalidChange, proto.ErrCannotFollow, e.Err)
	case errors.Is(e.Err, proto.ErrCannotFollow): // its host opens no replica
		return 0, fmt.Errorf("%w: %w", proto.ErrInvalidChange, e.Err)
	case response == nil:
		return 0, e.Err
	case response.Address == "" && d.core.Term() >= proto.TermsPerHistory:
		return 0, fmt.Errorf("%w: %s runs version 0.1.0, which does not know how sessions are named after a recovery: upgrade %s first",
			proto.ErrInvalidChange, e.From, e.From)
	default:
		return response.Incarnation, nil
	}
}

// handleDiskAnswer records a newcomer's answer to a question, and makes the change once all newcomers
// have answered. Answers to earlier questions do not count, because the newcomer may have lost that
// disk since.
func (d *Driver) handleDiskAnswer(now time.Duration, question proto.Index, e *core.ResponseReceived) {
	i := slices.IndexFunc(d.reconfiguration.diskQueries, func(q *diskQuery) bool { return q.number == question })
	if i < 0 {
		d.handleSearchAnswer(question, e)
		return
	}
	q := d.reconfiguration.diskQueries[i]
	switch disk, err := d.diskInAnswer(e); {
	case errors.Is(err, proto.ErrWrongCluster) && d.hasMoved(q, e.From) && !d.hasTriedAddress(now, q):
		q.lastError, q.isRefused = proto.ErrorText(e.Err), true // another cluster may have its old address
	case errors.Is(err, proto.ErrInvalidChange):
		d.endDiskQuery(q)
		d.endWait(q.Done, 0, err)
	case q.purpose != forChange && err == nil, q.purpose == ForFirstAnswer && d.hasTriedAddress(now, q):
		d.endDiskQuery(q)
		d.endWait(q.Done, proto.Index(disk), nil)
	case err != nil:
		_, q.isRefused = proto.AsRemoteError(err)
		q.lastError = proto.ErrorText(err)
	default:
		q.disks[e.From] = disk
		switch {
		case len(q.missing()) > 0:
		case now >= q.since+d.core.ElectionTimeout():
			d.restartDiskQuery(now, q) // the first to answer may have lost their disks since
		default:
			d.endDiskQuery(q)
			d.change(now, q.ChangeRequested, q.disks)
		}
	}
}

// hasMoved reports whether a query names another address for a node than the log has.
func (d *Driver) hasMoved(q *diskQuery, id proto.NodeID) bool {
	logged := d.addresses.Logged(id)
	return logged != "" && slices.ContainsFunc(q.Changes, func(c proto.MemberChange) bool { return c.Member.ID == id && c.Member.Address != logged })
}

// hasTriedAddress reports whether a question has gone to the address that a query names. A host stays at the address
// of its other groups until calls have failed there, for up to two election timeouts, and may then try a third one.
func (d *Driver) hasTriedAddress(now time.Duration, q *diskQuery) bool {
	return !d.isHosted || now >= q.began+5*d.core.ElectionTimeout()
}

// endDiskQuery forgets a query, and with it the addresses of its newcomers.
func (d *Driver) endDiskQuery(q *diskQuery) {
	r := &d.reconfiguration
	d.addresses.Outdate()
	r.diskQueries = slices.DeleteFunc(slices.Clone(r.diskQueries), func(other *diskQuery) bool { return other == q })
}

// diskQueryTimeouts is after how many election timeouts without an answer a change fails.
const diskQueryTimeouts = 10

// diskQueryDeadline returns when the oldest query fails, or 0.
func (d *Driver) diskQueryDeadline() time.Duration {
	if queries := d.reconfiguration.diskQueries; len(queries) > 0 {
		return queries[0].began + diskQueryTimeouts*d.core.ElectionTimeout()
	}
	return 0
}

// advanceDiskQueries repeats unanswered questions, and fails the changes that have waited too long. A learner
// that may await its disk is added after one election timeout.
func (d *Driver) advanceDiskQueries(now time.Duration) {
	timeout := d.core.ElectionTimeout()
	for _, q := range d.reconfiguration.diskQueries {
		switch {
		case q.MayAwaitDisk && !q.isRefused && now >= q.began+timeout:
			d.endDiskQuery(q)
			d.change(now, q.ChangeRequested, map[proto.NodeID]uint64{q.missing()[0]: proto.AwaitedDisk})
		case now >= q.began+diskQueryTimeouts*timeout:
			d.endDiskQuery(q)
			d.endWait(q.Done, 0, silentNewcomer(q.missing()[0], diskQueryTimeouts*timeout, q.lastError))
		case now >= q.askAt:
			d.sendDiskQuery(now, q)
		}
	}
}

func silentNewcomer(id proto.NodeID, waited time.Duration, lastError string) error {
	return fmt.Errorf("%w: %s has not answered for %v, so its disk is not known: %s; start it with Join, then add it",
		proto.ErrCannotFollow, id, waited, proto.OrUnknown(lastError))
}
