package driver

import (
	"cmp"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	"github.com/raft/raft/internal/driver/catchup"
	"github.com/raft/raft/internal/driver/pacing"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// step passes one event to the core.
func (d *Driver) step(event core.Event) {
	before := d.beginStep()
	d.core.Step(d.turn.Now, event)
	d.endStep(before)
}

// submit passes the decision of a part to the core, and reports whether there is one.
func (d *Driver) submit(event core.Event) bool {
	switch e := event.(type) {
	case nil:
		return false
	case core.CommandsProposed:
		d.append(len(e.Body), event)
	default:
		d.step(event)
	}
	return true
}

// append has a leader append entries of that many bytes.
func (d *Driver) append(bytes int, proposal core.Event) {
	d.pace.BeforeAppend(&d.turn, bytes+raftlog.RunBytes, d.cacheBytes())
	d.step(proposal)
	d.room.Spend(&d.turn, int64(bytes+raftlog.RunOverhead))
	d.pace.NoteAppended(&d.turn)
}

// beforeStep is what endStep needs to know of the state before a step.
type beforeStep struct {
	wasLeader bool
	commit    proto.Index
	deferred  *proto.SnapshotMetadata
	summary   *core.Summary // if verify is set
}

func (d *Driver) beginStep() beforeStep {
	d.prepareCore()
	before := beforeStep{wasLeader: d.turn.Leads(), commit: d.core.Commit(), deferred: d.core.Deferred()}
	if d.verify {
		before.summary = new(d.core.Summary())
	}
	return before
}

// prepareCore tells the core the present preferences, and what the parts have noted.
func (d *Driver) prepareCore() {
	d.setConditions()
	d.core.TakeNotes(&d.turn.Notes)
}

// endStep follows what a step has changed, and ends the waits that fail because of it. If verify is set, it checks the
// invariants.
func (d *Driver) endStep(before beforeStep) {
	t := &d.turn
	if d.verify {
		d.core.CheckInvariants()
		core.CheckStep(*before.summary, d.core)
	}
	if before.deferred != nil && t.Deferred() == nil {
		d.recordRetention(d.feed.NoteUndeferred(t, before.deferred))
	}
	d.followWitness()
	d.leading.NoteLeader(t)
	switch {
	case t.Leads() != before.wasLeader:
		d.beginTenure(before.commit)
	case t.Leads():
		followPeers(t)
		if t.Commit() > before.commit {
			d.pace.NoteCommit(t)
		}
	}
	d.endReplacedWaits(t.Log().Compacted().Index)
	if d.verify {
		d.checkWaiting()
	}
}

// beginTenure follows the election of this node, or the end of its leadership, and forgets what the last one has left.
func (d *Driver) beginTenure(committed proto.Index) {
	t := &d.turn
	t.Followers, d.catchUp, d.pace = nil, catchup.Followers{}, pacing.New(t)
	if t.Leads() {
		followPeers(t)
	} else {
		// Entries that this leader had not committed may or may not survive. The present commit
		// index does not tell, because the step that ended the leadership may have committed a
		// successor's entries at these indexes.
		d.failFrom(committed+1, part.ErrLeadershipLost)
		d.members.EndLeadership(t, t.NotLeader())
	}
	d.commands = commands{waiting: d.commands.waiting}
	d.leading.BeginTenure(t)
	d.comparison.BeginTenure()
	d.witness.BeginTenure()
}

// followWitness follows a change of the configuration. The last witness is forgotten if its id returns as a data member.
func (d *Driver) followWitness() {
	t := &d.turn
	if d.reconfigured == t.Reconfigured() {
		return
	}
	d.reconfigured, t.Witness = t.Reconfigured(), t.Configuration().Witness()
	for one := range t.KnownConfigurations {
		if t.LastWitness = cmp.Or(one.Witness(), t.LastWitness); one.HasState(t.LastWitness) {
			t.LastWitness = ""
		}
	}
}
