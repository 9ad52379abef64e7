package pacing

import (
	"math"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// A message with a few small commands costs both hosts nearly as much as one with many. So a leader on a busy host
// sends each batch only to the followers that made the last commit. The others are spare, and get several batches in
// one message. That message normally leaves together with a new batch, so a spare follower that has become
// faster makes the next commit, and another one becomes spare.

// SpareRoundTrips is how long entries wait at most, in round trips to a needed follower. A command waits as long
// if that follower hangs. The heartbeat interval is a second bound.
const SpareRoundTrips = 8

// SmallBatchBytes is the size up to which the bytes of a batch cost less than its messages and steps.
const SmallBatchBytes = 32 << 10

// spareBatch is the end of a leader's log that spare followers do not get yet.
type spareBatch struct {
	dueAt time.Duration // when they get it at the latest; 0: there is none
	first proto.Index
	bytes int

	roundTrip time.Duration // of the last acknowledgement that came before the commit of its entries
}

// TimeAck is called before an acknowledgement takes effect.
func (p *Pace) TimeAck(t *part.Turn, f *part.Follower, match proto.Index) {
	if t.Allowance.IsBusy && match > t.Commit() && f.AwaitsAck() {
		p.spare.roundTrip = f.Waited(t.Now)
	}
}

// BeforeAppend is called before entries are appended. It releases the batch if the next ones, at their present
// pace, might come too late for it. The batch must stay within the cache of the log.
func (p *Pace) BeforeAppend(t *part.Turn, bytes, cacheBytes int) {
	b := &p.spare
	if b.dueAt == 0 {
		if !t.Allowance.IsBusy || prefersSomeFollower(t) {
			return
		}
		b.dueAt, b.first, b.bytes = t.Now+min(SpareRoundTrips*b.roundTrip, t.HeartbeatInterval()), t.Log().Last()+1, 0
	}
	b.bytes += bytes
	if pace := t.Now - p.notice.commandAt; t.Now+pace*3/2 >= b.dueAt || b.bytes > min(SmallBatchBytes, cacheBytes/2) {
		b.dueAt = 0
	}
}

// prefersSomeFollower reports whether a follower has a higher priority than another voter. With a shorter log it
// would neither be handed leadership nor win an election.
func prefersSomeFollower(t *part.Turn) bool {
	lowest, highest := uint8(math.MaxUint8), uint8(0)
	for _, m := range t.Configuration().Members {
		if !proto.Votes(m.Role) {
			continue
		}
		lowest = min(lowest, m.Priority)
		if m.ID != t.ID() {
			highest = max(highest, m.Priority)
		}
	}
	return highest > lowest
}

// ReleaseSpare releases the batch when it is due, or when something may wait for a spare follower.
func (p *Pace) ReleaseSpare(t *part.Turn) {
	if p.spare.dueAt > 0 && (t.Now >= p.spare.dueAt || p.needsAllFollowers(t)) {
		p.spare.dueAt = 0
	}
}

func (p *Pace) needsAllFollowers(t *part.Turn) bool {
	switch {
	case !p.isUnawaited(t.Now): // a follower may have callers that wait
	case t.Configuration().Index > t.Commit(): // the majority may be another one
	case t.Handover() != nil || t.Penalty > fitness.None: // a successor needs the whole log
	default:
		return slices.ContainsFunc(t.Followers, func(f *part.Follower) bool { return !p.followers.Of(f).isSpare && f.IsProbing() })
	}
	return true
}

// awaitsSpareBatch reports whether a follower gets nothing until the batch is released.
func (p *Pace) awaitsSpareBatch(f *part.Follower) bool {
	return p.spare.dueAt > 0 && p.followers.Of(f).isSpare && f.Next() >= p.spare.first && !f.IsProbing()
}

// AddClaims appends the batch, which spare followers have had no chance to get.
func (p *Pace) AddClaims(claims []part.Claim) []part.Claim {
	if p.spare.dueAt == 0 {
		return claims
	}
	return append(claims, part.Claim{After: p.spare.first - 1, Kind: part.Necessity, Bytes: SmallBatchBytes})
}
