// Package restoring is the leader's part of a restore, for a caller that has the backup. core/restore.go has the whole picture.
package restoring

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Call is a caller that wants the state replaced. It is also the event that begins that.
type Call struct {
	part.Done
	Source proto.RestoreSource // nil: the caller only asks whether a restore could begin
	Last   proto.Index         // what the backup covers
	Size   int64               // of its state

	began     proto.EntryID // the configuration that holds commands back; zero until that is appended
	isChecked bool          // the state machine has accepted the backup
	reading   bool          // a piece is being read
	piece     *PieceRead    // read, and not appended yet
	isWhole   bool          // the log has all pieces

	flow         flow
	lacksSpaceAt time.Duration // since when the call or its piece waits for disk space; 0 if it does not

	decision    proto.EntryID // its configuration; zero until that is appended
	to          proto.EntryID
	isCommitted bool
}

type (
	// Cancelled reports that a caller has stopped waiting. Its call ends at once.
	Cancelled struct {
		Call  *Call
		Cause error
	}
	// StagingChanged reports that a caller begins to copy a backup, or has ended that.
	StagingChanged struct{ By int }

	// BackupChecked reports what the state machine says about a backup.
	BackupChecked struct {
		Call    *Call
		Applied proto.Index // what a DurableStateMachine has found in the state of the backup
		Err     error       // why that state is of no use
	}
	// PieceRead reports the next piece of a call.
	PieceRead struct {
		Call   *Call
		Data   []byte
		IsLast bool
		Err    error
	}
)

func (*Call) IsEvent()          {}
func (Cancelled) IsEvent()      {}
func (StagingChanged) IsEvent() {}
func (BackupChecked) IsEvent()  {}
func (PieceRead) IsEvent()      {}

// Restore is what a node knows of the callers.
type Restore struct {
	call       *Call // nil: none waits
	isChecking bool  // the applier checks a backup

	staging     int           // callers that copy their backups, and have not begun a Call yet
	stagedUntil time.Duration // one is about to begin its next step

	beforePieces uint64 // the bytes that were applied before the pieces of a restore
}

// Facts are what a restore depends on.
type Facts struct {
	*part.Turn
	Unsupported error // why some member may be unable to restore; core.ErrTooEarly: that is not known yet

	Pieces, BelowCeiling int64  // how many bytes of pieces the volume takes, and the log of a host
	Space                string // describes those

	ReplacesSnapshot bool // that is about to free space
	ViewIsBusy       bool
}

// Step is the next one of a restore. The zero value is none.
type Step struct {
	Append     core.Event // for the core; Advance follows at once
	ReadPiece  *Call      // PieceRead must follow
	ClaimsView bool       // commands go on meanwhile
}

// Start prefers a caller that has staged its backup to one that only asks. Otherwise each might refuse the other.
func (r *Restore) Start(t *part.Turn, call *Call) {
	if r.call != nil && r.call.Source == nil && call.Source != nil {
		r.Fail(t, r.call, proto.ErrOtherRestore)
	}
	if r.call != nil {
		t.End(call.Done, 0, proto.NotRestoredError(proto.ErrOtherRestore))
		return
	}
	r.call = call
}

// NoteStaging records a StagingChanged, whose beginning may have been on an earlier disk.
func (r *Restore) NoteStaging(t *part.Turn, by int) {
	r.staging, r.stagedUntil = max(0, r.staging+by), t.Now+t.ElectionTimeout()
}

// BeginCheck returns the call once the state machine has applied all commands before it, and has yet to check its backup. Otherwise it
// returns nil.
func (r *Restore) BeginCheck(t *part.Turn) *Call {
	if !r.HasBegun() || t.Applied < r.call.began.Index || r.call.isChecked {
		return nil
	}
	r.isChecking = true
	return r.call
}

// IsChecking reports whether that check is under way.
func (r *Restore) IsChecking() bool { return r.isChecking }

// NoteChecked ends it.
func (r *Restore) NoteChecked(t *part.Turn, e BackupChecked) {
	r.isChecking, e.Call.isChecked = false, true
	e.Call.Last = max(e.Call.Last, e.Applied) // otherwise it would skip commands after a restart
	if e.Err != nil {
		r.Fail(t, e.Call, e.Err)
	} else if last := e.Call.Last; last > proto.MaxRestoredIndex {
		r.Fail(t, e.Call, fmt.Errorf("%w: the backup covers entry %d: want at most %d", proto.ErrUnsupported, last, proto.MaxRestoredIndex))
	}
}

// Fail ends a call, unless it has ended. Only this leader could have appended its decision, so the outcome is certain until then.
func (r *Restore) Fail(t *part.Turn, call *Call, cause error) {
	switch {
	case call == nil || call != r.call:
	case call.isCommitted && t.Applied >= call.to.Index: // it only waits for the other members
		r.end(t, call.to.Index, nil)
	case call.decision.Index > 0:
		r.end(t, 0, &proto.OutcomeUnknownError{Index: call.to.Index, Term: call.to.Term, Cause: cause})
	default:
		r.end(t, 0, proto.NotRestoredError(cause))
	}
}

// Stop ends the wait.
func (r *Restore) Stop(t *part.Turn, err error) { r.Fail(t, r.call, err) }

func (r *Restore) end(t *part.Turn, index proto.Index, err error) {
	t.End(r.call.Done, index, err)
	r.call = nil
}

