package space

import (
	"math"

	"github.com/raft/raft/internal/driver/part"
)

// pin is the part of a replica's log that stands in for its state. A host leaves it out of LogBytes, so that it costs other
// groups nothing. It lasts until the entries are gone, and shrinks with the log so that later ones count.
type pin struct {
	bytes    int64
	isNeeded bool
	received uint64 // the size of the last snapshot that a leader has sent, until it is restored
}

// pinsAll is the size of a pin that covers the whole log.
const pinsAll = math.MaxInt64

// NoteReceived records the size of a snapshot that is yet to be restored.
func (r *Room) NoteReceived(size uint64) { r.pin.received = size }

// Pin follows what the log of a hosted replica must keep for the sake of a state: its own if it lacks that, or that of a follower.
func (r *Room) Pin(s part.Stored, lacksState bool, forFollower uint64) {
	p := &r.pin
	if !lacksState {
		p.received = 0
	}
	needed := part.PinFactor * int64(max(p.received, forFollower))
	if s.MustGrow {
		needed = pinsAll
	}
	if p.isNeeded && needed == 0 {
		r.FilesChanged() // see shrink
	}
	p.bytes, p.isNeeded = max(p.bytes, needed), needed > 0
}

// Pinned returns Demand.Pinned.
func (r *Room) Pinned() int64 { return r.pin.bytes }

// shrink follows a measurement of a log whose pin is not needed any more.
func (p *pin) shrink(g *part.Grant) {
	switch {
	case p.isNeeded:
	case g.Level >= part.LogLong:
		p.bytes = min(p.bytes, g.Kept)
	default:
		p.bytes = 0
	}
}
