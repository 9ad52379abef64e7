package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// What a node does once a comparison has found that its own state differs. It records that on its disk, sends no
// snapshot, and leads only until a healthy voter can. Its log is as good as any other, so it still votes and sends
// entries.

// Divergence returns the durable record of how this node's state has differed.
func (c *Core) Divergence() proto.Divergence { return c.learned.Divergence }

// IsDiverged reports whether this node's state is known to differ from the majority's.
func (c *Core) IsDiverged() bool {
	v := &c.learned.Divergence
	return v.At > 0 && !v.IsUncertain
}

// withholdsState reports whether this node gives its state to no member, because it differs or may differ.
func (c *Core) withholdsState() bool {
	v := &c.learned.Divergence
	return v.At > 0 || v.IsUncertain
}

// isSuspect reports whether a snapshot of an entry may be from the time when the state differed.
func (c *Core) isSuspect(snapshot proto.Index) bool {
	return snapshot > 0 && snapshot < c.learned.Divergence.AgreedAt
}

// contradictsState reports whether the log has entries from before a differing state was accepted.
func (c *Core) contradictsState() bool { return c.log.Compacted().Index < c.learned.AcceptedAt }

// recordDivergence changes the durable record. It also ends the snapshot transfers, and takes back
// the chunks of this batch of steps.
func (c *Core) recordDivergence(v proto.Divergence) {
	if v == c.learned.Divergence {
		return
	}
	c.learned.Divergence = v
	c.noteChange()
	for _, p := range c.peers {
		c.endTransfer(p)
	}
	c.out.requests = slices.DeleteFunc(c.out.requests, func(r Request) bool {
		_, isChunk := r.Message.(*proto.InstallSnapshot)
		return isChunk
	})
}

// ResumeDivergence applies the settings of a node that starts to its record. It returns an error if
// the node must not start.
func (c *Core) ResumeDivergence(settings DriverSettings) error {
	if v := c.learned.Divergence; v.At > 0 && v.Version != settings.Version {
		v.Version, v.IsUncertain, v.VoidUpTo = settings.Version, true, max(v.At, c.log.Last())
		c.recordDivergence(v)
	}
	if settings.StopOnDivergence && c.IsDiverged() {
		return c.divergedError()
	}
	return nil
}

func (c *Core) divergedError() error {
	return fmt.Errorf("%w: node %s, at entry %d: find the cause, then "+proto.DiscardData+" and its state, and add it again; to have it compared again, start it without StopOnDivergence",
		proto.ErrDiverged, c.settings.ID, c.learned.Divergence.At)
}

// noteDiffering records that this node's state differed from the majority's at an entry.
func (d *Driver) noteDiffering(now time.Duration, at proto.Index) {
	c, v := d.core, d.core.learned.Divergence
	if !c.IsDiverged() {
		d.comparison.stopAt = now + c.settings.ElectionTimeout // so that its checksum reaches the others
	}
	v.At, v.Version, v.IsUncertain = max(v.At, at), d.settings.Version, false
	c.recordDivergence(v)
	d.comparison.recordedBy = cmp.Or(d.comparison.recordedBy, c.lastChange)
}

// divergenceReport is what another member has found about this node. Leaders and followers repeat it to each other in
// every round of heartbeats.
type divergenceReport struct {
	by proto.NodeID
	at proto.Index
}

func (c *Core) recordDivergenceReport(by proto.NodeID, at proto.Index) {
	if at > c.divergenceReport.at {
		c.divergenceReport = divergenceReport{by, at}
	}
}

// applyDivergenceReport records what another member has found, unless this node knows something newer or was added since.
func (d *Driver) applyDivergenceReport(now time.Duration, from proto.NodeID, at proto.Index) {
	c, v := d.core, &d.core.learned.Divergence
	if at <= max(v.At, v.AgreedAt, v.VoidUpTo) || at < c.configuration.Origins[c.settings.ID].Added {
		return
	}
	if agreedAt := d.comparison.agreedAt; at <= agreedAt && !c.withholdsState() { // only its earlier snapshots may be wrong
		c.recordDivergence(proto.Divergence{AgreedAt: agreedAt, VoidUpTo: v.VoidUpTo})
		return
	}
	if !c.IsDiverged() {
		c.warn("withhold state", from, "it has found that this node's state differs from the majority's at entry %d", at)
	}
	d.noteDiffering(now, at)
}

// noteAgreeing clears the record, because this node's state was the majority's at an entry.
func (d *Driver) noteAgreeing(at proto.Index) {
	c, v := d.core, d.core.learned.Divergence
	if !c.withholdsState() || at < v.At {
		return
	}
	c.info("state agrees", "", "it is that of the majority at entry %d", at)
	c.recordDivergence(proto.Divergence{AgreedAt: max(v.AgreedAt, at), VoidUpTo: v.VoidUpTo})
	d.comparison.recordedBy = 0
}

