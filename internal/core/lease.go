package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// lease is a leader's right to answer reads without a round (§6.4.1). While a majority is quiet, no
// other node can be elected. Voters are quiet from when they receive a heartbeat. That is after it
// was sent, however late their answers arrive, so the lease counts from the sending of the round.
type lease struct {
	held  bool
	since time.Duration // when the last round was sent that a majority has answered
	round uint64        // the round that renews the lease; 0 if the next one does
	sent  time.Duration // when that round was sent
	under uint64        // the value of reconfigured then; in another configuration other voters count
	void  bool          // until the end of the term, because a successor was asked to campaign, and quiet voters may elect it
}

// renewWith lets the round that begins renew the lease, unless an earlier one is still to do so.
func (c *Core) renewWith(round uint64, now time.Duration) {
	l := &c.lease
	if l.under != c.reconfigured {
		*l = lease{under: c.reconfigured, void: l.void}
	}
	if l.round == 0 {
		l.round, l.sent = round, now
	}
}

// renewLease renews the lease once a majority has answered. Voters that are quiet for less than
// this leader's election timeout do not count.
func (c *Core) renewLease() {
	l := &c.lease
	if c.settings.Lease == 0 || l.round == 0 || l.under != c.reconfigured {
		return
	}
	answered := c.QuorumValue(c.round, func(p *Progress) uint64 { // the leader itself votes for no other node
		if p.quiet >= c.settings.ElectionTimeout {
			return p.answered
		}
		return 0
	})
	if answered >= l.round {
		l.held, l.since, l.round = true, l.sent, 0
	}
}

// recordQuiet makes a voter's promise durable before it leaves. A longer one from before the start stays until it has run out.
func (c *Core) recordQuiet(now time.Duration, quiet uint64) {
	if known := c.learned.Quiet; quiet > known || quiet < known && now >= c.quietAfterStart {
		c.learned.Quiet = quiet
		c.NoteChange()
	}
}

// owesLongerQuiet reports whether this node has promised a longer quiet before its start than its election wait keeps.
func (c *Core) owesLongerQuiet(now time.Duration) bool {
	return now < c.quietAfterStart && c.learned.Quiet > uint64(c.settings.ElectionTimeout)
}

// HoldsLease reports whether a leader may answer reads by its clock.
func (c *State) HoldsLease(now time.Duration) bool { return now < c.LeaseEnd() }

// LeaseEnd returns when the lease ends, or 0 if there is none. The lease is shorter than the quiet
// of the voters, by as much as clocks may differ. A leader that is not a voter has none: it leads
// only until the change that removed it ends.
func (c *State) LeaseEnd() time.Duration {
	l := c.lease
	if c.role != proto.Leader || !c.IsVoterOf(c.configuration) || !l.held || l.void || l.under != c.reconfigured || !c.knowsReadIndex() {
		return 0
	}
	return l.since + c.settings.Lease
}
