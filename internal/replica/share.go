package replica

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica/budget"
)

// Budgets are what the replicas of a host share. The pools are separate, so that local callers cannot starve
// replication.
type Budgets struct {
	Proposals budget.Pool // commands, from their caller until they are applied and on this disk
	Received  budget.Pool // a leader's entries, until they are on this disk
	Caches    budget.Pool // the ends of the logs

	budget.Ledger

	Writes, Sends, Receives budget.Slots // of snapshots
	Elections, Bootstraps   budget.Slots

	Host atomic.Pointer[HostState] // never nil

	records budget.Pace // of the first cluster records of new replicas

	IsBusy atomic.Bool // several groups write at a time

	snapshotRate int
	feeding      atomic.Int64 // replicas that divide that rate
	finished     atomic.Int64 // see [part.Allowance.FinishedBytes]
}

// maxSnapshots is how many snapshots a host writes at once, how many it sends, and how many it receives.
// Backups, checksums and a live restore do not wait for a slot.
const maxSnapshots = 4

// MaxElections is how many elections the replicas of a host begin at once.
const MaxElections = 256

// cheapCacheBytes is how much the replicas of a busy host keep in memory before they drop needless entries. A smaller
// heap would only be collected more often.
const cheapCacheBytes = 16 << 20

// NewBudgets returns the budgets of a host.
func NewBudgets(memoryBytes, snapshotRate int) *Budgets {
	b := &Budgets{snapshotRate: snapshotRate}
	b.Proposals.Size, b.Received.Size, b.Caches.Size = int64(memoryBytes/4), int64(memoryBytes/4), int64(memoryBytes/2)
	b.Writes.Size, b.Sends.Size, b.Receives.Size = maxSnapshots, maxSnapshots, maxSnapshots
	b.Sends.Parts, b.Receives.Parts = maxSnapshots, maxSnapshots // one of each is kept for voters
	b.Elections.Size, b.Bootstraps.Size = MaxElections, maxBootstraps
	b.Elections.Parts = 4 // idle groups keep their slots long, and those with callers and no majority campaign for ever
	b.Host.Store(new(HostState))
	return b
}

// SetReplicas gives each of that many replicas a floor in each pool. Its own commands and the forwarded ones have one each.
func (b *Budgets) SetReplicas(count int) {
	b.Proposals.SetUsers(2 * count)
	b.Received.SetUsers(count)
	b.Caches.SetUsers(count)
	b.Groups.Store(int64(count))
}

// MemoryBytes returns how much memory the replicas have borrowed.
func (b *Budgets) MemoryBytes() int64 {
	return b.Proposals.Used() + b.Received.Used() + b.Caches.Used()
}

// share is what the turns of a replica hold of the budgets. The inbox holds the rest.
type share struct {
	*Budgets
	cache                   budget.Loan
	write, send, receive    budget.Claim
	election                budget.Claim
	account                 *budget.Account
	ownFeeding, ownFinished int64
	wasLate                 bool          // a turn was, since it has its election slot
	writesLater             bool          // see [part.Demand]
	lastChunk               time.Duration // when it arrived

	// When the snapshot that has the slot began or last grew, and how much all snapshots had written then.
	writeMovedAt time.Duration
	writtenBytes int64

	nextWrite *Job // of a captured snapshot, which waits for the slot if its capture was slow; nil: none
}

func newShare(b *Budgets, account *budget.Account, wake func()) *share {
	return &share{
		Budgets: b, account: account, cache: budget.Loan{Pool: &b.Caches},
		write:    budget.Claim{Slots: &b.Writes, Wake: wake},
		send:     budget.Claim{Slots: &b.Sends, Wake: wake},
		receive:  budget.Claim{Slots: &b.Receives},
		election: budget.Claim{Slots: &b.Elections, Wake: wake},
	}
}

// allow tells a driver what its next step may use, if that may append so many bytes.
func (s *share) allow(d *driver.Driver, bytes int64) {
	feeding := max(1, s.feeding.Load())
	d.Allow(part.Allowance{
		CacheBytes:    s.cache.Limit(),
		InflightBytes: int(max(1, s.Received.Size/4/feeding)), // well within what a host like this one takes
		SnapshotRate:  max(1, s.snapshotRate/int(feeding)),
		ProposedBytes: int(s.Proposals.Used()),
		FinishedBytes: s.finished.Load(),
		Grant:         s.account.Take(bytes),
		MayWrite:      s.write.IsHeld(), MaySend: s.send.IsHeld(), IsBusy: s.IsBusy.Load(),
		LacksElectionSlot: !s.election.IsHeld(),
		MayKeepNeedless:   s.Caches.Used() < min(cheapCacheBytes, s.Caches.Size/8),
	})
}

// hold borrows what a replica demands, and returns the rest.
func (s *share) hold(demand part.Demand) {
	s.cache.Set(demand.CachedBytes)
	s.account.Hold(&demand)
	budget.SetPart(&s.feeding, &s.ownFeeding, int64(proto.BoolToUint(demand.IsFeeding)))
	s.ownFinished = min(s.ownFinished, demand.FinishedBytes) // the sum never falls
	budget.SetPart(&s.finished, &s.ownFinished, demand.FinishedBytes)
	s.write.Want(demand.Writes)
	s.send.Want(demand.Sends)
	if demand.SendsToVoter && !s.send.IsHeld() {
		s.send.Hurry()
	}
	if s.election.IsHeld() && !demand.Elects {
		s.Elections.Adapt(s.wasLate)
	}
	s.election.Want(demand.Elects)
	s.wasLate = s.wasLate && s.election.IsHeld()
	if demand.IsUrgent {
		s.election.Hurry()
	}
	s.writesLater = demand.WritesLater
}

