package raft

import (
	"errors"
	"slices"
	"time"
)

// The reconciler makes the changes that the intents in the configuration call for, one at a time. It needs
// nothing but the log and what a leader sees of its peers, so each leader goes on where the last one ended.
// docs/identity.md has the rules.

// reconciler is empty unless this node leads.
type reconciler struct {
	builtFor Index // the configuration that catchUps and searches belong to
	catchUps []catchUp
	searches []search
	waits    []intentWait
}

// excuseTimeouts is for how many election timeouts a leader leaves an excused member alone. A node of
// version 0.2.0 does not report that it is about to give its disk up.
const excuseTimeouts = 10

func (d *driver) reconcile(now time.Duration) {
	c, r := d.core, &d.reconciler
	if c.role != Leader || !c.isSettled() || !c.committedInTerm() {
		return
	}
	if r.builtFor != c.configuration.index {
		d.followIntents(now)
	}
	for i := range r.searches {
		d.advanceSearch(now, &r.searches[i])
	}
	for i := 0; i < len(r.catchUps) && r.builtFor == c.configuration.index; i++ {
		d.advanceCatchUp(now, &r.catchUps[i])
	}
	d.removeDeadLearner(now)
}

// followIntents lists what a new configuration leaves to do. What is known about a member holds for one generation.
func (d *driver) followIntents(now time.Duration) {
	c, was := d.core, d.reconciler
	r := reconciler{builtFor: c.configuration.index, waits: was.waits}
	for _, m := range slices.Concat(c.configuration.members, c.configuration.vacancies) {
		s := c.configuration.seat(m.ID)
		isOwn := s.generation > c.configuration.copiedAt // otherwise the original waits for the same node
		if isOwn && (s.disk == awaitedDisk || s.isVacant && s.intent.generation > 0) {
			r.searches = append(r.searches, d.searchFor(now, s, was.searches))
		}
		if s.isMember() && s.intent.isPending() && m.ID != c.settings.id {
			r.catchUps = append(r.catchUps, c.catchUpFor(now, s, was.catchUps))
		}
	}
	d.reconciler = r
}

// catchUpFor returns the catch-up of a member: one that is under way, or a new one.
func (c *core) catchUpFor(now time.Duration, s seat, known []catchUp) catchUp {
	for _, u := range known {
		if u.id == s.ID && u.generation == s.generation {
			return u
		}
	}
	u := catchUp{id: s.ID, generation: s.generation}
	if u.restart(now, c, 0); s.intent.stage == stageExcused {
		u.notBefore += excuseTimeouts * c.settings.electionTimeout
	} else {
		c.sendHeartbeats(now) // so that its first round need not wait for the next ones
	}
	return u
}

// advanceCatchUp promotes a learner that is ready, or applies its fallback if it cannot be promoted.
func (d *driver) advanceCatchUp(now time.Duration, u *catchUp) {
	c := d.core
	s := c.configuration.seat(u.id)
	if u.failure == nil {
		u.failure = d.withdrawalOf(s)
	}
	if u.failure == nil && now >= u.notBefore {
		err := d.follow(now, u)
		if err == nil && u.isReady {
			err = d.complete(now, u, s)
		}
		if err != nil && s.intent.fallback == fallbackRetry {
			d.endIntentWaits(u.id, err)
			u.restart(now, c, c.settings.heartbeatInterval)
			return
		}
		u.failure = err
	}
	if u.failure != nil {
		d.giveUp(now, s, u.failure)
	}
}

// complete promotes a learner that has caught up, or ends its excuse. The error is a refusal that will last.
func (d *driver) complete(now time.Duration, u *catchUp, s seat) error {
	isExcused := s.intent.stage == stageExcused
	if isExcused && d.core.peer(s.ID).handicap >= handicapUnready { // it may hold a ticket, see [driver.asksForRepair]
		return nil
	}
	e := restatement(s.meant(), intent{})
	if s.intent.role != Voter {
		return d.tryChange(now, restatement(s.Member, intent{role: s.intent.role}), nil)
	}
	if d.settings.removeDeadAfter > 0 {
		return d.promoteOrSwap(now, u, s, e)
	}
	return d.tryChange(now, e, nil)
}

// giveUp applies the fallback of a learner.
func (d *driver) giveUp(now time.Duration, s seat, failure error) {
	isWithdrawn := d.withdrawalOf(s) != nil // the end of one caller's context is no error for the others
	for i := range d.reconciler.waits {
		if w := &d.reconciler.waits[i]; w.id == s.ID && (!isWithdrawn || w.withdrawal != nil) {
			w.failure = failure
		}
	}
	e := restatement(s.Member, s.intent.withRole(Learner, fallbackRetry))
	if s.intent.fallback == fallbackRemove {
		e = changeWanted{changes: []MemberChange{{Kind: ChangeRemove, Member: s.Member}}}
	}
	e.changes[0].Force = true // no voter changes
	_ = d.tryChange(now, e, nil)
}

// restatement returns the change that gives a member other fields and another intent.
func restatement(m Member, next intent) changeWanted {
	return changeWanted{changes: []MemberChange{{Kind: ChangeUpdate, Member: m}}, intents: map[NodeID]intent{m.ID: next}}
}

// tryChange makes a change for which no caller waits. It returns nil also if the change has to wait.
func (d *driver) tryChange(now time.Duration, e changeWanted, disks map[NodeID]uint64) error {
	next, err := d.checkedChange(now, e)
	switch {
	case err == nil:
		d.enter(now, next, disks)
	case errors.Is(err, errTooEarly), errors.Is(err, ErrChangeInProgress):
		return nil
	}
	return err
}

// consentToRepair returns the change that excuses a member for a repair. It takes the member's vote away.
func consentToRepair(s seat) changeWanted {
	next := intent{role: s.intent.role, stage: stageExcused, added: s.intent.added, lacksVote: !s.holdsVote()}
	change := MemberChange{Kind: changeIntent, Member: s.Member}
	if s.isMember() && s.Role == Voter {
		next.role, change.Kind, change.Member.Role = Voter, ChangeUpdate, Learner
	}
	return changeWanted{changes: []MemberChange{change}, intents: map[NodeID]intent{s.ID: next}}
}
