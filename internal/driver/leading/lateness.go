package leading

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// A leader is judged by how long its entries wait until they are applied, and not by who answers it. It is late if they wait
// much longer than they would under another voter. Each voter reports the three things that decide that: its links, its
// disk and its state machine. If all are equally slow, no voter promises better, and leadership stays.

// service is how long the entries of a leader wait.
type service struct {
	fitness.Wait
	bytes int           // that were ahead of the entry, in all groups of its host
	grace time.Duration // for the largest command among them

	movedAt  time.Duration // when a voter last got nearer to the entry, or the queue of the host moved
	finished int64         // Allowance.FinishedBytes when that queue last did

	debt, debtAt time.Duration // waits of an election timeout or more add to it, and the time between them pays it off
}

// debtWith returns the debt if the present wait adds to it.
func (s *service) debtWith(now time.Duration) time.Duration {
	return max(0, s.debt-(s.Since-s.debtAt)) + s.Age(now)
}

// lateFactor is how many times as long as under another voter the entries of a late leader wait.
const lateFactor = 4

// patienceTimeouts is how many election timeouts a leader bears with a delay that may be no fault of its own. Every
// member has pauses for its snapshots. And links may have changed since the last probes, whose next results arrive within this time.
const patienceTimeouts = 8

// largeCommandBytes is the size from which a command may take its time.
const largeCommandBytes = 128 << 10

// thinLinkTime returns how long some bytes take on the thinnest link that passes a probe.
func thinLinkTime(t *part.Turn, bytes int) time.Duration {
	return time.Duration(float64(t.ElectionTimeout()) * float64(bytes) / proto.ProbeBytes)
}

// Time times the last entry of a leader, unless an earlier one still waits.
func (l *Leadership) Time(t *part.Turn, load Load) {
	s, done := &l.service, t.Applied
	if load.IsThrottled { // further commands wait until the entries are on this disk too
		done = t.Finished()
	}
	if done >= s.Index && s.Age(t.Now) >= t.ElectionTimeout() {
		s.debt, s.debtAt = min(s.debtWith(t.Now), 2*patienceTimeouts*t.ElectionTimeout()), t.Now
	}
	if s.Update(t.Now, done, t.Log().Last()) {
		s.bytes, s.grace, s.finished = max(load.UnfinishedBytes, t.Allowance.ProposedBytes), 0, t.Allowance.FinishedBytes
	}
}

// Excuse takes off that time what would hold up any other leader.
func (l *Leadership) Excuse(t *part.Turn, load Load) {
	s := &l.service
	if s.Age(t.Now) < t.HeartbeatInterval() {
		return
	}
	s.Since = max(s.Since, s.excusedUntil(t, load))
	if load.IsStreaming && t.Commit() >= s.Index { // a view may slow any state machine, and each successor would begin the stream anew
		s.debt = 0
	}
	if finished := t.Allowance.FinishedBytes; finished >= s.finished+patienceTimeouts*proto.ProbeBytes { // as on the thinnest link
		s.movedAt, s.finished = t.Now, finished
	}
	for _, p := range t.Followers {
		if max(t.Commit(), p.Match()) < s.Index && t.Configuration().Votes(p.ID()) {
			s.movedAt = max(s.movedAt, p.AdvancedAt, p.MovedAt())
		}
		if t.Commit() < s.Index && t.Configuration().Votes(p.ID()) {
			bytes, entries := p.OldestInflight()
			s.bytes, s.grace = max(s.bytes, bytes), max(s.grace, core.SlowLinkTime(bytes/max(1, entries)))
		}
	}
}

// ExcusePause takes off a time in which this process stood still.
func (l *Leadership) ExcusePause(now, pause time.Duration) {
	l.service.Since = min(now, l.service.Since+pause)
}

