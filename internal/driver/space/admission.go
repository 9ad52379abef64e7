package space

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// What a leader does when disks are full. It accepts a command only if it has space and a majority has too.
// Otherwise the command waits in the inbox, for a snapshot or for another leader, and is then refused.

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

	isStuck  bool // see [Room.checkStuck]; only for one batch of steps
	wasStuck bool // since this node last had space
}

// sharesShortage reports whether this leader is one of many on its host that wait for a compaction, and no majority
// without it has had space for long. It then stays. Its successor would soon hand over too, and the first entries of
// all those leaders would fill the logs as fast as the hosts compact them.
func (r *Room) sharesShortage(f Facts) bool {
	return f.Leads() && r.grant.Lacking > fewLacking && r.isFreeing(f) &&
		!f.MajorityInContact(false, func(p *part.Follower) bool { return f.Now >= p.ShortUntil })
}

// majorityHasSpace reports whether full voters leave a majority in contact, with or without this leader.
func majorityHasSpace(t *part.Turn, withLeader bool) bool {
	if withLeader && !slices.ContainsFunc(t.Followers, func(p *part.Follower) bool { return p.IsFull && t.Configuration().Votes(p.ID()) }) {
		return true
	}
	return t.MajorityInContact(withLeader, func(p *part.Follower) bool { return !p.IsFull })
}

// AcceptsWithout reports whether a follower is full, while this leader and a majority are not.
func (r *Room) AcceptsWithout(t *part.Turn, id proto.NodeID) bool {
	p := t.Follower(id)
	return p != nil && p.IsFull && !r.isFull && majorityHasSpace(t, true)
}

// NoteWaiting records the size of the first batch that stays in the inbox, or 0.
func (r *Room) NoteWaiting(bytes int64) { r.admission.next = bytes }

// Waiting returns it.
func (r *Room) Waiting() int64 { return r.admission.next }

// Dequeues returns how many bytes of batches a leader may take from its inbox.
func (r *Room) Dequeues() int {
	switch a := &r.admission; {
	case a.refuses && a.granted == 0:
		return math.MaxInt
	case a.refuses:
		return int(max(a.next, a.granted)) // smaller ones may still fit
	default:
		return int(min(a.granted, math.MaxInt))
	}
}

// Refuses reports whether commands have waited too long.
func (r *Room) Refuses() bool { return r.admission.refuses }

// ForCommands returns how many bytes of commands of any size this node may append as a leader.
func (r *Room) ForCommands(f Facts) int64 { return min(r.onDisks(f.Turn), f.Limit.ForNext) }

// onDisks is ForCommands without the witness.
func (r *Room) onDisks(t *part.Turn) int64 {
	return min(r.Commands(), r.BelowCeiling(), r.onMajority(t, false))
}

// smallBytes is how much of the log a step may take on a node that is full of state. Nothing else tells deletions from other commands.
const smallBytes = 512

// Grant lets the next step append what there is space for. It returns ForCommands.
func (r *Room) Grant(f Facts) int64 {
	usual := r.ForCommands(f)
	r.admission.granted = usual
	if usual < smallBytes {
		r.admission.granted = max(usual, min(smallBytes, r.forSmall(), r.onMajority(f.Turn, true), f.Limit.ForNext))
	}
	return usual
}

// MayGrantMore reports whether a batch exceeds a grant that a witness has limited. That may have got room since, or fallen silent.
func (r *Room) MayGrantMore(bytes int64) bool {
	return bytes > r.admission.granted && r.admission.hasWitness
}

// Admit reports whether a batch fits into what was granted before it was dequeued.
func (r *Room) Admit(now time.Duration, bytes int64) bool {
	a := &r.admission
	if bytes > a.granted {
		return false
	}
	a.granted, a.isBlocked = a.granted-bytes, false
	r.FoundSpace(now)
	return true
}

