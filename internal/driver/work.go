package driver

import (
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/feed"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/reading"
	"github.com/raft/raft/internal/driver/restoring"
	"github.com/raft/raft/internal/driver/space"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
)

// Work is what one call of Advance asks the goroutines to do. replica/turn.go carries it out. New work that
// blocks should be a Job, so that no Env has to change.
type Work struct {
	core.ImmediateEffects
	core.Messages
	Peers   map[proto.NodeID]proto.Candidates // where other nodes may listen; nil: unchanged
	Notices []proto.RoutedNotice

	Save        *proto.SaveBatch
	Space       space.Jobs
	ChecksFiles bool // a read for a follower has found damage, which the node can now ask to have repaired
	feed.Jobs

	Apply        *ApplyTask
	Snapshot     *proto.SnapshotJob
	CancelsView  bool                // of the last Snapshot; state.Written still follows
	Stream       *proto.SnapshotJob  // the view that SnapshotReads read from here on
	SpoolBytes   int                 // of that view; state.StreamSpooled must follow
	ClosesStream bool                // state.StreamClosed must follow
	Useless      *state.UselessFiles // to be removed
	Erases       bool                // the compacted entries; state.Erased must follow
	Rebuild      *state.RebuildJob
	Piece        *restoring.Call // whose next piece is to be read

	Failed   []FailedRun
	Outcomes []part.Outcome
	reading.Report
}

// ApplyTask is the next task of the applier.
type ApplyTask struct {
	state.Task
	Check   *restoring.Call // if not nil, it checks the state of that backup instead
	Waiting []WaitingRun    // the callers that wait for the entries, in order
}

// SendReplies passes replies to their peers.
func SendReplies(replies []core.Reply) {
	for _, r := range replies {
		r.Send()
	}
}

// Reuse takes back the work that Advance returned, once it is carried out. Later work reuses its memory.
func (d *Driver) Reuse(w *Work) {
	t := &d.turn
	t.Requests, t.Replies, t.Outcomes = part.Cleared(w.Requests), part.Cleared(w.Replies), part.Cleared(w.Outcomes)
	if w.Save != nil {
		*w.Save, d.spareSave = proto.SaveBatch{}, w.Save
	}
	if w.Apply != nil {
		*w.Apply, d.spareTask = ApplyTask{}, w.Apply
	}
}

// Reclaim takes back the work of a step that has failed, once its replies are sent. Stop ends the waits in it.
func (d *Driver) Reclaim(w Work) {
	d.work, d.turn.Messages, d.turn.Outcomes = w, core.Messages{Requests: w.Requests}, w.Outcomes
}
