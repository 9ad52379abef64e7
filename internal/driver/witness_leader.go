package driver

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	"github.com/raft/raft/internal/driver/witness"
	proto "github.com/raft/raft/internal/proto"
)

// What the leader of a cluster with a witness does: it marks the floor, stops commands before the witness overflows, and lets a
// data quorum catch up before it changes the voters. docs/internals/witness.md has the rules.

// witnessCare is what a leader keeps for that. The zero value is that of a cluster without a witness.
type witnessCare struct {
	marks   witness.Marks
	refused int64 // the size of the last batch, if it was refused for space

	// The commit index at sampledAt, and an election timeout or more before. See [Driver.keepsUp].
	sample, recent proto.Index
	sampledAt      time.Duration

	holdAt    time.Duration // when commands were last held for a change; 0: not since the last change
	isHolding bool          // a change has asked for that in this batch of steps
}

// advanceFloor appends a mark if one is due.
func (d *Driver) advanceFloor(now time.Duration) {
	c, m := d.core, &d.care.marks
	if !d.serves() || d.currentOrder().witness == "" {
		return
	}
	if w := &d.care; now >= w.sampledAt+c.ElectionTimeout() {
		w.recent, w.sample, w.sampledAt = w.sample, c.Commit(), now
	}
	m.Follow(c.Log())
	needed := max(d.admission.next, d.care.refused, raftlog.RunOverhead) // a comparison asks for that much, and waits in no inbox
	if floor := c.Floor(); c.Handover() == nil && m.IsDue(floor, d.fillsWitness(now, needed)) {
		d.append(now, len(proto.FloorMark(floor)), core.FloorProposed{})
		m.Appended(floor, c.Log().Last())
		m.Follow(c.Log())
	}
}

// spaceOnWitness returns how many bytes of commands the witness takes, if the next batch has a size. One that is silent or has no
// vote sets no limit, because commits do not need it, and a stub catches it up.
func (d *Driver) spaceOnWitness(now time.Duration, next int64) int64 {
	c, id := d.core, d.currentOrder().witness
	if id == "" {
		return math.MaxInt64
	}
	if p := d.follower(id); p == nil || !c.Configuration().Votes(id) || now >= p.Contact()+c.ElectionTimeout() {
		return math.MaxInt64
	}
	return d.care.marks.Allowed(min(int64(d.settings.MaxUnappliedBytes), witness.Unknown), next)
}

// fillsWitness reports whether the witness has no room for a batch of a size, or for any.
func (d *Driver) fillsWitness(now time.Duration, bytes int64) bool {
	return d.spaceOnWitness(now, bytes) < max(1, bytes)
}

func (d *Driver) describeFullWitness() string {
	return fmt.Sprintf("the witness %s is full of entries that a data voter lacks: bring that one back, or make it a learner", d.currentOrder().witness)
}

// holdPause is for how many election timeouts commands flow again after a hold that was in vain.
const holdPause = 4

// checkDataQuorum delays a change until its data quorum has all that is committed. Under load that never happens by itself, so commands
// are held meanwhile, for at most an election timeout.
func (d *Driver) checkDataQuorum(now time.Duration, next proto.Configuration) error {
	c, w, timeout := d.core, &d.care, d.core.ElectionTimeout()
	if !c.AwaitsDataQuorum(next) {
		return nil
	}
	if !core.HasDataQuorum(next, func(id proto.NodeID) bool { return d.mayCatchUp(now, id) }) {
		lacking := slices.DeleteFunc(next.DataVoters(), func(id proto.NodeID) bool { return d.mayCatchUp(now, id) })
		return fmt.Errorf("%w: beside a witness the data voters need all committed entries first, and %v do not follow: "+
			"remove or demote dead ones, and let new ones catch up as learners", proto.ErrInvalidChange, lacking)
	}
	if core.HasDataQuorum(next, func(id proto.NodeID) bool { return d.keepsUp(now, id) }) {
		if w.holdAt == 0 || now >= w.holdAt+(1+holdPause)*timeout {
			w.holdAt = now
		}
		w.isHolding = now < w.holdAt+timeout
	}
	return core.ErrTooEarly
}

// mayCatchUp reports whether a node is this leader, or a member in contact with it.
func (d *Driver) mayCatchUp(now time.Duration, id proto.NodeID) bool {
	p := d.follower(id)
	return id == d.core.ID() || p != nil && !p.IsRemoved() && !p.HasOtherIncarnation() && now < p.Contact()+d.core.ElectionTimeout()
}

// keepsUp reports whether such a node also has what was committed a moment ago. One with a full or hung disk answers, and stores nothing.
func (d *Driver) keepsUp(now time.Duration, id proto.NodeID) bool {
	return d.mayCatchUp(now, id) && (id == d.core.ID() || d.follower(id).Match() >= d.care.recent)
}

// advanceOneCopy records since when a cluster with a witness has relied on one data member. Only a leader knows which ones keep up.
func (d *Driver) advanceOneCopy(now time.Duration) {
	c := d.core
	if d.currentOrder().witness == "" {
		d.oneCopy = oneCopy{}
		return
	}
	var copies int
	var lastHeard time.Duration
	for _, m := range c.Configuration().Members {
		switch p := d.follower(m.ID); {
		case m.Witness || !c.Configuration().Votes(m.ID):
		case p == nil || d.keepsUp(now, m.ID) && (p.HasResponded() || p.LastError() == ""):
			copies++
		default:
			lastHeard = max(lastHeard, p.Contact())
		}
	}
	switch {
	case copies > 1:
		d.oneCopy = oneCopy{}
	case !d.oneCopy.isPresent:
		d.oneCopy = oneCopy{isPresent: true, since: cmp.Or(lastHeard, now)}
	}
}

type oneCopy struct {
	isPresent bool
	since     time.Duration
}

// OneCopySince returns Status.OneCopySince, and whether there is one.
func (d *Driver) OneCopySince() (time.Duration, bool) { return d.oneCopy.since, d.oneCopy.isPresent }

// explainWitness adds what concerns the witness to a status.
func (d *Driver) explainWitness(now time.Duration, s *proto.Status) {
	c := d.core
	if c.IsWitness() {
		s.WitnessBytes, s.SnapshotIndex = uint64(d.witnessed.Total()), c.Log().Compacted().Index
	}
	if c.Leader() != d.servingLeader() {
		s.Addf(proto.CauseNoLeader, "the witness %s leads only until a data member has its entries", c.Leader())
	}
	if d.oneCopy.isPresent {
		s.Addf(proto.CauseOneCopy, "only one data member votes and keeps up, so the state has one copy")
	}
	if (d.admission.refuses || d.care.refused > 0) && d.fillsWitness(now, d.care.refused) {
		s.AddReason(proto.CauseDiskFull, d.describeFullWitness())
	}
}

func (d *Driver) addWitnessNeed(n *need) {
	if d.care.isHolding {
		n.wakeAt(d.care.holdAt + d.core.ElectionTimeout())
	}
}
