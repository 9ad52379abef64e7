package driver

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// Changes of the membership and of the leadership: the driver's part. It tracks the callers that
// wait for them.

// reconfiguration holds the changes that callers wait for.
type reconfiguration struct {
	queued             []ChangeRequested   // they wait until the leader may append them, see [core.ErrTooEarly]
	incarnationQueries []*incarnationQuery // changes that wait until new members have reported their incarnations
	asked              proto.Index         // counts the incarnation queries
	announced          proto.Index         // the leader's configuration, according to its last heartbeat
	ledSince           proto.Index         // the lowest of those since the start; the first may be lost with its leader
	hasJoined          bool                // see [JoinChanged]
	change             *changeWaiter       // nil: no caller waits
	observations       []observation       // of members that callers wait for
	handover           *handoverWaiter     // nil: no caller waits
	postponed          *postponedTransfer  // nil: no caller waits for a successor to become ready
}

type (
	// ChangeRequested asks a leader to change the members.
	ChangeRequested struct {
		Expected proto.Index
		Changes  []proto.MemberChange
		Done

		Intents             map[proto.NodeID]proto.Intent // replace the intents that follow from the changes
		MayAwaitIncarnation bool                          // a new member that does not answer is added without an incarnation

		command proto.Index // the last one when the leader got the request, see [Driver.checkReplacement]
	}
	// ChangeCancelled reports that the caller of the ChangeRequested with this very slice has stopped waiting.
	ChangeCancelled struct{ Changes []proto.MemberChange }
)

// changeWaiter is a caller that waits for a change that the leader has appended.
type changeWaiter struct {
	index proto.Index // of its first entry, which decides the outcome because any leader ends a joint phase
	term  proto.Term
	Done
}

func (d *Driver) notLeader() error {
	return &proto.NotLeaderError{Leader: d.servingLeader(), Address: d.leaderAddress()}
}

func (d *Driver) handleChangeRequested(now time.Duration, e ChangeRequested) {
	e.command = cmp.Or(e.command, d.lastCommand())
	d.change(now, e, nil)
}

// change appends the configuration that the requested changes lead to. incarnations has the incarnation of each member that they
// add, or is nil if these are not known yet.
func (d *Driver) change(now time.Duration, e ChangeRequested, incarnations map[proto.NodeID]incarnation) {
	c, r := d.core, &d.reconfiguration
	if d.holdsCalls && len(r.queued) < MaxQueuedChanges {
		r.queued = append(r.queued, e)
		return
	}
	if !d.serves() {
		d.endWait(e.Done, 0, d.notLeader())
		return
	}
	d.finishChange() // the previous change may have been committed just now
	next, err := d.checkedChange(now, e, incarnations)
	switch {
	case errors.Is(err, core.ErrTooEarly) && len(r.queued) < MaxQueuedChanges:
		r.queued = append(r.queued, e)
	case errors.Is(err, core.ErrTooEarly):
		d.endWait(e.Done, 0, fmt.Errorf("%w: %d other changes are already waiting", proto.ErrChangeInProgress, MaxQueuedChanges))
	case err != nil:
		d.endWait(e.Done, 0, err)
	case incarnations == nil && len(e.newcomers()) > 0 && c.Settings().Incarnation > 0:
		d.startIncarnationQuery(now, e, forChange)
	default:
		d.proposeConfiguration(now, next)
		r.change = &changeWaiter{c.Configuration().Index, c.Term(), e.Done}
		d.finishChange()
	}
}

// checkedChange returns the configuration that a change leads to, if the leader may append it now. It names these incarnations.
func (d *Driver) checkedChange(now time.Duration, e ChangeRequested, incarnations map[proto.NodeID]incarnation) (proto.Configuration, error) {
	c := d.core
	next, err := c.PlannedChange(e.Expected, e.Changes, e.Intents, d.deadMembers(now)...)
	if err == nil {
		next = withIncarnations(next, incarnations)
		err = c.CheckWitnesses(next)
	}
	if err == nil && e.Expected == 0 && e.Intents == nil {
		err = core.CheckAmbiguousUpdates(c.Configuration(), e.Changes)
	}
	if err == nil && c.ContradictsState() && len(e.newcomers()) > 0 {
		err = core.ErrTooEarly
	}
	if err == nil && !slices.ContainsFunc(e.Changes, func(change proto.MemberChange) bool { return change.Force }) {
		err = cmp.Or(c.CheckWorking(now, next), c.CheckSnapshotsAvailable(now, next), d.checkReplacement(now, next, e.command))
	}
	if err == nil {
		err = d.checkUnderstood(now, next)
	}
	if err == nil && (incarnations != nil || len(e.newcomers()) == 0) { // otherwise it is not known yet which of them is a witness
		err = d.checkDataQuorum(now, next)
	}
	return next, err
}