func (s *service) excusedUntil(t *part.Turn, load Load) (until time.Duration) {
	isCommitted, inherited := t.Commit() >= s.Index, t.Log().LastTermStart()-1
	if load.IsRestoring || isCommitted && t.WasNamed() && t.Applied < inherited {
		return t.Now
	}
	if s.grace >= core.SlowLinkTime(largeCommandBytes) { // large commands may queue, as long as they arrive
		until = load.AppliedAt
	}
	if isCommitted { // the next leader would open a view too
		return max(until, load.SpooledAt)
	}
	needed := max(t.Commit(), inherited)
	isCutOff := load.Reach.HasLostMajority(reach.Seat{Voters: t.Configuration()}) // another leader would send faster
	if isCutOff || t.MajorityInContact(true, func(p *part.Follower) bool { return p.Match() >= needed }) {
		return until
	}
	for _, p := range t.Followers { // a commit needs one that catches up
		switch sent := p.Transfer(); {
		case !t.IsInContact(p) || p.Match() >= needed || !t.Configuration().Votes(p.ID()):
		case sent != nil && sent.IsBusy():
			chunk := int(min(cmp.Or(sent.Size(), math.MaxInt), uint64(t.Settings().ChunkBytes)))
			until = max(until, min(t.Now, t.Now-sent.Waited(t.Now)+core.SlowLinkTime(chunk)))
		case t.LacksCompacted(p): // its snapshot waits for this node, or for the rate limit
			return t.Now
		default:
			until = max(until, p.AdvancedAt)
		}
	}
	return until
}

// lateness is the fact of a reason to hand over. Only a standstill counts at once, and other waits once they have added up. A leader
// on probation has handed over for it before, and that may not have helped. So it stays while the thinnest link would be no faster.
func lateness(l *Leadership, f *Facts) string {
	s, timeout := &l.service, f.ElectionTimeout()
	if s.Age(f.Now) < timeout+s.grace {
		return ""
	}
	isCommitted, batch := s.Index <= f.Commit(), min(s.bytes, f.Settings().MaxBatchBytes)
	waitsForMachine := isCommitted && s.Index <= f.Log().Durable()
	isUnderWay := !isCommitted && f.Now < max(s.Since, s.movedAt)+timeout+thinLinkTime(f.Turn, batch)
	if (waitsForMachine || isUnderWay) && s.debtWith(f.Now) < patienceTimeouts*timeout {
		return ""
	}
	isApplying := f.Now < f.AppliedAt+2*timeout+core.SlowLinkTime(batch)
	isBearable := isApplying && (isCommitted || s.Age(f.Now) < 2*timeout+thinLinkTime(f.Turn, s.bytes))
	return factIf(!isBearable || f.Now >= l.record.Until(f.ID()), "its entries wait much longer than they would under another voter")
}

// isFaster reports whether this leader is late compared with a follower. Entries that are not committed would need a
// majority without this node, because its links or its disk may be what holds them up.
func isFaster(l *Leadership, f *Facts, p *part.Follower) bool {
	s, now := &l.service, f.Now
	if !f.IsHeard(p) || p.Reach == 0 || p.Reach == reach.Never || f.KnownPenalty(p) > fitness.Slow {
		return false
	}
	own, apply := reach.Never, p.ApplyWait.Recent(now)
	hasCommitted := func(q *part.Follower) bool {
		return MaySucceed(f.Turn, q) && f.IsInContact(q) && q.Match() >= f.Commit()
	}
	switch {
	case f.Commit() >= s.Index:
		own = f.SaveWait
	case p.Match() >= f.Commit():
	case slices.ContainsFunc(f.Followers, hasCommitted): // that one would be elected in its place
		return false
	default: // it cannot apply what this leader fails to send
		apply = 0
	}
	save := reach.Never - time.Duration(f.Quorum(uint64(reach.Never-own), func(q *part.Follower) uint64 {
		if !f.IsHeard(q) || q.Reach == 0 || q.IsFull {
			return 0
		}
		return uint64(reach.Never - q.SaveWait.Recent(now))
	}))
	transfer := p.Reach.Seconds()
	if now < max(s.Since, s.movedAt, f.AppliedAt)+patienceTimeouts*f.ElectionTimeout()+s.grace { // a queue explains no standstill
		transfer *= 1 + float64(s.bytes)/proto.ProbeBytes
	}
	return s.Age(now).Seconds() > lateFactor*(transfer+save.Seconds()+apply.Seconds())
}
