package core

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Status returns the status of the node. applied may be newer than what the driver knows. shortage
// is why a write does not end, if that is known.
func (d *Driver) Status(now time.Duration, applied proto.Index, shortage error) proto.Status {
	c, applied := d.core, max(applied, d.applied)
	s := proto.Status{
		ID: c.settings.ID, Role: c.role, Term: c.currentTerm,
		Leader: c.leader, LeaderAddress: d.leaderAddress(),
		CommitIndex: c.commitIndex, AppliedIndex: applied, DurableIndex: c.log.Durable(),
		LastIndex:          c.log.Last(),
		Members:            append([]proto.Member(nil), c.configuration.Members...),
		ConfigurationIndex: c.configuration.Index, Joint: c.configuration.IsJoint(),
		SnapshotIndex: c.snapshot.Index, SnapshotBytes: d.compaction.size,
		Receiving:    c.incoming.status(now),
		Asleep:       d.sleep.isAsleep,
		Refused:      d.refused,
		Comparison:   comparisonStatus(d.comparisonResult()),
		OtherCluster: append([]proto.NodeID(nil), d.survey.foreign...),
	}
	s.Fingerprint, s.Founding = c.clusterIdentity()
	d.explain(now, &s, shortage)
	if c.log.Last() >= c.log.FirstKept() {
		s.FirstIndex = c.log.FirstKept()
	}
	for _, p := range c.peers {
		s.Peers = append(s.Peers, proto.PeerStatus{
			ID: p.id, Match: p.match, Next: p.next, Replicating: !p.probing,
			Inflight: len(p.inflight), InflightBytes: p.bytes,
			LastContact: now - p.contact, RoundTrip: p.took, Trouble: d.lastErrorOf(p), Snapshot: p.transfer.status(now),
		})
	}
	return s
}

// clusterIdentity returns Status.Fingerprint and Status.Founding.
func (c *Core) clusterIdentity() (fingerprint, founding string) {
	if c.settings.Fingerprint != [16]byte{} {
		fingerprint = fmt.Sprintf("%x", c.settings.Fingerprint)
	}
	if number := c.ConfigurationAt(c.commitIndex).Founding; number != 0 {
		founding = fmt.Sprintf("%016x", number)
	}
	return fingerprint, founding
}

// lastErrorOf says in words what is wrong with a peer.
func (d *Driver) lastErrorOf(p *progress) string {
	if reason := d.rejected[p.id]; reason != "" {
		return reason
	}
	if p.isFull && p.lastError == "" {
		return "its disk is full"
	}
	if p.disk == proto.AwaitedDisk {
		return strings.TrimPrefix(d.searchOf(p.id).lastError+"; it has not answered since it was added", "; ")
	}
	if c := d.core; c.lacksCompacted(p) && c.withholdsState() {
		return "it needs a snapshot, and this node sends none until its state agrees with a majority"
	}
	if c := d.core; c.lacksCompacted(p) && p.transfer == nil {
		return fmt.Sprintf("it needs entries from %d on, and the log starts at %d: it waits for a snapshot", p.next, c.log.FirstKept())
	}
	lastError := cmp.Or(p.stuck, p.lastError)
	if p.disk == proto.AnyFounder && !p.removed {
		return strings.TrimPrefix(lastError+"; it has not been heard from since the cluster was founded", "; ")
	}
	return lastError
}

