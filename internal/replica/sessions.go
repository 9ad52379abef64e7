package replica

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/store"
)

// Sessions in the log and in snapshots (thesis §6.3): their entries, and how these change the
// [session.Table] that the applier keeps.

// sessionName returns the name of a session whose entry this node has applied. Any goroutine may call it.
func (r *Replica) sessionName(opened proto.EntryID) proto.Index {
	return r.sessionNames.Load().Name(proto.SessionID(opened))
}

// SessionNames returns the names of sessions as of a committed entry, or a later one. Any goroutine may call it.
func (r *Replica) SessionNames() (names proto.SessionNames, commit proto.Index) {
	commit = proto.Index(r.namedUpTo.Load())
	return *r.sessionNames.Load(), commit
}

// sessionStep is an entry of a session while it passes through the table of sessions.
type sessionStep struct {
	proto.EntryID
	session.Step
	place   proto.SessionPlace // of a command
	invalid error              // why the entry cannot be read
	value   any                // of the command, if this entry executes it
}

// begin passes an entry to a table, and returns the command in it. The step must be zero.
func (s *sessionStep) begin(t *session.Table, entry proto.LogEntry) (command []byte) {
	id := proto.EntryID{Index: entry.Index, Term: entry.Term}
	at := session.Entry{Index: uint64(entry.Index), Term: uint64(entry.Term)}
	s.EntryID = id
	switch entry.Kind {
	case proto.EntryOpenSession:
		var o proto.SessionOpening
		if s.invalid = o.Unmarshal(entry.Data); s.invalid == nil {
			s.Step = t.Open(at, uint64(proto.SessionID(id)), o.MaxSessions, o.MaxReplyBytes)
		}
	case proto.EntrySessionCommand:
		var c proto.SessionCommand
		if s.invalid = c.Unmarshal(entry.Data); s.invalid == nil {
			s.Step = t.Execute(at, session.Command{Session: uint64(c.Session), Sequence: c.Sequence, FirstAwaited: c.FirstAwaited})
			s.place, command = c.SessionPlace, c.Command
		}
	case proto.EntryCloseSession:
		var c proto.SessionClosing
		if s.invalid = c.Unmarshal(entry.Data); s.invalid == nil {
			s.Step = t.Close(at, uint64(c.Session))
		}
	}
	return command
}

// noteRepeat appends the index of the step's entry to repeats, if that has a command which is not executed.
func (s *sessionStep) noteRepeat(entry proto.LogEntry, repeats []proto.Index) []proto.Index {
	if entry.Kind == proto.EntrySessionCommand && !s.Executes {
		return append(repeats, entry.Index)
	}
	return repeats
}

// outcome returns the result for the proposer of the entry. For a command it is that of its one
// execution.
func (s *sessionStep) outcome(known proto.ApplyErrors) (proto.Result, error) {
	at, reply := s.Reply()
	result := proto.Result{Index: proto.Index(at.Index), Term: proto.Term(at.Term)}
	switch {
	case s.invalid != nil:
		return proto.Result{}, s.invalid
	case s.Status == session.Expired:
		return proto.Result{}, proto.ErrSessionExpired
	case s.Status == session.Forgotten:
		return proto.Result{}, proto.ErrReplyDropped
	case s.Status == session.Dropped:
		return result, proto.ErrReplyDropped
	case reply == nil:
		return result, nil
	}
	result.Response, result.Value = bytes.Clone(reply.Response), s.value // each proposer may change its copy
	if refusal := reply.Refusal; refusal != nil {
		return result, &proto.ApplyError{Index: result.Index, Err: known.Rebuild(refusal.Text, refusal.Wrapped)}
	}
	return result, nil
}

func replyOf(r ApplyResult, known proto.ApplyErrors) session.Reply {
	if r.Err != nil {
		err := guard.Error(r.Err)
		return session.Reply{Response: r.Response, Refusal: &session.Refusal{Text: err.Error(), Wrapped: known.WrappedIn(err)}}
	}
	return session.Reply{Response: r.Response}
}

