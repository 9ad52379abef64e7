package driver

import (
	"cmp"
	"fmt"
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/witness"
	proto "github.com/raft/raft/internal/proto"
)

// What the driver of a witness does in place of applying entries and taking snapshots. witness_leader.go has the part of the others.

// witnessReluctance makes a witness campaign after every data member.
const witnessReluctance = fitness.Diverged + 2

// ResumeWitness passes a witness that starts the next entries of its log. It counts them, and finds the floor again.
func (d *Driver) ResumeWitness(entries proto.Entries) {
	if entries.First() == d.core.Log().FirstKept() {
		d.witnessed.Begin(d.core.Log().Compacted())
	}
	d.witnessed.Add(entries)
	for entry := range entries.All() {
		d.core.NoteFloor(entry)
	}
}

// advanceWitness compacts the log of a witness as far as the core allows. Its entries count as applied once they are committed.
func (d *Driver) advanceWitness(now time.Duration) {
	c := d.core
	if !c.IsWitness() {
		return
	}
	d.applied, d.handedOut = c.Commit(), c.Commit()
	d.witnessed.Follow(c.Log())
	c.CompactLog(now, c.Commit(), c.Commit())
	if compacted := c.Log().Compacted().Index; compacted > d.compaction.covered {
		d.compaction.covered = compacted
		d.witnessed.Forget(compacted)
		d.space.FoundSpace(now)
	}
}

// witnessRoom returns what a witness tells its leader. Only a compaction rids it of damage, so it then states the smallest
// window, which gets it every floor.
func (d *Driver) witnessRoom() witness.Room {
	disk := witness.Disk{Limit: int64(d.settings.WitnessBytes), Unused: d.space.Unused(), Commands: d.space.Commands(), Share: d.space.Disk().Share}
	if d.rescue.upTo > d.core.Log().Compacted().Index {
		disk.Commands = 0
	}
	return witness.RoomOf(d.core.Log().Last(), d.witnessed.Total(), disk)
}

// refusalOfWitness returns the error of the calls that need a state, or nil if this node has one.
func (d *Driver) refusalOfWitness() error {
	if !d.core.IsWitness() {
		return nil
	}
	return fmt.Errorf("%w: ask another member than %s", proto.ErrWitness, d.core.ID())
}

// serves reports whether this node leads, and takes the calls that need a leader.
func (d *Driver) serves() bool { return d.core.Role() == proto.Leader && !d.core.IsWitness() }

// servingLeader returns the leader that callers see. That is none while a witness leads, because it only hands over.
func (d *Driver) servingLeader() proto.NodeID {
	if leader := d.core.Leader(); leader != d.currentOrder().lastWitness && (leader != d.core.ID() || !d.core.IsWitness()) {
		return leader
	}
	return ""
}

// findLastWitness returns the last witness that this node has known, unless that id has returned as a data member.
func (d *Driver) findLastWitness() proto.NodeID {
	last := d.order.lastWitness
	for one := range d.core.KnownConfigurations {
		if last = cmp.Or(one.Witness(), last); one.HasState(last) {
			last = ""
		}
	}
	return last
}

// shownRole returns the role that callers see.
func (d *Driver) shownRole() proto.Role {
	if d.core.Role() == proto.Leader && d.core.IsWitness() {
		return proto.Candidate
	}
	return d.core.Role()
}

func (d *Driver) witnessing(time.Duration) string {
	return factIf(d.core.IsWitness(), "this node is a witness")
}

// hasWholeLog accepts any data voter that could win, however badly it would serve.
func (d *Driver) hasWholeLog(now time.Duration, p *follower) bool {
	return p.Match() == d.core.Log().Last() && d.isHeard(now, p)
}
