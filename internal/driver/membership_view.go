package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// MembershipView is what procedures need to know beyond the [View].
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
	LedSince           proto.Index  // the earliest configuration in which it has had a leader since its start; 0 if none
	NewLeader          proto.NodeID // a leader that the log does not name; empty if none is known
	Removals           core.Removals
	FirstName          string // see [proto.Learned]

	HasCampaigned bool   // in the present term
	Received      uint64 // grows while a leader sends entries or a snapshot

	// This node knows no cluster. It waits to be added, or has a blank entry 1 and knows of no leader.
	KnowsNone    bool
	Survivors    []proto.NodeID // members of a cluster that it has seen, and that are not among its Peers
	WasKnown     bool           // that cluster knows this node with another incarnation
	ListensUntil time.Duration  // see [core.State.ListensUntil]
}

// MembershipView returns this node's relation to its cluster.
func (d *Driver) MembershipView(now time.Duration) MembershipView {
	c := d.core
	s := MembershipView{Counts: c.Counts(c.Configuration()), IsSettled: c.IsConfigurationFinal(), NewLeader: d.addresses.NewLeader()}
	s.HasCommittedInTerm, s.Committed = c.CommittedInTerm(), c.ConfigurationAt(c.Commit())
	s.WithholdsState, s.MayBeCopy = c.WithholdsState(), c.ClaimedName() != ""
	s.FirstName, s.Removals = c.Learned().FirstName, c.Removals()
	s.Follows = c.HasLeaderContact() && now < max(c.LeaderHeardAt(), d.lastPulse())+c.ElectionTimeout()
	s.IsCurrent = c.Role() == proto.Leader || s.Follows && d.reconfiguration.announced == c.Configuration().Index
	s.LedSince, s.IsMissed = d.reconfiguration.ledSince, now < d.missedUntil
	s.IsLeaving, s.HasLeft = s.Follows && c.HasBelonged() && !s.Counts, c.IsRemoved()
	s.HasCampaigned, s.Received = c.VotedFor() == c.ID(), uint64(c.Log().Last())
	if t := c.Incoming(); t != nil {
		s.Received += t.Next()
	}
	for _, met := range c.Learned().KnownMembers {
		if met.ID == c.ID() {
			s.WasKnown = proto.IncarnationsDiffer(met.Incarnation, c.Settings().Incarnation)
		} else if !d.isInPeers(met.ID) {
			s.Survivors = append(s.Survivors, met.ID)
		}
	}
	mayExist := c.Settings().NeverBootstraps || s.IsMissed || core.MayGetHeartbeatSoon(d.host.Unasked, d.isInPeers)
	s.KnowsNone = c.IsNew() && !mayExist && len(s.Survivors) == 0 || c.AwaitsFirstLeader()
	if !d.hasListened() {
		s.ListensUntil = c.ListensUntil()
	}
	return s
}

// HasLostDisk reports whether the cluster is known to have counted on an earlier incarnation of this node, or has given up
// the present one for a repair.
func (d *Driver) HasLostDisk(now time.Duration) bool {
	isReplaced := d.core.Configuration().Slot(d.core.ID()).Intent.Stage != 0
	return isReplaced || d.missedUntil > 0 || d.MembershipView(now).WasKnown
}

func (d *Driver) isInPeers(id proto.NodeID) bool { return d.settings.Peers[id] != "" }

func (d *Driver) hasListened() bool {
	return d.settings.HostHasListened != nil && d.core.IsNew() && d.settings.HostHasListened()
}

// isAboutToBootstrap reports whether this node is its only initial member, and only waits to
// hear from a cluster that may exist. The driver holds calls meanwhile, as it does for an only voter.
func (d *Driver) isAboutToBootstrap(now time.Duration) bool {
	c, peers := d.core, d.settings.Peers
	return len(peers) == 1 && peers[c.ID()] != "" && c.Leader() == "" && c.Ending() == nil &&
		c.IsNew() && d.MembershipView(now).KnowsNone
}
