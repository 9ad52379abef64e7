package state

import "github.com/raft/raft/internal/driver/part"

// Obstacle returns why no view can be had at present, or "".
func (o *Owner) Obstacle(t *part.Turn) string {
	switch {
	case o.Hangs(t):
		return "the state machine hangs"
	case (o.IsWriting() || o.view.phase == closing) && t.Now >= o.view.movedAt+t.StallTime():
		return "the last view neither writes nor ends"
	case o.pausesBriefly(t):
		return o.lastError
	default:
		return ""
	}
}

// NoteProgress records how many bytes the jobs of all views have written so far.
func (o *Owner) NoteProgress(t *part.Turn, written int64) {
	if written != o.view.written {
		o.view.written, o.view.movedAt = written, t.Now
	}
}