// Refusal returns the error of a batch that does not.
func (r *Room) Refusal(f Facts) error {
	switch {
	case !majorityHasSpace(f.Turn, true):
		return fmt.Errorf("%w: leader %s reports that no majority of the voters has disk space", proto.ErrDiskFull, f.ID())
	case f.Limit.ForAny < r.onDisks(f.Turn):
		return fmt.Errorf("%w: leader %s reports that %s", proto.ErrDiskFull, f.ID(), f.DescribeFullWitness())
	case r.onMajority(f.Turn, false) < min(r.Commands(), r.BelowCeiling()):
		return fmt.Errorf("%w: leader %s reports that no majority of the voters has disk space for this command", proto.ErrDiskFull, f.ID())
	case r.lacksShare(f) || r.disk.IsLimited || lacksInodes(r.disk):
		return fmt.Errorf("%w: leader %s is out of disk space: %s", proto.ErrDiskFull, f.ID(), r.Describe(f))
	default:
		return fmt.Errorf("%w: leader %s is out of disk space, with %d bytes free", proto.ErrDiskFull, f.ID(), r.disk.Free)
	}
}

// Advance decides what happens to the next commands. They wait for a moment if there is no space, and
// longer while a snapshot, another leader or the report of a witness may bring some. The wait begins again whenever entries are
// committed or compacted, because space follows both. That ends, since no command is appended meanwhile. For a witness that
// only lags they wait as for any slow majority.
func (r *Room) Advance(f Facts) {
	a, timeout := &r.admission, f.ElectionTimeout()
	wasBlocked, needed := a.isBlocked, max(1, a.next)
	usual := r.Grant(f)
	a.hasWitness, a.isBlocked, a.refuses, a.isStuck = f.Witness != "", f.Leads() && usual < needed, false, false
	if !a.isBlocked {
		a.wasStuck, a.pendingAt = a.wasStuck && r.isFull, 0
		if f.Leads() {
			r.wanted = 0 // the command that did not fit is gone
		}
		return
	}
	awaitsWitness := f.Limit.OnlyLags && r.onDisks(f.Turn) >= needed
	if progress := f.Commit() + f.Log().Compacted().Index; !wasBlocked || progress != a.progress || awaitsWitness {
		a.blockedAt, a.progress = f.Now, progress
	}
	if r.isLimited && a.next > min(r.commands, r.BelowCeiling()) {
		r.wanted, r.wantsPiece = a.next, false
	}
	wait := timeout / 2
	if r.othersHaveSpace(f) && (r.isExhausted || f.MayHandOver) || r.isFreeing(f) || f.Limit.ForNext < needed && !f.Limit.KnowsRoom {
		wait = 4 * timeout
	}
	a.refuses = f.Now >= a.blockedAt+wait
	r.checkStuck(f)
}

// othersHaveSpace reports whether commands wait because this leader is full, and a majority of the others is not.
func (r *Room) othersHaveSpace(f Facts) bool {
	return r.admission.isBlocked && r.isFull && majorityHasSpace(f.Turn, false) && !r.sharesShortage(f) && !f.HasRestoreCaller
}

// IsFullAlone reports whether that has lasted.
func (r *Room) IsFullAlone(f Facts) bool { return r.othersHaveSpace(f) && r.IsLongFull(f) }

// stuckCommandTimeouts is for how many election timeouts a leader keeps commands that no majority has space for.
const stuckCommandTimeouts = 10

// checkStuck has this leader step down, once, if the others have no space for the entries that precede this
// leader's first one. Until that is committed no read is served (§6.4). A leader with a shorter log can commit.
// The same holds for pieces of a restore that precede its end, because until then nobody can compact them.
// Commands that they cannot take block all later entries, also a change of the members. Their callers wait
// longer, because a snapshot may still free space.
func (r *Room) checkStuck(f Facts) {
	a, wait := &r.admission, f.ElectionTimeout()
	if f.CommittedInTerm() && !f.ConfigurationAt(f.Commit()).Restore.IsUnderWay() {
		wait *= stuckCommandTimeouts
	}
	if f.Commit() == f.Log().Last() {
		a.pendingAt = 0
		return
	}
	a.pendingAt = cmp.Or(a.pendingAt, f.Now)
	if a.wasStuck || f.RestoreGoesOn || f.Now < max(a.blockedAt, a.pendingAt)+wait || majorityHasSpace(f.Turn, true) ||
		!f.MajorityInContact(false, func(*part.Follower) bool { return true }) {
		return
	}
	a.isStuck, a.wasStuck = true, true
}

// IsStuck reports whether it is to step down.
func (r *Room) IsStuck() bool { return r.admission.isStuck }
