package host

import (
	"errors"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
)

// Receive passes the request of a peer to the replica of its group, or refuses it. It does not block.
func (h *Host) Receive(request proto.PeerRequest, respond proto.Responder) {
	if call, ok := request.(*proto.ForwardRequest); ok && proto.IsForHost(call) {
		switch call.Kind {
		case proto.ForwardProbe:
			respond(h.answerProbe(call))
		case proto.ForwardRoster:
			respond(h.answerRoster(call))
		default:
			respond(h.answerPulse(call))
		}
		return
	}
	group := proto.GroupID(proto.HeaderOf(request).Group)
	if beat, isBeat := request.(*proto.Heartbeat); isBeat {
		h.checkAcknowledged(beat)
	}
	if t := h.serving(group); t != nil {
		t.replica.Receive(request, respond)
		return
	}
	call, isInvited := invitationIn(request, h.settings.ID)
	isRenamed := isInvited && call.cluster != h.settings.Cluster && h.routes.Address(call.from) == call.address
	h.mu.Lock()
	if isRenamed && !call.isQuestion { // it opens nothing, and yet it is no copy
		h.noteMissed(group)
	}
	t, err := h.openFor(group, call, isInvited)
	if err != nil {
		h.noteRefused(request)
	}
	isNew := err == nil && t.state == opening
	if isNew {
		t.held = (heldRequest{request, respond})
		if call.address != "" {
			t.invitation = &proto.Learned{Inviter: call.from, InviterAddress: call.address, AskedBy: proto.HeaderOf(request).Fingerprint}
		}
		if addsNewcomer(request) {
			t.origin = byAddition
		}
	}
	h.mu.Unlock()
	switch {
	case err != nil:
		respond(nil, err)
	case isNew:
		h.start(t)
	default:
		t.replica.Receive(request, respond)
	}
}

// serving returns the tenant of a group if it takes requests, and otherwise nil.
func (h *Host) serving(group proto.GroupID) *Tenant {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if t := h.tenants[group]; t != nil && t.state == serving {
		return t
	}
	return nil
}

// openFor returns the tenant for a request: one that serves, or one that it has just added. mu is held.
func (h *Host) openFor(group proto.GroupID, call invitation, isInvited bool) (*Tenant, error) {
	t, id := h.tenants[group], h.settings.ID
	switch {
	case t != nil && t.state == serving:
		return t, nil
	case t != nil && t.state == opening:
		return nil, fmt.Errorf("%w: the replica of group %d on host %s is starting", proto.ErrNotAccepted, group, id)
	case t != nil && !(isInvited && t.returnsFor(call)): // whoever has stopped it must start it
		return nil, t.stoppedError()
	case !isInvited:
		return nil, h.absentError(group)
	case call.cluster != h.settings.Cluster:
		return nil, fmt.Errorf("%w: host %s is configured for cluster %q, and %s belongs to cluster %q", proto.ErrWrongCluster, id, h.settings.Cluster, call.from, call.cluster)
	}
	if !call.isQuestion {
		h.noteMissed(group)
	}
	last, err := h.checkSpaceFor(group)
	switch {
	case err == nil && call.isQuestion && h.IsDraining():
		return nil, finalRefusal(h.drainingError(group))
	case errors.Is(err, proto.ErrOverloaded):
		return nil, finalRefusal(err)
	case err != nil:
		return nil, err
	case last.state == labelDeleted && !last.replacesLostDisk && !call.isQuestion: // the leader counts on what was deleted, and may not bring it back unasked
		return nil, h.absentError(group)
	case h.refusals[group] != nil && h.env.Now() < h.refusedUntil:
		return nil, h.refusals[group]
	}
	l := last.successor()
	l.exists, l.peers, l.replacesLostDisk = true, nil, !call.isQuestion && t == nil
	if l.replacesLostDisk {
		l.peers = map[proto.NodeID]string{call.from: call.address}
	}
	return h.add(group, l, byCall), nil
}

// returnsFor reports whether an invitation starts a stopped replica again. A question may bring the proof that an old state has
// lacked. mu is held.
func (t *Tenant) returnsFor(call invitation) bool {
	if errors.Is(t.err, proto.ErrOtherDisk) {
		s, _ := t.host.stored(t.Group)
		return call.isQuestion && t.label.hasOldState && len(s.Configurations) == 0
	}
	return errors.Is(t.err, proto.ErrRemoved) && (call.configuration == 0 || call.configuration > t.removedAt())
}

// invitation is a request by which a leader shows that this host is a member of its group, or is to become one.
type invitation struct {
	from             proto.NodeID
	address, cluster string
	configuration    proto.Index // the last one of the leader, in a heartbeat. It lists a removed member until it knows that to be committed
	isQuestion       bool        // the leader asks for the incarnation, in order to add it; false if it only misses the one of a vacancy
}

// invitationIn returns the invitation for a host in a request. No other request opens a replica.
func invitationIn(request proto.PeerRequest, id proto.NodeID) (invitation, bool) {
	h := proto.HeaderOf(request)
	if h.To != id || h.From == id || !proto.IsValidID(h.From) || proto.CheckRequest(request) != nil {
		return invitation{}, false
	}
	switch r := request.(type) {
	case *proto.VoteRequest:
		return invitation{h.From, r.Address, r.Cluster, 0, r.Added == 0}, proto.AsksForIncarnation(r)
	case *proto.Heartbeat: // it states its members and its cluster once a heartbeat has failed
		incarnation, isListed := proto.FindIncarnation(r.Members, id)
		return invitation{h.From, r.LeaderAddress, r.Cluster, r.Configuration, false}, isListed && incarnation == h.Disk && r.LeaderAddress != ""
	default:
		return invitation{}, false
	}
}

// addsNewcomer reports whether an invitation comes from a leader that has neither a member nor a vacancy with the receiver's id.
func addsNewcomer(request proto.PeerRequest) bool {
	question, isQuestion := request.(*proto.VoteRequest)
	if !isQuestion || question.Added > 0 || question.Members == nil {
		return false
	}
	_, isListed := proto.FindIncarnation(*question.Members, question.To)
	return !isListed
}

// absentError refuses a request for a group without a replica. Whatever incarnation the sender knows is not here. An
// initial member that asks gets no answer that would let it bootstrap the group.
func (h *Host) absentError(group proto.GroupID) error {
	if l, _ := h.label(group); l.state == labelDeleted { // Open has checked the labels
		return fmt.Errorf("%w: host %s has deleted its replica of group %d, so the group exists or has existed: %s",
			proto.ErrOtherDisk, h.settings.ID, group, adviceAfterDeletion(group))
	}
	return fmt.Errorf("%w: host %s has no replica of group %d", proto.ErrOtherDisk, h.settings.ID, group)
}

// finalRefusal returns the error that tells a leader not to wait for a replica.
func finalRefusal(cause error) error {
	return fmt.Errorf("%w: %s", proto.ErrCannotFollow, proto.ErrorText(cause))
}

// recordRefusal keeps the application from being asked again at each heartbeat. mu is held.
func (h *Host) recordRefusal(group proto.GroupID, refusal error) {
	if now := h.env.Now(); now >= h.refusedUntil || len(h.refusals) >= h.settings.MaxGroups {
		clear(h.refusals)
		h.refusedUntil = now + 2*h.settings.ElectionTimeout
	}
	h.refusals[group] = refusal
}