// recoverSessions returns the table of sessions as of the last entry that a [raft.DurableStateMachine]
// has applied. It takes the table of the checkpoint or of a snapshot, and brings it up to date from the log, without the
// replies, which cannot be produced again. If all snapshots with sessions are ahead of the state
// machine, it must restore the newest one.
func recoverSessions(storage store.Storage, d *driver.Driver, found state.Recovered) (*session.Table, error) {
	v, snapshots := d.View(), store.SnapshotsOf(storage)
	id := v.Header.From
	table, err := session.Decode(found.Checkpoint.Sessions)
	at := found.Checkpoint.Index
	if at == 0 || at < v.First-1 || at > v.Applied {
		table, at, err = sessionsAt(snapshots, v.Applied, v.First-1, v.Last, v.KeepsSessions)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("raft: node %s cannot load its client sessions: %w", id, err)
	case table == nil && v.Snapshot <= v.Applied && endsSessions(&v):
		d.ResumeRepeats(v.Applied, nil, false)
		return session.New(), checkSessionsUnneeded(storage, &v, lackOfSessions(snapshots, found))
	case table == nil && v.Snapshot <= v.Applied:
		return nil, fmt.Errorf("raft: node %s cannot start at entry %d: %w", id, v.Applied, lackOfSessions(snapshots, found))
	case table == nil:
		d.RestoreFirst()
		return session.New(), nil
	}
	var repeats []proto.Index
	err = scanLog(storage, v.Terms, at+1, v.Applied, func(entries proto.Entries) {
		for entry := range entries.All() {
			repeats = replaySession(table, entry, repeats)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("raft: node %s: entries %d to %d of the log cannot be read for the sessions in them: %w", id, at+1, v.Applied, err)
	}
	d.ResumeRepeats(at, repeats, table.WasUsed())
	return table, nil
}

// endsSessions reports whether a node may give up sessions that it has lost: it is the survivor of a recovery, and is about to leave
// its log behind. So no other member or reader will replay that log with other sessions.
func endsSessions(v *driver.View) bool {
	c := v.Configuration
	return len(c.Members) == 1 && c.Index <= v.Commit && (c.AwaitsJump(v.Last) && c.Gap.EndsSessions || c.Restore.IsDecided())
}

// checkSessionsUnneeded returns an error if only the lost sessions tell what to do with a command that the state machine lacks. It may be
// acknowledged, so it must not be dropped. It may be refused, or repeat a compacted one, so it must not be executed either.
func checkSessionsUnneeded(storage store.Storage, v *driver.View, lack error) error {
	type command struct {
		session  proto.Index
		sequence uint64
	}
	inDoubt := map[command]bool{}
	gather := func(isLacked bool) func(proto.Entries) {
		return func(entries proto.Entries) {
			for entry := range entries.All() {
				var c proto.SessionCommand
				switch {
				case entry.Kind != proto.EntrySessionCommand || c.Unmarshal(entry.Data) != nil:
				case isLacked:
					inDoubt[command{c.Session, c.Sequence}] = true
				default: // whatever became of this entry, its repeats are not executed
					delete(inDoubt, command{c.Session, c.Sequence})
				}
			}
		}
	}
	err := scanLog(storage, v.Terms, v.Applied+1, v.Last, gather(true))
	if err == nil && len(inDoubt) > 0 {
		err = scanLog(storage, v.Terms, v.First, v.Applied, gather(false))
	}
	if err != nil || len(inDoubt) == 0 {
		return err
	}
	return fmt.Errorf("raft: node %s has lost its client sessions, and only they tell whether to execute %d commands after entry %d, which its state machine lacks. "+
		"Put the file back, or read these commands with \"raftctl log\" and give the state machine those that count, with the index of the last one in the log: %w",
		v.Header.From, len(inDoubt), v.Applied, lack)
}

// lackOfSessions returns why no table of sessions fits the state machine.
func lackOfSessions(snapshots *store.Snapshots, found state.Recovered) error {
	if found.CheckpointDamage != nil {
		return found.CheckpointDamage
	}
	return &proto.CorruptError{File: snapshots.Dir, Reason: "no checkpoint and no intact snapshot has the client sessions at that entry"}
}

// replaySession records an entry that the state machine has applied earlier. Its reply is not known. It returns what noteRepeat does.
func replaySession(table *session.Table, entry proto.LogEntry, repeats []proto.Index) []proto.Index {
	var step sessionStep
	step.begin(table, entry)
	table.Finish(&step.Step, nil)
	return step.noteRepeat(entry, repeats)
}

// sessionsAt returns the table as of applied, or as of an earlier entry after which the log
// continues, and the index of that entry. It reads only the metadata of snapshots, so their data
// may be damaged. It returns nil if all snapshots with sessions are ahead of applied. If no
// snapshot is as new as the start of the log, there was no session before that, see
// [applier.persist]. With mustExist that snapshot is missing instead, and the result is nil too.
func sessionsAt(s *store.Snapshots, applied, compacted, last proto.Index, mustExist bool) (*session.Table, proto.Index, error) {
	var damage error
	ahead := false
	for _, info := range s.Files.List() {
		if proto.Index(info.Index) < compacted {
			break
		}
		m, err := s.Metadata(info.ID)
		switch {
		case errors.Is(err, proto.ErrCorrupt):
			damage = err
		case err != nil:
			return nil, 0, err
		case len(m.Sessions) == 0 && m.Index > last: // it may be of a restore, which ends the sessions of this log
		case len(m.Sessions) == 0:
			return session.New(), min(m.Index, applied), nil
		case m.Index <= applied:
			table, err := session.Decode(m.Sessions)
			return table, m.Index, err
		default:
			ahead = true
		}
	}
	switch {
	case compacted == 0 || damage == nil && !ahead && !mustExist:
		return session.New(), compacted, nil
	case ahead:
		return nil, 0, nil
	default:
		return nil, 0, damage
	}
}
