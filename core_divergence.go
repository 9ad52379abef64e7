package raft

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// What a node does once a comparison has found that its own state differs. It records that on its
// disk, sends no snapshot, and leads only until a sound voter can. Its log is as good as any other,
// so it still votes and sends entries.

func (c *core) divergence() divergence { return c.learned.divergence }

// isDiverged reports whether this node's state is known to differ from the majority's.
func (c *core) isDiverged() bool {
	v := &c.learned.divergence
	return v.at > 0 && !v.isDoubted
}

// withholdsState reports whether this node gives its state to no member, because it differs or may differ.
func (c *core) withholdsState() bool {
	v := &c.learned.divergence
	return v.at > 0 || v.isDoubted
}

// isSuspect reports whether a snapshot of an entry may be from the time when the state differed.
func (c *core) isSuspect(snapshot Index) bool {
	return snapshot > 0 && snapshot < c.learned.divergence.agreedAt
}

// contradictsState reports whether the log has entries from before a differing state was accepted.
func (c *core) contradictsState() bool { return c.log.compacted.Index < c.learned.acceptedAt }

// recordDivergence changes the durable record. It also ends the snapshot transfers, and takes back
// the chunks of this batch of steps.
func (c *core) recordDivergence(v divergence) {
	if v == c.learned.divergence {
		return
	}
	c.learned.divergence = v
	c.noteChange()
	for _, p := range c.peers {
		c.endTransfer(p)
	}
	c.out.requests = slices.DeleteFunc(c.out.requests, func(r request) bool {
		_, isChunk := r.message.(*InstallSnapshot)
		return isChunk
	})
}

// resumeDivergence applies the settings of a node that starts to its record. It returns an error if
// the node must not start.
func (c *core) resumeDivergence(settings driverSettings) error {
	if v := c.learned.divergence; v.at > 0 && v.version != settings.version {
		v.version, v.isDoubted, v.voidUpTo = settings.version, true, max(v.at, c.log.last())
		c.recordDivergence(v)
	}
	if settings.stopOnDivergence && c.isDiverged() {
		return c.divergedError()
	}
	return nil
}

func (c *core) divergedError() error {
	return fmt.Errorf("%w: node %s, at entry %d: find the cause, then replace the member by one with an empty storage and state; to have it compared again, start it without StopOnDivergence",
		ErrDiverged, c.settings.id, c.learned.divergence.at)
}

// noteDiffering records that this node's state differed from the majority's at an entry.
func (d *driver) noteDiffering(now time.Duration, at Index) {
	c, v := d.core, d.core.learned.divergence
	if !c.isDiverged() {
		d.comparison.stopAt = now + c.settings.electionTimeout // so that its checksum reaches the others
	}
	v.at, v.version, v.isDoubted = max(v.at, at), d.settings.version, false
	c.recordDivergence(v)
	d.comparison.recordedBy = cmp.Or(d.comparison.recordedBy, c.lastChange)
}

// accusation is what another member has found about this node. Leaders and followers repeat it to each other in
// every round of heartbeats.
type accusation struct {
	by NodeID
	at Index
}

func (c *core) hearAccusation(by NodeID, at Index) {
	if at > c.accusation.at {
		c.accusation = accusation{by, at}
	}
}

// hearDiffering records what another member has found, unless this node knows something newer or was added since.
func (d *driver) hearDiffering(now time.Duration, from NodeID, at Index) {
	c, v := d.core, &d.core.learned.divergence
	if at <= max(v.at, v.agreedAt, v.voidUpTo) || at < c.configuration.origins[c.settings.id].added {
		return
	}
	if agreedAt := d.comparison.agreedAt; at <= agreedAt && !c.withholdsState() { // only its earlier snapshots may be wrong
		c.recordDivergence(divergence{agreedAt: agreedAt, voidUpTo: v.voidUpTo})
		return
	}
	if !c.isDiverged() {
		c.warn("withhold state", from, "it has found that this node's state differs from the majority's at entry %d", at)
	}
	d.noteDiffering(now, at)
}

// noteAgreeing clears the record, because this node's state was the majority's at an entry.
func (d *driver) noteAgreeing(at Index) {
	c, v := d.core, d.core.learned.divergence
	if !c.withholdsState() || at < v.at {
		return
	}
	c.note("state agrees", "", "it is that of the majority at entry %d", at)
	c.recordDivergence(divergence{agreedAt: max(v.agreedAt, at), voidUpTo: v.voidUpTo})
	d.comparison.recordedBy = 0
}

