// Package pacing saves a leader messages and batches of steps. It only delays, so it has no bearing on safety.
package pacing

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Pace is what a leader holds back. The zero value is that of a node which does not lead.
type Pace struct {
	notice    notice
	spare     spareBatch
	followers part.Each[follower]
	stalledAt time.Duration // from then on commits count as waiting; 0: all entries are committed
}

type follower struct {
	promptUntil time.Duration // see [Pace.ExpectWaiters]
	isSpare     bool          // the last commit did not need it
}

// New returns that of a leader which has just been elected.
func New(t *part.Turn) Pace { return Pace{notice: notice{index: t.Commit()}} }

// notice decides when a leader sends a message only to raise a follower's commit index. That message and
// its answer cost as much as those of a command, and the next command would carry the index for nothing.
//
// The notice normally leaves one batch of steps after the commit. While commands follow commits closely it is
// withheld for up to noticeDelay. A follower that may wait for it gets it at once.
type notice struct {
	index       proto.Index   // may be sent without entries
	dueAt       time.Duration // when a later index is sent at the latest; 0: none is withheld
	commandAt   time.Duration // when the last command was appended
	committedAt time.Duration // when the commit index last grew
	isBusy      bool          // the last command came less than noticeDelay after a commit
	promptUntil time.Duration // until then some follower may wait for it
}

// NoticeDelay is how long a busy leader waits for a command that can carry its commit index to the followers.
const NoticeDelay = 2 * time.Millisecond

// noticeDelay is longer on a busy host, whose callers wait for a processor.
func noticeDelay(t *part.Turn) time.Duration {
	if t.Allowance.IsBusy {
		return max(NoticeDelay, t.HeartbeatInterval())
	}
	return NoticeDelay
}

// NoteAppended records that a command was appended, whose messages carry the commit index.
func (p *Pace) NoteAppended(t *part.Turn) {
	n := &p.notice
	n.index, n.dueAt, n.commandAt = t.Commit(), 0, t.Now
	if t.Now > n.committedAt { // otherwise both are in one batch of steps, which shows nothing
		n.isBusy = t.Now < n.committedAt+noticeDelay(t)
	}
}

// NoteCommit records that the commit index has grown. If that took no time, the clock is that of a test, which expects the
// followers to apply the entries before it advances the clock. The followers that are not spare are a majority, with this leader.
func (p *Pace) NoteCommit(t *part.Turn) {
	n := &p.notice
	n.committedAt, n.isBusy, p.stalledAt = t.Now, n.isBusy && t.Now > n.commandAt, 0
	for _, f := range t.Followers {
		p.followers.Of(f).isSpare = t.Allowance.IsBusy && f.Match() < t.Commit()
	}
}

// ExpectWaiters makes the notices to a member prompt for an election timeout. One that forwards reads or commands waits
// until it has applied them.
func (p *Pace) ExpectWaiters(t *part.Turn, member proto.NodeID) {
	if f := t.Follower(member); f != nil {
		p.notice.promptUntil = t.Now + t.ElectionTimeout()
		p.followers.Of(f).promptUntil = p.notice.promptUntil
	}
}

// isUnawaited reports whether commands follow each other closely, and no follower has callers that wait for them.
func (p *Pace) isUnawaited(now time.Duration) bool {
	return p.notice.isBusy && now >= p.notice.promptUntil
}

// Announced returns [core.Conditions.AnnouncedCommit].
func (p *Pace) Announced() proto.Index { return p.notice.index }

func (n *notice) release(t *part.Turn) { n.index, n.dueAt, n.isBusy = t.Commit(), 0, false }

// Tick releases a notice that is due.
func (p *Pace) Tick(t *part.Turn) {
	if n := &p.notice; n.dueAt > 0 && t.Now >= n.dueAt {
		n.release(t)
	}
}

// CommitsWait returns [core.Conditions.CommitsWait]. Contact shows nothing about that: a follower answers while its disk hangs.
func (p *Pace) CommitsWait(t *part.Turn) bool { return p.stalledAt > 0 && t.Now >= p.stalledAt }

// Finish ends a leader's batch of steps. It lets the next one send the commit index, or withholds it.
func (p *Pace) Finish(t *part.Turn) {
	if p.stalledAt == 0 && t.Commit() < t.Log().Last() {
		p.stalledAt = t.Now + t.ElectionTimeout()
	}
	switch n := &p.notice; {
	case n.index == t.Commit():
	case !n.isBusy || n.index < t.Configuration().Index || t.Handover() != nil:
		n.release(t)
	case n.dueAt == 0:
		n.dueAt = t.Now + noticeDelay(t)
	}
}

// fullFollowerBatch bounds the messages to a follower without disk space, which mostly refuses them.
const fullFollowerBatch = 4 << 10

// Limit returns when a follower gets entries, and how many.
func (p *Pace) Limit(t *part.Turn, f *part.Follower) core.Limit {
	limit := core.Limit{SendAt: f.PausedUntil, Bytes: t.Allowance.InflightBytes, AwaitsCommit: t.Now < p.followers.Of(f).promptUntil}
	if p.awaitsSpareBatch(f) {
		limit.SendAt = max(p.spare.dueAt, f.PausedUntil)
	}
	if f.IsFull {
		limit.BatchBytes = fullFollowerBatch
	}
	return limit
}

// AddNeed adds what is withheld.
func (p *Pace) AddNeed(n *part.Need) {
	n.WakeAt(p.notice.dueAt)
	n.WakeAt(p.spare.dueAt)
}
