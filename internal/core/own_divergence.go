package core

import (
	"cmp"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// What a node does once a comparison has found that its own state differs. The core keeps the record, and withholds the state.
// The node leads only until a healthy voter can.

// noteDiffering records that this node's state differed from the majority's at an entry.
func (d *Driver) noteDiffering(now time.Duration, at proto.Index) {
	c, v := d.core, d.core.Divergence()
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

func (d *Driver) recordDivergenceReport(by proto.NodeID, at proto.Index) {
	if at > d.divergenceReport.at {
		d.divergenceReport = divergenceReport{by, at}
	}
}

// applyDivergenceReport records what another member has found, unless this node knows something newer or was added since.
func (d *Driver) applyDivergenceReport(now time.Duration, from proto.NodeID, at proto.Index) {
	c, v := d.core, d.core.Divergence()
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
	c, v := d.core, d.core.Divergence()
	if !c.withholdsState() || at < v.At {
		return
	}
	c.info("state agrees", "", "it is that of the majority at entry %d", at)
	c.recordDivergence(proto.Divergence{AgreedAt: max(v.AgreedAt, at), VoidUpTo: v.VoidUpTo})
	d.comparison.recordedBy = 0
}

// withholdIfSuspect withholds the state again if it comes from a snapshot that may be wrong.
func (d *Driver) withholdIfSuspect(snapshot proto.Index) {
	if c, v := d.core, d.core.Divergence(); c.isSuspect(snapshot) && !c.withholdsState() {
		v.IsUncertain = true
		c.recordDivergence(v)
	}
}

// advanceDivergence acts on the record. It stops the node, accepts a state that no comparison can verify, or
// replaces a suspect snapshot.
func (d *Driver) advanceDivergence(now time.Duration) {
	c, p := d.core, &d.comparison
	d.applyDivergenceReport(now, d.divergenceReport.by, d.divergenceReport.at)
	switch v := c.Divergence(); {
	case c.IsDiverged():
		if d.settings.StopOnDivergence && now >= p.stopAt && p.recordedBy <= c.durableChange {
			_ = c.fail(c.divergedError())
		}
	case v.IsUncertain:
		if p.source == NoChecksums || c.soleVoter() && c.configuration.Index <= c.commitIndex {
			c.acceptState()
		}
	case c.isSuspect(c.snapshot.Index) && d.applied >= v.AgreedAt, c.contradictsState() && d.applied >= c.learned.AcceptedAt:
		d.compaction.wanted = true
	}
}
