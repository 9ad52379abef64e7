package state

import (
	"cmp"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// A leader streams the state of a DurableStateMachine from the view, so followers take turns. Callers that want a snapshot or a
// backup wait for the stream under way, and go before the next one.

// stream is what outlasts one stream.
type stream struct {
	views uint64 // counts them

	spooling, spooled uint64        // the view that a job is spooling, and the last one that cannot be spooled further; 0: none
	spooledAt         time.Duration // when the last job ended
}

type (
	// StreamClosed reports that the view of a stream is closed.
	StreamClosed struct{}
	// StreamSpooled reports the end of a job that has spooled it.
	StreamSpooled struct{ MayGoOn bool }
)

func (StreamClosed) IsEvent()  {}
func (StreamSpooled) IsEvent() {}

// MayStream reports whether a view could be captured soon, apart from the stream under way.
func (o *Owner) MayStream(f *Facts) bool {
	at, _ := f.SnapshotLimit()
	isBusy := o.IsWriting() || o.IsComputingChecksum() || o.Hangs(f.Turn) || o.IsHidden(f.Turn) || o.EndsStream(f)
	least := cmp.Or(f.Log().Compacted().Index, core.BootstrapIndex+1) // a follower may ask before anything is applied
	return !isBusy && !o.isAhead(f.Turn) && at >= least && f.KnowsConfigurationAt(at) && !o.pausesBriefly(f.Turn)
}

// EndsStream reports whether a rescue or a restore needs the view. Neither can wait for a stream.
func (o *Owner) EndsStream(f *Facts) bool { return o.isRescueDue(f) || isRebuildDue(f.Turn) }

// CapturesFor returns the follower for which the applier is capturing the state, or "".
func (o *Owner) CapturesFor() proto.NodeID {
	if o.view.phase != capturing {
		return ""
	}
	return o.view.to
}

func (o *Owner) wantsStream(f *Facts) bool { return f.StreamTo != "" }

// beginStream has a sync go first, so that none is needed while the view is open and its log is held.
func (o *Owner) beginStream(f *Facts) CaptureTask {
	at, _ := f.SnapshotLimit()
	o.view.to = f.StreamTo
	return CaptureTask{Metadata: metadataAt(f.Turn, at), SyncsFirst: true}
}

// OfferStream returns the event that offers a captured view to the core, which may not need it any more.
func (o *Owner) OfferStream(of proto.EntryID) core.ViewCaptured {
	o.stream.views++
	o.covered = max(o.covered, o.durable.index)
	return core.ViewCaptured{To: o.view.to, ID: of, View: o.stream.views}
}

func (o *Owner) endStream(t *part.Turn, e Written) {
	if e.Err != nil {
		o.fail(t, e.Err)
	}
}

// IsStreaming reports whether the view is open for a follower.
func (o *Owner) IsStreaming() bool { return o.view.purpose == ForStream && o.view.phase == open }

// NoteChunk records how the view has fared in a read.
func (o *Owner) NoteChunk(t *part.Turn, e core.ChunkRead) {
	switch {
	case !o.IsStreaming() || e.View != o.stream.views:
	case e.Err != nil:
		o.fail(t, e.Err)
	case e.Size > 0:
		o.lastError, o.retryAt = "", 0
	}
}

// spoolChunks is how many chunks one job spools.
const spoolChunks = 4

// AdvanceStream closes the view once its transfer has ended, for whatever reason. Until then it lets the view write ahead into a
// file while the applier is stuck. That may wait for the view, as bbolt does before it grows its file, and commands must not wait for a
// slow follower.
func (o *Owner) AdvanceStream(t *part.Turn) (closes bool, spoolBytes int) {
	if !o.IsStreaming() {
		return false, 0
	}
	if p := t.Follower(o.view.to); p == nil || p.Transfer() == nil || !p.Transfer().IsStreamed() {
		o.view.phase, o.view.movedAt = closing, t.Now
		return true, 0
	}
	if s := &o.stream; s.spooling == 0 && s.spooled != s.views && o.hasTaken(t, t.ElectionTimeout()) {
		s.spooling, spoolBytes = s.views, spoolChunks*t.Settings().ChunkBytes
	}
	return false, spoolBytes
}

// NoteSpooled ends the job that has written ahead.
func (o *Owner) NoteSpooled(now time.Duration, e StreamSpooled) {
	s := &o.stream
	if !e.MayGoOn {
		s.spooled = s.spooling
	}
	s.spooling, s.spooledAt = 0, now
}

// SpooledAt returns when the last one ended.
func (o *Owner) SpooledAt() time.Duration { return o.stream.spooledAt }
