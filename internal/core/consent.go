package core

import (
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// The bootstrap, on each node that takes part. A node consents to one attempt at a time. The first founder decides
// an attempt: it commits once all have consented, unless the attempt was revoked there before. So a node gives
// its consent to another attempt only if the first member can never commit the last one.

// consentTimeouts is for how many election timeouts an attempt cannot be revoked. Otherwise rivals might revoke
// each other for ever.
const consentTimeouts = 2

// AfterFoundCall returns the state of a node after a call. The call is one that checkFoundCall has accepted. The
// first member names a new attempt by drawn.
func AfterFoundCall(f proto.InitialMember, call proto.FoundCall, isFirst bool, drawn uint64) proto.InitialMember {
	held, asked := f.Consent, call.Consent
	isHeld := held.Attempt != 0 && held.Attempt == asked.Attempt
	switch {
	case f.Cluster != proto.ClusterID{}:
	case call.Step == proto.FoundCommit && isHeld:
		f.Consent, f.Cluster = proto.Consent{}, proto.ClusterID{Fingerprint: held.Fingerprint, Founding: held.Attempt}
	case call.Step == proto.FoundRevoke && isHeld:
		f.Consent = proto.Consent{}
	case f.IsBound && !asked.Covers(held):
	case call.Step == proto.FoundConsent && (held.Attempt == 0 || held.Attempt == call.Replaces):
		f.Consent, f.IsBound = asked, f.IsBound || call.Binds && held.Attempt != 0
		if isFirst {
			f.Consent.Attempt = drawn
		}
	}
	return f
}

// handleFoundCall answers with the state of this node, once that is durable.
func (c *Core) handleFoundCall(now time.Duration, r *proto.ForwardRequest, respond proto.Responder) {
	call, isFirst, err := c.checkFoundCall(now, r)
	if err != nil {
		c.reply(respond, proto.NewForwardResponse(proto.Result{}, err), promise{})
		return
	}
	if call.Step == proto.FoundRevoke && now < c.revocableAt {
		call.Step = proto.FoundAsk
	}
	before := c.initialMember()
	switch after := AfterFoundCall(before, call, isFirst, c.random.Uint64()|1); {
	case after.Cluster != before.Cluster:
		c.bootstrapByConsent(now)
	case after.Consent != before.Consent:
		c.learned.Consent, c.learned.IsBound = after.Consent, after.IsBound
		c.revocableAt = now + consentTimeouts*c.settings.ElectionTimeout
		c.NoteChange()
	}
	c.reply(respond, &proto.ForwardResponse{Payload: c.initialMember().Marshal()}, c.promised(min(c.log.Last(), BootstrapIndex)))
}

func (c *Core) initialMember() proto.InitialMember {
	return proto.InitialMember{Incarnation: c.settings.Incarnation, Consent: c.learned.Consent, IsBound: c.learned.IsBound, FirstName: c.learned.FirstName, IsWitness: c.IsWitness(),
		Cluster: proto.ClusterID{Fingerprint: c.settings.Fingerprint, Founding: c.configuration.Founding}}
}

// checkFoundCall returns the call in a request, and whether this node is the first of its members. A consent
// for another incarnation of this node becomes a question, whose answer tells the caller. The first member commits only
// what it would still consent to, because a cluster may have contacted it since.
func (c *Core) checkFoundCall(now time.Duration, r *proto.ForwardRequest) (call proto.FoundCall, isFirst bool, err error) {
	id := c.settings.ID
	if r.To != id || proto.GroupID(r.Group) != c.settings.Group {
		return call, false, fmt.Errorf("%w: a request from %q to %q arrived at %q: check the addresses of the members", proto.ErrWrongNode, r.From, r.To, id)
	}
	if err := call.Unmarshal(r.Payload); err != nil || !c.IsNew() {
		return proto.FoundCall{Step: proto.FoundAsk}, false, err
	}
	if call.Step == proto.FoundCommit && call.Consent.Attempt == c.learned.Consent.Attempt && c.decidesAttempt() {
		call.Consent = c.learned.Consent
	} else if call.Step != proto.FoundAsk && call.Step != proto.FoundConsent {
		return call, false, nil
	}
	first, err := call.Consent.Configuration()
	founders, hasPeers := proto.Founders(first), c.settings.Begins == proto.ByAsking || c.settings.OfPeers != [16]byte{}
	isFounder := func(id proto.NodeID) bool {
		return slices.ContainsFunc(founders, func(m proto.Member) bool { return m.ID == id })
	}
	switch {
	case err != nil:
		return call, false, err
	case !isFounder(id) || 2*len(founders) <= len(first.Members):
		return call, false, fmt.Errorf("%w: a bootstrap must include %s and a majority of the initial members", proto.ErrInvalidMessage, id)
	case c.IsWitness() && !hasPeers:
		return call, false, fmt.Errorf("%w: %s is a witness: found the cluster with the data members, and then add it", proto.ErrInvalidChange, id)
	case hasPeers && call.Consent.Fingerprint != c.settings.OfPeers:
		return call, false, fmt.Errorf("%w: %s has other Peers or another Cluster name than %s, and bootstraps only the cluster that they describe", proto.ErrInvalidChange, id, r.From)
	case c.settings.NeverBootstraps || c.settings.OldState > 0:
		return call, false, proto.NoBootstrapError(id, c.settings.Group, c.settings.OldState)
	case slices.ContainsFunc(c.learned.KnownMembers, func(m proto.Contact) bool { return !hasPeers || !isFounder(m.ID) }):
		return call, false, fmt.Errorf("%w: %s has lost its data, and its cluster has contacted it: have that cluster add it again. If that cluster is gone for good, "+proto.DiscardData,
			proto.ErrOtherDisk, id)
	case !hasPeers && Fingerprint(c.settings.Cluster, c.settings.Group, first.Members) != call.Consent.Fingerprint:
		return call, false, fmt.Errorf("%w: %s has the Cluster name %q, and %s has another", proto.ErrWrongCluster, id, c.settings.Cluster, r.From)
	case now < c.ListensUntil():
		return call, false, fmt.Errorf("%w: %s has just started, and waits in case an existing cluster contacts it", proto.ErrNotAccepted, id)
	case c.learned.Consent.Attempt == 0 && MayGetHeartbeatSoon(c.conditions.Strangers, isFounder):
		return call, false, proto.NotContactedError(id, c.conditions.Strangers)
	}
	isFirst = founders[0].ID == id
	if first.Origins[id].Incarnation != c.settings.Incarnation || !isFirst && call.Consent.Attempt == 0 {
		call.Step = proto.FoundAsk
	}
	return call, isFirst, nil
}

// decidesAttempt reports whether this node is the first member of the attempt that it has consented to.
func (c *Core) decidesAttempt() bool {
	decider, _ := c.learned.Consent.Decider()
	return decider.ID == c.settings.ID
}

// MayGetHeartbeatSoon reports whether a node that is not an initial member may belong to a cluster that has
// not contacted this node yet.
func MayGetHeartbeatSoon(strangers []proto.NodeID, isInitialMember func(proto.NodeID) bool) bool {
	return slices.ContainsFunc(strangers, func(id proto.NodeID) bool { return !isInitialMember(id) })
}

// bootstrapByConsent begins the log with the configuration that this node has consented to. That names the incarnations, so
// the node counts although it has waited.
func (c *Core) bootstrapByConsent(now time.Duration) {
	consent := c.learned.Consent
	first, err := consent.Configuration()
	if err != nil {
		_ = c.Fail(fmt.Errorf("raft: node %s cannot read the members that it has consented to: %w", c.settings.ID, err))
		return
	}
	c.beginLog(now, consent.Fingerprint, bootstrapEntries(first))
	c.restartTimer(now, usualWait)
	c.quietAfterStart = now      // it has promised nothing, and has listened
	if len(first.Members) == 1 { // see [State.IsLoneInitialMember]
		c.beganAlone, c.learned.IsAlone = true, true
	}
	c.Info("bootstrap cluster", "", "its founders have consented: %s", c.configuration)
}
