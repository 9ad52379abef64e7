package core

import (
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A node whose state has been found to differ records that on its disk, and sends no snapshot. Its log is as good as any
// other, so it still votes and sends entries.

// Divergence returns the durable record of how this node's state has differed.
func (c *State) Divergence() proto.Divergence { return c.learned.Divergence }

// IsDiverged reports whether this node's state is known to differ from the majority's, under its present version.
func (c *State) IsDiverged() bool {
	v := &c.learned.Divergence
	return v.At > 0 && !v.IsUncertain
}

// WithholdsState reports whether this node gives its state to no member, because it differs or may differ.
func (c *State) WithholdsState() bool { return c.learned.Divergence.IsOpen() }

// IsSuspect reports whether a snapshot of an entry may be from the time when the state differed.
func (c *State) IsSuspect(snapshot proto.Index) bool {
	return snapshot > 0 && snapshot < c.learned.Divergence.AgreedAt
}

// ContradictsState reports whether the log has entries from before a differing state was accepted.
func (c *State) ContradictsState() bool { return c.log.Compacted().Index < c.learned.AcceptedAt }

// RecordDivergence changes the durable record. It also ends the snapshot transfers, and takes back
// the chunks of this batch of steps.
func (c *Core) RecordDivergence(v proto.Divergence) {
	if v == c.learned.Divergence {
		return
	}
	c.learned.Divergence = v
	c.NoteChange()
	for _, p := range c.peers {
		c.endTransfer(p)
	}
	c.held.requests = slices.DeleteFunc(c.held.requests, func(r Request) bool {
		_, isChunk := r.Message.(*proto.InstallSnapshot)
		return isChunk
	})
}

// SplitAt returns [proto.Learned.SplitAt].
func (c *State) SplitAt() proto.Index { return c.learned.SplitAt }

// RecordSplit records that the states are split at an entry, or with 0 that they are not.
func (c *Core) RecordSplit(at proto.Index) {
	if (at > 0) != (c.learned.SplitAt > 0) {
		c.learned.SplitAt = at
		c.NoteChange()
	}
}

// AcceptState ends a doubt that no comparison can settle.
func (c *Core) AcceptState() {
	v := c.learned.Divergence
	c.learned.AcceptedAt = c.commitIndex
	c.RecordDivergence(proto.Divergence{VoidUpTo: max(v.VoidUpTo, v.AgreedAt)})
}

// ResumeDivergence applies the settings of a node that starts to its record. It returns an error if
// the node must not start.
func (c *Core) ResumeDivergence(version string, stops bool) error {
	if v := c.learned.Divergence; v.At > 0 && v.Version != version {
		v.Version, v.IsUncertain, v.VoidUpTo = version, true, max(v.At, c.log.Last())
		c.RecordDivergence(v)
	}
	if stops && c.IsDiverged() {
		return c.DivergedError()
	}
	return nil
}

func (c *State) DivergedError() error {
	return fmt.Errorf("%w: node %s, at entry %d: find the cause, then "+proto.DiscardData+" and its state, "+proto.AddAgain+"; to have it compared again, start it without StopOnDivergence",
		proto.ErrDiverged, c.settings.ID, c.learned.Divergence.At)
}

// maySendSnapshot reports whether this leader's newest snapshot is fit for a follower. If it is not,
// a comparison or a newer snapshot may change that.
func (c *Core) maySendSnapshot() bool {
	return !c.WithholdsState() && !c.IsSuspect(c.snapshot.Index) || c.HasRestoredSnapshot()
}

// WithholdsNeededSnapshot reports whether a follower waits for a snapshot that this leader withholds.
func (c *State) WithholdsNeededSnapshot() bool {
	return c.WithholdsState() && !c.HasRestoredSnapshot() && slices.ContainsFunc(c.peers, func(p *Progress) bool {
		return c.LacksCompacted(p) && !p.isWitness && !p.removed && !p.otherIncarnation && p.incarnation != proto.AwaitedIncarnation
	})
}

// CheckSnapshotsAvailable refuses a change whose majority would wait for a snapshot that this leader withholds.
func (c *State) CheckSnapshotsAvailable(now time.Duration, next proto.Configuration) error {
	if !c.WithholdsState() || c.log.Compacted().Index == 0 {
		return nil
	}
	lacking := slices.DeleteFunc(slices.Concat(next.Incoming, next.Outgoing), func(id proto.NodeID) bool {
		p := c.Peer(id)
		return id == c.settings.ID || !next.HasState(id) || p != nil && !p.removed && p.match >= c.log.Compacted().Index // next is a guess
	})
	if len(lacking) == 0 || HasMajorityWithout(next, append(c.SilentVoters(now, c.settings.ElectionTimeout, next), lacking...), 0) {
		return nil
	}
	return fmt.Errorf("%w: no working majority would be left, because %s needs a snapshot, and the state of the leader %s differs or is in doubt; transfer leadership first",
		proto.ErrInvalidChange, lacking[0], c.settings.ID)
}
