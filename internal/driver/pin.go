package driver

import (
	"math"

	proto "github.com/raft/raft/internal/proto"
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

// pinFactor is how many times the size of a snapshot is pinned. Entries go on coming during its restore, or while a hold that
// has failed is compacted.
const pinFactor = 2

// neededPin returns how many bytes the log must keep for the sake of a state.
func (d *Driver) neededPin() int64 {
	if d.mustGrowLog() {
		return pinsAll
	}
	bytes := d.pin.received
	for _, p := range d.followers {
		bytes = max(bytes, p.hold.pinned)
	}
	return pinFactor * int64(bytes)
}

func (d *Driver) advancePin() {
	p := &d.pin
	if !d.isHosted {
		return
	}
	if p.received > 0 && !d.lacksState() {
		p.received = 0
	}
	needed := d.neededPin()
	if p.isNeeded && needed == 0 {
		d.space.FilesChanged() // see shrinkPin
	}
	p.bytes, p.isNeeded = max(p.bytes, needed), needed > 0
}

// shrinkPin follows a measurement of a log whose pin is not needed any more.
func (d *Driver) shrinkPin(share proto.LogShare) {
	switch p := &d.pin; {
	case p.isNeeded:
	case share.IsLong:
		p.bytes = min(p.bytes, share.Bytes)
	default:
		p.bytes = 0
	}
}
