package driver

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// The leader's part of a restore, for a caller that has the backup. core/restore.go has the whole picture.

// RestoreCall is a caller that wants the state replaced. It is also the event that begins that.
type RestoreCall struct {
	Done
	Source proto.RestoreSource // nil: the caller only asks whether a restore could begin
	Last   proto.Index         // what the backup covers
	Size   int64               // of its state

	began     proto.EntryID // the configuration that holds commands back; zero until that is appended
	isChecked bool          // the state machine has accepted the backup
	reading   bool          // a piece is being read
	piece     *PieceRead    // read, and not appended yet
	isWhole   bool          // the log has all pieces

	flow         pieceFlow
	lacksSpaceAt time.Duration // since when the call or its piece waits for disk space; 0 if it does not

	decision    proto.EntryID // its configuration; zero until that is appended
	to          proto.EntryID
	isCommitted bool
}

type (
	// RestoreCancelled reports that a caller has stopped waiting. Its call ends at once.
	RestoreCancelled struct {
		Call  *RestoreCall
		Cause error
	}
	// StagingChanged reports that a caller begins to copy a backup, or has ended that.
	StagingChanged struct{ By int }

	// BackupChecked reports what the state machine says about a backup.
	BackupChecked struct {
		Call    *RestoreCall
		Applied proto.Index // what a DurableStateMachine has found in the state of the backup
		Err     error       // why that state is of no use
	}
	// PieceRead reports the result of Work.Piece.
	PieceRead struct {
		Call   *RestoreCall
		Data   []byte
		IsLast bool
		Err    error
	}
)

// staging counts the callers that copy their backups, and have not begun a RestoreCall yet.
type staging struct {
	count int
	until time.Duration // one is about to begin its next step
}

// handleRestoreCall prefers a caller that has staged its backup to one that only asks. Otherwise each might refuse the other.
func (d *Driver) handleRestoreCall(call *RestoreCall) {
	if d.restore != nil && d.restore.Source == nil && call.Source != nil {
		d.failRestore(d.restore, proto.ErrOtherRestore)
	}
	if d.restore != nil {
		d.endWait(call.Done, 0, proto.NotRestoredError(proto.ErrOtherRestore))
		return
	}
	d.restore = call
}

func (d *Driver) handleBackupChecked(e BackupChecked) {
	d.applying, d.isChecking, e.Call.isChecked = false, false, true
	d.space.FilesChanged()                    // the state machine may have used the volume
	e.Call.Last = max(e.Call.Last, e.Applied) // otherwise it would skip commands after a restart
	if err := cmp.Or(e.Err, checkRestoredIndex(e.Call.Last)); err != nil {
		d.failRestore(e.Call, err)
	}
}

func checkRestoredIndex(last proto.Index) error {
	if last > proto.MaxRestoredIndex {
		return fmt.Errorf("%w: the backup covers entry %d: want at most %d", proto.ErrUnsupported, last, proto.MaxRestoredIndex)
	}
	return nil
}

func (d *Driver) handlePieceRead(e PieceRead) {
	e.Call.reading, e.Call.piece = false, &e
	if e.Err != nil {
		d.failRestore(e.Call, e.Err)
	}
}

// failRestore ends a call, unless it has ended. Only this leader could have appended its decision, so the outcome is
// certain until then.
func (d *Driver) failRestore(call *RestoreCall, cause error) {
	switch {
	case call == nil || call != d.restore:
	case call.isCommitted && d.applied >= call.to.Index: // it only waits for the other members
		d.endRestore(call.to.Index, nil)
	case call.decision.Index > 0:
		d.endRestore(0, &proto.OutcomeUnknownError{Index: call.to.Index, Term: call.to.Term, Cause: cause})
	default:
		d.endRestore(0, proto.NotRestoredError(cause))
	}
}

func (d *Driver) endRestore(index proto.Index, err error) {
	d.endWait(d.restore.Done, index, err)
	d.restore = nil
}

