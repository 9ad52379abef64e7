package driver

import (
	"fmt"
	"strings"
	"time"

	"github.com/raft/raft/internal/driver/compare"
	proto "github.com/raft/raft/internal/proto"
)

// Status returns the status of the node. applied may be newer than what the driver knows. shortage
// is why a write does not end, if that is known.
func (d *Driver) Status(now time.Duration, applied proto.Index, shortage error) proto.Status {
	c, applied := d.core, max(applied, d.applied)
	s := proto.Status{
		ID: c.ID(), Role: d.shownRole(), Term: c.Term(),
		Leader: d.servingLeader(), LeaderAddress: d.leaderAddress(),
		CommitIndex: c.Commit(), AppliedIndex: applied, DurableIndex: c.Log().Durable(),
		LastIndex:          c.Log().Last(),
		Members:            append([]proto.Member(nil), c.Configuration().Members...),
		ConfigurationIndex: c.Configuration().Index, Joint: c.Configuration().IsJoint(),
		SnapshotIndex: max(c.Snapshot().Index, d.durable.lastRemoved), SnapshotBytes: d.compaction.size,
		Receiving:    c.Incoming().Status(now),
		Asleep:       d.isAsleep,
		Refused:      d.refused,
		RetainedFrom: c.RetainedFrom(), RetentionLost: d.isRetentionLost(),
		Comparison:   comparisonStatus(d.comparisonResult()),
		OtherCluster: d.survey.all(),
	}
	s.Fingerprint, s.Founding = d.clusterIdentity()
	d.explain(now, &s, shortage)
	if c.Log().Last() >= c.Log().FirstKept() {
		s.FirstIndex = c.Log().FirstKept()
	}
	for _, p := range d.followers {
		peer := p.Status(now)
		peer.Trouble, peer.WaitsFor = d.lastErrorOf(p), d.waitOf(now, p)
		s.Peers = append(s.Peers, peer)
	}
	return s
}

// clusterIdentity returns Status.Fingerprint and Status.Founding.
func (d *Driver) clusterIdentity() (fingerprint, founding string) {
	c := d.core
	if c.Settings().Fingerprint != [16]byte{} {
		fingerprint = fmt.Sprintf("%x", c.Settings().Fingerprint)
	}
	if number := c.ConfigurationAt(c.Commit()).Founding; number != 0 {
		founding = fmt.Sprintf("%016x", number)
	}
	return fingerprint, founding
}

// lastErrorOf says in words what is wrong with a peer.
func (d *Driver) lastErrorOf(p *follower) string {
	if reason := d.rejected[p.ID()]; reason != "" {
		return reason
	}
	if finding := d.reach().To(p.ID()).Finding(); finding != "" {
		return finding
	}
	if p.isFull && p.LastError() == "" {
		return "its disk is full"
	}
	if p.Incarnation() == proto.AwaitedIncarnation {
		return strings.TrimPrefix(d.searchOf(p.ID()).lastError+"; it has not answered since it was added", "; ")
	}
	if c := d.core; d.lacksCompacted(p) && c.WithholdsState() {
		return "it needs a snapshot, and this node sends none until its state agrees with a majority"
	}
	if c := d.core; d.lacksCompacted(p) && p.Transfer() == nil {
		return fmt.Sprintf("it needs entries from %d on, and the log starts at %d: it waits for a snapshot", p.Next(), c.Log().FirstKept())
	}
	lastError := p.Trouble()
	if p.Incarnation() == proto.AnyInitialMember && !p.IsRemoved() {
		return strings.TrimPrefix(lastError+"; it has not been heard from since the cluster was bootstrapped", "; ")
	}
	return lastError
}

