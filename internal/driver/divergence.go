package driver

import (
	"cmp"
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// What a node does once a comparison has found that its own state differs. The core keeps the record, and withholds the state.
// The node answers no read and no command, and leads only until a healthy voter can.

// findings returns what bars this node from votes or answers. Its status shows the other findings.
func (d *Driver) findings() finding.Set {
	return d.hostFindings | finding.Diverged.If(d.core.WithholdsState()) | finding.Witness.If(d.core.IsWitness())
}

// refusalOfAnswers returns why this node answers no read and no command, or nil.
func (d *Driver) refusalOfAnswers() error {
	if !d.findings().Bars(finding.Answers) {
		return nil
	}
	if err := d.refusalOfWitness(); err != nil {
		return err
	}
	return proto.WithSentinel(d.divergedError(), proto.ErrNotAccepted)
}

// refusalOfCommands is refusalOfAnswers. On a diverged node it also says whom to ask, as it would on any follower.
func (d *Driver) refusalOfCommands(b *CommandBatch) error {
	err := d.refusalOfAnswers()
	switch {
	case err == nil || d.core.IsWitness():
		return err
	case d.serves() || b.Term != 0:
		return proto.WithSentinel(err, &proto.NotLeaderError{})
	default:
		return proto.WithSentinel(err, d.notLeader())
	}
}

func (d *Driver) divergedError() error {
	return fmt.Errorf("%w: node %s answers no read and no command: %s", proto.ErrDiverged, d.core.ID(), d.describeDivergence())
}

// describeDivergence says what is known of this node's state, and what ends that. It returns "" if the state is trusted.
func (d *Driver) describeDivergence() string {
	c := d.core
	if !c.WithholdsState() {
		return ""
	}
	fact := "its state may be from before it agreed with the majority's"
	if at := c.Divergence().At; at > 0 {
		fact = fmt.Sprintf("its state differed from the majority's at entry %d", at)
	}
	switch {
	case d.isOnlyDataVoter():
		return fact + ", and no other voter is left to compare it with: replace it from a backup, or accept its state with RecoverCluster"
	case d.comparison.source == NoChecksums:
		return fact + ", and it cannot be compared without checksums: replace this member"
	default:
		return fact + ", and has not agreed since with a majority of its ApplicationVersion: if that lasts, replace this member"
	}
}

func (d *Driver) isOnlyDataVoter() bool {
	c := d.core
	return c.IsConfigurationFinal() && c.IsVoterOf(c.Configuration()) && len(c.Configuration().DataVoters()) == 1
}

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

// judgeRestored follows the restore of a snapshot. That of a backup gives all members one state, and so ends all earlier findings.
// One that may be wrong has the state withheld again.
func (d *Driver) judgeRestored(snapshot proto.EntryID) {
	switch c, v := d.core, d.core.Divergence(); {
	case snapshot == c.Configuration().Restore.To && snapshot.Index > max(v.At, v.AgreedAt):
		d.comparison.tally.Forget(snapshot.Index)
		if c.SplitAt() < snapshot.Index {
			c.RecordSplit(0)
		}
		if c.WithholdsState() {
			c.Info("state agrees", "", "a backup has replaced it at entry %d", snapshot.Index)
			c.RecordDivergence(proto.Divergence{AgreedAt: snapshot.Index, VoidUpTo: max(v.VoidUpTo, snapshot.Index)})
			d.comparison.recordedBy = 0
		}
	case c.IsSuspect(snapshot.Index) && !c.WithholdsState():
		v.IsUncertain = true
		c.RecordDivergence(v)
	}
}

// advanceDivergence acts on the record. It stops the node, ends a mere doubt that no comparison can settle, or
// replaces a suspect snapshot. A state that was found to differ has to agree again.
func (d *Driver) advanceDivergence(now time.Duration) {
	c, p := d.core, &d.comparison
	d.applyDivergenceReport(now, d.comparison.report.by, d.comparison.report.at)
	switch v := c.Divergence(); {
	case c.IsDiverged():
		if d.settings.StopOnDivergence && now >= p.stopAt && c.IsSaved(p.recordedBy) {
			_ = c.Fail(c.DivergedError())
		}
	case v.IsUncertain:
		if v.At == 0 && (p.source == NoChecksums || d.isOnlyDataVoter()) {
			c.AcceptState()
		}
	case c.IsSuspect(c.Snapshot().Index) && d.applied >= v.AgreedAt, c.ContradictsState() && d.applied >= c.Learned().AcceptedAt:
		d.compaction.wanted = true
	}
}

// endDivergedWaits fails the callers whose commands are in the log, because their results would come from this node's state.
func (d *Driver) endDivergedWaits() {
	if len(d.waiting) > 0 && d.findings().Bars(finding.Answers) {
		d.failFrom(0, d.divergedError())
	}
}

// AbandonIfDiverged does the same for the callers that the applier has not answered yet.
func (d *Driver) AbandonIfDiverged(claim func() []WaitingRun, w *Work) {
	if d.applying && d.findings().Bars(finding.Answers) {
		for _, run := range claim() {
			w.Failed = append(w.Failed, FailedRun{WaitingRun: run, Err: d.divergedError()})
		}
	}
}
