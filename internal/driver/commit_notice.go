package driver

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// noticeDelay is how long a busy leader waits for a command that can carry its commit index to the followers.
const noticeDelay = 2 * time.Millisecond

// commitNotice decides when a leader sends a message only to raise a follower's commit index. That message and
// its answer cost as much as those of a command, and the next command would carry the index for nothing.
//
// The notice normally leaves one batch of steps after the commit. While commands follow commits closely it is
// withheld for up to noticeDelay. A follower that may wait for it gets it at once.
type commitNotice struct {
	index       proto.Index   // may be sent without entries
	dueAt       time.Duration // when a later index is sent at the latest; 0: none is withheld
	commandAt   time.Duration // when the last command was appended
	committedAt time.Duration // when the commit index last grew
	isBusy      bool          // the last command came less than noticeDelay after a commit
	promptUntil time.Duration // until then some follower may wait for it
}

// noteCommand records that a command was appended, whose messages carry commit.
func (n *commitNotice) noteCommand(now time.Duration, commit proto.Index, delay time.Duration) {
	n.index, n.dueAt, n.commandAt = commit, 0, now
	if now > n.committedAt { // otherwise both are in one batch of steps, which shows nothing
		n.isBusy = now < n.committedAt+delay
	}
}

// noteCommit records that the commit index has grown. If that took no time, the clock is that of a test, which
// expects the followers to apply the entries before it advances the clock.
func (n *commitNotice) noteCommit(now time.Duration) {
	n.committedAt, n.isBusy = now, n.isBusy && now > n.commandAt
}

// expectWaiters makes the notices to a member prompt for an election timeout. One that forwards reads or commands waits
// until it has applied them.
func (d *Driver) expectWaiters(now time.Duration, member proto.NodeID) {
	if p := d.follower(member); p != nil {
		p.promptUntil = now + d.core.ElectionTimeout()
		d.notice.promptUntil = p.promptUntil
	}
}

// isUnawaited reports whether commands follow each other closely, and no follower has callers that wait for them.
func (d *Driver) isUnawaited() bool { return d.notice.isBusy && d.advancedAt >= d.notice.promptUntil }

func (d *Driver) releaseNotice() {
	c := d.core
	d.notice.index, d.notice.dueAt, d.notice.isBusy = c.Commit(), 0, false
}

// scheduleNotice ends a batch of steps. It lets the next one send the commit index, or withholds it.
func (d *Driver) scheduleNotice(now time.Duration) {
	c := d.core
	switch n := &d.notice; {
	case n.index == c.Commit():
	case !n.isBusy || n.index < c.Configuration().Index || c.Handover() != nil:
		d.releaseNotice()
	case n.dueAt == 0:
		n.dueAt = now + d.noticeDelay()
	}
}
