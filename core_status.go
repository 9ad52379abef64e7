package raft

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// statusWith returns the status of the node. applied may be newer than what the driver knows. shortage
// is why a write does not end, if that is known.
func (d *driver) statusWith(now time.Duration, applied Index, shortage error) Status {
	c, applied := d.core, max(applied, d.applied)
	s := Status{
		ID: c.settings.id, Role: c.role, Term: c.currentTerm,
		Leader: c.leader, LeaderAddress: d.leaderAddress(),
		CommitIndex: c.commitIndex, AppliedIndex: applied, DurableIndex: c.log.durable,
		LastIndex:          c.log.last(),
		Members:            append([]Member(nil), c.configuration.members...),
		ConfigurationIndex: c.configuration.index, Joint: c.configuration.isJoint(),
		SnapshotIndex: c.snapshot.Index, SnapshotBytes: d.compaction.size,
		Receiving:    c.incoming.status(now),
		Refused:      d.refused,
		Comparison:   comparisonStatus(d.comparisonResult()),
		OtherCluster: append([]NodeID(nil), d.survey.foreign...),
	}
	s.Fingerprint, s.Founding = c.clusterIdentity()
	d.explain(now, &s, shortage)
	if c.log.last() >= c.log.firstKept() {
		s.FirstIndex = c.log.firstKept()
	}
	for _, p := range c.peers {
		s.Peers = append(s.Peers, PeerStatus{
			ID: p.id, Match: p.match, Next: p.next, Replicating: !p.probing,
			Inflight: len(p.inflight), InflightBytes: p.bytes,
			LastContact: now - p.contact, RoundTrip: p.took, Trouble: d.lastErrorOf(p), Snapshot: p.transfer.status(now),
		})
	}
	return s
}

// clusterIdentity returns Status.Fingerprint and Status.Founding.
func (c *core) clusterIdentity() (fingerprint, founding string) {
	if c.settings.fingerprint != [16]byte{} {
		fingerprint = fmt.Sprintf("%x", c.settings.fingerprint)
	}
	if number := c.configurationAt(c.commitIndex).founding; number != 0 {
		founding = fmt.Sprintf("%016x", number)
	}
	return fingerprint, founding
}

// lastErrorOf says in words what is wrong with a peer.
func (d *driver) lastErrorOf(p *progress) string {
	if reason := d.rejected[p.id]; reason != "" {
		return reason
	}
	if p.disk == awaitedDisk {
		return strings.TrimPrefix(d.searchOf(p.id).lastError+"; it has not answered since it was added", "; ")
	}
	if c := d.core; c.lacksCompacted(p) && c.withholdsState() {
		return "it needs a snapshot, and this node sends none until its state agrees with a majority"
	}
	if c := d.core; c.lacksCompacted(p) && p.transfer == nil {
		return fmt.Sprintf("it needs entries from %d on, and the log starts at %d: it waits for a snapshot", p.next, c.log.firstKept())
	}
	lastError := cmp.Or(p.stuck, p.lastError)
	if p.disk == anyFounder && !p.removed {
		return strings.TrimPrefix(lastError+"; it has not been heard from since the cluster was founded", "; ")
	}
	return lastError
}