// doubtRestored withholds the state again if it comes from a snapshot that may be wrong.
func (d *driver) doubtRestored(snapshot Index) {
	if c, v := d.core, d.core.learned.divergence; c.isSuspect(snapshot) && !c.withholdsState() {
		v.isDoubted = true
		c.recordDivergence(v)
	}
}

// advanceDivergence acts on the record: it stops the node, ends a doubt that no comparison can
// settle, or replaces a suspect snapshot.
func (d *driver) advanceDivergence(now time.Duration) {
	c, p := d.core, &d.comparison
	d.hearDiffering(now, c.accusation.by, c.accusation.at)
	switch v := c.learned.divergence; {
	case c.isDiverged():
		if d.settings.stopOnDivergence && now >= p.stopAt && p.recordedBy <= c.durableChange {
			_ = c.fail(c.divergedError())
		}
	case v.isDoubted:
		if p.source == noChecksums || c.soleVoter() && c.configuration.index <= c.commitIndex {
			c.learned.acceptedAt = c.commitIndex
			c.recordDivergence(divergence{voidUpTo: max(v.voidUpTo, v.agreedAt)})
		}
	case c.isSuspect(c.snapshot.Index) && d.applied >= v.agreedAt, c.contradictsState() && d.applied >= c.learned.acceptedAt:
		d.compaction.wanted = true
	}
}

// maySendSnapshot reports whether this leader's newest snapshot is fit for a follower. If it is not,
// a comparison or a newer snapshot may change that.
func (c *core) maySendSnapshot() bool {
	c.recompare = c.recompare || c.withholdsState()
	return !c.withholdsState() && !c.isSuspect(c.snapshot.Index)
}

// owesState reports whether a follower waits for a snapshot that this leader withholds.
func (c *core) owesState() bool {
	return c.withholdsState() && slices.ContainsFunc(c.peers, func(p *progress) bool {
		return c.lacksCompacted(p) && !p.removed && !p.otherDisk && p.disk != awaitedDisk
	})
}

// checkSupplied refuses a change whose majority would wait for a snapshot that this leader withholds.
func (c *core) checkSupplied(now time.Duration, next configuration) error {
	if !c.withholdsState() || c.log.compacted.Index == 0 {
		return nil
	}
	lacking := slices.DeleteFunc(slices.Concat(next.incoming, next.outgoing), func(id NodeID) bool {
		p := c.peer(id)
		return id == c.settings.id || p != nil && !p.removed && !c.lacksCompacted(p)
	})
	if len(lacking) == 0 || hasMajorityWithout(next, append(c.silent(now, c.settings.electionTimeout, next), lacking...), 0) {
		return nil
	}
	return fmt.Errorf("%w: no working majority would be left, because %s needs a snapshot, and the state of the leader %s differs or is in doubt; transfer leadership first",
		ErrInvalidChange, lacking[0], c.settings.id)
}

// resignDiverged hands the leadership of a diverged node to the best voter that needs no snapshot.
// Even an unready one is better, because it gives no wrong answers.
func (c *core) resignDiverged(now time.Duration) {
	if now < c.resignAt || !c.mayResign() {
		return
	}
	var best *progress
	for _, p := range c.peers {
		if !c.maySucceed(p.id) || p.otherDisk || p.answered == 0 || c.lacksCompacted(p) {
			continue
		}
		rating := c.handicapOf(now, p)
		canTakeOver := rating == noHandicap && p.match > 0 || rating < handicapSilent && p.match >= c.commitIndex
		if canTakeOver && (best == nil || c.compareSuccessors(now, p, best) < 0) {
			best = p
		}
	}
	if best != nil {
		c.resignAt = now + 2*c.settings.electionTimeout
		c.warn("give up leadership", best.id, "this node's state differs from the majority's")
		c.startHandover(now, handoverWanted{to: best.id})
	}
}

// defersElection makes a diverged node that has won a pre-election wait, once in a term, and reports
// whether it does. The voters that answered have no leader, so they campaign within that time.
func (c *core) defersElection(now time.Duration) bool {
	if !c.isDiverged() || c.deferredIn == c.currentTerm {
		return false
	}
	c.deferredIn = c.currentTerm
	c.note("let others campaign first", "", "a majority would grant its vote, but this node's state differs from the majority's")
	c.becomeFollower(now, c.currentTerm, "")
	c.electionDeadline = now + 2*c.settings.electionTimeout + c.settings.heartbeatInterval
	return true
}
