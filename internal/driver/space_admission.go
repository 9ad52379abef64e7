package driver

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/space"
	proto "github.com/raft/raft/internal/proto"
)

// What a leader does when disks are full. It accepts a command only if it has space and a majority has too.
// Otherwise the command waits in the inbox, for a snapshot or for another leader, and is then refused.

// fullFollowerBatch bounds the messages to a follower without disk space, which mostly refuses them.
const fullFollowerBatch = 4 << 10

// noteAck takes back what a follower has no space for. It is offered again with the next heartbeat.
func (d *Driver) noteAck(now time.Duration, p *follower, lacksSpace bool) {
	p.pausedUntil = 0
	if lacksSpace {
		d.recordFullness(now, p, true)
		p.restoreSpace = min(p.restoreSpace, 1)
		p.pausedUntil = now + d.core.HeartbeatInterval()
		d.step(now, core.EntriesDeclined{By: p.ID()})
	}
}

// shortageTimeouts is for how many election timeouts a follower that was full is expected to be so again.
const shortageTimeouts = 10

func (d *Driver) recordFullness(now time.Duration, p *follower, isFull bool) {
	c := d.core
	p.isFull = isFull
	if isFull {
		p.shortUntil = now + shortageTimeouts*c.ElectionTimeout()
	}
}

// sharesShortage reports whether this leader is one of many on its host that wait for a compaction, and no majority
// without it has had space for long. It then stays. Its successor would soon hand over too, and the first entries of
// all those leaders would fill the logs as fast as the hosts compact them.
func (d *Driver) sharesShortage(now time.Duration) bool {
	c := d.core
	return c.Role() == proto.Leader && d.allowance.Lacking > fewLacking && d.isFreeingSpace(now) &&
		!d.isMajority(now, false, func(p *follower) bool { return now >= p.shortUntil })
}

// majorityHasSpace reports whether full voters leave a majority in contact, with or without this leader.
func (d *Driver) majorityHasSpace(now time.Duration, withLeader bool) bool {
	c := d.core
	if withLeader && !slices.ContainsFunc(d.followers, func(p *follower) bool { return p.isFull && c.Configuration().Votes(p.ID()) }) {
		return true
	}
	return d.isMajority(now, withLeader, func(p *follower) bool { return !p.isFull })
}

// acceptsCommandsWithout reports whether a follower is full, while this leader and a majority are not.
func (d *Driver) acceptsCommandsWithout(now time.Duration, id proto.NodeID) bool {
	p := d.follower(id)
	return p != nil && p.isFull && !d.space.IsFull() && d.majorityHasSpace(now, true)
}

// isMajority reports whether the followers in contact that meet a condition are a majority, with or without this leader.
func (d *Driver) isMajority(now time.Duration, withLeader bool, meets func(*follower) bool) bool {
	c := d.core
	return d.quorumValue(proto.BoolToUint(withLeader), func(p *follower) uint64 {
		return proto.BoolToUint(meets(p) && now < p.Contact()+c.ElectionTimeout())
	}) == 1
}

// admission is how a leader deals with commands for which there is no disk space.
type admission struct {
	granted   int64         // bytes that the next step may append
	next      int64         // the size of the first batch that waits in the inbox; 0: none does
	isBlocked bool          // there is no space for that batch, or for any
	blockedAt time.Duration // since when, or when progress last grew
	progress  proto.Index   // the sum of the commit index and the compacted one
	pendingAt time.Duration // since when entries wait to be committed while it is blocked; 0: none does
	refuses   bool          // the commands have waited long enough

	hasWitness bool // when the grant was made

	isStuck  bool // see [Driver.checkStuck]; only for one batch of steps
	wasStuck bool // since this node last had space
}

// NoteWaiting tells the driver the LogBytes of the first batch that stays in the inbox, or 0.
func (d *Driver) NoteWaiting(bytes int) { d.admission.next = int64(bytes) }

// DiskSpace returns how many LogBytes of batches the loop may dequeue. Unlike ProposalCapacity, it must not be exceeded.
func (d *Driver) DiskSpace() int {
	switch a := &d.admission; {
	case !d.serves(), a.refuses && a.granted == 0:
		return math.MaxInt
	case a.refuses:
		return int(a.next) // smaller ones may still fit
	default:
		return int(min(a.granted, math.MaxInt))
	}
}

// commandSpace returns how many bytes of commands this node may append as a leader.
func (d *Driver) commandSpace(now time.Duration) int64 {
	return min(d.measuredSpace(now), d.space.BelowCeiling(), d.spaceOnWitness(now, d.admission.next))
}

// measuredSpace is commandSpace without the ceiling of a host's logs.
func (d *Driver) measuredSpace(now time.Duration) int64 {
	if d.core.Role() == proto.Leader && !d.majorityHasSpace(now, true) {
		return 0
	}
	return d.space.Commands()
}

// refusalForSpace returns nil if this leader may append that many bytes, and otherwise an error that matches ErrDiskFull.
func (d *Driver) refusalForSpace(now time.Duration, bytes int) error {
	if int64(bytes) <= d.commandSpace(now) {
		return nil
	}
	return d.diskFullError(now)
}

