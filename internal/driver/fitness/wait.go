package fitness

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Wait times how long entries wait for one stage of their way, such as the disk. It follows one entry at a time.
type Wait struct {
	Index proto.Index // of that entry; 0: none waits
	Since time.Duration

	longest, last Past
}

// Past is a wait that has ended, or that a peer has reported.
type Past struct{ Took, At time.Duration }

// Recent remembers the wait for twice as long as it took, and then returns 0.
func (p Past) Recent(now time.Duration) time.Duration {
	if (now-p.At)/2 >= p.Took {
		return 0
	}
	return p.Took
}

// Update records that the entries up to done have passed the stage, and that those up to due have reached it. It reports
// whether it begins to follow another entry.
func (w *Wait) Update(now time.Duration, done, due proto.Index) (isNew bool) {
	if w.Index > 0 && (done >= w.Index || due < w.Index) {
		if w.last = (Past{now - w.Since, now}); w.last.Took >= w.longest.Recent(now) {
			w.longest = w.last
		}
		w.Index = 0
	}
	if isNew = w.Index == 0 && done < due; isNew {
		w.Index, w.Since = due, now
	}
	return isNew
}

// Age returns how long the present entry has waited, or 0.
func (w *Wait) Age(now time.Duration) time.Duration {
	if w.Index == 0 {
		return 0
	}
	return now - w.Since
}

// Worst returns the age, or a longer wait that has ended lately. So a member that is as slow as its leader, and finishes
// a little earlier, does not seem fast. It is 0 only if no entry waits.
func (w *Wait) Worst(now time.Duration) time.Duration {
	return max(w.Age(now), w.longest.Recent(now), w.last.Recent(now), time.Duration(min(w.Index, 1)))
}
