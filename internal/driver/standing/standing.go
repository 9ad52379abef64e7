// Package standing is how this node stands in its cluster: whether it counts, is expected, or waits to be added.
package standing

import (
	"cmp"
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Standing is what a node knows about that beyond its log.
type Standing struct {
	settings Settings

	announced   proto.Index   // the leader's configuration, according to its last heartbeat
	ledSince    proto.Index   // the lowest of those since the start; the first may be lost with its leader
	hasJoined   bool          // see [JoinChanged]
	missedUntil time.Duration // its cluster counts as existing until then: it has addressed an earlier incarnation
}

// Settings say how a node has started.
type Settings struct {
	Peers      map[proto.NodeID]string
	AsksToVote bool
	ReturnsAs  proto.MemberRole // if not 0, it replaces a damaged disk
}

// Facts are what a [MembershipView] depends on. Procedures ask before a turn, and so at a later time than that of the last one.
type Facts struct {
	*part.Turn
	At          time.Duration
	LastPulse   time.Duration // when a sleeping follower has last heard its leader's host, or 0
	NewLeader   proto.NodeID
	Holders     []proto.NodeID
	HasListened bool // see [core.Conditions]
}

// JoinChanged reports that this node begins to ask for its role, or that it asks for no other than it has.
type JoinChanged struct{ IsOver bool }

func (JoinChanged) IsEvent() {}

// New returns that of a node which has heard nothing.
func New(s Settings) Standing { return Standing{settings: s} }

// NoteJoin records a JoinChanged.
func (s *Standing) NoteJoin(isOver bool) { s.hasJoined = isOver }

// NoteMissed records that a cluster has counted on another incarnation of this node.
func (s *Standing) NoteMissed(t *part.Turn) { s.missedUntil = t.Now + 10*t.ElectionTimeout() }

// NoteHeartbeat reads one that this node has accepted in a term.
func (s *Standing) NoteHeartbeat(beat *proto.Heartbeat, term proto.Term) {
	if beat.Term >= term {
		s.ledSince = min(cmp.Or(s.ledSince, beat.Configuration), beat.Configuration)
	}
	if beat.Term == term {
		s.announced = beat.Configuration
	}
}

// IsCurrent reports whether this node has the configuration that its leader has last announced.
func (s *Standing) IsCurrent(t *part.Turn) bool { return s.announced == t.Configuration().Index }

// MembershipView is what procedures need to know about that.
type MembershipView struct {
	Counts    bool // this node is a member with its present incarnation
	IsSettled bool // the configuration is committed, and not joint
	Follows   bool // this node has heard from a leader within an election timeout
	IsCurrent bool // this node has the configuration of a living leader
	IsMissed  bool // its cluster has lately addressed another incarnation of this node
	IsLeaving bool // a leader is about to confirm the removal of this node
	HasLeft   bool // this incarnation has recorded that it belongs to no member

	WithholdsState     bool // it may differ from the majority's
	MayBeCopy          bool // see [core.State.ClaimedName]
	HasCommittedInTerm bool
	Committed          proto.Configuration
	LedSince           proto.Index    // the earliest configuration in which it has had a leader since its start; 0 if none
	NewLeader          proto.NodeID   // a leader that the log does not name; empty if none is known
	Holders            []proto.NodeID // the other hosts that serve its group, while it has no leader
	Removals           core.Removals
	FirstName          string // see [proto.Learned]

	HasCampaigned bool   // in the present term
	Received      uint64 // grows while a leader sends entries or a snapshot

	// This node knows no cluster. It waits to be added, or has a blank entry 1 and knows of no leader.
	KnowsNone    bool
	Survivors    []proto.NodeID // members of a cluster that it has seen, and that are not among its Peers
	ListensUntil time.Duration  // see [core.State.ListensUntil]
}

// View returns it.
func (s *Standing) View(f Facts) MembershipView {
	v := MembershipView{
		Counts: f.Counts(f.Configuration()), IsSettled: f.IsConfigurationFinal(), IsMissed: f.At < s.missedUntil, HasLeft: f.IsRemoved(),
		Follows:        f.HasLeaderContact() && f.At < max(f.LeaderHeardAt(), f.LastPulse)+f.ElectionTimeout(),
		WithholdsState: f.WithholdsState(), MayBeCopy: f.ClaimedName() != "",
		HasCommittedInTerm: f.CommittedInTerm(), Committed: f.ConfigurationAt(f.Commit()),
		LedSince: s.ledSince, NewLeader: f.NewLeader, Holders: f.Holders, Removals: f.Removals(), FirstName: f.Learned().FirstName,
		HasCampaigned: f.VotedFor() == f.ID(), Received: uint64(f.Log().Last()), Survivors: s.survivors(f.Turn),
	}
	v.IsCurrent, v.IsLeaving = f.Leads() || v.Follows && s.IsCurrent(f.Turn), v.Follows && f.HasBelonged() && !v.Counts
	if in := f.Incoming(); in != nil {
		v.Received += in.Next()
	}
	mayExist := f.Settings().NeverBootstraps || v.IsMissed || core.MayGetHeartbeatSoon(f.Host.Unasked, s.isInPeers)
	v.KnowsNone = f.IsNew() && !mayExist && len(v.Survivors) == 0 || f.AwaitsFirstLeader()
	if !f.HasListened {
		v.ListensUntil = f.ListensUntil()
	}
	return v
}

func (s *Standing) isInPeers(id proto.NodeID) bool { return s.settings.Peers[id] != "" }

func (s *Standing) survivors(t *part.Turn) (ids []proto.NodeID) {
	for _, met := range t.Learned().KnownMembers {
		if met.ID != t.ID() && !s.isInPeers(met.ID) {
			ids = append(ids, met.ID)
		}
	}
	return ids
}

// HasLostDisk reports whether the cluster is known to have counted on an earlier incarnation of this node, or has given up
// the present one for a repair.
func (s *Standing) HasLostDisk(t *part.Turn) bool {
	known, isKnown := proto.FindIncarnation(t.Learned().KnownMembers, t.ID())
	return t.Configuration().Slot(t.ID()).Intent.Stage != 0 || s.missedUntil > 0 || isKnown && proto.IncarnationsDiffer(known, t.Settings().Incarnation)
}

// IsAboutToServe reports whether this node is about to lead, so that no other node could take its calls. That includes the only initial
// member, while it waits to hear from a cluster that may exist.
func (s *Standing) IsAboutToServe(f Facts) bool {
	isAlone := len(s.settings.Peers) == 1 && s.isInPeers(f.ID()) && f.Leader() == "" && f.Ending() == nil && f.IsNew()
	return (f.IsAboutToLead(f.At) || isAlone && s.View(f).KnowsNone) && !f.DiskHangs(f.ElectionTimeout())
}

// WarnOfOldState says at a start why an initial member does not bootstrap.
func (s *Standing) WarnOfOldState(t *part.Turn) {
	if old := t.Settings().OldState; old > 0 && t.IsNew() && s.isInPeers(t.ID()) {
		t.Warn("wait to be added", "", "it does not bootstrap, because %s", proto.StateWithoutLog(old))
	}
}

// ClusterOf returns the cluster that a request comes from.
func ClusterOf(h proto.Header) proto.ClusterID {
	return proto.ClusterID{Fingerprint: h.Fingerprint, Founding: h.Founding}
}

// CheckMayBeAdded refuses the question for this incarnation, unless the cluster that asks may replace the old state. state/old.go has the reasons.
func CheckMayBeAdded(t *part.Turn, question *proto.VoteRequest) error {
	s, asker := t.Settings(), ClusterOf(question.Header)
	named, _ := proto.FindIncarnation(proto.ListedMembers(question), s.ID)
	countsOnEarlier := question.Added > 0 || proto.IncarnationsDiffer(named, s.Incarnation) || t.Heir() == asker
	isOwn := t.Configuration().Index > 0 // it has joined a cluster, and refuses all others
	if countsOnEarlier || isOwn || s.GivenUp.Covers(s.OldState, asker) {
		return nil
	}
	return fmt.Errorf("%w: %s", proto.ErrCannotFollow, proto.ErrorText(t.UnprovenStateError()))
}

// AwaitsPromotion reports whether this node is meant to vote, and no committed configuration has made
// its present incarnation a voter. Where the log states no intent, the node's own settings decide, for as long as it asks.
func (s *Standing) AwaitsPromotion(t *part.Turn) bool {
	asks := s.settings.AsksToVote || proto.Votes(s.settings.ReturnsAs)
	committed, own := t.ConfigurationAt(t.Commit()), t.Configuration().Origins[t.ID()]
	switch slot := committed.Slot(t.ID()); {
	case !t.Counts(t.Configuration()):
		return asks
	case !slot.IsMember(), slot.Added != own.Added: // its addition is not committed yet
		latest := t.Configuration().Slot(t.ID())
		return asks || proto.Votes(latest.Intent.Role) || own.Added > 0 && proto.Votes(latest.Role)
	case committed.Votes(slot.ID):
		return false
	case slot.Intent.Role != 0:
		return proto.Votes(slot.Intent.Role)
	default: // the log overrides a ticket, and an initial member that does not vote was demoted
		return s.settings.AsksToVote && slot.Added > 0 && !s.hasJoined
	}
}

// Explain says in a status why this node is no member.
func (s *Standing) Explain(t *part.Turn, status *proto.Status) {
	c := t.Configuration()
	because := func(format string, args ...any) { status.Addf(proto.CauseNotMember, format, args...) }
	switch _, member := c.Member(t.ID()); {
	case c.Index == 0 && t.Incoming() != nil:
		because("it learns the members from its first snapshot, which %s is sending", t.Incoming().Peer())
	case c.Index == 0 && t.Settings().OldState > 0:
		because("it waits until a leader adds it")
		status.Addf(proto.CauseOldState, "it does not bootstrap, because %s", proto.StateWithoutLog(t.Settings().OldState))
	case c.Index == 0 && s.isInPeers(t.ID()) && len(s.survivors(t)) > 0:
		because("it waits until a leader adds it, and does not bootstrap, because it has seen an existing cluster with %v; if that cluster is gone for good, "+
			proto.DiscardData+" and start it again", s.survivors(t))
	case c.Index == 0 && s.isInPeers(t.ID()):
		because("it waits until a leader adds it, or until all of Peers run, have equal Peers and know no cluster")
	case c.Index == 0:
		because("it waits until a leader adds it")
	case t.Learned().DismissedAt > 0:
		because("a leader has said that it is no member as of entry %d", t.Learned().DismissedAt)
	case !member:
		because("it is not a member according to entry %d, its last configuration", c.Index)
	case proto.IncarnationsDiffer(c.Incarnation(t.ID()), t.Settings().Incarnation):
		because("entry %d, its last configuration, lists it with another data directory", c.Index)
	}
}
