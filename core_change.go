package raft

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Changes of the membership and of the leadership: the driver's part. It tracks the callers that
// wait for them.

// reconfiguration holds the changes that callers wait for.
type reconfiguration struct {
	early     []changeWanted     // they wait until the leader has committed an entry of its term
	inquiries []*inquiry         // changes that wait until newcomers have named their disks
	asked     Index              // counts the questions to newcomers
	announced Index              // the leader's configuration, according to its last heartbeat
	change    *changeWaiter      // nil: no caller waits
	catchUps  []*catchUp         // newcomers that callers wait for
	handover  *handoverWaiter    // nil: no caller waits
	postponed *postponedTransfer // nil: no caller waits for a successor to become ready
}

type (
	// changeWanted: a caller wants to change the members.
	changeWanted struct {
		expected Index
		changes  []MemberChange
		done
	}
	// changeCancelled: the caller has stopped waiting for the changeWanted with this very slice.
	changeCancelled struct{ changes []MemberChange }
	// diskWanted: a caller wants to know which disk answers for an id at an address.
	diskWanted struct {
		member Member
		done   // receives the disk, or 0 if none answers
	}
	// catchUpWanted: a caller waits for a member to reach a goal.
	catchUpWanted struct {
		id NodeID
		done
		goal memberGoal
	}
	// memberWanted: a caller wants to know what this node knows about a member.
	memberWanted struct {
		id    NodeID
		found *knownMember // is set before the wait ends
		done
	}
)

// knownMember is what a node knows about a member.
type knownMember struct {
	Member             // no ID: it is none
	disk      uint64   // the one that counts; 0: not known; anyFounder: not heard from since the founding
	added     Index    // the entry that added it; 0 for a founder
	index     Index    // of the configuration
	vacancy   Member   // what it was, if it was removed for its lost disk and is not added yet
	counts    bool     // of this node: it is a member with its present disk
	isSettled bool     // the configuration is committed
	isLeader  bool     // this node leads
	follows   bool     // this node has heard from a leader within an election timeout
	isCurrent bool     // this node has the configuration of a living leader
	isLeaving bool     // a leader is about to confirm the removal of this node
	contacts  []NodeID // the other members, and a leader that the log does not name
	ticket    ticket   // with which it would return after a repair

	// This node knows no cluster. It waits to be added, or for the first candidate since the founding.
	knowsNone bool
}

func (d *driver) handleMemberWanted(now time.Duration, e memberWanted) {
	c := d.core
	e.found.Member, _ = c.configuration.member(e.id)
	e.found.disk, e.found.counts = c.configuration.disk(e.id), c.counts(c.configuration)
	e.found.isSettled, e.found.isLeader = c.configuration.index <= c.commitIndex, c.role == Leader
	e.found.added, e.found.index = c.configuration.origins[e.id].added, c.configuration.index
	e.found.vacancy = c.configuration.vacancy(e.id)
	e.found.ticket = ticket{c.settings.fingerprint, c.configuration}
	e.found.follows = c.heardLeader && now < c.leaderContact+c.settings.electionTimeout
	e.found.isCurrent = c.role == Leader || e.found.follows && d.reconfiguration.announced == c.configuration.index
	e.found.isLeaving = e.found.follows && c.belonged && !e.found.counts
	for _, m := range append(slices.Clip(c.configuration.members), d.addresses.newLeader) {
		if m.ID != "" && m.ID != c.settings.id {
			e.found.contacts = append(e.found.contacts, m.ID)
		}
	}
	e.found.knowsNone = c.isNew() && now >= d.missedUntil || c.standsAlone() && c.currentTerm == foundingTerm
	d.endWait(e.done, 0, nil)
}

// memberGoal is what a caller waits for, of a member that the leader knows.
type memberGoal uint8

const (
	caughtUp    memberGoal = iota // a newcomer has what the log has
	diskKnown                     // the leader knows whether an existing member counts
	diskGone                      // the disk that counts has been silent for two election timeouts
	dispensable                   // a majority without it follows this leader, and has the log
)

// changeWaiter is a caller that waits for a change that the leader has entered.
type changeWaiter struct {
	index Index // of the last configuration that belongs to the change
	term  Term
	done
}

// catchUp follows a newcomer in rounds. A round ends when the newcomer has everything that the log
// held when the round began. A round of less than an election timeout shows that the newcomer would
// not hold up the cluster as a voter (thesis §4.2.1).
type catchUp struct {
	catchUpWanted
	target Index
	since  time.Duration
	rounds int
	beat   uint64        // the last round of heartbeats before the wait
	got    uint64        // how much it had when that last grew
	gotAt  time.Duration // when that was
}

// maxRounds is how many rounds a newcomer may take to catch up.
const maxRounds = 10

func (d *driver) notLeader() error {
	return &NotLeaderError{Leader: d.core.leader, Address: d.leaderAddress()}
}

