package space

import (
	"math"
	"slices"

	"github.com/raft/raft/internal/driver/part"
)

// A leader cannot take back an entry, and one that no majority can store blocks all later ones. So it appends only what a
// majority has stated room for.

// statement is what is left of the room that a follower has stated. The zero value sets no limit.
type statement struct {
	isLimited bool
	left      int64
}

// ample is more room than any follower has.
const ample = math.MaxInt64 / 4

// NoteFollowerReport records HeartbeatResponse.Room. Committed entries that the follower lacks do not count, because it can compact them.
func (r *Room) NoteFollowerReport(t *part.Turn, p *part.Follower, room uint64) {
	*r.followers.Of(p) = statement{}
	if room > 0 {
		*r.followers.Of(p) = statement{true, int64(min(room, ample)) - t.Log().BytesAfter(max(p.Match(), t.Commit()))}
	}
}

// Spend records that the log of a leader has grown by a run.
func (r *Room) Spend(t *part.Turn, bytes int64) {
	r.spend(bytes, 1)
	for _, p := range t.Followers {
		if s := r.followers.Of(p); s.isLimited {
			s.left -= bytes
		}
	}
}

// onMajority returns how many bytes of commands a majority in contact takes. A full follower takes only small ones, and
// only if it has all committed entries.
func (r *Room) onMajority(t *part.Turn, areSmall bool) int64 {
	if !slices.ContainsFunc(t.Followers, func(p *part.Follower) bool { return p.IsFull || r.followers.Of(p).isLimited }) {
		return math.MaxInt64
	}
	const absent, full = 0, 1
	room := t.Quorum(math.MaxInt64, func(p *part.Follower) uint64 {
		switch s := r.followers.Of(p); {
		case !t.IsInContact(p):
			return absent
		case p.IsFull && (!areSmall || !s.isLimited || p.Match() < t.Commit()):
			return full
		case !s.isLimited:
			return math.MaxInt64
		default:
			return full + uint64(max(0, s.left))
		}
	})
	if room == math.MaxInt64 || room == absent && majorityHasSpace(t, true) { // then no disk is to blame
		return math.MaxInt64
	}
	return max(0, int64(room)-full)
}
