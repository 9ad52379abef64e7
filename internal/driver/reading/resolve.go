package reading

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Node.Resolve finds out later whether an entry with an unknown outcome is committed.

// Resolution is a caller of Node.Resolve that waits for the outcome of an entry. It is also the event that begins that.
type Resolution struct {
	proto.EntryID
	part.Done // receives the index if the entry is committed, else 0

	// For an entry that may be of another history, see [Reads.isOfAnotherHistory].
	since time.Duration // when the wait began
	askAt time.Duration // when to confirm the leader next; 0: since is not set
	known proto.Index   // what that leader had committed; 0 until it is confirmed
}

// ResolveCancelled reports that the caller has stopped waiting.
type ResolveCancelled struct{ Resolution *Resolution }

func (*Resolution) IsEvent()      {}
func (ResolveCancelled) IsEvent() {}

// MaxResolutions bounds the callers of Node.Resolve that wait.
const MaxResolutions = 1 << 12

// Resolve begins a wait.
func (r *Reads) Resolve(t *part.Turn, one *Resolution) {
	if len(r.resolutions) >= MaxResolutions {
		t.End(one.Done, 0, fmt.Errorf("%w: %d callers wait for the outcome of an entry", proto.ErrOverloaded, MaxResolutions))
		return
	}
	r.resolutions = append(r.resolutions, one)
}

// CancelResolution drops a wait.
func (r *Reads) CancelResolution(cancelled *Resolution) {
	r.resolutions = slices.DeleteFunc(r.resolutions, func(one *Resolution) bool { return one == cancelled })
}

// FinishResolutions ends the waits for entries whose outcome is decided.
func (r *Reads) FinishResolutions(t *part.Turn) {
	r.resolutions = slices.DeleteFunc(r.resolutions, func(one *Resolution) bool {
		committed, decided, err := t.EntryOutcome(one.EntryID)
		if err != nil {
			committed, err = outcomeAmongIdle(t, one.EntryID, err)
		}
		switch {
		case !decided && !r.isOfAnotherHistory(t, one):
			return false
		case committed:
			t.End(one.Done, one.Index, nil)
		default:
			t.End(one.Done, 0, err)
		}
		return true
	})
}

// outcomeAmongIdle judges a compacted entry that only entries without a command follow. A reader that has stopped there misses nothing.
func outcomeAmongIdle(t *part.Turn, id proto.EntryID, unknown error) (committed bool, err error) {
	compacted := t.Log().Compacted()
	if known := t.Learned().Retention.Idle.LastMissed(compacted); id.Index == known.Index || id.Index > known.Index && known.Term == compacted.Term {
		return id.Term == known.Term, nil
	}
	return false, unknown
}

// isOfAnotherHistory reports whether an entry with a later term than this node's is of another history.
// This log may never reach its index or its term. A leader that was confirmed after the wait began
// decides: no later term had a leader before that (§6.4). So this node asks for a confirmed read. The
// answer may come from a later term than this node's, which it knows once it has committed as much.
func (r *Reads) isOfAnotherHistory(t *part.Turn, one *Resolution) bool {
	if proto.HistoryOf(one.Term) == 0 || one.Term <= t.Term() {
		return false
	}
	if one.askAt == 0 {
		one.since, one.askAt = t.Now, t.Now+1
	}
	if fresh := r.fresh[proto.ReadConfirmed]; fresh.known && fresh.at > one.since {
		one.known = cmp.Or(one.known, fresh.index)
		return t.Commit() >= one.known
	}
	if t.Now >= one.askAt && t.Leader() != "" { // the read needs no state, and so no other facts
		one.askAt = t.Now + t.HeartbeatInterval()
		r.Start(Facts{Turn: t}, &Wait{Options: proto.ReadOptions{Level: proto.ReadConfirmed}, remote: true, Done: func(proto.Index, error) {}})
	}
	return false
}