// explain says why there is no leader or no progress.
func (d *Driver) explain(now time.Duration, s *proto.Status, shortage error) {
	c, applied := d.core, s.AppliedIndex
	if shortage != nil {
		s.Addf(proto.CauseDiskStalled, "the log waits for a free file descriptor: %v", shortage)
	} else if c.diskHangs(now, c.settings.ElectionTimeout) {
		s.Addf(proto.CauseDiskStalled, "the disk has not answered for %v", c.diskWait(now).Round(time.Millisecond))
	}
	switch {
	case c.role == proto.Leader:
		d.addLag(now, s)
	case c.role != proto.Follower:
		s.Causes = append(s.Causes, proto.CauseNoLeader)
		d.addBallots(s)
	case c.leader == "" && c.mayLead():
		s.Addf(proto.CauseNoLeader, "no leader is known; this node campaigns in %v unless one is heard from",
			max(0, c.electionDeadline-now).Round(time.Millisecond))
	case c.leader == "":
		s.Addf(proto.CauseNoLeader, "no leader is known, and this node does not campaign")
	}
	switch _, member := c.configuration.Member(c.settings.ID); {
	case c.configuration.Index == 0 && d.settings.Peers[c.settings.ID] != "" && len(d.MembershipView(now).Survivors) > 0:
		s.Addf(proto.CauseNotMember, "it waits until a leader adds it, and founds no cluster, because it has met one with %v; if that is gone for good, "+proto.DiscardData+" and start it again",
			d.MembershipView(now).Survivors)
	case c.configuration.Index == 0 && d.settings.Peers[c.settings.ID] != "":
		s.Addf(proto.CauseNotMember, "it waits until a leader adds it, or until all of Peers run and know no cluster")
	case c.configuration.Index == 0:
		s.Addf(proto.CauseNotMember, "it waits until a leader adds it")
	case !member:
		s.Addf(proto.CauseNotMember, "it is not a member according to entry %d, its last configuration", c.configuration.Index)
	case proto.DisksDiffer(c.configuration.Disk(c.settings.ID), c.settings.Incarnation):
		s.Addf(proto.CauseNotMember, "entry %d, its last configuration, knows it with another disk", c.configuration.Index)
	}
	if c.deadlock != "" {
		s.Addf(proto.CauseMajorityLost, "%s", c.deadlock)
	}
	if applied < c.commitIndex {
		s.Addf(proto.CauseUnapplied, "the state machine has %d committed entries still to apply", c.commitIndex-applied)
	}
	d.explainReadiness(now, s)
	d.explainRoom(now, s)
	if c.isInstalling() {
		s.Addf(proto.CauseRestoring, "a snapshot is taking the place of the log")
	}
	if d.isTrying {
		s.Addf(proto.CauseRestoring, "the state machine is trying a backup")
	}
	if index := d.compaction.restoring; index > 0 {
		s.Addf(proto.CauseRestoring, "the state machine is restoring the snapshot of entry %d", index)
	} else if d.compaction.isPartial {
		s.Addf(proto.CauseRestoring, "the state machine holds a part of a snapshot, and waits for a whole one")
	}
	if reason := d.compaction.restoreError; reason != "" {
		s.Addf(proto.CauseSnapshotFailed, "the state machine waits for its snapshot: %s", reason)
	}
	if reason := d.compaction.lastError; reason != "" {
		s.Addf(proto.CauseSnapshotFailed, "no snapshot could be taken: %s", reason)
	}
	if t := c.incoming; t != nil && t.lastError != "" {
		s.Addf(proto.CauseSnapshotFailed, "the snapshot that %s sends cannot be stored: %s", t.peer, t.lastError)
	}
	for _, id := range proto.SortedKeys(d.rejected) {
		if d.isRelevantPeer(id) {
			s.Addf(proto.CausePeerRefused, "%s is turned away: %s", id, d.rejected[id])
		}
	}
	s.AddReason(proto.CauseOtherCluster, d.survey.finding())
	s.AddReason(proto.CauseStatesDiffer, DescribeComparison(d.comparisonResult()))
}

// addBallots says how the present election or pre-election stands.
func (d *Driver) addBallots(s *proto.Status) {
	c := d.core
	what := "vote"
	if c.role == proto.PreCandidate {
		what = "pre-vote"
	}
	for _, m := range c.configuration.Members {
		b, answered := c.ballots[m.ID]
		switch {
		case !c.configuration.IsVoter(m.ID):
		case m.ID == c.settings.ID:
			if c.role == proto.Candidate && c.candidacy > c.durableChange {
				s.Addf(proto.CauseNoLeader, "its own vote is not on disk yet")
			}
		case !answered:
			s.Addf(proto.CauseVoteUnanswered, "%s not answered by %s yet", what, m.ID)
		case b.lost:
			s.Addf(proto.CauseVoteUnanswered, "%s not answered by %s: %s", what, m.ID, b.reason)
		case !b.granted:
			s.Addf(proto.CauseVoteRefused, "%s refused by %s: %s", what, m.ID, b.reason)
		}
	}
}

// addLag says what a leader's uncommitted entries wait for.
func (d *Driver) addLag(now time.Duration, s *proto.Status) {
	c := d.core
	last := c.log.Last()
	if c.commitIndex == last {
		return
	}
	s.Addf(proto.CauseUncommitted, "entries %d to %d wait for %s", c.commitIndex+1, last, c.configuration.DescribeQuorum())
	if c.log.Durable() < last {
		s.Addf(proto.CauseUncommitted, "this node's disk has them up to %d", c.log.Durable())
	}
	for _, p := range c.peers {
		if p.match >= last {
			continue
		}
		line := fmt.Sprintf("%s has them up to %d and last answered %v ago", p.id, p.match, (now - p.contact).Round(time.Millisecond))
		if t := d.lastErrorOf(p); t != "" {
			line += " (" + t + ")"
		}
		s.Addf(proto.CauseUncommitted, "%s", line)
	}
}