func withIncarnations(next proto.Configuration, incarnations map[proto.NodeID]incarnation) proto.Configuration {
	next.Origins, next.Members = maps.Clone(next.Origins), slices.Clone(next.Members)
	for i, m := range next.Members {
		if named, ok := incarnations[m.ID]; ok {
			next.Origins[m.ID], next.Members[i].Witness = proto.Origin{Incarnation: named.number}, named.isWitness
		}
	}
	return next
}

// proposeConfiguration makes the leader append a configuration.
func (d *Driver) proposeConfiguration(now time.Duration, next proto.Configuration) {
	d.step(now, core.ConfigurationProposed{Next: next})
	d.care.holdAt, d.care.isHolding = 0, false
	if len(next.Vacancies) > 0 { // a member may have moved to the vacant address
		d.addresses.SuspectMoves()
	}
}

// handleChangeCancelled drops a change that is not in the log yet. Otherwise it might be made
// long after its caller has given up.
func (d *Driver) handleChangeCancelled(e ChangeCancelled) {
	drop := func(w ChangeRequested) bool {
		isMeant := len(e.Changes) > 0 && len(w.Changes) > 0 && &w.Changes[0] == &e.Changes[0]
		if isMeant {
			d.endWait(w.Done, 0, proto.ErrNotAccepted)
		}
		return isMeant
	}
	r := &d.reconfiguration
	r.queued = slices.DeleteFunc(r.queued, drop)
	for _, q := range r.incarnationQueries {
		if drop(q.ChangeRequested) {
			d.endIncarnationQuery(q)
		}
	}
}

// MaxQueuedChanges bounds the changes that wait for the first commit of a leader. The lists of callers that
// wait for newcomers have the same bound.
const MaxQueuedChanges = 64

// advanceMembership ends the waits that events have decided, and starts the changes that had to
// wait.
func (d *Driver) advanceMembership(now time.Duration) {
	r := &d.reconfiguration
	d.care.isHolding = false // the changes that wait ask again below
	d.advanceIncarnationQueries(now)
	d.finishChange()
	d.finishHandover(now)
	d.proposeMovedAddresses(now)
	d.finishIntentWaits(now) // before a further change hides that an intent was reached
	if len(r.queued) > 0 && !d.holdsCalls && (!d.serves() || d.core.CommittedInTerm()) {
		early := r.queued
		r.queued = nil
		for _, e := range early {
			d.handleChangeRequested(now, e)
		}
	}
	d.reconcile(now)
	r.observations = slices.DeleteFunc(r.observations, func(o observation) bool { return d.finishObservation(now, o) })
}

// finishChange ends the wait for a change once its last configuration is committed.
func (d *Driver) finishChange() {
	c, w := d.core, d.reconfiguration.change
	if w == nil || c.Role() != proto.Leader {
		return
	}
	if c.IsConfigurationFinal() {
		d.reconfiguration.change = nil
		d.endWait(w.Done, c.Configuration().Index, nil) // no other change is under way: it may be the end of the joint phase
	}
}

// endLeadership ends the waits that only a leader can fulfil. Callers whose change is not in the
// log receive err.
func (d *Driver) endLeadership(err error) {
	r := &d.reconfiguration
	if w := r.change; w != nil {
		r.change = nil
		d.endWait(w.Done, w.index, &proto.OutcomeUnknownError{Index: w.index, Term: w.term, Cause: errLeadershipLost})
	}
	for _, e := range r.queued {
		d.endWait(e.Done, 0, err)
	}
	for _, q := range r.incarnationQueries {
		d.endWait(q.Done, 0, err)
	}
	for _, o := range r.observations {
		d.endWait(o.Done, 0, err)
	}
	for _, w := range d.reconciler.waits {
		d.endWait(w.Done, 0, err)
	}
	r.queued, r.incarnationQueries, r.observations, d.reconciler = nil, nil, nil, reconciler{}
	d.endPostponed(err)
}

// endMembershipWaits ends all these waits of a node that stops.
func (d *Driver) endMembershipWaits(err error) {
	d.endLeadership(err)
	if d.reconfiguration.handover != nil {
		d.endHandoverWait(&proto.OutcomeUnknownError{Cause: err})
	}
}

func (d *Driver) addMembershipNeed(n *need) {
	r, k := &d.reconfiguration, &d.reconciler
	n.wakeAt(d.incarnationQueryDeadline())
	n.needsFollowers = n.needsFollowers || len(r.queued)+len(r.incarnationQueries)+len(r.observations)+len(k.catchUps)+len(k.searches)+len(k.waits) > 0
	n.hasWork = n.hasWork || len(d.rollCalls) > 0 || d.core.Role() == proto.Leader && d.addresses.SuspectsMoves()
	if d.settings.RemoveDeadAfter == 0 {
		return
	}
	for _, p := range d.followers {
		if d.sleep.IsLeftOut(p.ID()) {
			n.wakeIfLater(d.deadAt(p))
		}
	}
}
