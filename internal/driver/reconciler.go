package driver

import (
	"errors"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// The reconciler makes the changes that the intents in the configuration call for, one at a time. It needs only
// the log and what a leader sees of its peers, so each leader continues where the last one ended. docs/internals/identity.md
// has the rules.

// reconciler is empty unless this node leads.
type reconciler struct {
	builtFor proto.Index // the configuration that catchUps and searches belong to
	catchUps []catchUp
	searches []incarnationSearch
	waits    []intentWait
}

// repairConsentTimeouts is for how many election timeouts a leader does not promote a member after consenting to its
// repair. The member may be about to give its incarnation up.
const repairConsentTimeouts = 10

func (d *Driver) reconcile(now time.Duration) {
	c, r := d.core, &d.reconciler
	if !d.serves() || !c.IsConfigurationFinal() || !c.CommittedInTerm() {
		return
	}
	if r.builtFor != c.Configuration().Index {
		d.loadIntents(now)
	}
	for i := range r.searches {
		d.advanceSearch(now, &r.searches[i])
	}
	for i := 0; i < len(r.catchUps) && r.builtFor == c.Configuration().Index; i++ {
		d.advanceCatchUp(now, &r.catchUps[i])
	}
	d.removeDeadLearner(now)
	d.awaitBlankMembers(now)
	d.reconcileSessionNames(now)
}

// loadIntents lists what a new configuration leaves to do. What is known about a member holds for one generation.
func (d *Driver) loadIntents(now time.Duration) {
	c, was := d.core, d.reconciler
	r := reconciler{builtFor: c.Configuration().Index, waits: was.waits}
	for _, m := range slices.Concat(c.Configuration().Members, c.Configuration().Vacancies) {
		s := c.Configuration().Slot(m.ID)
		isOwn := s.Generation > c.Configuration().CopiedAt // otherwise the original waits for the same node
		if isOwn && (s.Incarnation == proto.AwaitedIncarnation || s.IsVacant && s.Intent.Generation > 0) {
			r.searches = append(r.searches, d.searchFor(now, s, was.searches))
		}
		if s.IsMember() && s.Intent.IsPending() && m.ID != c.ID() {
			r.catchUps = append(r.catchUps, d.catchUpFor(now, s, was.catchUps))
		}
	}
	d.reconciler = r
}

// catchUpFor returns the catch-up of a member: one that is under way, or a new one.
func (d *Driver) catchUpFor(now time.Duration, s proto.Slot, known []catchUp) catchUp {
	c := d.core
	for _, u := range known {
		if u.id == s.ID && u.generation == s.Generation {
			return u
		}
	}
	u := catchUp{id: s.ID, generation: s.Generation}
	u.restart(now, c, 0)
	if s.Intent.Stage == proto.StageMayRepair {
		u.notBefore += repairConsentTimeouts * c.ElectionTimeout()
	} else {
		d.step(now, core.HeartbeatsRequested{}) // so that its first round need not wait for the next ones
	}
	return u
}

// advanceCatchUp promotes a learner that is ready, or applies its fallback if it cannot be promoted.
func (d *Driver) advanceCatchUp(now time.Duration, u *catchUp) {
	c := d.core
	s := c.Configuration().Slot(u.id)
	if u.failure == nil {
		u.failure = d.withdrawalOf(s)
	}
	if u.failure == nil && now >= u.notBefore {
		err := d.checkCatchUp(now, u)
		if err == nil && u.isReady {
			err = d.finishCatchUp(now, u, s)
		}
		if err != nil && s.Intent.Fallback == proto.FallbackRetry {
			d.endIntentWaits(u.id, err)
			u.restart(now, c, c.HeartbeatInterval())
			return
		}
		u.failure = err
	}
	if u.failure != nil {
		d.applyFallback(now, s, u.failure)
	}
}

// finishCatchUp promotes a learner that has caught up, has it replace another member, or ends the consent to its repair. An error is a permanent
// refusal.
func (d *Driver) finishCatchUp(now time.Duration, u *catchUp, s proto.Slot) error {
	mayRepair := s.Intent.Stage == proto.StageMayRepair
	if mayRepair && d.follower(s.ID).penalty >= fitness.Unready { // it may hold a ticket, see [Driver.asksForRepair]
		return nil
	}
	if s.Intent.Replaces != "" {
		return d.tryChange(now, replacement(s.Member, d.core.Configuration().Slot(s.Intent.Replaces)), nil)
	}
	e := UpdateChange(s.Intended(), proto.Intent{})
	if !proto.Votes(s.Intent.Role) {
		return d.tryChange(now, UpdateChange(s.Member, proto.Intent{Role: s.Intent.Role}), nil)
	}
	if d.settings.RemoveDeadAfter > 0 {
		return d.promoteOrSwap(now, u, s, e)
	}
	return d.tryChange(now, e, nil)
}

// replacement returns the change that gives a learner the role of a member, and removes that member.
func replacement(learner proto.Member, old proto.Slot) ChangeRequested {
	learner.Role = old.Intended().Role
	e := UpdateChange(learner, proto.Intent{})
	e.Changes = append(e.Changes, proto.MemberChange{Kind: proto.ChangeRemove, Member: old.Member})
	return e
}

// applyFallback applies the fallback of a learner.
func (d *Driver) applyFallback(now time.Duration, s proto.Slot, failure error) {
	isWithdrawn := d.withdrawalOf(s) != nil // the end of one caller's context is no error for the others
	for i := range d.reconciler.waits {
		if w := &d.reconciler.waits[i]; w.ID == s.ID && (!isWithdrawn || w.Withdrawal != nil) {
			w.failure = failure
		}
	}
	e := UpdateChange(s.Member, s.Intent.WithRole(proto.Learner, proto.FallbackRetry))
	if s.Intent.Fallback == proto.FallbackRemove {
		e = ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeRemove, Member: s.Member}}}
	}
	e.Changes[0].Force = true // no voter changes
	_ = d.tryChange(now, e, nil)
}

// UpdateChange returns the change that gives a member other fields and another intent.
func UpdateChange(m proto.Member, next proto.Intent) ChangeRequested {
	return ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeUpdate, Member: m}}, Intents: map[proto.NodeID]proto.Intent{m.ID: next}}
}

// tryChange makes a change for which no caller waits. It returns nil also if the change has to wait.
func (d *Driver) tryChange(now time.Duration, e ChangeRequested, incarnations map[proto.NodeID]incarnation) error {
	next, err := d.checkedChange(now, e, incarnations)
	switch {
	case err == nil:
		d.proposeConfiguration(now, next)
	case errors.Is(err, core.ErrTooEarly), errors.Is(err, proto.ErrChangeInProgress):
		return nil
	}
	return err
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
