package host

import (
	"errors"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// Findings returns what the host knows about itself.
func (h *Host) Findings() (r finding.Record) {
	r.AddError(finding.Unchecked, h.checkStates())
	r.AddError(finding.Incomplete, h.checkComplete())
	for _, link := range h.Links() {
		if link.IsAbsent {
			r.AddError(finding.Seeking, h.CheckFound(link.Peer))
		}
	}
	return r
}

// CheckFound returns an error while a peer may be back without its disk, and without hearing from this host.
func (h *Host) CheckFound(peer proto.NodeID) error {
	if !h.routes.IsSought(peer) {
		return nil
	}
	return fmt.Errorf("it looks for %s at several addresses, and so cannot tell whether that host is back", peer)
}

// Findings returns what the status of the replica shows, and what only its host knows. [Tenant.Poison] is apart, because it
// may change while the replica sleeps.
func (t *Tenant) Findings(s *proto.Status, options proto.ReadyOptions) finding.Record {
	r := s.Findings(options)
	if r.Has(finding.Starting | finding.Stopped) { // its status shows nothing of its disk
		r.Merge(t.storedFindings())
	}
	switch _, err := t.Ended(); {
	case errors.Is(err, proto.ErrRemoved), r.Has(finding.Stopped) && t.removedAt() > 0:
		r.Add(finding.Removed, "its group has removed it")
	case !r.Has(finding.Stopped) && t.isJoining(s):
		r.Add(finding.Joining, "it is new to its group")
	}
	return r
}

// Poison returns what the rosters add to [Tenant.Findings].
func (t *Tenant) Poison() (r finding.Record) {
	if t.inRosters().isPoisoned {
		r.Add(finding.Poisoned, "the application has failed on a majority of the group")
	}
	return r
}

// storedFindings returns what the log shows about the replica, whether or not that runs.
func (t *Tenant) storedFindings() (r finding.Record) {
	r.AddError(finding.OlderCopy, t.checkCurrent())
	r.AddError(finding.Unreadable, t.Damage())
	s, _ := t.host.stored(t.Group)
	if proto.IsOfWitness(&s) {
		r.Add(finding.Witness, "it is a witness")
	}
	if learned(s).Divergence.IsOpen() {
		r.Add(finding.Diverged, "its state is not known to agree with the majority's")
	}
	return r
}

// learned returns what a replica has learned. It is zero if it cannot be read, which the start of the replica reports.
func learned(s proto.HardState) (l proto.Learned) {
	if l.Unmarshal(s.Learned) != nil {
		return proto.Learned{}
	}
	return l
}

// removedAt returns the entry as of which the replica has recorded that it is no member, or 0. One that has given up its
// incarnation is marked as removed too, but its id is still a member.
func (t *Tenant) removedAt() proto.Index {
	s, _ := t.host.stored(t.Group)
	if !s.Removed {
		return 0
	}
	at := learned(s).DismissedAt
	if c := lastConfiguration(s); c.Slot(s.ID).ID == "" {
		at = max(at, c.Index)
	}
	return at
}

// lastConfiguration is zero if there is none, or it cannot be read.
func lastConfiguration(s proto.HardState) proto.Configuration {
	if n := len(s.Configurations); n > 0 {
		if c, err := proto.DecodeConfiguration(s.Configurations[n-1].Index, s.Configurations[n-1].Data); err == nil {
			return c
		}
	}
	return proto.Configuration{}
}

// isJoining reports whether a replica with this status is new to its group, replaces no other, and has not caught up yet.
func (t *Tenant) isJoining(s *proto.Status) bool {
	if r := t.running(); r != nil && r.HasLostDisk() || s.Has(proto.CauseApplyStalled) || s.Has(proto.CauseCommandHangs) {
		return false
	}
	if t.isAddition || t.isNewcomer() {
		isBehind := s.Has(proto.CauseNotMember) || s.Has(proto.CauseNotVoting) || s.Has(proto.CauseCatchingUp)
		return s.LeaderCommitIndex == 0 || isBehind && s.Leader != "" // without one it may have missed its promotion
	}
	return t.mayResumeAddition() && s.Has(proto.CauseNotMember) && s.LastIndex == 0
}

// isNewcomer reports whether a leader that counts on no replica of this host has asked for this one.
func (t *Tenant) isNewcomer() bool {
	t.host.mu.RLock()
	defer t.host.mu.RUnlock()
	return t.origin == byAddition && t.host.missed[t.Group] == 0
}
