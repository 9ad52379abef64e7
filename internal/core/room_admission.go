package core

import (
	"fmt"
	"math"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// What a leader does when disks are full. It accepts a command only if it has room and a majority has too.
// Otherwise the command waits in the inbox, for a snapshot or for another leader, and is then refused.

// fullFollowerBatch bounds the messages to a follower without room, which mostly refuses them.
const fullFollowerBatch = 4 << 10

// pauseForRoom takes back what a follower has no room for, and offers it again after a heartbeat interval.
func (c *Core) pauseForRoom(now time.Duration, p *progress) {
	c.recordFullness(now, p, true)
	p.probe(p.match + 1)
	p.retryAt = now + c.settings.HeartbeatInterval
}

// shortageTimeouts is for how many election timeouts a follower that was full is expected to be so again.
const shortageTimeouts = 10

func (c *Core) recordFullness(now time.Duration, p *progress, isFull bool) {
	if p.isFull = isFull; isFull {
		p.shortUntil = now + shortageTimeouts*c.settings.ElectionTimeout
	}
}

// sharesShortage reports whether this leader is one of many on its host that wait for a compaction, and no majority
// without it has had room for long. It then stays. Its successor would soon hand over too, and the first entries of
// all those leaders would fill the logs as fast as the hosts compact them.
func (d *Driver) sharesShortage(now time.Duration) bool {
	c := d.core
	return c.role == proto.Leader && c.allowance.Lacking > fewLacking && d.isMakingRoom(now) &&
		!c.isMajority(now, false, func(p *progress) bool { return now >= p.shortUntil })
}

// majorityHasRoom reports whether full voters leave a majority in contact, with or without this leader.
func (c *Core) majorityHasRoom(now time.Duration, withLeader bool) bool {
	if withLeader && !slices.ContainsFunc(c.peers, func(p *progress) bool { return p.isFull && c.configuration.IsVoter(p.id) }) {
		return true
	}
	return c.isMajority(now, withLeader, func(p *progress) bool { return !p.isFull })
}

// isMajority reports whether the followers in contact that meet a condition are a majority, with or without this leader.
func (c *Core) isMajority(now time.Duration, withLeader bool, meets func(*progress) bool) bool {
	return c.quorumValue(proto.BoolToUint(withLeader), func(p *progress) uint64 {
		return proto.BoolToUint(meets(p) && now < p.contact+c.settings.ElectionTimeout)
	}) == 1
}

// admission is how a leader deals with commands for which there is no room.
type admission struct {
	granted   int64         // bytes that the next step may append
	next      int64         // the size of the first batch that waits in the inbox; 0: none does
	isBlocked bool          // there is no room for that batch, or for any
	blockedAt time.Duration // since when, or when progress last grew
	progress  proto.Index   // the sum of the commit index and the compacted one
	refuses   bool          // the commands have waited long enough

	yieldAt     time.Duration // no handover for lack of room before
	hasResigned bool          // see [Driver.resignIfStuck]
}

// NoteWaiting tells the driver the LogBytes of the first batch that stays in the inbox, or 0.
func (d *Driver) NoteWaiting(bytes int) { d.admission.next = int64(bytes) }

// DiskRoom returns how many LogBytes of batches the loop may dequeue. Unlike ProposalRoom, it must not be exceeded.
func (d *Driver) DiskRoom() int {
	switch a := &d.admission; {
	case d.core.role != proto.Leader, a.refuses && a.granted == 0:
		return math.MaxInt
	case a.refuses:
		return int(a.next) // smaller ones may still fit
	default:
		return int(min(a.granted, math.MaxInt))
	}
}

// commandRoom returns how many bytes of commands this node may append as a leader.
func (d *Driver) commandRoom(now time.Duration) int64 {
	return min(d.measuredRoom(now), d.core.room.belowCeiling())
}

// measuredRoom is commandRoom without the ceiling of a host's logs.
func (d *Driver) measuredRoom(now time.Duration) int64 {
	switch c := d.core; {
	case c.room.isExhausted, c.role == proto.Leader && !c.majorityHasRoom(now, true):
		return 0
	case c.room.isLimited:
		return max(0, c.room.commands)
	default:
		return math.MaxInt64
	}
}

// refusalForRoom returns nil if this leader may append that many bytes, and otherwise an error that matches ErrDiskFull.
func (d *Driver) refusalForRoom(now time.Duration, bytes int) error {
	if int64(bytes) <= d.commandRoom(now) {
		return nil
	}
	return d.diskFullError(now)
}

func (d *Driver) diskFullError(now time.Duration) error {
	if c := d.core; !c.majorityHasRoom(now, true) {
		return fmt.Errorf("%w: no majority of the voters has room, says leader %s", proto.ErrDiskFull, c.settings.ID)
	}
	if d.exceedsLogShare() {
		return fmt.Errorf("%w: leader %s has no room: %s", proto.ErrDiskFull, d.core.settings.ID, d.describeRoom())
	}
	return fmt.Errorf("%w: leader %s has no room, with %d bytes free", proto.ErrDiskFull, d.core.settings.ID, d.budget.disk.Free)
}

// admit reports whether a batch fits into what was granted before it was dequeued. Otherwise it refuses the batch.
func (d *Driver) admit(now time.Duration, b *CommandBatch) bool {
	a, bytes := &d.admission, int64(b.LogBytes())
	if bytes > a.granted {
		d.work.Failed = append(d.work.Failed, FailedRun{WaitingRun{Proposals: b.Proposals}, d.diskFullError(now)})
		return false
	}
	a.granted, a.isBlocked, d.budget.fullAt = a.granted-bytes, false, now
	return true
}

// advanceAdmission decides what happens to the next commands. They wait for a moment if there is no room, and
// longer while a snapshot or another leader may bring some. The wait begins again whenever entries are committed or
// compacted, because room follows both. That ends, since no command is appended meanwhile.
func (d *Driver) advanceAdmission(now time.Duration) {
	c, a := d.core, &d.admission
	wasBlocked, timeout := a.isBlocked, c.settings.ElectionTimeout
	a.granted = d.commandRoom(now)
	a.isBlocked, a.refuses = c.role == proto.Leader && a.granted < max(1, a.next), false
	if !a.isBlocked {
		a.hasResigned = a.hasResigned && c.room.isFull
		if c.role == proto.Leader {
			c.room.wanted = 0 // the command that did not fit is gone
		}
		return
	}
	if progress := c.commitIndex + c.log.Compacted().Index; !wasBlocked || progress != a.progress {
		a.blockedAt, a.progress = now, progress
	}
	if c.room.isLimited && a.next > min(c.room.commands, c.room.belowCeiling()) {
		c.room.wanted = a.next
	}
	wait := timeout / 2
	if d.yieldForRoom(now) || d.isMakingRoom(now) {
		wait = 4 * timeout
	}
	a.refuses = now >= a.blockedAt+wait
	d.resignIfStuck(now)
}

// yieldForRoom hands over if this leader is full and a majority of the others is not. It reports whether
// another node may lead soon. A command may be too large for every member, so a leader that has room for
// smaller ones yields rarely.
func (d *Driver) yieldForRoom(now time.Duration) bool {
	c, a, timeout := d.core, &d.admission, d.core.settings.ElectionTimeout
	switch {
	case !c.room.isFull || !c.majorityHasRoom(now, false) || d.sharesShortage(now):
		return false
	case now < a.yieldAt:
		return c.room.isExhausted
	case !d.isLongFull(now) || !c.mayResign():
		return true
	}
	if p := c.peer(c.bestSuccessor(now)); p != nil && !p.isFull && c.penaltyOf(now, p) <= penaltySlow {
		if a.yieldAt = now + 10*timeout; c.room.isExhausted {
			a.yieldAt = now + timeout
		}
		c.warn("give up leadership", p.id, "the disk of this node is full")
		d.step(now, handoverRequested{to: p.id})
	}
	return true
}

// stuckCommandTimeouts is for how many election timeouts a leader keeps commands that no majority has room for.
const stuckCommandTimeouts = 10

// resignIfStuck lets the others elect a leader, once, if they have no room for the entries that precede this
// leader's first one. Until that is committed no read is served (§6.4). A leader with a shorter log can commit.
// The same holds for pieces of a restore that precede its end, because until then nobody can compact them.
// Commands that they cannot take block all later entries, also a change of the members. Their callers wait
// longer, because a snapshot may still bring room.
func (d *Driver) resignIfStuck(now time.Duration) {
	c, a, timeout := d.core, &d.admission, d.core.settings.ElectionTimeout
	isStuck, wait := c.commitIndex < c.log.Last(), timeout
	if c.committedInTerm() && !c.ConfigurationAt(c.commitIndex).Restore.IsUnderWay() {
		wait = stuckCommandTimeouts * timeout
	}
	if a.hasResigned || !isStuck || now < a.blockedAt+wait || c.majorityHasRoom(now, true) ||
		!c.isMajority(now, false, func(*progress) bool { return true }) {
		return
	}
	a.hasResigned = true
	d.step(now, resignationRequested{})
}

// resignationRequested makes a leader step down, and campaign later than the others.
type resignationRequested struct{}

func (resignationRequested) isEvent() {}

func (c *Core) resign(now time.Duration) {
	c.info("step down", "", "no majority has room for the entries up to %d", c.log.Last())
	c.becomeFollower(now, c.currentTerm, "")
	c.electionDeadline += 4 * c.settings.ElectionTimeout
}