// advanceRestore takes the next step for the caller. A leader gives up a restore that no caller waits for.
func (d *Driver) advanceRestore(now time.Duration) {
	c := d.core
	switch call := d.restore; {
	case call == nil:
	case call.began.Index == 0:
		d.beginRestore(now, call)
	case call.decision.Index > 0:
		d.finishRestore(call)
	case c.Role() != proto.Leader || c.Term() != call.began.Term:
		d.failRestore(call, d.notLeader())
	case !d.majorityTakesState(now, 0):
		d.failRestore(call, lackOfSpaceForState(call.Size))
	case call.isChecked:
		d.appendPieces(now, call)
	}
	r := c.Configuration().Restore
	if !r.IsUnderWay() || d.applied <= r.From {
		d.shortage.beforePieces = d.compaction.bytes
	}
	isAbandoned := r.IsUnderWay() && !r.IsDecided() && (d.restore == nil || d.restore.began.Index != r.From)
	if isAbandoned && c.Role() == proto.Leader && c.IsConfigurationFinal() && !c.HasAskedSuccessor() {
		d.proposeRestore(now, proto.Restore{})
	}
	d.advanceRebuild(now)
}

func (d *Driver) proposeRestore(now time.Duration, r proto.Restore) proto.EntryID {
	next := d.core.Configuration()
	next.Restore = r
	d.step(now, core.ConfigurationProposed{Next: next})
	return proto.EntryID{Index: d.core.Configuration().Index, Term: d.core.Term()}
}

func (d *Driver) beginRestore(now time.Duration, call *RestoreCall) {
	err := d.checkRestore(now)
	if err == nil && call.Source != nil {
		err = d.checkSpaceForState(now, call.Size)
	}
	switch {
	case errors.Is(err, core.ErrTooEarly):
	case err == nil && call.Source == nil && d.replacesSnapshot(now): // the backup is staged in the space that this frees
	case errors.Is(err, proto.ErrDiskFull) && !d.hasLongLackedSpace(now, call): // a group that has slept knows old numbers
	case err != nil:
		d.failRestore(call, err)
	case call.Source == nil:
		d.staging.until = now + d.core.ElectionTimeout()
		d.endRestore(0, nil)
	case d.compaction.writing || d.compaction.capturing || len(d.compaction.backups) > 0: // commands go on meanwhile
		d.claimView()
	default:
		d.finishChange() // its caller is to learn the index of its own configuration
		call.lacksSpaceAt = 0
		call.began = d.proposeRestore(now, proto.Restore{From: d.core.Log().Last() + 1})
	}
}

// hasLongLackedSpace records that a call lacks disk space, and reports whether later measurements have confirmed that.
func (d *Driver) hasLongLackedSpace(now time.Duration, call *RestoreCall) bool {
	call.lacksSpaceAt = cmp.Or(call.lacksSpaceAt, now)
	return now >= call.lacksSpaceAt+2*d.core.ElectionTimeout()
}

// replacesSnapshot reports whether a node that is short of space holds two snapshots for a moment, or is about to.
func (d *Driver) replacesSnapshot(now time.Duration) bool {
	isDue := d.space.IsShort() && d.compaction.last.index < d.core.Commit() && !d.pausesSnapshots(now)
	return d.space.IsTight() && !d.space.SnapshotLacksSpace() && (isDue || d.hasView() || d.space.IsChanging())
}

// checkRestore returns an error unless a restore may begin now.
func (d *Driver) checkRestore(now time.Duration) error {
	c := d.core
	switch r := c.Configuration().Restore; {
	case d.holdsCalls:
		return core.ErrTooEarly
	case c.IsWitness() || d.serves() && d.currentOrder().witness != "":
		return fmt.Errorf("%w: the cluster has a witness: remove it and restore; then "+proto.DiscardData+", and add it again", proto.ErrUnsupported)
	case c.Role() != proto.Leader:
		return d.notLeader()
	case r.IsUnderWay() && !r.IsDecided(): // it is about to be given up
		return core.ErrTooEarly
	case proto.HistoryOf(c.Term())+2 >= proto.LastHistory: // a recovery may need two more
		return fmt.Errorf("%w: the cluster is in term %d, which is too high for another restore", proto.ErrUnsupported, c.Term())
	}
	if err := c.CheckMayChange(0); err != nil {
		return err
	}
	return d.checkSupport(now)
}

// checkSpaceForState returns an error unless a majority has said that it has disk space for a state. A leader cannot take
// back the pieces that it has appended, and they would block all later entries.
func (d *Driver) checkSpaceForState(now time.Duration, size int64) error {
	if size > d.space.Pieces() {
		return d.ownLackOfSpaceForState(size)
	}
	if !d.majorityTakesState(now, size) {
		return lackOfSpaceForState(size)
	}
	return nil
}

