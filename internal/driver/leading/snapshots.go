package leading

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
)

// A leader that cannot give a follower its snapshot lets another voter try. It then reports a penalty for a while, so that
// leadership stays with the last one if all fail.

// obstacle returns what keeps this leader from giving a follower the snapshot that it needs, or "".
func obstacle(f *Facts, p *part.Follower) string {
	switch sent := p.Transfer(); {
	case !f.LacksCompacted(p) || p.IsWitness() || !f.MayCatchUp(p.ID()):
		return ""
	case sent != nil && sent.ReadTime(f.Now) >= f.StallTime():
		return "the state is not being read any further"
	case sent != nil:
		return sent.LastError()
	case f.IsRestoring && f.Commit() == f.Log().Last(): // checking a backup may take long, and the restore brings a file
		return ""
	case f.Snapshot().Index < max(1, f.Log().Compacted().Index): // no file will do
		return f.ViewObstacle
	default:
		return ""
	}
}

// noteObstacles records since when each follower has been without its snapshot by the fault of this leader.
func (l *Leadership) noteObstacles(f *Facts) {
	for _, p := range f.Followers {
		if since := l.deprivedSince.Of(p); !f.LacksCompacted(p) {
			*since = 0
		} else if cause := obstacle(f, p); cause != "" && *since == 0 {
			*since = f.Now
			f.Warn("cannot send snapshot", p.ID(), "%s", cause)
		}
	}
}

// unreadableState applies once an obstacle has outlasted, or has come again after, the leader's patience. So a view that fails once
// costs no election.
func unreadableState(l *Leadership, f *Facts) string {
	return factIf(slices.ContainsFunc(f.Followers, func(p *part.Follower) bool {
		since := *l.deprivedSince.Of(p)
		return since > 0 && f.Now >= since+patienceTimeouts*f.ElectionTimeout() && obstacle(f, p) != ""
	}), "a follower needs a snapshot that this node cannot give")
}

// leave is the time for which this node leaves leadership to others.
type leave struct{ until, length time.Duration }

// shortestLeave is in election timeouts.
const shortestLeave = 240

// begin makes a leave that soon follows the last one four times as long. That has no bound, so views that are only slow to
// begin get their time in the end.
func (v *leave) begin(t *part.Turn) {
	if t.Now >= v.until+4*v.length {
		v.length = shortestLeave * t.ElectionTimeout()
	} else if t.Now >= v.until {
		v.length *= 4
	}
	v.until = t.Now + v.length
}

// Penalty returns what counts against this node because it has lately failed a follower.
func (l *Leadership) Penalty(t *part.Turn) fitness.Penalty {
	if t.Now < l.leave.until && !t.Leads() {
		return fitness.Slow
	}
	return fitness.None
}