// updateShare frees what other groups must not wait for, and records what a turn has left in use.
// isStillIdle says that it could wait before this turn, which has brought nothing.
func (r *Replica) updateShare(now time.Duration, isStillIdle bool) {
	driver.SendReplies(r.driver.RefuseStalledRequests())
	s, q, demand := r.share, &r.receiving, r.driver.Demand(now)
	if s.write.IsHeld() && r.isWriteStuck(now) {
		demand.Writes = false
	}
	demand.Writes = demand.Writes || s.nextWrite != nil
	s.hold(demand)
	r.isInLine.Store((demand.Elects || isStillIdle) && !demand.IsUrgent && !s.election.IsHeld() && r.core.Role() != proto.Leader)
	if s.nextWrite != nil {
		s.write.Hurry() // before any further capture, so that few views are open
		if s.write.IsHeld() {
			r.runNextWrite()
		}
	}
	if !s.write.IsHeld() {
		s.writeMovedAt = 0
	}
	r.Inbox.holdBeyondQueues(demand.ProposedBytes, demand.ReceivedBytes)
	if s.receive.IsHeld() && !q.busy && len(q.chunks) == 0 {
		s.receive.Want(q.receiver.IsReceiving() && now < s.lastChunk+2*r.settings.Core.ElectionTimeout)
	}
}

func (r *Replica) runNextWrite() {
	if s := r.share; s != nil && s.nextWrite != nil {
		job := *s.nextWrite
		s.nextWrite = nil
		r.env.Run(job)
	}
}

// stuckWriteTimeouts is for how many election timeouts a snapshot keeps its slot without writing a byte. It is long,
// because a snapshot without a slot goes on, and slows down the others.
const stuckWriteTimeouts = 10

// isWriteStuck reports whether the snapshot that has a slot does not begin, or hangs. Other groups must not wait for it,
// unless the disk of the host stalls: then theirs would hang too.
func (r *Replica) isWriteStuck(now time.Duration) bool {
	s := r.share
	if written := r.snapshots.WrittenBytes(); s.writeMovedAt == 0 || written != s.writtenBytes || s.Host.Load().Stall > 0 {
		s.writeMovedAt, s.writtenBytes = now, written
	}
	return now >= s.writeMovedAt+stuckWriteTimeouts*r.settings.Core.ElectionTimeout
}

// noteTask keeps the time that a snapshot has waited to begin from counting against it.
func (s *share) noteTask(task *driver.ApplyTask) {
	if s != nil && task.Capture != nil && task.Capture.Kind != proto.ToChecksum {
		s.writeMovedAt = 0
	}
}

// noteLate keeps a time in which the whole process stood still from counting against a snapshot. If turns are so late that
// answers may miss their timeouts, the host begins fewer elections: those that fail would otherwise keep it that slow.
func (s *share) noteLate(late, electionTimeout time.Duration) {
	if s == nil {
		return
	}
	if s.writeMovedAt > 0 {
		s.writeMovedAt += late
	}
	s.wasLate = s.wasLate || late > electionTimeout/8
}

// returnShare returns all that the work on a disk has borrowed.
func (r *Replica) returnShare() {
	if s := r.share; s != nil {
		r.runNextWrite() // it is cancelled, and closes its view
		s.hold(part.Demand{})
		s.writeMovedAt = 0
		s.receive.Want(false)
		r.Inbox.holdBeyondQueues(0, 0)
	}
}

// admitChunk returns an error if the host receives too many other snapshots. The leader tries again.
func (r *Replica) admitChunk() error {
	switch s := r.share; {
	case s == nil:
	case !s.receive.Try(r.core.IsVoterOf(r.core.Configuration())):
		return fmt.Errorf("%w: host %s is already receiving %d other snapshots", proto.ErrOverloaded, r.ID(), s.Receives.Taken())
	default:
		s.lastChunk = r.env.Now()
	}
	return nil
}

// loans is what an inbox has borrowed from a host. Its bytes stay borrowed after the loop has dequeued them.
type loans struct {
	proposed, received budget.Loan
	unfinished         int // of dequeued proposals
	arrived, unsaved   int // of a leader's entries: in the inbox, and dequeued
}

// holdBeyondQueues records how many of the dequeued bytes are still in use.
func (q *Inbox) holdBeyondQueues(unfinished, unsaved int) {
	q.mu.Lock()
	defer q.unlock()
	q.unfinished, q.unsaved = unfinished, unsaved
	q.received.Set(q.arrived + q.unsaved)
	q.grantCapacity()
}

// admitEntries borrows the memory for a leader's entries, and reports whether the host has it.
func (q *Inbox) admitEntries(bytes int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if bytes > 0 && !q.received.Fits(bytes) {
		return false
	}
	q.arrived += bytes
	q.received.Set(q.arrived + q.unsaved)
	return true
}
