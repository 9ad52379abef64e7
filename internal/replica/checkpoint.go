package replica

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/feed"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// A DurableStateMachine keeps its state and the index of its last command. The log can be compacted without a snapshot once
// the node keeps the rest in a checkpoint: the sessions, and how far the entries after that command go. A checkpoint is
// written only after a Sync has covered it, so it is never ahead of the state.

// persist has the state machine make its state durable, which is that of an entry. It returns up to which entry a
// start then needs neither the log nor a snapshot. Without sessions that takes no checkpoint, unless it must be exact.
func (a *applier) persist(at proto.EntryID, isExact bool) state.Synced {
	index, err := a.sync()
	synced := state.Synced{IsComplete: index >= a.lastCommand, HasCommands: err == nil && index > 0 && a.unsynced == nil, Err: err}
	if err != nil || a.unsynced != nil {
		return synced
	}
	present := proto.Checkpoint{EntryID: at, Command: max(index, a.lastCommand), Sessions: a.sessions.Encode(), IdleAfter: a.idleAfter}
	if len(present.Sessions) == 0 && !isExact {
		synced.Index = min(index, at.Index)
		return synced
	}
	covered := a.coveredCheckpoint(present, index)
	if covered == nil {
		return synced
	}
	if err := a.writeCheckpoint(*covered); err != nil {
		return state.Synced{Err: err}
	}
	synced.Index, synced.SessionBytes = covered.Index, uint64(len(covered.Sessions))
	return synced
}

// saveReplies ends a clean stop. A start does not execute the commands again that the state machine has kept, so only a
// checkpoint can have their replies.
func (r *Replica) saveReplies() error {
	a := r.applier
	if !a.machine.isDurable() || a.sessions.ReplyBytes() == 0 || a.lastCommand <= a.checkpointed {
		return nil
	}
	task := r.driver.LastCapture(a.reached)
	if task == nil {
		return nil
	}
	if err := r.saveRepeats(); err != nil {
		return err
	}
	return guard.Call(theMachine, func() error { return a.persist(task.Metadata.EntryID, false).Err })
}

// recentRepeats are those after an entry, which the driver may have missed when it stopped.
type recentRepeats struct {
	after proto.Index
	feed.Repeats
}

// saveRepeats makes one more ordinary write, with these in its hard state. No start replays the sessions before a checkpoint.
func (r *Replica) saveRepeats() error {
	r.driver.ResumeRepeats(r.applier.recent.after, r.applier.recent.Indexes(), true)
	batch, err := r.driver.LastWrite(r.isSaving.Load())
	if batch == nil {
		return err
	}
	return r.storage.Save(*batch)
}

// persistRestore is persist for a sync that the driver has not asked for. Its checkpoint is that of the restored snapshot. The
// repeats among the entries since may not be recorded yet, so a start must be able to replay their sessions.
func (a *applier) persistRestore(u *unsyncedRestore, last proto.EntryID) state.Synced {
	sessionBytes := uint64(len(a.sessions.Encode()))
	if sessionBytes == 0 {
		return a.persist(last, false)
	}
	index, err := a.sync()
	if err == nil && a.unsynced == nil {
		err = a.writeCheckpoint(proto.Checkpoint{EntryID: u.at, Command: min(index, u.at.Index), Sessions: u.sessions})
	}
	if err != nil || a.unsynced != nil {
		return state.Synced{Err: err}
	}
	return state.Synced{Index: u.at.Index, SessionBytes: sessionBytes}
}

func (a *applier) writeCheckpoint(p proto.Checkpoint) error {
	if err := store.SnapshotsOf(a.storage).WriteCheckpoint(p); err != nil {
		return fmt.Errorf("the checkpoint cannot be written: %w", err)
	}
	a.checkpointed = p.Index
	return nil
}

// coveredCheckpoint returns the newest checkpoint that a Sync up to an index covers, or nil. A Sync may lag, so one
// checkpoint waits in memory for a later Sync.
func (a *applier) coveredCheckpoint(present proto.Checkpoint, index proto.Index) *proto.Checkpoint {
	switch waiting := a.checkpoint; {
	case present.Command <= index:
		a.checkpoint = nil
		return &present
	case waiting == nil || waiting.Command <= index:
		a.checkpoint = &present
		return waiting
	default:
		return nil
	}
}

// resumeCheckpoint adds the checkpoint to what a start has found, if it fits the log and the state machine. Its damage
// counts only if the start needs it.
func resumeCheckpoint(c *core.Core, snapshots *store.Snapshots, found *state.Recovered) error {
	p, err := snapshots.Checkpoint()
	if errors.Is(err, proto.ErrCorrupt) {
		found.CheckpointDamage = err
		return nil
	}
	if to, isDue := c.Jump(); isDue && p.Index == to.Index { // a jump was interrupted
		p.EntryID = proto.EntryID{Index: c.Log().Last(), Term: c.LastTerm()}
	}
	if p.Index == 0 || !c.Log().Matches(p.Index, p.Term) {
		return err
	}
	if found.IsBehindCheckpoint = found.LastCommand < p.Command; !found.IsBehindCheckpoint {
		found.Checkpoint, found.Applied = p, max(found.Applied, p.Index)
	}
	return nil
}
