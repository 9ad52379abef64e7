package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A restore replaces the state of a running cluster by that of a backup. All that must outlast a leader is in the log:
//
//	configuration      pieces of       configuration      no-ops of        snapshot of      the log
//	with Restore.From  the state       with Restore.To    later leaders    entry To         goes on
//	-------------------+---------------+------------------+------------    ================+---------
//	the leader checks                  committed: it                       in the next
//	the state                          will happen                         history
//
// From the first configuration on the log takes no command and no change of the members, and no snapshot covers a
// piece. Once the second one is committed, any node that has it can build the snapshot from its log, and all build
// the same one. Nothing that follows the decision has any effect, so the snapshot may replace it. A node that lacks the
// decision gets the snapshot from a leader, like any other.
//
// This file has the rules. Package driver/restoring has the leader's part up to the decision, and driver/state the rest.

// Rebuilt reports that the snapshot of a restore is on disk.
type Rebuilt struct{ proto.SnapshotMetadata }

// resumption lets the leader that has installed a restore lead on, in the next history.
type resumption struct {
	isDue bool          // it campaigns once the snapshot has replaced the log
	until time.Duration // it expects to lead by then
}

// handleRebuilt installs the snapshot of a restore.
func (c *Core) handleRebuilt(now time.Duration, e Rebuilt) {
	if c.role == proto.Leader {
		c.resumption = resumption{isDue: true, until: now + 2*c.settings.ElectionTimeout}
	}
	if c.currentTerm < e.Term {
		c.becomeFollower(now, e.Term, "")
	}
	_ = c.Install(now, e.SnapshotMetadata) // it fails the node itself
}

// ResumesLeading reports whether this node campaigns once the snapshot of a restore has replaced its log.
func (c *State) ResumesLeading() bool { return c.resumption.isDue }

// resumeLeading campaigns as a successor would. The voters may still be quiet for a leader, but no leader has a
// lease once a restore is decided.
func (c *Core) resumeLeading(now time.Duration) {
	if !c.resumption.isDue || c.IsInstalling() {
		return
	}
	c.resumption.isDue = false
	if c.leader == "" && c.currentTerm == c.log.LastTerm() && c.MayLead() {
		c.Info("start election", "", "it has led the restore")
		c.becomeCandidate(now)
		c.namedIn = c.currentTerm
		c.askForVotes(proto.VoteRequest{Term: c.currentTerm, Transfer: true}, promise{c.candidacy, c.log.Last()})
	}
}

// withdrawToRebuild reports whether this node has won, or could win, a term after the snapshot of a restore without
// having that snapshot. It must not lead then, because its entries would be more up-to-date than the snapshot.
//
// Only a committed decision leads to such terms, and the winner of an election has all that is committed (§3.6.3).
// So it commits its decision, which lets it build the snapshot.
func (c *Core) withdrawToRebuild(now time.Duration) bool {
	if r := c.configuration.Restore; !r.IsDecided() || c.currentTerm < r.To.Term {
		return false
	}
	if c.role == proto.Candidate {
		c.commitTo(c.configuration.Index)
		c.becomeFollower(now, c.currentTerm, "")
	}
	return c.configuration.Index <= c.commitIndex
}

// HasRestoredSnapshot reports whether the newest snapshot is that of a restore. It does not come from this node's
// state machine, so it is good even if that differs.
func (c *State) HasRestoredSnapshot() bool {
	return c.snapshot.Index > 0 && c.snapshot == c.configuration.Restore.To
}
