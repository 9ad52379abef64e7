package driver

import (
	"cmp"
	"math"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// A leader is judged by how long its entries wait until they are applied, and not by who answers it. It is late if they wait
// much longer than they would under another voter. Each voter reports the three things that decide that: its links, its
// disk and its state machine. If all are equally slow, no voter promises better, and leadership stays.

// pace is what a follower reports of its speed, see HeartbeatResponse. Its waits expire, because a leader with a bad link may get
// no further report.
type pace struct {
	reach       time.Duration
	save, apply fitness.Past
}

// service is how long the entries of a leader wait.
type service struct {
	fitness.Wait
	bytes int           // that were ahead of the entry, in all groups of its host
	grace time.Duration // for the largest command among them

	debt, debtAt time.Duration // waits of an election timeout or more add to it, and the time between them pays it off
}

// debtWith returns the debt if the present wait adds to it.
func (s *service) debtWith(now time.Duration) time.Duration {
	return max(0, s.debt-(s.Since-s.debtAt)) + s.Age(now)
}

// lateFactor is how many times as long as under another voter the entries of a late leader wait.
const lateFactor = 4

// patienceTimeouts is how many election timeouts a leader bears with a delay that may be no fault of its own: a queue
// on the links of its host, or a pause of the state machine, as every member has for its snapshots.
const patienceTimeouts = 8

// largeCommandBytes is the size from which a command may take its time.
const largeCommandBytes = 128 << 10

// advanceWaits times the entries of this node. A follower waits for all that its leader has committed, even if it lacks some.
func (d *Driver) advanceWaits(now time.Duration, position fitness.Position) {
	c, s := d.core, &d.service
	d.saves.Update(now, c.Log().Durable(), c.Log().Last())
	d.applies.Update(now, d.applied, d.backlog.Reachable(position))
	d.advanceService(now)
	if s.Age(now) < c.HeartbeatInterval() {
		return
	}
	s.Since = max(s.Since, d.excusedUntil(now))
	for _, p := range d.followers {
		if c.Commit() < s.Index && c.Configuration().Votes(p.ID()) {
			bytes, entries := p.OldestInflight()
			s.bytes, s.grace = max(s.bytes, bytes), max(s.grace, core.SlowLinkTime(bytes/max(1, entries)))
		}
	}
}

// advanceService times the last entry of a leader, unless an earlier one still waits.
func (d *Driver) advanceService(now time.Duration) {
	c, s := d.core, &d.service
	if c.Role() != proto.Leader {
		return
	}
	done := d.applied
	if d.unfinishedBytes >= d.settings.MaxUnappliedBytes { // further commands wait until the entries are on this disk too
		done = min(done, c.Log().Durable())
	}
	if done >= s.Index && s.Age(now) >= c.ElectionTimeout() {
		s.debt, s.debtAt = s.debtWith(now), now
	}
	if s.Update(now, done, c.Log().Last()) {
		s.bytes, s.grace = max(d.unfinishedBytes, d.allowance.ProposedBytes), 0
	}
}

// excusedUntil returns until when the entries of this leader have waited for something that would hold up any other.
func (d *Driver) excusedUntil(now time.Duration) (until time.Duration) {
	c := d.core
	isCommitted, inherited := c.Commit() >= d.service.Index, c.Log().LastTermStart()-1
	if d.restore != nil || c.Configuration().Restore.IsUnderWay() || isCommitted && c.WasNamed() && d.applied < inherited {
		return now
	}
	if d.service.grace >= core.SlowLinkTime(largeCommandBytes) { // large commands may queue, as long as they arrive
		until = d.backlog.AppliedAt()
	}
	if isCommitted { // the next leader would open a view too
		until = max(until, d.stream.spooledAt)
	}
	needed := max(c.Commit(), inherited)
	isPresent := func(p *follower) bool { return now < p.Contact()+c.ElectionTimeout() }
	if isCommitted || d.quorumValue(1, func(p *follower) uint64 { return proto.BoolToUint(isPresent(p) && p.Match() >= needed) }) == 1 {
		return until
	}
	for _, p := range d.followers { // a commit needs one that catches up
		switch {
		case !isPresent(p) || p.Match() >= needed || !c.Configuration().Votes(p.ID()):
		case p.Transfer() != nil && p.Transfer().IsBusy():
			chunk := int(min(cmp.Or(p.Transfer().Size(), math.MaxInt), uint64(c.Settings().ChunkBytes)))
			until = max(until, min(now, now-p.Transfer().Waited(now)+core.SlowLinkTime(chunk)))
		case d.lacksCompacted(p): // its snapshot waits for this node, or for the rate limit
			return now
		default:
			until = max(until, p.advancedAt)
		}
	}
	return until
}

// lateness is the fact of a reason to hand over. A leader on probation has handed over for it before, and that may not have
// helped. So only a standstill counts then.
func (d *Driver) lateness(now time.Duration) string {
	s, timeout := &d.service, d.core.ElectionTimeout()
	if s.Age(now) < timeout+s.grace {
		return ""
	}
	waitsForMachine := s.Index <= min(d.core.Commit(), d.core.Log().Durable())
	if waitsForMachine && s.debtWith(now) < patienceTimeouts*timeout {
		return ""
	}
	isMoving := now < d.backlog.AppliedAt()+2*timeout+core.SlowLinkTime(min(s.bytes, d.core.Settings().MaxBatchBytes))
	return factIf(!isMoving || now >= d.record.Until(d.core.ID()), "its entries wait much longer than they would under another voter")
}

// isFaster reports whether this leader is late compared with a follower. Entries that are not committed would need a
// majority without this node, because its links or its disk may be what holds them up.
func (d *Driver) isFaster(now time.Duration, p *follower) bool {
	c, s := d.core, &d.service
	if !d.isHeard(now, p) || p.pace.reach == 0 || p.pace.reach == reach.Never || d.knownPenalty(p) > fitness.Slow {
		return false
	}
	own, apply := reach.Never, p.pace.apply.Recent(now)
	if c.Commit() >= s.Index {
		own = d.saves.Worst(now)
	} else if p.Match() < c.Commit() { // it cannot apply what this leader fails to send
		apply = 0
	}
	save := reach.Never - time.Duration(d.quorumValue(uint64(reach.Never-own), func(q *follower) uint64 {
		if !d.isHeard(now, q) || q.pace.reach == 0 || q.isFull {
			return 0
		}
		return uint64(reach.Never - q.pace.save.Recent(now))
	}))
	transfer := p.pace.reach.Seconds()
	if now < max(s.Since, d.backlog.AppliedAt())+patienceTimeouts*c.ElectionTimeout()+s.grace { // a queue explains no standstill
		transfer *= 1 + float64(s.bytes)/proto.ProbeBytes
	}
	return s.Age(now).Seconds() > lateFactor*(transfer+save.Seconds()+apply.Seconds())
}

// uncallability applies to a leader that its followers hear, but cannot call. They cannot forward commands or reads.
func (d *Driver) uncallability(time.Duration) string {
	for _, p := range d.followers {
		if p.cannotCall {
			return factIf(d.quorumValue(1, func(q *follower) uint64 { return proto.BoolToUint(!q.cannotCall) }) == 0, "no majority can call this node")
		}
	}
	return ""
}

// reachesMajority accepts a follower that cannot call this leader, and so reaches a majority without it.
func (d *Driver) reachesMajority(now time.Duration, p *follower) bool {
	return p.cannotCall && d.isFit(now, p)
}

// addLatenessNeed has a leader look again when its entries begin to be late.
func (d *Driver) addLatenessNeed(n *need) {
	if s := &d.service; s.Index > 0 {
		n.wakeIfLater(s.Since + d.core.ElectionTimeout() + s.grace)
	}
}
