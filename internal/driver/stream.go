package driver

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// A leader streams the state of a DurableStateMachine from a view. A state machine has one view at a time, so followers take
// turns. Callers that want a snapshot or a backup wait for the stream under way, and go before the next one.

// stream is the view that a driver has captured for a follower.
type stream struct {
	phase streamPhase
	to    proto.NodeID
	views uint64 // counts them

	spooling, spooled uint64        // the view that a job is spooling, and the last one that cannot be spooled further; 0: none
	spooledAt         time.Duration // when the last job ended
}

type streamPhase uint8

const (
	streamClosed streamPhase = iota
	streamCapturing
	streamOpen
	streamClosing
)

// StreamClosed reports the end of Work.ClosesStream.
type StreamClosed struct{}

func (StreamClosed) IsEvent() {}

// mayStream reports whether a view could be captured soon, apart from the stream under way.
func (d *Driver) mayStream(now time.Duration) bool {
	c := d.core
	at, _ := d.snapshotLimit()
	isBusy := d.compaction.writing || d.comparison.viewing || d.applierHangs(now) || d.hidesState() || d.isViewClaimed(now)
	return !isBusy && !d.isAhead() && at >= c.Log().Compacted().Index && c.KnowsConfigurationAt(at) && now >= d.retryAfterFailure(true)
}

func (d *Driver) applierHangs(now time.Duration) bool {
	return d.applying && now >= d.applyingSince+d.stallTime()
}

func (d *Driver) isCapturingFor(p *follower) bool {
	return d.stream.phase == streamCapturing && d.stream.to == p.ID()
}

// isViewClaimed reports whether a rescue or a restore needs the view. Neither can wait for a stream.
func (d *Driver) isViewClaimed(now time.Duration) bool {
	return d.isRescueDue(now) || d.isRebuildDue()
}

// scheduleStream has the applier capture a view if a follower waits for one, and reports whether it did. A sync goes first, so
// that none is needed while the view is open and its log is held.
func (d *Driver) scheduleStream(now time.Duration) bool {
	if !slices.ContainsFunc(d.followers, (*follower).AwaitsView) || d.hasView() {
		return false
	}
	if !d.saveRepeats() {
		return true
	}
	var next *follower
	for _, p := range d.followers {
		if p.AwaitsView() && (next == nil || d.goesBefore(now, p, next)) {
			next = p
		}
	}
	d.stream.phase, d.stream.to = streamCapturing, next.ID()
	at, _ := d.snapshotLimit()
	d.applying, d.work.Apply = true, &ApplyTask{Capture: &CaptureTask{Metadata: d.metadataAt(at), SyncsFirst: true}}
	return true
}

// handleStreamCaptured offers a view to the core, which may not need it any more.
func (d *Driver) handleStreamCaptured(now time.Duration, e StateCaptured) {
	s := &d.stream
	if e.Err != nil {
		s.phase = streamClosed
		d.viewFailed(now, e.Err)
		return
	}
	s.phase, s.views, d.work.Stream = streamOpen, s.views+1, &e.Job
	d.step(now, core.ViewCaptured{To: s.to, ID: e.Job.Metadata.EntryID, View: s.views})
	d.compaction.covered = max(d.compaction.covered, d.durable.index)
}

// handleChunkRead passes bytes to the core, and records how the view has fared.
func (d *Driver) handleChunkRead(now time.Duration, e core.ChunkRead) {
	switch isOfStream := d.stream.phase == streamOpen && e.View == d.stream.views; {
	case isOfStream && e.Err != nil:
		d.viewFailed(now, e.Err)
	case isOfStream && e.Size > 0:
		d.compaction.lastError, d.compaction.retryAt = "", 0
	}
	d.step(now, e)
}

// closeUnusedStream closes the view once its transfer has ended, for whatever reason.
func (d *Driver) closeUnusedStream() {
	if s := &d.stream; s.phase == streamOpen {
		if p := d.follower(s.to); p == nil || p.Transfer() == nil || !p.Transfer().IsStreamed() {
			s.phase, d.work.ClosesStream = streamClosing, true
		}
	}
}

// StreamSpooled reports the end of Work.SpoolBytes.
type StreamSpooled struct{ MayGoOn bool }

func (StreamSpooled) IsEvent() {}

// spoolChunks is how many chunks one job spools.
const spoolChunks = 4

// spoolStream lets the view write ahead into a file while the applier is stuck. It may wait for the view, as bbolt does
// before it grows its file, and commands must not wait for a slow follower.
func (d *Driver) spoolStream(now time.Duration) {
	if s := &d.stream; s.phase == streamOpen && s.spooling == 0 && s.spooled != s.views && d.isApplierStuck(now) {
		s.spooling, d.work.SpoolBytes = s.views, spoolChunks*d.core.Settings().ChunkBytes
	}
}

func (d *Driver) handleSpooled(now time.Duration, e StreamSpooled) {
	s := &d.stream
	if !e.MayGoOn {
		s.spooled = s.spooling
	}
	s.spooling, s.spooledAt = 0, now
}
