package raft

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Before a leader adds a node, it asks which disk the node has, so that the configuration that adds
// a member names its disk. The question is a pre-vote request for the disk whichDisk.

// inquiry is a change that waits until the members that it adds have named their disks.
type inquiry struct {
	changeWanted
	purpose   inquiryPurpose
	number    Index             // of the question
	began     time.Duration     // when the first question was sent
	since     time.Duration     // when the present one was first sent
	disks     map[NodeID]uint64 // 0: no answer yet
	askAt     time.Duration     // when the question is repeated
	lastError string            // why the last question had no answer
	isRefused bool              // that was a refusal, so the node runs
}

type inquiryPurpose uint8

const (
	forChange      inquiryPurpose = iota // the change is made
	forDisk                              // the caller gets the disk
	forFirstAnswer                       // the caller gets the disk, or 0 if the first question fails
)

// diskWanted: a caller wants to know which disk answers for an id at an address.
type diskWanted struct {
	member  Member
	purpose inquiryPurpose
	done
}

// newcomers returns the ids of the members that a change adds, with no disks yet.
func (e changeWanted) newcomers() map[NodeID]uint64 {
	disks := map[NodeID]uint64{}
	for _, change := range e.changes {
		if change.Kind == ChangeAdd {
			disks[change.Member.ID] = 0
		}
	}
	return disks
}

// handleDiskWanted asks a node what it would be asked before it is added.
func (d *driver) handleDiskWanted(now time.Duration, e diskWanted) {
	if d.core.role != Leader {
		d.endWait(e.done, 0, d.notLeader())
		return
	}
	d.inquire(now, changeWanted{changes: []MemberChange{{Kind: ChangeAdd, Member: e.member}}, done: e.done}, e.purpose)
}

// inquire starts to ask the members that a change adds for their disks.
func (d *driver) inquire(now time.Duration, e changeWanted, purpose inquiryPurpose) {
	r := &d.reconfiguration
	if len(r.inquiries) == maxEarly {
		d.endWait(e.done, 0, fmt.Errorf("%w: %d others wait for newcomers", ErrChangeInProgress, maxEarly))
		return
	}
	q := &inquiry{changeWanted: e, purpose: purpose, began: now}
	r.inquiries = append(r.inquiries, q)
	d.addresses.changed = true
	d.askAll(now, q)
}

// askAll sends a new question to all newcomers.
func (d *driver) askAll(now time.Duration, q *inquiry) {
	d.reconfiguration.asked++
	q.number, q.since, q.disks = d.reconfiguration.asked, now, q.newcomers()
	d.ask(now, q)
}

// missing returns the newcomers that have not answered.
func (q *inquiry) missing() []NodeID {
	return slices.DeleteFunc(sortedKeys(q.disks), func(id NodeID) bool { return q.disks[id] > 0 })
}

// ask sends the present question to the newcomers that have not answered.
func (d *driver) ask(now time.Duration, q *inquiry) {
	q.askAt = now + d.core.settings.heartbeatInterval
	for _, id := range q.missing() {
		d.askForDisk(id, q.number)
	}
}

func (d *driver) askForDisk(id NodeID, number Index) {
	c, members := d.core, d.core.roster()
	question := &VoteRequest{
		Header: c.header(id, whichDisk), Term: c.currentTerm + 1, PreVote: true, LastLogIndex: number,
		Address: c.settings.address, Cluster: c.settings.cluster, Members: &members,
	}
	d.work.requests = append(d.work.requests, request{to: id, message: question, term: c.currentTerm, role: c.role})
}