func (d *Driver) diskFullError(now time.Duration) error {
	if c := d.core; !d.majorityHasSpace(now, true) {
		return fmt.Errorf("%w: leader %s reports that no majority of the voters has disk space", proto.ErrDiskFull, c.ID())
	}
	if d.spaceOnWitness(now, 0) < min(d.space.Commands(), d.space.BelowCeiling()) {
		return fmt.Errorf("%w: leader %s reports that %s", proto.ErrDiskFull, d.core.ID(), d.describeFullWitness())
	}
	if disk := d.space.Disk(); d.exceedsLogShare() || disk.IsLimited || space.LacksInodes(disk) {
		return fmt.Errorf("%w: leader %s is out of disk space: %s", proto.ErrDiskFull, d.core.ID(), d.describeSpace())
	}
	return fmt.Errorf("%w: leader %s is out of disk space, with %d bytes free", proto.ErrDiskFull, d.core.ID(), d.space.Disk().Free)
}

// admit reports whether a batch fits into what was granted before it was dequeued. Otherwise it refuses the batch.
func (d *Driver) admit(now time.Duration, b *CommandBatch) bool {
	a, bytes := &d.admission, int64(b.LogBytes())
	if bytes > a.granted && a.hasWitness { // it may have got room, or fallen silent, since the grant
		d.care.marks.Follow(d.core.Log())
		a.granted = d.commandSpace(now)
	}
	if bytes > a.granted {
		d.care.refused = bytes
		d.work.Failed = append(d.work.Failed, FailedRun{Proposals: b.Proposals, Err: d.diskFullError(now)})
		return false
	}
	a.granted, a.isBlocked, d.care.refused = a.granted-bytes, false, 0
	d.space.FoundSpace(now)
	return true
}

// advanceAdmission decides what happens to the next commands. They wait for a moment if there is no space, and
// longer while a snapshot, another leader or the report of a witness may bring some. The wait begins again whenever entries are
// committed or compacted, because space follows both. That ends, since no command is appended meanwhile. For a witness that
// only lags they wait as for any slow majority.
func (d *Driver) advanceAdmission(now time.Duration) {
	c, a := d.core, &d.admission
	wasBlocked, timeout := a.isBlocked, c.ElectionTimeout()
	a.granted, a.hasWitness = d.commandSpace(now), d.currentOrder().witness != ""
	a.isBlocked, a.refuses, a.isStuck = c.Role() == proto.Leader && a.granted < max(1, a.next), false, false
	if !a.isBlocked {
		a.wasStuck, a.pendingAt = a.wasStuck && d.space.IsFull(), 0
		if c.Role() == proto.Leader {
			d.space.WantNothing() // the command that did not fit is gone
		}
		return
	}
	awaitsWitness := d.care.marks.OnlyLags(a.next) && min(d.measuredSpace(now), d.space.BelowCeiling()) >= max(1, a.next)
	if progress := c.Commit() + c.Log().Compacted().Index; !wasBlocked || progress != a.progress || awaitsWitness {
		a.blockedAt, a.progress = now, progress
	}
	d.space.Want(a.next)
	wait := timeout / 2
	mayHandOver := d.othersHaveSpace(now) && (d.space.IsExhausted() || !d.pausesHandover(now, forLargeCommand))
	if mayHandOver || d.isFreeingSpace(now) || d.fillsWitness(now, a.next) && !d.care.marks.KnowsRoom() {
		wait = 4 * timeout
	}
	a.refuses = now >= a.blockedAt+wait
	d.checkStuck(now)
}

// othersHaveSpace reports whether commands wait because this leader is full, and a majority of the others is not. The files
// of a restore would fill any other leader too.
func (d *Driver) othersHaveSpace(now time.Duration) bool {
	return d.admission.isBlocked && d.space.IsFull() && d.majorityHasSpace(now, false) && !d.sharesShortage(now) && !d.hasRestoreCaller()
}

// stuckCommandTimeouts is for how many election timeouts a leader keeps commands that no majority has space for.
const stuckCommandTimeouts = 10

// checkStuck has this leader step down, once, if the others have no space for the entries that precede this
// leader's first one. Until that is committed no read is served (§6.4). A leader with a shorter log can commit.
// The same holds for pieces of a restore that precede its end, because until then nobody can compact them.
// Commands that they cannot take block all later entries, also a change of the members. Their callers wait
// longer, because a snapshot may still free space.
func (d *Driver) checkStuck(now time.Duration) {
	c, a, timeout := d.core, &d.admission, d.core.ElectionTimeout()
	isStuck, wait := c.Commit() < c.Log().Last(), timeout
	if c.CommittedInTerm() && !c.ConfigurationAt(c.Commit()).Restore.IsUnderWay() {
		wait = stuckCommandTimeouts * timeout
	}
	if !isStuck {
		a.pendingAt = 0
		return
	}
	a.pendingAt = cmp.Or(a.pendingAt, now)
	goesOn := d.restore != nil && d.restore.began.Index > 0 && d.restore.began.Index <= c.Commit() && d.majorityTakesState(now, 0)
	if a.wasStuck || goesOn || now < max(a.blockedAt, a.pendingAt)+wait || d.majorityHasSpace(now, true) ||
		!d.isMajority(now, false, func(*follower) bool { return true }) {
		return
	}
	a.isStuck, a.wasStuck = true, true
}