// withholdIfSuspect withholds the state again if it comes from a snapshot that may be wrong.
func (d *Driver) withholdIfSuspect(snapshot proto.Index) {
	if c, v := d.core, d.core.learned.Divergence; c.isSuspect(snapshot) && !c.withholdsState() {
		v.IsUncertain = true
		c.recordDivergence(v)
	}
}

// advanceDivergence acts on the record. It stops the node, accepts a state that no comparison can verify, or
// replaces a suspect snapshot.
func (d *Driver) advanceDivergence(now time.Duration) {
	c, p := d.core, &d.comparison
	d.applyDivergenceReport(now, c.divergenceReport.by, c.divergenceReport.at)
	switch v := c.learned.Divergence; {
	case c.IsDiverged():
		if d.settings.StopOnDivergence && now >= p.stopAt && p.recordedBy <= c.durableChange {
			_ = c.fail(c.divergedError())
		}
	case v.IsUncertain:
		if p.source == NoChecksums || c.soleVoter() && c.configuration.Index <= c.commitIndex {
			c.learned.AcceptedAt = c.commitIndex
			c.recordDivergence(proto.Divergence{VoidUpTo: max(v.VoidUpTo, v.AgreedAt)})
		}
	case c.isSuspect(c.snapshot.Index) && d.applied >= v.AgreedAt, c.contradictsState() && d.applied >= c.learned.AcceptedAt:
		d.compaction.wanted = true
	}
}

// maySendSnapshot reports whether this leader's newest snapshot is fit for a follower. If it is not,
// a comparison or a newer snapshot may change that.
func (c *Core) maySendSnapshot() bool {
	c.recompare = c.recompare || c.withholdsState()
	return !c.withholdsState() && !c.isSuspect(c.snapshot.Index) || c.hasRestoredSnapshot()
}

// withholdsNeededSnapshot reports whether a follower waits for a snapshot that this leader withholds.
func (c *Core) withholdsNeededSnapshot() bool {
	return c.withholdsState() && !c.hasRestoredSnapshot() && slices.ContainsFunc(c.peers, func(p *progress) bool {
		return c.lacksCompacted(p) && !p.removed && !p.otherDisk && p.disk != proto.AwaitedDisk
	})
}

// checkSnapshotsAvailable refuses a change whose majority would wait for a snapshot that this leader withholds.
func (c *Core) checkSnapshotsAvailable(now time.Duration, next proto.Configuration) error {
	if !c.withholdsState() || c.log.Compacted().Index == 0 {
		return nil
	}
	lacking := slices.DeleteFunc(slices.Concat(next.Incoming, next.Outgoing), func(id proto.NodeID) bool {
		p := c.peer(id)
		return id == c.settings.ID || p != nil && !p.removed && !c.lacksCompacted(p)
	})
	if len(lacking) == 0 || hasMajorityWithout(next, append(c.silentVoters(now, c.settings.ElectionTimeout, next), lacking...), 0) {
		return nil
	}
	return fmt.Errorf("%w: no working majority would be left, because %s needs a snapshot, and the state of the leader %s differs or is in doubt; transfer leadership first",
		proto.ErrInvalidChange, lacking[0], c.settings.ID)
}

// resignDiverged hands the leadership of a diverged node to the best voter that needs no snapshot.
// Even an unready one is better, because it gives no wrong answers.
func (c *Core) resignDiverged(now time.Duration) {
	if now < c.resignAt || !c.mayResign() {
		return
	}
	var best *progress
	for _, p := range c.peers {
		if !c.maySucceed(p.id) || p.otherDisk || p.answered == 0 || c.lacksCompacted(p) {
			continue
		}
		rating := c.penaltyOf(now, p)
		canTakeOver := rating == noPenalty && p.match > 0 || rating < penaltySilent && p.match >= c.commitIndex
		if canTakeOver && (best == nil || c.compareSuccessors(now, p, best) < 0) {
			best = p
		}
	}
	if best != nil {
		c.resignAt = now + 2*c.settings.ElectionTimeout
		c.warn("give up leadership", best.id, "this node's state differs from the majority's")
		c.startHandover(now, handoverRequested{to: best.id})
	}
}

// defersElection makes a diverged node that has won a pre-election wait, once in a term, and reports
// whether it does. The voters that answered have no leader, so they campaign within that time.
func (c *Core) defersElection(now time.Duration) bool {
	if !c.IsDiverged() || c.deferredIn == c.currentTerm {
		return false
	}
	c.deferredIn = c.currentTerm
	c.info("let others campaign first", "", "a majority would grant its vote, but this node's state differs from the majority's")
	c.becomeFollower(now, c.currentTerm, "")
	c.electionDeadline = now + 2*c.settings.ElectionTimeout + c.settings.HeartbeatInterval
	return true
}
