package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/standing"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// StallTimeouts is after how many election timeouts a state machine without progress counts as stuck.
const StallTimeouts = fitness.StallTimeouts

// View is what other layers may know of a driver and its core. It shows no leader while a witness leads.
type View struct {
	core.View
	LeaderAddress string
	SendsIn       proto.Term      // in which this node leads, even as a witness; 0: none
	WatchedTerm   proto.Term      // whose leader's process is worth watching; 0: none
	CommonKind    proto.EntryKind // the last kind of entries that all members understand
	LeaseEnd      time.Duration   // until then readers may rely on the lease, and read what is applied; 0: they may not

	SessionNames proto.SessionNames // of the committed configuration

	IsAsleep        bool
	Applied         proto.Index
	Applying        bool // the applier has a task
	WritingSnapshot bool
	IsFull          bool  // it has no space for entries
	Damage          error // nil unless the disk is to be repaired
}

// View returns what other layers may know of the driver.
func (d *Driver) View() (v View) {
	d.Show(&v)
	return v
}

// Show is View without a copy, for each turn. v must be zero.
func (d *Driver) Show(v *View) {
	t := &d.turn
	t.Show(&v.View)
	v.LeaderAddress, v.WatchedTerm, v.CommonKind = t.ServingAddress(), t.WatchedTerm(), membership.CommonKind(t)
	v.IsAsleep, v.Applied, v.Applying, v.WritingSnapshot = t.IsAsleep, t.Applied, d.state.IsApplying(), d.state.IsWriting()
	v.Damage, v.SessionNames, v.IsFull = d.damage.ToRepair(), t.SessionNames(), d.room.IsFull()
	if t.Settings().Lease > 0 && t.Applied >= t.Commit() && !d.state.IsHidden(t) && !d.findings().Bars(finding.Answers) {
		v.LeaseEnd = t.LeaseEnd()
	}
	if t.Leads() {
		v.SendsIn = v.Term
	}
	if v.Leader != t.ServingLeader() {
		v.Role, v.Leader, v.WatchedTerm = shownRole(t), "", 0
	}
}

// shownRole returns the role that callers see.
func shownRole(t *part.Turn) proto.Role {
	if t.Leads() && t.IsWitness() {
		return proto.Candidate
	}
	return t.Role()
}

// setNow sets the time of the turn, and returns what that was. A question between two turns has its own.
func (d *Driver) setNow(now time.Duration) (was time.Duration) {
	was, d.turn.Now = d.turn.Now, now
	return was
}

// MembershipView returns this node's relation to its cluster.
func (d *Driver) MembershipView(now time.Duration) standing.MembershipView {
	return d.standing.View(d.standingFacts(now))
}

// HasLostDisk reports whether the cluster is known to have counted on an earlier incarnation of this node, or has given up
// the present one for a repair.
func (d *Driver) HasLostDisk() bool { return d.standing.HasLostDisk(&d.turn) }

// Shortfall returns the members on which a leader cannot count, and which cannot tell that themselves.
func (d *Driver) Shortfall(now time.Duration) membership.Shortfall {
	defer d.setNow(d.setNow(now))
	return d.members.Shortfall(&d.turn)
}

// OneCopySince returns Status.OneCopySince, and whether there is one.
func (d *Driver) OneCopySince() (time.Duration, bool) { return d.witness.OneCopySince() }

// AwaitsState reports whether the state machine holds the state of an earlier replica, and only a leader can end that.
func (d *Driver) AwaitsState() bool { return d.state.AwaitsLeader(&d.turn) }

// HasState reports whether the state machine holds a state of the cluster, and is not about to get another one.
func (d *Driver) HasState() bool { return !d.state.IsHidden(&d.turn) && !d.core.IsWitness() }

// IsDamaged reports whether the files have damage that this node has found, and has not got rid of.
func (d *Driver) IsDamaged() bool { return d.damage.IsOnDisk(&d.turn) }

// MayGiveUpDisk reports whether the log records a leader's consent to a repair of this node. That leader had a good copy.
func (d *Driver) MayGiveUpDisk() bool {
	return d.core.Configuration().Intents[d.core.ID()].Stage == proto.StageMayRepair
}
