package raft

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Status is what a node knows about itself and its cluster at one moment. It is a copy.
type Status struct {
	ID            NodeID   `json:"id"`
	Role          Role     `json:"role"`
	Term          Term     `json:"term"`
	Leader        NodeID   `json:"leader"` // empty if not known
	LeaderAddress string   `json:"leader_address"`
	CommitIndex   Index    `json:"commit_index"`
	AppliedIndex  Index    `json:"applied_index"` // never below the Index of a Result that this node has returned
	LastIndex     Index    `json:"last_index"`
	FirstIndex    Index    `json:"first_index"`    // the first entry kept; 0 if there is none
	SnapshotIndex Index    `json:"snapshot_index"` // the last index that a snapshot covers; 0 if there is none
	SnapshotBytes uint64   `json:"snapshot_bytes"` // the size of that snapshot
	DurableIndex  Index    `json:"durable_index"`  // up to here the log is on this node's disk
	Members       []Member `json:"members"`

	// LeaderCommitIndex is the highest index that this node knows to be committed. Unlike CommitIndex
	// it may lie beyond the end of this node's log. It is 0 until the node has learned it from a leader.
	LeaderCommitIndex Index `json:"leader_commit_index,omitempty"`

	// Fingerprint and Founding identify the cluster, in hexadecimal. Each is empty until the node
	// knows it. Two nodes belong to different clusters if both know one of these, and it differs.
	Fingerprint string `json:"fingerprint,omitempty"`
	Founding    string `json:"founding,omitempty"`

	// OtherCluster lists the nodes of Config.Peers that belong to another cluster. A leader lists such members too.
	OtherCluster []NodeID `json:"other_cluster,omitempty"`

	// LeaderSince is since when this node has known Leader in this term, without a break.
	LeaderSince time.Time `json:"leader_since,omitzero"`

	// ConfigurationIndex is the entry that contains Members. While CommitIndex is less, they may
	// still be rolled back.
	ConfigurationIndex Index `json:"configuration_index"`

	// Joint says that the cluster is in a joint phase: a change of more than one voter has not
	// ended, and majorities of both the old and the new voters must agree. A member that becomes a
	// learner by the change may still count as a voter.
	Joint bool `json:"joint,omitempty"`

	Peers []PeerStatus `json:"peers,omitempty"` // on a leader: the other members, and for a while removed ones

	// Receiving is the snapshot that a leader is sending to this node, or nil.
	Receiving *SnapshotTransfer `json:"receiving,omitempty"`

	// Backup is the progress of [Node.Backup], of the last call if there are several, or nil. Its Peer is empty.
	Backup *SnapshotTransfer `json:"backup,omitempty"`

	// Scrub is the last pass over the files at rest, or nil if none has ended since the start.
	Scrub *ScrubStatus `json:"scrub,omitempty"`

	// Repairs counts how often the node has set damaged data aside since its start, see Config.Repair.
	Repairs uint64 `json:"repairs,omitempty"`

	// LastRepair is when it last did so.
	LastRepair time.Time `json:"last_repair,omitzero"`

	// Comparison is the result of the last comparison of the members' states, or nil.
	Comparison *Comparison `json:"comparison,omitempty"`

	// Refused counts the requests of peers that this node has refused since its start: from another
	// cluster, for another node, for another disk, or malformed.
	Refused uint64 `json:"refused"`

	// Reason says in words why there is no leader, why entries are not committed or applied, or why
	// this node takes no part. It is empty if nothing is wrong.
	Reason string `json:"reason,omitempty"`

	// Causes says the same as Reason in codes, each at most once.
	Causes []Cause `json:"causes,omitempty"`
}

// Cause is a code for a part of Status.Reason. Codes keep their meaning, and later releases may add some.
type Cause string

