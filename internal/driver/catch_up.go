package driver

import (
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// catchUp tracks, in rounds, a learner that is meant to vote or has consent for a repair. A round ends when the
// learner has answered a heartbeat and has all entries that the log held when the round began. A round shorter
// than an election timeout shows that the learner would not delay the cluster as a voter (thesis §4.2.1). Rounds count only once it
// has restored its snapshot and, unless it gets its own vote back, has applied the log.
type catchUp struct {
	id         proto.NodeID
	generation proto.Index

	target    proto.Index
	since     time.Duration // when the round began
	heartbeat uint64        // the last round of heartbeats before that
	rounds    int
	isReady   bool

	received   uint64        // its match index plus the snapshot bytes that it has received
	receivedAt time.Duration // when that last grew
	askedAt    time.Duration // when a caller last began to wait for it
	notBefore  time.Duration // it is not checked before this time
	failure    error         // why its fallback applies; nil if it does not
}

// maxRounds is how many rounds a learner may take to catch up.
const maxRounds = 10

func (u *catchUp) beginRound(now time.Duration, c *core.Core) {
	u.target, u.since, u.heartbeat, u.isReady = c.Log().Last(), now, c.Round(), false
}

// restart begins anew, after a pause.
func (u *catchUp) restart(now time.Duration, c *core.Core, pause time.Duration) {
	u.beginRound(now, c)
	u.rounds, u.receivedAt, u.notBefore = 0, now, now+pause
}

// checkCatchUp sets u.isReady. The error says why the learner cannot catch up.
func (d *Driver) checkCatchUp(now time.Duration, u *catchUp) error {
	c, timeout := d.core, d.core.ElectionTimeout()
	p := d.follower(u.id)
	u.noteProgress(now, d, p)
	isBehind := p.Match() < u.target || p.Answered() <= u.heartbeat
	switch took := now - u.since; {
	case p.HasOtherIncarnation():
		return d.otherIncarnationError(p)
	case isBehind && now >= max(p.Contact(), u.since, u.askedAt)+10*timeout:
		return fmt.Errorf("%w: %s has not answered for %v: %s", proto.ErrCannotFollow, u.id, now-p.Contact(), proto.OrUnknown(d.lastErrorOf(p)))
	case isBehind && now >= u.receivedAt+100*timeout:
		return fmt.Errorf("%w: %s answers, but has received nothing for %v: %s",
			proto.ErrCannotFollow, u.id, now-u.receivedAt, proto.OrUnknown(d.lastErrorOf(p)))
	case isBehind:
	case d.isGettingState(now, p):
		u.restart(now, c, 0)
	case d.awaitsState(now, p) && slices.Contains(d.comparison.diverged, u.id):
		return fmt.Errorf("%w: the state of %s differs from the majority's", proto.ErrCannotFollow, u.id)
	case d.awaitsState(now, p):
		u.isReady = false
		if took >= timeout { // so that it has to answer again
			u.restart(now, c, 0)
		}
	case took < timeout:
		u.isReady = true
	case u.isReady: // its promotion had to wait
		u.restart(now, c, 0)
	case u.rounds+1 == maxRounds:
		return fmt.Errorf("%w: %s needed %v for the last of %d rounds of catching up: want at most the election timeout, %v",
			proto.ErrCannotFollow, u.id, took, maxRounds, timeout)
	default:
		u.rounds++
		u.beginRound(now, c)
	}
	return nil
}

// awaitsState reports whether a learner gets no vote, and replaces no member, because of its backlog.
func (d *Driver) awaitsState(now time.Duration, p *follower) bool {
	s := d.core.Configuration().Slot(p.ID())
	isWanted := s.Intent.Replaces != "" || proto.Votes(s.Intent.Role) && !s.HoldsVote()
	return isWanted && d.hasBacklog(now, p, min(d.lastCommand(), s.Generation))
}

// noteProgress records when a learner gets further. The time in which there is no snapshot to send, or in
// which it restores one, does not count against it.
func (u *catchUp) noteProgress(now time.Duration, d *Driver, p *follower) {
	received := uint64(p.Match())
	if p.Transfer() != nil {
		received += p.Transfer().Next()
	}
	if t := p.Transfer(); received != u.received || t == nil && d.lacksCompacted(p) || t != nil && t.ReadTime(now) > 0 || p.state.isLacking {
		u.received, u.receivedAt = received, now
	}
}