func (d *Driver) ownLackOfSpaceForState(size int64) error {
	return fmt.Errorf("%w: leader %s has no disk space for a state of %d bytes: %s", proto.ErrDiskFull, d.core.ID(), size, d.describeSpace())
}

func lackOfSpaceForState(size int64) error {
	return fmt.Errorf("%w: no majority of the voters has disk space for a state of %d bytes", proto.ErrDiskFull, size)
}

// majorityTakesState reports whether the voters that lack space for so many bytes of pieces leave a majority in contact.
func (d *Driver) majorityTakesState(now time.Duration, size int64) bool {
	fits := func(p *follower) bool { return p.takesState(uint64(size)) }
	lacks := func(p *follower) bool { return !fits(p) && d.core.Configuration().Votes(p.ID()) }
	return !slices.ContainsFunc(d.followers, lacks) || d.isMajority(now, true, fits)
}

// takesState reports whether a follower has space for so many bytes of pieces. One that names no limit has, unless it is full.
func (p *follower) takesState(size uint64) bool {
	return p.restoreSpace == 0 && !p.isFull || p.restoreSpace > max(1, size)
}

// piecesBytes returns how much of the disk the pieces of a restore take, or a little more.
func (d *Driver) piecesBytes() int64 {
	r := d.core.Configuration().Restore
	if !r.IsUnderWay() {
		return 0
	}
	return int64(d.compaction.bytes-d.shortage.beforePieces) + d.core.Log().BytesAfter(max(d.applied, r.From))
}

// hasRestoreCaller reports whether a caller restores a backup, or is about to.
func (d *Driver) hasRestoreCaller() bool {
	return d.restore != nil || d.staging.count > 0 || d.advancedAt < d.staging.until
}

// hasBegunRestore reports whether commands wait for the restore of a caller.
func (d *Driver) hasBegunRestore() bool { return d.restore != nil && d.restore.began.Index > 0 }

// isCheckDue reports whether the state machine has applied all commands before a restore, and has yet to check the backup.
func (d *Driver) isCheckDue() bool {
	return d.hasBegunRestore() && d.applied >= d.restore.began.Index && !d.restore.isChecked
}

// appendPieces appends the state piece by piece, and then the decision. A node that has space for all pieces also has
// space for their snapshot.
func (d *Driver) appendPieces(now time.Duration, call *RestoreCall) {
	c := d.core
	if c.Handover() != nil {
		return
	}
	window := d.pieceWindow(now, &call.flow)
	if piece := call.piece; piece != nil {
		entry := proto.AppendEntry(nil, proto.EntryRestorePiece, piece.Data)
		if int64(len(entry)+raftlog.RunOverhead) > min(d.space.Pieces(), d.space.BelowCeiling()) {
			if d.hasLongLackedSpace(now, call) {
				d.failRestore(call, d.ownLackOfSpaceForState(call.Size)) // a measurement without pieces under way has confirmed it
			}
			return
		}
		d.append(now, len(entry), core.CommandsProposed{Count: 1, Body: entry})
		d.timePiece(now, &call.flow)
		call.piece, call.isWhole, call.lacksSpaceAt = nil, piece.IsLast, 0
	}
	switch {
	case call.isWhole:
		if err := d.checkSupport(now); err != nil { // an update may have begun meanwhile
			if err != core.ErrTooEarly {
				d.failRestore(call, err)
			}
			return
		}
		call.to = proto.RestoredID(max(c.Log().Last(), call.Last), c.Term())
		call.decision = d.proposeRestore(now, proto.Restore{From: call.began.Index, To: call.to})
	case !call.reading && c.Log().Last() < d.lastFinished()+window:
		call.reading, d.work.Piece = true, call
	}
}

// finishRestore ends the call once this node has the new state. A committed decision needs no leader for that. If this
// node leads on, the call also waits for its first commit, by which a majority has the snapshot.
func (d *Driver) finishRestore(call *RestoreCall) {
	c := d.core
	isLeading := c.Role() == proto.Leader && c.Term() == call.decision.Term
	call.isCommitted = call.isCommitted || call.decision.Index <= c.Commit() && c.Log().Matches(call.decision.Index, call.decision.Term)
	switch {
	case !call.isCommitted && !isLeading:
		d.failRestore(call, errLeadershipLost)
	case call.isCommitted && d.applied >= call.to.Index && !d.holdsCalls && (c.Role() != proto.Leader || c.CommittedInTerm()):
		d.endRestore(call.to.Index, nil)
	}
}
