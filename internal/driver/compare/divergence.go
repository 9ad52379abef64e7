package compare

import (
	"cmp"
	"fmt"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// What a node does once a comparison has found that its own state differs. The core keeps the record, and withholds the state.
// The node answers no read and no command, and leads only until a healthy voter can.

// Record is what the hard state is to say about this node's state. A nil one changes nothing.
type Record struct {
	Divergence proto.Divergence
	SplitAt    proto.Index
}

func recordOf(t *part.Turn) *Record { return &Record{t.Divergence(), t.SplitAt()} }

// Refusal returns the error of the reads and commands of a node that withholds its state.
func (c *Comparison) Refusal(t *part.Turn) error {
	return fmt.Errorf("%w: node %s answers no read and no command: %s", proto.ErrDiverged, t.ID(), c.DescribeOwn(t))
}

// DescribeOwn says what is known of this node's state, and what ends that. It returns "" if the state is trusted.
func (c *Comparison) DescribeOwn(t *part.Turn) string {
	if !t.WithholdsState() {
		return ""
	}
	fact := "its state may be from before it agreed with the majority's"
	if at := t.Divergence().At; at > 0 {
		fact = fmt.Sprintf("its state differed from the majority's at entry %d", at)
	}
	switch {
	case isOnlyDataVoter(t):
		return fact + ", and no other voter is left to compare it with: replace it from a backup, or accept its state with RecoverCluster"
	case c.settings.Checksums == NoChecksums:
		return fact + ", and it cannot be compared without checksums: replace this member"
	default:
		return fact + ", and has not agreed since with a majority of its ApplicationVersion: if that lasts, replace this member"
	}
}

func isOnlyDataVoter(t *part.Turn) bool {
	return t.IsConfigurationFinal() && t.IsVoterOf(t.Configuration()) && len(t.Configuration().DataVoters()) == 1
}

// differing returns the record of a state that differed from the majority's at an entry.
func (c *Comparison) differing(t *part.Turn, at proto.Index) proto.Divergence {
	if !t.IsDiverged() {
		c.stopAt, c.recordedBy = t.Now+t.ElectionTimeout(), 0 // so that its checksum reaches the others
	}
	v := t.Divergence()
	v.At, v.Version, v.IsUncertain = max(v.At, at), c.settings.Version, false
	return v
}

// agreeing returns the record of a state that was the majority's at an entry.
func agreeing(t *part.Turn, at proto.Index) proto.Divergence {
	v := t.Divergence()
	if !t.WithholdsState() || at < v.At {
		return v
	}
	t.Info("state agrees", "", "it matches the majority's at entry %d", at)
	return proto.Divergence{AgreedAt: max(v.AgreedAt, at), VoidUpTo: v.VoidUpTo}
}

// report is what another member has found about this node. Leaders and followers repeat it to each other in
// every round of heartbeats.
type report struct {
	by proto.NodeID
	at proto.Index
}

// NoteFinding records that another member has found this node to differ at an entry, unless that is 0.
func (c *Comparison) NoteFinding(by proto.NodeID, at proto.Index) {
	if at > c.report.at {
		c.report = report{by, at}
	}
}

// Believe acts on that finding, unless this node knows something newer or was added since.
func (c *Comparison) Believe(t *part.Turn) *Record {
	at, v := c.report.at, t.Divergence()
	switch {
	case at <= max(v.At, v.AgreedAt, v.VoidUpTo) || at < t.Configuration().Origins[t.ID()].Added:
		return nil
	case at <= c.agreedAt && !t.WithholdsState(): // only its earlier snapshots may be wrong
		return &Record{proto.Divergence{AgreedAt: c.agreedAt, VoidUpTo: v.VoidUpTo}, t.SplitAt()}
	case !t.IsDiverged():
		t.Warn("stop sending snapshots", c.report.by, "it reports that this node's state differs from the majority's at entry %d", at)
	}
	return &Record{c.differing(t, at), t.SplitAt()}
}

// JudgeRestored follows the restore of a snapshot. That of a backup gives all members one state, and so ends all earlier findings.
// One that may be wrong has the state withheld again.
func (c *Comparison) JudgeRestored(t *part.Turn, snapshot proto.EntryID) *Record {
	r := recordOf(t)
	switch v := &r.Divergence; {
	case snapshot == t.Restore().To && snapshot.Index > max(v.At, v.AgreedAt):
		c.tally.forget(snapshot.Index)
		if r.SplitAt < snapshot.Index {
			r.SplitAt = 0
		}
		if t.WithholdsState() {
			t.Info("state agrees", "", "a backup has replaced it at entry %d", snapshot.Index)
			*v = proto.Divergence{AgreedAt: snapshot.Index, VoidUpTo: max(v.VoidUpTo, snapshot.Index)}
		}
	case t.IsSuspect(snapshot.Index) && !t.WithholdsState():
		v.IsUncertain = true
	}
	return r
}

// Advance acts on the record. It stops the node, ends a mere doubt that no comparison can settle, or
// has a suspect snapshot replaced. A state that was found to differ has to agree again.
func (c *Comparison) Advance(t *part.Turn) (acceptsState, wantsSnapshot bool) {
	switch v := t.Divergence(); {
	case t.IsDiverged():
		c.recordedBy = cmp.Or(c.recordedBy, t.LastChange())
		if c.settings.StopOnDivergence && t.Now >= c.stopAt && t.IsSaved(c.recordedBy) {
			t.Fail(t.DivergedError())
		}
		return false, false
	case v.IsUncertain:
		return v.At == 0 && (c.settings.Checksums == NoChecksums || isOnlyDataVoter(t)), false
	default:
		return false, t.IsSuspect(t.Snapshot().Index) && t.Applied >= v.AgreedAt || t.ContradictsState() && t.Applied >= t.Learned().AcceptedAt
	}
}