// explain says why there is no leader or no progress.
func (d *Driver) explain(now time.Duration, s *proto.Status, shortage error) {
	c, applied := d.core, s.AppliedIndex
	if shortage != nil {
		s.Addf(proto.CauseDiskStalled, "the log waits for a free file descriptor: %v", shortage)
	} else if d.diskHangs(now, c.ElectionTimeout()) {
		s.Addf(proto.CauseDiskStalled, "the disk has not answered for %v", d.diskWait(now).Round(time.Millisecond))
	}
	if c.Role() == proto.Leader {
		d.addLag(now, s)
	} else {
		c.ExplainElection(now, s)
	}
	switch _, member := c.Configuration().Member(c.ID()); {
	case c.Configuration().Index == 0 && c.Incoming() != nil:
		s.Addf(proto.CauseNotMember, "it learns the members from its first snapshot, which %s is sending", c.Incoming().Peer())
	case c.Configuration().Index == 0 && c.Settings().OldState > 0:
		s.Addf(proto.CauseNotMember, "it waits until a leader adds it, and does not bootstrap, because %s", proto.StateWithoutLog(c.Settings().OldState))
	case c.Configuration().Index == 0 && d.settings.Peers[c.ID()] != "" && len(d.MembershipView(now).Survivors) > 0:
		s.Addf(proto.CauseNotMember, "it waits until a leader adds it, and does not bootstrap, because it has seen an existing cluster with %v; if that cluster is gone for good, "+proto.DiscardData+" and start it again",
			d.MembershipView(now).Survivors)
	case c.Configuration().Index == 0 && d.settings.Peers[c.ID()] != "":
		s.Addf(proto.CauseNotMember, "it waits until a leader adds it, or until all of Peers run and know no cluster")
	case c.Configuration().Index == 0:
		s.Addf(proto.CauseNotMember, "it waits until a leader adds it")
	case c.Learned().DismissedAt > 0:
		s.Addf(proto.CauseNotMember, "a leader has said that it is no member as of entry %d", c.Learned().DismissedAt)
	case !member:
		s.Addf(proto.CauseNotMember, "it is not a member according to entry %d, its last configuration", c.Configuration().Index)
	case proto.IncarnationsDiffer(c.Configuration().Incarnation(c.ID()), c.Settings().Incarnation):
		s.Addf(proto.CauseNotMember, "entry %d, its last configuration, lists it with another data directory", c.Configuration().Index)
	}
	s.AddReason(proto.CauseMajorityLost, c.Deadlock())
	if applied < c.Commit() {
		s.Addf(proto.CauseUnapplied, "the state machine has %d committed entries still to apply", c.Commit()-applied)
	}
	d.explainReadiness(now, s)
	d.explainSpace(now, s)
	d.explainWitness(now, s)
	if c.IsInstalling() {
		s.Addf(proto.CauseRestoring, "a snapshot is replacing the log")
	}
	if d.isChecking {
		s.Addf(proto.CauseRestoring, "the state machine is checking a backup")
	}
	if index := d.compaction.restoring; index > 0 {
		s.Addf(proto.CauseRestoring, "the state machine is restoring the snapshot of entry %d", index)
	} else if d.compaction.isPartial {
		s.Addf(proto.CauseRestoring, "the state machine holds part of a snapshot, and waits for a complete one")
	}
	if reason := d.compaction.restoreError; reason != "" {
		s.Addf(proto.CauseSnapshotFailed, "the state machine waits for its snapshot: %s", reason)
	}
	if reason := d.compaction.lastError; reason != "" {
		s.Addf(proto.CauseSnapshotFailed, "no snapshot could be taken: %s", reason)
	}
	if t := c.Incoming(); t != nil && t.LastError() != "" {
		s.Addf(proto.CauseSnapshotFailed, "the snapshot that %s sends cannot be stored: %s", t.Peer(), t.LastError())
	}
	for _, id := range proto.SortedKeys(d.rejected) {
		if d.isRelevantPeer(id) {
			s.Addf(proto.CausePeerRefused, "this node refuses messages from %s: %s", id, d.rejected[id])
		}
	}
	s.AddReason(proto.CauseOtherCluster, d.survey.finding())
	s.AddReason(proto.CauseStatesDiffer, compare.Describe(d.comparisonResult()))
}

// addLag says what a leader's uncommitted entries wait for.
func (d *Driver) addLag(now time.Duration, s *proto.Status) {
	c := d.core
	last := c.Log().Last()
	if c.Commit() == last {
		return
	}
	s.Addf(proto.CauseUncommitted, "entries %d to %d wait for %s", c.Commit()+1, last, c.Configuration().DescribeQuorum())
	if c.Log().Durable() < last {
		s.Addf(proto.CauseUncommitted, "this node's disk has them up to %d", c.Log().Durable())
	}
	for _, p := range d.followers {
		if p.Match() >= last {
			continue
		}
		line := fmt.Sprintf("%s has them up to %d and last answered %v ago", p.ID(), p.Match(), (now - p.Contact()).Round(time.Millisecond))
		if t := d.lastErrorOf(p); t != "" {
			line += " (" + t + ")"
		}
		s.Addf(proto.CauseUncommitted, "%s", line)
	}
}
