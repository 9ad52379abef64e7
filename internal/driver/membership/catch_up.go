package membership

import (
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/part"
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

func (u *catchUp) beginRound(t *part.Turn) {
	u.target, u.since, u.heartbeat, u.isReady = t.Log().Last(), t.Now, t.Round(), false
}

// restart begins anew, after a pause.
func (u *catchUp) restart(t *part.Turn, pause time.Duration) {
	u.beginRound(t)
	u.rounds, u.receivedAt, u.notBefore = 0, t.Now, t.Now+pause
}

// checkCatchUp sets u.isReady. The error says why the learner cannot catch up.
func (m *Members) checkCatchUp(f Facts, u *catchUp) error {
	now, timeout, p := f.Now, f.ElectionTimeout(), f.Follower(u.id)
	u.noteProgress(f.Turn, p)
	isBehind := p.Match() < u.target || p.Answered() <= u.heartbeat
	switch took := now - u.since; {
	case p.HasOtherIncarnation():
		return m.otherIncarnationError(f, p)
	case isBehind && now >= max(p.Contact(), u.since, u.askedAt)+10*timeout:
		return fmt.Errorf("%w: %s has not answered for %v: %s", proto.ErrCannotFollow, u.id, now-p.Contact(), proto.OrUnknown(m.TroubleOf(f, p)))
	case isBehind && now >= u.receivedAt+100*timeout:
		return fmt.Errorf("%w: %s answers, but has received nothing for %v: %s", proto.ErrCannotFollow, u.id, now-u.receivedAt, proto.OrUnknown(m.TroubleOf(f, p)))
	case isBehind:
	case f.IsGettingState(p):
		u.restart(f.Turn, 0)
	case awaitsState(f, p) && slices.Contains(f.Differing, u.id):
		return fmt.Errorf("%w: the state of %s differs from the majority's", proto.ErrCannotFollow, u.id)
	case awaitsState(f, p):
		u.isReady = false
		if took >= timeout { // so that it has to answer again
			u.restart(f.Turn, 0)
		}
	case took < timeout:
		u.isReady = true
	case u.isReady: // its promotion had to wait
		u.restart(f.Turn, 0)
	case u.rounds+1 == maxRounds:
		return fmt.Errorf("%w: %s needed %v for the last of %d rounds of catching up: want at most the election timeout, %v",
			proto.ErrCannotFollow, u.id, took, maxRounds, timeout)
	default:
		u.rounds++
		u.beginRound(f.Turn)
	}
	return nil
}

// awaitsState reports whether a learner gets no vote, and replaces no member, because of its backlog.
func awaitsState(f Facts, p *part.Follower) bool {
	s := f.Configuration().Slot(p.ID())
	isWanted := s.Intent.Replaces != "" || proto.Votes(s.Intent.Role) && !s.HoldsVote()
	return isWanted && hasBacklog(f, p, min(f.LastCommand, s.Generation))
}

// noteProgress records when a learner gets further. The time in which there is no snapshot to send, or in
// which it restores one, does not count against it.
func (u *catchUp) noteProgress(t *part.Turn, p *part.Follower) {
	received, sent := uint64(p.Match()), p.Transfer()
	if sent != nil {
		received += sent.Next()
	}
	if received != u.received || sent == nil && t.LacksCompacted(p) || sent != nil && sent.ReadTime(t.Now) > 0 || p.Machine.IsLacking {
		u.received, u.receivedAt = received, t.Now
	}
}