// IsUnderWay reports whether a caller waits, or the log has a restore that has not ended.
func (r *Restore) IsUnderWay(t *part.Turn) bool {
	return r.call != nil || t.Restore().IsUnderWay()
}

// Advance takes the next step for the caller. A leader gives up a restore that no caller waits for.
func (r *Restore) Advance(f Facts) (s Step) {
	switch call := r.call; {
	case call == nil:
	case call.began.Index == 0:
		s = r.begin(f, call)
	case call.decision.Index > 0:
		r.finish(f.Turn, call)
	case !f.Leads() || f.Term() != call.began.Term:
		r.Fail(f.Turn, call, f.NotLeader())
	case !majorityTakes(f.Turn, 0):
		r.Fail(f.Turn, call, lackOfSpace(call.Size))
	case call.isChecked && f.Handover() == nil:
		s = r.appendPieces(f, call)
	}
	logged := f.Restore()
	isAbandoned := logged.IsUnderWay() && !logged.IsDecided() && (r.call == nil || r.call.began.Index != logged.From)
	if isAbandoned && f.Leads() && f.IsConfigurationFinal() && !f.HasAskedSuccessor() {
		s.Append, _ = propose(f.Turn, proto.Restore{})
	}
	return s
}

// propose returns the event that appends a configuration, and the entry that this gets.
func propose(t *part.Turn, r proto.Restore) (core.Event, proto.EntryID) {
	next := t.Configuration()
	next.Restore = r
	return core.ConfigurationProposed{Next: next}, proto.EntryID{Index: t.Log().Last() + 1, Term: t.Term()}
}

func (r *Restore) begin(f Facts, call *Call) (s Step) {
	err := check(f)
	if err == nil && call.Source != nil {
		err = checkSpace(f, call.Size)
	}
	switch {
	case errors.Is(err, core.ErrTooEarly):
	case err == nil && call.Source == nil && f.ReplacesSnapshot: // the backup is staged in the space that this frees
	case errors.Is(err, proto.ErrDiskFull) && !call.hasLongLackedSpace(f.Turn): // a group that has slept knows old numbers
	case err != nil:
		r.Fail(f.Turn, call, err)
	case call.Source == nil:
		r.stagedUntil = f.Now + f.ElectionTimeout()
		r.end(f.Turn, 0, nil)
	case f.ViewIsBusy:
		s.ClaimsView = true
	default:
		call.lacksSpaceAt = 0
		s.Append, call.began = propose(f.Turn, proto.Restore{From: f.Log().Last() + 1})
	}
	return s
}

// check returns an error unless a restore may begin now.
func check(f Facts) error {
	switch r := f.Restore(); {
	case f.HoldsCalls:
		return core.ErrTooEarly
	case f.IsWitness() || f.Serves() && f.Witness != "":
		return fmt.Errorf("%w: the cluster has a witness: remove it and restore; then "+proto.DiscardData+", and add it again", proto.ErrUnsupported)
	case !f.Leads():
		return f.NotLeader()
	case r.IsUnderWay() && !r.IsDecided(): // it is about to be given up
		return core.ErrTooEarly
	case proto.HistoryOf(f.Term())+2 >= proto.LastHistory: // a recovery may need two more
		return fmt.Errorf("%w: the cluster is in term %d, which is too high for another restore", proto.ErrUnsupported, f.Term())
	default:
		return cmp.Or(f.CheckMayChange(0), f.Unsupported)
	}
}

// finish ends the call once this node has the new state. A committed decision needs no leader for that. If this
// node leads on, the call also waits for its first commit, by which a majority has the snapshot.
func (r *Restore) finish(t *part.Turn, call *Call) {
	isLeading := t.Leads() && t.Term() == call.decision.Term
	call.isCommitted = call.isCommitted || call.decision.Index <= t.Commit() && t.Log().Matches(call.decision.Index, call.decision.Term)
	switch {
	case !call.isCommitted && !isLeading:
		r.Fail(t, call, part.ErrLeadershipLost)
	case call.isCommitted && t.Applied >= call.to.Index && !t.HoldsCalls && (!t.Leads() || t.CommittedInTerm()):
		r.end(t, call.to.Index, nil)
	}
}

// HasCaller reports whether a caller restores a backup, or is about to.
func (r *Restore) HasCaller(t *part.Turn) bool {
	return r.call != nil || r.staging > 0 || t.Now < r.stagedUntil
}

// StagedBytes returns the size of the copy of a backup, until the log has all its pieces.
func (r *Restore) StagedBytes() int64 {
	if r.call == nil || r.call.isWhole {
		return 0
	}
	return r.call.Size
}

// HasBegun reports whether commands wait for the restore of a caller.
func (r *Restore) HasBegun() bool { return r.call != nil && r.call.began.Index > 0 }

// GoesOn reports whether that has a majority with space for its pieces.
func (r *Restore) GoesOn(t *part.Turn) bool {
	return r.HasBegun() && r.call.began.Index <= t.Commit() && majorityTakes(t, 0)
}

// AddNeed adds what the callers wait for.
func (r *Restore) AddNeed(t *part.Turn, n *part.Need) {
	n.NeedsFollowers = n.NeedsFollowers || r.call != nil
	if t.IsAsleep && t.Leads() { // it may hand over then
		n.WakeIfLater(r.stagedUntil)
	}
}