// explain says why there is no leader or no progress.
func (d *driver) explain(now time.Duration, s *Status, shortage error) {
	c, applied := d.core, s.AppliedIndex
	if shortage != nil {
		s.addf(CauseDiskStalled, "the log waits for a free file descriptor: %v", shortage)
	} else if c.diskHangs(now, c.settings.electionTimeout) {
		s.addf(CauseDiskStalled, "the disk has not answered for %v", (now - c.writingSince).Round(time.Millisecond))
	}
	switch {
	case c.role == Leader:
		d.addLag(now, s)
	case c.role != Follower:
		s.Causes = append(s.Causes, CauseNoLeader)
		d.addBallots(s)
	case c.leader == "" && c.mayLead():
		s.addf(CauseNoLeader, "no leader is known; this node campaigns in %v unless one is heard from", max(0, c.electionDeadline-now).Round(time.Millisecond))
	case c.leader == "":
		s.addf(CauseNoLeader, "no leader is known, and this node does not campaign")
	}
	switch _, member := c.configuration.member(c.settings.id); {
	case c.configuration.index == 0 && d.settings.peers[c.settings.id] != "" && len(d.standing(now).survivors) > 0:
		s.addf(CauseNotMember, "it waits until a leader adds it, and founds no cluster, because it has met one with %v; if that is gone for good, start it with an empty storage", d.standing(now).survivors)
	case c.configuration.index == 0 && d.settings.peers[c.settings.id] != "":
		s.addf(CauseNotMember, "it waits until a leader adds it, or until all of Peers run and know no cluster")
	case c.configuration.index == 0:
		s.addf(CauseNotMember, "it waits until a leader adds it")
	case !member:
		s.addf(CauseNotMember, "it is not a member according to entry %d, its last configuration", c.configuration.index)
	case disksDiffer(c.configuration.disk(c.settings.id), c.settings.incarnation):
		s.addf(CauseNotMember, "entry %d, its last configuration, knows it with another disk", c.configuration.index)
	}
	if c.deadlock != "" {
		s.addf(CauseMajorityLost, "%s", c.deadlock)
	}
	if applied < c.commitIndex {
		s.addf(CauseUnapplied, "the state machine has %d committed entries still to apply", c.commitIndex-applied)
	}
	d.explainReadiness(now, s)
	if c.isInstalling() {
		s.addf(CauseRestoring, "a snapshot is taking the place of the log")
	}
	if index := d.compaction.restoring; index > 0 {
		s.addf(CauseRestoring, "the state machine is restoring the snapshot of entry %d", index)
	}
	if reason := d.compaction.unrestored; reason != "" {
		s.addf(CauseSnapshotFailed, "the state machine waits for its snapshot: %s", reason)
	}
	if reason := d.compaction.lastError; reason != "" {
		s.addf(CauseSnapshotFailed, "no snapshot could be taken: %s", reason)
	}
	if t := c.incoming; t != nil && t.lastError != "" {
		s.addf(CauseSnapshotFailed, "the snapshot that %s sends cannot be stored: %s", t.peer, t.lastError)
	}
	for _, id := range sortedKeys(d.rejected) {
		if d.concerns(id) {
			s.addf(CausePeerRefused, "%s is turned away: %s", id, d.rejected[id])
		}
	}
	s.addReason(CauseOtherCluster, d.survey.finding())
	s.addReason(CauseStatesDiffer, describeComparison(d.comparisonResult()))
}

// addBallots says how the present election or pre-election stands.
func (d *driver) addBallots(s *Status) {
	c := d.core
	what := "vote"
	if c.role == PreCandidate {
		what = "pre-vote"
	}
	for _, m := range c.configuration.members {
		b, answered := c.ballots[m.ID]
		switch {
		case !c.configuration.isVoter(m.ID):
		case m.ID == c.settings.id:
			if c.role == Candidate && c.candidacy > c.durableChange {
				s.addf(CauseNoLeader, "its own vote is not on disk yet")
			}
		case !answered:
			s.addf(CauseVoteUnanswered, "%s not answered by %s yet", what, m.ID)
		case b.lost:
			s.addf(CauseVoteUnanswered, "%s not answered by %s: %s", what, m.ID, b.reason)
		case !b.granted:
			s.addf(CauseVoteRefused, "%s refused by %s: %s", what, m.ID, b.reason)
		}
	}
}

// addLag says what a leader's uncommitted entries wait for.
func (d *driver) addLag(now time.Duration, s *Status) {
	c := d.core
	last := c.log.last()
	if c.commitIndex == last {
		return
	}
	s.addf(CauseUncommitted, "entries %d to %d wait for %s", c.commitIndex+1, last, c.configuration.quorumWords())
	if c.log.durable < last {
		s.addf(CauseUncommitted, "this node's disk has them up to %d", c.log.durable)
	}
	for _, p := range c.peers {
		if p.match >= last {
			continue
		}
		line := fmt.Sprintf("%s has them up to %d and last answered %v ago", p.id, p.match, (now - p.contact).Round(time.Millisecond))
		if t := d.lastErrorOf(p); t != "" {
			line += " (" + t + ")"
		}
		s.addf(CauseUncommitted, "%s", line)
	}
}