// The causes. Under load CauseUncommitted and CauseUnapplied are normal while the indexes move.
const (
	CauseStarting       Cause = "starting"        // the node does not serve yet
	CauseStopped        Cause = "stopped"         // see Node.Err
	CauseRepairing      Cause = "repairing"       // it is between a damaged disk and a new one
	CauseNoLeader       Cause = "no_leader"       // it knows none
	CauseVoteUnanswered Cause = "vote_unanswered" // a voter has not answered its campaign
	CauseVoteRefused    Cause = "vote_refused"    // a voter has refused it
	CauseMajorityLost   Cause = "majority_lost"   // too many voters have lost their disks, see RecoverCluster
	CauseNotMember      Cause = "not_member"      // it waits to be added, or was removed
	CauseNotAdmitted    Cause = "not_admitted"    // its last request to join or to be repaired has failed
	CauseDiskStalled    Cause = "disk_stalled"    // a write has taken an election timeout, or waits for a file descriptor
	CauseUncommitted    Cause = "uncommitted"     // entries of this leader wait for a majority
	CauseUnapplied      Cause = "unapplied"       // committed entries wait for the state machine
	CauseRestoring      Cause = "restoring"       // a snapshot replaces its log or its state
	CauseSnapshotFailed Cause = "snapshot_failed" // one could not be taken, stored or opened
	CausePeerRefused    Cause = "peer_refused"    // a member is of another cluster, or has another disk
	CauseStatesDiffer   Cause = "states_differ"   // see Status.Comparison
	CauseApplyStalled   Cause = "apply_stalled"   // committed entries wait, and none was applied for 40 election timeouts
	CauseCatchingUp     Cause = "catching_up"     // it has not applied all that was committed when it started
	CauseNotVoting      Cause = "not_voting"      // it is meant to vote, and does not yet
	CauseOtherCluster   Cause = "other_cluster"   // see Status.OtherCluster
)

// ScrubStatus is the result of reading and checking the log and the snapshots of a node.
type ScrubStatus struct {
	Ended time.Time `json:"ended"`
	Bytes uint64    `json:"bytes"`           // that were read
	Found string    `json:"found,omitempty"` // the first damage, or why a file could not be checked; empty if all is well
}

// addReason appends to Reason and Causes, unless reason is empty.
func (s *Status) addReason(cause Cause, reason string) {
	if reason == "" {
		return
	}
	s.Reason = strings.TrimPrefix(s.Reason+"; "+reason, "; ")
	if !s.has(cause) {
		s.Causes = append(s.Causes, cause)
	}
}

func (s *Status) has(cause Cause) bool { return slices.Contains(s.Causes, cause) }

func (s *Status) addf(cause Cause, format string, args ...any) {
	s.addReason(cause, fmt.Sprintf(format, args...))
}

// clone copies what a status may share with the configuration, or with the last status of a stopped node.
func (s Status) clone() Status {
	s.Members, s.Causes, s.OtherCluster = slices.Clone(s.Members), slices.Clone(s.Causes), slices.Clone(s.OtherCluster)
	for i, m := range s.Members {
		s.Members[i].Metadata = slices.Clone(m.Metadata)
	}
	if s.Receiving != nil {
		receiving := *s.Receiving
		s.Receiving = &receiving
	}
	if s.Comparison != nil {
		c := *s.Comparison
		c.Compared, c.Differing = slices.Clone(c.Compared), slices.Clone(c.Differing)
		s.Comparison = &c
	}
	return s
}

// inactive returns the status of a node that takes no part in its cluster.
func (s Status) inactive(cause Cause, reason string) Status {
	s.Role, s.Leader, s.LeaderAddress, s.LeaderSince, s.Peers = Follower, "", "", time.Time{}, nil
	s.Reason, s.Causes = reason, []Cause{cause}
	return s
}

// PeerStatus is what a leader knows about another member.
type PeerStatus struct {
	ID            NodeID        `json:"id"`
	Match         Index         `json:"match"`       // up to here its log is known to equal the leader's, durably
	Next          Index         `json:"next"`        // the next entry to send to it
	Replicating   bool          `json:"replicating"` // false while the leader looks for the point where the logs agree
	Inflight      int           `json:"inflight"`    // AppendEntries under way
	InflightBytes int           `json:"inflight_bytes"`
	LastContact   time.Duration `json:"last_contact_ns"`   // time since its last answer
	RoundTrip     time.Duration `json:"round_trip_ns"`     // of heartbeats, as a moving average
	Trouble       string        `json:"trouble,omitempty"` // what is wrong with it, in words; empty if nothing is known

	// Snapshot is the snapshot that is being sent to it, or nil.
	Snapshot *SnapshotTransfer `json:"snapshot,omitempty"`
}

// SnapshotTransfer is the progress of a snapshot from a leader to a follower.
type SnapshotTransfer struct {
	Peer           NodeID `json:"peer"`  // the other end
	Index          Index  `json:"index"` // the last entry that it covers
	Done           uint64 `json:"done"`  // bytes
	Total          uint64 `json:"total"` // bytes; 0 if not known yet
	BytesPerSecond int64  `json:"bytes_per_second"`
}

// status returns the status of the node.
func (d *driver) status(now time.Duration) Status { return d.statusWith(now, d.applied, nil) }

// statusWith is status with a newer applied index, and with the result of [shortageOf].
func (d *driver) statusWith(now time.Duration, applied Index, shortage error) Status {
	c := d.core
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
		Comparison:   d.comparisonResult().status(),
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
	s.addReason(CauseStatesDiffer, d.comparisonResult().finding())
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