// handleQuestion answers a leader that is about to add this node. Only here the names of the
// clusters are compared, because a node that waits to be added has no fingerprint.
func (d *driver) handleQuestion(now time.Duration, r *VoteRequest, respond responder) {
	c, h := d.core, r.Header
	joins := c.settings.fingerprint == [16]byte{}
	if joins {
		h.Fingerprint = [16]byte{}
	}
	h.Disk = c.settings.incarnation
	err := c.checkHeader(h)
	if own, asks := c.settings.cluster, r.Cluster; err == nil && joins && namesDiffer(own, asks) {
		err = fmt.Errorf("%w: %s is configured for cluster %q, and %s belongs to cluster %q", ErrWrongCluster, c.settings.id, own, h.From, asks)
	}
	if err == nil {
		if joins && c.learned.askedBy != r.Fingerprint {
			c.learned.noteAsker(r.Fingerprint)
			c.noteChange()
		}
		c.meet(h.From, listedMembers(r))
		c.abandonFounding(r.Header, listedMembers(r))
	}
	if err == nil && c.standsAlone() { // it may give its disk up at any time
		err = fmt.Errorf("%w: %s was started to found a cluster: start it with Join and an empty storage", ErrOtherDisk, c.settings.id)
	}
	if err != nil {
		d.refuse(now, h.From, respond, err)
		return
	}
	c.answerVote(respond, &VoteResponse{PreVote: true})
}

// diskInAnswer returns the disk that a node has named, or why it cannot be added.
func (d *driver) diskInAnswer(e answered) (uint64, error) {
	switch response, _ := e.response.(*VoteResponse); {
	case errors.Is(e.err, ErrWrongCluster):
		return 0, fmt.Errorf("%w: %w: %w", ErrInvalidChange, ErrCannotFollow, e.err)
	case response == nil:
		return 0, e.err
	case response.Address == "" && d.core.currentTerm >= termsPerHistory:
		return 0, fmt.Errorf("%w: %s runs version 0.1.0, which does not know how sessions are named after a recovery: upgrade %s first", ErrInvalidChange, e.from, e.from)
	default:
		return response.Incarnation, nil
	}
}

// handleDisk records a newcomer's answer to a question, and makes the change once all newcomers
// have answered. Answers to earlier questions do not count, because the newcomer may have lost that
// disk since.
func (d *driver) handleDisk(now time.Duration, question Index, e answered) {
	i := slices.IndexFunc(d.reconfiguration.inquiries, func(q *inquiry) bool { return q.number == question })
	if i < 0 {
		d.handleSearchAnswer(question, e)
		return
	}
	q := d.reconfiguration.inquiries[i]
	switch disk, err := d.diskInAnswer(e); {
	case errors.Is(err, ErrInvalidChange):
		d.endInquiry(q)
		d.endWait(q.done, 0, err)
	case q.purpose == forFirstAnswer, q.purpose == forDisk && err == nil:
		d.endInquiry(q)
		d.endWait(q.done, Index(disk), nil)
	case err != nil:
		_, q.isRefused = refusalIn(err)
		q.lastError = wordsOf(err)
	default:
		q.disks[e.from] = disk
		switch {
		case len(q.missing()) > 0:
		case now >= q.since+d.core.settings.electionTimeout:
			d.askAll(now, q) // the first to answer may have lost their disks since
		default:
			d.endInquiry(q)
			d.change(now, q.changeWanted, q.disks)
		}
	}
}

// endInquiry forgets an inquiry, and with it the addresses of its newcomers.
func (d *driver) endInquiry(q *inquiry) {
	r := &d.reconfiguration
	d.addresses.changed = true
	r.inquiries = slices.DeleteFunc(slices.Clone(r.inquiries), func(other *inquiry) bool { return other == q })
}

// advanceInquiries repeats unanswered questions. After 10 election timeouts it fails the change. A learner
// that may await its disk is added after one.
func (d *driver) advanceInquiries(now time.Duration) {
	timeout := d.core.settings.electionTimeout
	for _, q := range d.reconfiguration.inquiries {
		switch {
		case q.mayAwaitDisk && !q.isRefused && now >= q.began+timeout:
			d.endInquiry(q)
			d.change(now, q.changeWanted, map[NodeID]uint64{q.missing()[0]: awaitedDisk})
		case now >= q.began+10*timeout:
			d.endInquiry(q)
			d.endWait(q.done, 0, silentNewcomer(q.missing()[0], 10*timeout, q.lastError))
		case now >= q.askAt:
			d.ask(now, q)
		}
	}
}

func silentNewcomer(id NodeID, waited time.Duration, lastError string) error {
	return fmt.Errorf("%w: %s has not answered for %v, so its disk is not known: %s; start it with Join, then add it", ErrCannotFollow, id, waited, orUnknown(lastError))
}
