package raft

import (
	"cmp"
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
	early        []changeWanted     // they wait until the leader has committed an entry of its term
	inquiries    []*inquiry         // changes that wait until newcomers have named their disks
	asked        Index              // counts the questions to newcomers
	announced    Index              // the leader's configuration, according to its last heartbeat
	ledSince     Index              // the lowest of those since the start; the first may be lost with its leader
	change       *changeWaiter      // nil: no caller waits
	observations []observation      // of members that callers wait for
	handover     *handoverWaiter    // nil: no caller waits
	postponed    *postponedTransfer // nil: no caller waits for a successor to become ready
}

type (
	// changeWanted: a caller wants to change the members.
	changeWanted struct {
		expected Index
		changes  []MemberChange
		done

		intents      map[NodeID]intent // in place of those that follow from the changes
		mayAwaitDisk bool              // a newcomer that is silent is added without a disk
	}
	// changeCancelled: the caller has stopped waiting for the changeWanted with this very slice.
	changeCancelled struct{ changes []MemberChange }
)

// changeWaiter is a caller that waits for a change that the leader has entered.
type changeWaiter struct {
	index Index // of its first entry, which decides it: any leader ends a joint phase
	term  Term
	done
}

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
	next, err := d.checkedChange(now, e)
	switch {
	case errors.Is(err, errTooEarly) && len(r.early) < maxEarly:
		r.early = append(r.early, e)
	case errors.Is(err, errTooEarly):
		d.endWait(e.done, 0, fmt.Errorf("%w: %d others wait for it", ErrChangeInProgress, maxEarly))
	case err != nil:
		d.endWait(e.done, 0, err)
	case disks == nil && len(e.newcomers()) > 0 && c.settings.incarnation > 0:
		d.inquire(now, e, forChange)
	default:
		d.enter(now, next, disks)
		r.change = &changeWaiter{c.configuration.index, c.currentTerm, e.done}
		d.finishChange()
	}
}

// checkedChange returns the configuration that a change leads to, if the leader may enter it now.
func (d *driver) checkedChange(now time.Duration, e changeWanted) (configuration, error) {
	c := d.core
	next, err := c.plannedChange(e.expected, e.changes, e.intents, d.deadMembers(now)...)
	if err == nil && e.expected == 0 && e.intents == nil {
		err = checkAmbiguousUpdates(c.configuration, e.changes)
	}
	if err == nil && c.contradictsState() && len(e.newcomers()) > 0 {
		err = errTooEarly
	}
	if err == nil && !slices.ContainsFunc(e.changes, func(change MemberChange) bool { return change.Force }) {
		err = cmp.Or(c.checkWorking(now, next), c.checkSupplied(now, next))
	}
	if err == nil {
		err = c.checkUnderstood(now, next)
	}
	return next, err
}

// enter has the leader enter a configuration that names these disks.
func (d *driver) enter(now time.Duration, next configuration, disks map[NodeID]uint64) {
	next.origins = maps.Clone(next.origins)
	for id, disk := range disks {
		next.origins[id] = origin{disk: disk}
	}
	d.step(now, configurationProposed{next})
	d.addresses.moved = d.addresses.moved || len(next.vacancies) > 0 // a member may have moved to the vacant address
}

// handleChangeCancelled drops an addition or an intent that is not in the log yet. Otherwise a node
// that starts later would be added long after its caller has given up.
func (d *driver) handleChangeCancelled(e changeCancelled) {
	drop := func(w changeWanted) bool {
		isMeant := len(e.changes) > 0 && len(w.newcomers())+len(w.intents) > 0 && &w.changes[0] == &e.changes[0]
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

// advanceMembership ends the waits that events have decided, and starts the changes that had to
// wait.
func (d *driver) advanceMembership(now time.Duration) {
	r := &d.reconfiguration
	d.advanceInquiries(now)
	d.finishChange()
	d.finishHandover(now)
	d.followMoves(now)
	d.finishIntentWaits(now) // before a further change hides that an intent was reached
	if len(r.early) > 0 && !d.holdsCalls && (d.core.role != Leader || d.core.committedInTerm()) {
		early := r.early
		r.early = nil
		for _, e := range early {
			d.handleChangeWanted(now, e)
		}
	}
	d.reconcile(now)
	r.observations = slices.DeleteFunc(r.observations, func(o observation) bool { return d.finishObservation(now, o) })
	d.forgetLearned()
}

// finishChange ends the wait for a change once its last configuration is committed.
func (d *driver) finishChange() {
	c, w := d.core, d.reconfiguration.change
	if w == nil || c.role != Leader {
		return
	}
	if c.isSettled() {
		d.reconfiguration.change = nil
		d.endWait(w.done, c.configuration.index, nil) // no other change is under way: it may be the end of the joint phase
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
	for _, o := range r.observations {
		d.endWait(o.done, 0, err)
	}
	for _, w := range d.reconciler.waits {
		d.endWait(w.done, 0, err)
	}
	r.early, r.inquiries, r.observations, d.reconciler = nil, nil, nil, reconciler{}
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