// handleChangeWanted changes the members, if that is possible.
func (d *driver) handleChangeWanted(now time.Duration, e changeWanted) { d.change(now, e, nil) }

// change enters the configuration that the wanted changes lead to. disks has the disk of each
// member that they add, or is nil if the disks are not known yet.
func (d *driver) change(now time.Duration, e changeWanted, disks map[NodeID]uint64) {
	c, r := d.core, &d.reconfiguration
	if d.holdsCalls && len(r.early) < maxEarly {
		r.early = append(r.early, e)
		return
	}
	if c.role != Leader {
		d.endWait(e.done, 0, d.notLeader())
		return
	}
	d.finishChange() // the previous change may have been committed just now
	next, err := c.plannedChange(e.expected, e.changes)
	if err == nil && !slices.ContainsFunc(e.changes, func(change MemberChange) bool { return change.Force }) {
		err = c.checkWorking(now, next)
	}
	if err == nil {
		err = c.checkUnderstood(now, next)
	}
	switch {
	case errors.Is(err, errTooEarly) && len(r.early) < maxEarly:
		r.early = append(r.early, e)
	case errors.Is(err, errTooEarly):
		d.endWait(e.done, 0, fmt.Errorf("%w: %d others wait for it", ErrChangeInProgress, maxEarly))
	case err != nil:
		d.endWait(e.done, 0, err)
	case disks == nil && len(e.newcomers()) > 0 && c.settings.incarnation > 0:
		d.inquire(now, e, false)
	default:
		next.origins = maps.Clone(next.origins)
		for id, disk := range disks {
			next.origins[id] = origin{disk: disk}
		}
		d.step(now, configurationProposed{next})
		d.addresses.moved = d.addresses.moved || len(next.vacancies) > 0 // a member may have moved to the vacant address
		r.change = &changeWaiter{c.configuration.index, c.currentTerm, e.done}
		d.finishChange()
	}
}

// handleChangeCancelled drops an addition that is not in the log yet. Otherwise a node that starts
// later would be added long after its caller has given up.
func (d *driver) handleChangeCancelled(e changeCancelled) {
	drop := func(w changeWanted) bool {
		isMeant := len(e.changes) > 0 && len(w.newcomers()) > 0 && &w.changes[0] == &e.changes[0]
		if isMeant {
			d.endWait(w.done, 0, ErrNotAccepted)
		}
		return isMeant
	}
	r := &d.reconfiguration
	r.early = slices.DeleteFunc(r.early, drop)
	for _, q := range r.inquiries {
		if drop(q.changeWanted) {
			d.endInquiry(q)
		}
	}
}

// maxEarly bounds the changes that wait for the first commit of a leader. The lists of callers that
// wait for newcomers have the same bound.
const maxEarly = 64

// handleCatchUpWanted starts to follow a newcomer.
func (d *driver) handleCatchUpWanted(now time.Duration, e catchUpWanted) {
	if d.core.role != Leader {
		d.endWait(e.done, 0, d.notLeader())
		return
	}
	if len(d.reconfiguration.catchUps) == maxEarly { // this includes callers that have stopped waiting
		d.endWait(e.done, 0, fmt.Errorf("%w: %d others wait for newcomers", ErrChangeInProgress, maxEarly))
		return
	}
	d.reconfiguration.catchUps = append(d.reconfiguration.catchUps, &catchUp{catchUpWanted: e, target: d.core.log.last(), since: now, beat: d.core.round, gotAt: now})
}

// advanceMembership ends the waits that events have decided, and starts the changes that had to
// wait.
func (d *driver) advanceMembership(now time.Duration) {
	r := &d.reconfiguration
	d.advanceInquiries(now)
	d.finishChange()
	d.finishHandover(now)
	d.followMoves(now)
	if len(r.early) > 0 && !d.holdsCalls && (d.core.role != Leader || d.core.committedInTerm()) {
		early := r.early
		r.early = nil
		for _, e := range early {
			d.handleChangeWanted(now, e)
		}
	}
	// This comes last, so that a consent to a repair holds for the voters that these changes leave.
	r.catchUps = slices.DeleteFunc(r.catchUps, func(u *catchUp) bool { return d.finishCatchUp(now, u) })
}

// finishChange ends the wait for a change once its last configuration is committed.
func (d *driver) finishChange() {
	c, w := d.core, d.reconfiguration.change
	if w == nil || c.role != Leader {
		return
	}
	w.index = c.configuration.index // no other change is under way: it may be the end of the joint phase
	if !c.configuration.isJoint() && c.commitIndex >= w.index {
		d.reconfiguration.change = nil
		d.endWait(w.done, w.index, nil)
	}
}

