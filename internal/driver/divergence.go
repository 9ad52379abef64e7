package driver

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
		d.comparison.stopAt = now + c.ElectionTimeout() // so that its checksum reaches the others
	}
	v.At, v.Version, v.IsUncertain = max(v.At, at), d.settings.Version, false
	c.RecordDivergence(v)
	d.comparison.recordedBy = cmp.Or(d.comparison.recordedBy, c.LastChange())
}

// divergenceReport is what another member has found about this node. Leaders and followers repeat it to each other in
// every round of heartbeats.
type divergenceReport struct {
	by proto.NodeID
	at proto.Index
}

func (d *Driver) recordDivergenceReport(by proto.NodeID, at proto.Index) {
	if at > d.comparison.report.at {
		d.comparison.report = divergenceReport{by, at}
	}
}

// applyDivergenceReport records what another member has found, unless this node knows something newer or was added since.
func (d *Driver) applyDivergenceReport(now time.Duration, from proto.NodeID, at proto.Index) {
	c, v := d.core, d.core.Divergence()
	if at <= max(v.At, v.AgreedAt, v.VoidUpTo) || at < c.Configuration().Origins[c.ID()].Added {
		return
	}
	if agreedAt := d.comparison.agreedAt; at <= agreedAt && !c.WithholdsState() { // only its earlier snapshots may be wrong
		c.RecordDivergence(proto.Divergence{AgreedAt: agreedAt, VoidUpTo: v.VoidUpTo})
		return
	}
	if !c.IsDiverged() {
		c.Warn("stop sending snapshots", from, "it reports that this node's state differs from the majority's at entry %d", at)
	}
	d.noteDiffering(now, at)
}

// noteAgreeing clears the record, because this node's state was the majority's at an entry.
func (d *Driver) noteAgreeing(at proto.Index) {
	c, v := d.core, d.core.Divergence()
	if !c.WithholdsState() || at < v.At {
		return
	}
	c.Info("state agrees", "", "it matches the majority's at entry %d", at)
	c.RecordDivergence(proto.Divergence{AgreedAt: max(v.AgreedAt, at), VoidUpTo: v.VoidUpTo})
	d.comparison.recordedBy = 0
}

// withholdIfSuspect withholds the state again if it comes from a snapshot that may be wrong.
func (d *Driver) withholdIfSuspect(snapshot proto.Index) {
	if c, v := d.core, d.core.Divergence(); c.IsSuspect(snapshot) && !c.WithholdsState() {
		v.IsUncertain = true
		c.RecordDivergence(v)
	}
}

// advanceDivergence acts on the record. It stops the node, accepts a state that no comparison can verify, or
// replaces a suspect snapshot.
func (d *Driver) advanceDivergence(now time.Duration) {
	c, p := d.core, &d.comparison
	d.applyDivergenceReport(now, d.comparison.report.by, d.comparison.report.at)
	switch v := c.Divergence(); {
	case c.IsDiverged():
		if d.settings.StopOnDivergence && now >= p.stopAt && c.IsSaved(p.recordedBy) {
			_ = c.Fail(c.DivergedError())
		}
	case v.IsUncertain:
		if p.source == NoChecksums || c.IsConfigurationFinal() && c.IsVoterOf(c.Configuration()) && len(c.Configuration().DataVoters()) == 1 {
			c.AcceptState()
		}
	case c.IsSuspect(c.Snapshot().Index) && d.applied >= v.AgreedAt, c.ContradictsState() && d.applied >= c.Learned().AcceptedAt:
		d.compaction.wanted = true
	}
}
