package driver

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Node.Resolve finds out later whether an entry with an unknown outcome is committed.

// Resolution is a caller of Node.Resolve that waits for the outcome of an entry.
type Resolution struct {
	proto.EntryID
	Done // receives the index if the entry is committed, else 0

	// For an entry that may be of another history, see [Driver.isOfAnotherHistory].
	since time.Duration // when the wait began
	askAt time.Duration // when to confirm the leader next; 0: since is not set
	known proto.Index   // what that leader had committed; 0 until it is confirmed
}

type (
	// ResolveRequested asks for the outcome of an entry.
	ResolveRequested struct{ *Resolution }
	// ResolveCancelled reports that the caller has stopped waiting. It is no [AwaitedEvent], so the field has a name.
	ResolveCancelled struct{ Resolution *Resolution }
)

// maxResolutions bounds the callers of Node.Resolve that wait.
const maxResolutions = 1 << 12

// isOfAnotherHistory reports whether an entry with a later term than this node's is of another history.
// This log may never reach its index or its term. A leader that was confirmed after the wait began
// decides: no later term had a leader before that (§6.4). So the driver asks for a confirmed read. The
// answer may come from a later term than this node's, which it knows once it has committed as much.
func (d *Driver) isOfAnotherHistory(now time.Duration, r *Resolution) bool {
	c := d.core
	if proto.HistoryOf(r.Term) == 0 || r.Term <= c.Term() {
		return false
	}
	if r.askAt == 0 {
		r.since, r.askAt = now, now+1
	}
	if fresh := d.reads.fresh[proto.ReadConfirmed]; fresh.known && fresh.at > r.since {
		r.known = cmp.Or(r.known, fresh.index)
		return c.Commit() >= r.known
	}
	if now >= r.askAt && c.Leader() != "" {
		r.askAt = now + c.HeartbeatInterval()
		d.handleRead(now, &ReadWait{Options: proto.ReadOptions{Level: proto.ReadConfirmed}, remote: true, Done: func(proto.Index, error) {}})
	}
	return false
}

// finishResolutions ends the waits for entries whose outcome is decided.
func (d *Driver) finishResolutions(now time.Duration) {
	d.resolutions = slices.DeleteFunc(d.resolutions, func(r *Resolution) bool {
		committed, decided, err := d.core.EntryOutcome(r.EntryID)
		switch {
		case !decided && !d.isOfAnotherHistory(now, r):
			return false
		case committed:
			d.endWait(r.Done, r.Index, nil)
		default:
			d.endWait(r.Done, 0, err)
		}
		return true
	})
}

func (d *Driver) handleResolveRequested(e ResolveRequested) {
	if len(d.resolutions) >= maxResolutions {
		d.endWait(e.Done, 0, fmt.Errorf("%w: %d callers wait for the outcome of an entry", proto.ErrOverloaded, maxResolutions))
		return
	}
	d.resolutions = append(d.resolutions, e.Resolution)
}

func (d *Driver) handleResolveCancelled(e ResolveCancelled) {
	d.resolutions = slices.DeleteFunc(d.resolutions, func(r *Resolution) bool { return r == e.Resolution })
}

// endResolutions ends all waits for the outcome of an entry.
func (d *Driver) endResolutions(err error) {
	for _, r := range d.resolutions {
		d.endWait(r.Done, 0, err)
	}
	d.resolutions = nil
}