// finishCatchUp ends the wait for a member that has reached the goal or cannot. It reports whether it
// did.
func (d *driver) finishCatchUp(now time.Duration, u *catchUp) bool {
	c := d.core
	p := c.peer(u.id)
	fail := func(format string, args ...any) bool {
		d.endWait(u.done, 0, fmt.Errorf("%w: %s "+format, append([]any{ErrCannotFollow, u.id}, args...)...))
		return true
	}
	if c.configuration.vacancy(u.id).ID != "" {
		d.endWait(u.done, 0, fmt.Errorf("%w: the disk of %s is being replaced", ErrChangeInProgress, u.id))
		return true
	}
	if p == nil || p.removed {
		d.endWait(u.done, 0, fmt.Errorf("%w: %q was taken out meanwhile", ErrUnknownMember, u.id))
		return true
	}
	if u.goal == dispensable {
		return d.finishExcuse(now, u, p)
	}
	if u.goal == diskGone {
		if p.contact > u.since {
			d.endWait(u.done, 0, fmt.Errorf("%w: the disk that the cluster knows of %s still answers", ErrMemberExists, u.id))
			return true
		}
		isGone := now >= u.since+2*c.settings.electionTimeout
		if isGone {
			d.endWait(u.done, 0, nil)
		}
		return isGone
	}
	if u.goal == diskKnown && !p.otherDisk {
		answered := p.contact > u.since || now >= u.since+c.settings.electionTimeout
		if answered {
			d.endWait(u.done, p.match, nil)
		}
		return answered
	}
	u.look(now, c, p)
	switch {
	case p.otherDisk:
		d.endWait(u.done, 0, fmt.Errorf("%w: %s does not count: %s", ErrOtherDisk, u.id, orUnknown(d.lastErrorOf(p))))
		return true
	case p.match < u.target && now >= max(p.contact, u.since)+10*c.settings.electionTimeout:
		return fail("has not answered for %v: %s", now-p.contact, orUnknown(d.lastErrorOf(p)))
	case p.match < u.target && now >= u.gotAt+100*c.settings.electionTimeout:
		return fail("answers, but has received nothing for %v: %s", now-u.gotAt, orUnknown(d.lastErrorOf(p)))
	case p.match < u.target:
		return false
	case now-u.since < c.settings.electionTimeout:
		d.endWait(u.done, p.match, nil)
		return true
	}
	u.rounds++
	if u.rounds == maxRounds {
		return fail("needed %v for the last of %d rounds, in which it got what was new in the one before: an election timeout is %v", now-u.since, maxRounds, c.settings.electionTimeout)
	}
	u.target, u.since = c.log.last(), now
	return false
}

// finishExcuse ends the wait of a member that wants to give its disk up, and reports whether it did. Only
// answers to heartbeats after its request count, and none of members that are about to do the same.
func (d *driver) finishExcuse(now time.Duration, u *catchUp, leaving *progress) bool {
	c := d.core
	u.target = max(u.target, c.configuration.index) // a crash must not bring back voters that need the member
	stays := func(p *progress) uint64 {
		return boolToUint(p != leaving && now >= p.excusedUntil && p.answered > u.beat && p.match >= u.target)
	}
	switch {
	case c.reached(boolToUint(c.log.durable >= u.target), stays) > 0:
		leaving.excusedUntil = now + 10*c.settings.electionTimeout
		d.endWait(u.done, u.target, nil)
	case now >= u.since+2*c.settings.electionTimeout:
		d.endWait(u.done, 0, fmt.Errorf("%w: without %s no majority works and has the log up to entry %d", ErrInvalidChange, u.id, u.target))
	default:
		return false
	}
	return true
}

// look records when a newcomer makes progress. The time in which there is no snapshot to send does
// not count against it.
func (u *catchUp) look(now time.Duration, c *core, p *progress) {
	got := uint64(p.match)
	if p.transfer != nil {
		got += p.transfer.next
	}
	if got != u.got || p.transfer == nil && c.lacksCompacted(p) {
		u.got, u.gotAt = got, now
	}
}

// endLeadership ends the waits that only a leader can fulfil. Callers whose change is not in the
// log receive err.
func (d *driver) endLeadership(err error) {
	r := &d.reconfiguration
	if w := r.change; w != nil {
		r.change = nil
		d.endWait(w.done, w.index, &OutcomeUnknownError{Index: w.index, Term: w.term, Cause: errLeadershipLost})
	}
	for _, e := range r.early {
		d.endWait(e.done, 0, err)
	}
	for _, q := range r.inquiries {
		d.endWait(q.done, 0, err)
	}
	for _, u := range r.catchUps {
		d.endWait(u.done, 0, err)
	}
	r.early, r.inquiries, r.catchUps = nil, nil, nil
	d.endPostponed(err)
}

// endMembershipWaits ends all these waits of a node that stops.
func (d *driver) endMembershipWaits(err error) {
	d.endLeadership(err)
	if w := d.reconfiguration.handover; w != nil {
		d.endWait(w.done, 0, err)
		d.reconfiguration.handover = nil
	}
}
