package state

import (
	"fmt"
	"slices"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// A compaction leaves the bytes of its entries in the files, until those are removed or reused. A caller can have them erased.

type (
	// ErasureRequested asks that the entries which are compacted by now leave the files.
	ErasureRequested struct{ part.Done }
	// Erased reports the end of an erasure.
	Erased struct{ Err error }
)

func (ErasureRequested) IsEvent() {}
func (Erased) IsEvent()           {}

// erasure holds the callers that wait for one. The index of each is up to where the log was compacted when it asked.
type erasure struct {
	waiters []snapshotWaiter // sorted
	served  int              // the first so many wait for the erasure under way
}

// RequestErasure has a caller wait for the next erasure.
func (o *Owner) RequestErasure(t *part.Turn, done part.Done) {
	o.erasure.waiters = append(o.erasure.waiters, snapshotWaiter{t.Log().Compacted().Index, done})
}

// BeginErasure reports whether one is to begin. The log on the disk is compacted up to stored, and gets no further while a write
// waits for space.
func (o *Owner) BeginErasure(t *part.Turn, stored proto.Index, writeWaits bool) bool {
	e := &o.erasure
	if e.served > 0 {
		return false
	}
	for e.served < len(e.waiters) && e.waiters[e.served].index <= stored {
		e.served++
	}
	if e.served == 0 && writeWaits && len(e.waiters) > 0 {
		e.served = len(e.waiters)
		o.EndErasure(t, fmt.Errorf("%w: a write waits for space", proto.ErrDiskFull))
	}
	return e.served > 0
}

// EndErasure ends the waits for the erasure under way.
func (o *Owner) EndErasure(t *part.Turn, err error) {
	if err != nil {
		err = fmt.Errorf("raft: node %s has its snapshot, but could not erase the entries that it has compacted: %w", t.ID(), err)
	}
	o.erasure.end(t, o.erasure.served, err)
}

func (e *erasure) end(t *part.Turn, waiters int, err error) {
	for _, w := range e.waiters[:waiters] {
		t.End(w.Done, 0, err)
	}
	e.waiters, e.served = slices.Delete(e.waiters, 0, waiters), 0
}
