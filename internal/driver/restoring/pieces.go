package restoring

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// NotePiece records a piece that was read.
func (r *Restore) NotePiece(t *part.Turn, e PieceRead) {
	e.Call.reading, e.Call.piece = false, &e
	if e.Err != nil {
		r.Fail(t, e.Call, e.Err)
	}
}

// appendPieces appends the state piece by piece, and then the decision. A node that has space for all pieces also has
// space for their snapshot.
func (r *Restore) appendPieces(f Facts, call *Call) (s Step) {
	switch window := call.flow.window(f.Turn); {
	case call.piece != nil:
		entry := proto.AppendEntry(nil, proto.EntryRestorePiece, call.piece.Data)
		if int64(len(entry)+raftlog.RunOverhead) <= min(f.Pieces, f.BelowCeiling) {
			call.flow.time(f.Turn)
			call.piece, call.isWhole, call.lacksSpaceAt = nil, call.piece.IsLast, 0
			s.Append = core.CommandsProposed{Count: 1, Body: entry}
		} else if call.hasLongLackedSpace(f.Turn) { // a measurement without pieces under way has confirmed it
			r.Fail(f.Turn, call, ownLackOfSpace(f, call.Size))
		}
	case call.isWhole && f.Unsupported == nil:
		call.to = proto.RestoredID(max(f.Log().Last(), call.Last), f.Term())
		s.Append, call.decision = propose(f.Turn, proto.Restore{From: call.began.Index, To: call.to})
	case call.isWhole && f.Unsupported != core.ErrTooEarly: // an update has begun meanwhile
		r.Fail(f.Turn, call, f.Unsupported)
	case !call.isWhole && !call.reading && f.Log().Last() < f.Finished()+window:
		call.reading, s.ReadPiece = true, call
	}
	return s
}

// flow keeps the pieces from filling the queues of links and disks, which other groups share.
type flow struct {
	path core.Path

	// One piece is timed at a time.
	timed        proto.Index // 0: none is
	timedAt      time.Duration
	finishedThen proto.Index
}

// maxWindow is how many pieces may be unfinished, at most.
const maxWindow = 8

// time is called for a piece that is about to be appended.
func (w *flow) time(t *part.Turn) {
	if w.timed == 0 {
		w.timed, w.timedAt, w.finishedThen = t.Log().Last()+1, t.Now, t.Finished()
	}
}

// window returns how many pieces may be unfinished at present.
func (w *flow) window(t *part.Turn) proto.Index {
	size := t.Settings().ChunkBytes
	if finished := t.Finished(); w.timed > 0 && finished >= w.timed {
		w.path.Measure(uint64(finished-w.finishedThen)*uint64(size), t.Now-w.timedAt, t.ElectionTimeout())
		w.timed = 0
	}
	return proto.Index(min(w.path.Chunks(size), maxWindow))
}

// NoteApplied records how many bytes of entries were applied since the start.
func (r *Restore) NoteApplied(t *part.Turn, bytes uint64) {
	if logged := t.Restore(); !logged.IsUnderWay() || t.Applied <= logged.From {
		r.beforePieces = bytes
	}
}

// PiecesBytes returns how much of the disk the pieces take, or a little more, given that number.
func (r *Restore) PiecesBytes(t *part.Turn, applied uint64) int64 {
	logged := t.Restore()
	if !logged.IsUnderWay() {
		return 0
	}
	return int64(applied-r.beforePieces) + t.Log().BytesAfter(max(t.Applied, logged.From))
}

// hasLongLackedSpace records that a call lacks disk space, and reports whether later measurements have confirmed that.
func (c *Call) hasLongLackedSpace(t *part.Turn) bool {
	c.lacksSpaceAt = cmp.Or(c.lacksSpaceAt, t.Now)
	return t.Now >= c.lacksSpaceAt+2*t.ElectionTimeout()
}

// checkSpace returns an error unless a majority has said that it has disk space for a state. A leader cannot take
// back the pieces that it has appended, and they would block all later entries.
func checkSpace(f Facts, size int64) error {
	if size > f.Pieces {
		return ownLackOfSpace(f, size)
	}
	if !majorityTakes(f.Turn, size) {
		return lackOfSpace(size)
	}
	return nil
}

func ownLackOfSpace(f Facts, size int64) error {
	return fmt.Errorf("%w: leader %s has no disk space for a state of %d bytes: %s", proto.ErrDiskFull, f.ID(), size, f.Space)
}

func lackOfSpace(size int64) error {
	return fmt.Errorf("%w: no majority of the voters has disk space for a state of %d bytes", proto.ErrDiskFull, size)
}

// majorityTakes reports whether the voters that lack space for so many bytes of pieces leave a majority in contact. One that names no
// limit has space, unless it is full.
func majorityTakes(t *part.Turn, size int64) bool {
	fits := func(p *part.Follower) bool {
		return p.RestoreRoom == 0 && !p.IsFull || p.RestoreRoom > max(1, uint64(size))
	}
	lacks := func(p *part.Follower) bool { return !fits(p) && t.Configuration().Votes(p.ID()) }
	return !slices.ContainsFunc(t.Followers, lacks) || t.MajorityInContact(true, fits)
}
