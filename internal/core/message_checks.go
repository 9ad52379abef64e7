package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Which requests a node accepts. A request names the incarnation and the bootstrap that it is meant for. Its sender need not be a
// member, because terms and logs decide what the request achieves (thesis §4.1).

// ReceiveRequest handles a request if it is meant for this node and its incarnation. Otherwise it returns why not, and leaves the
// answer to its caller. The caller also answers a ForwardRequest that is accepted, except ForwardFound.
//
// response is the answer to entries, a heartbeat or a vote request that waits in the outbox, or nil. The driver may add reports to it.
func (c *Core) ReceiveRequest(now time.Duration, e *RequestReceived) (response proto.PeerResponse, err error) {
	call, isCall := e.Request.(*proto.ForwardRequest)
	switch {
	case proto.AsksForIncarnation(e.Request):
		return nil, c.handleIncarnationQuery(now, e.Request.(*proto.VoteRequest), e.Respond)
	case isCall && call.Kind == proto.ForwardFound: // neither end need belong to a cluster
		c.handleFoundCall(now, call, e.Respond)
		return nil, nil
	}
	if err := c.admitRequest(now, e.Request); err != nil || isCall {
		return nil, err
	}
	return c.handleRequest(now, e), nil
}

// envelope is what a request says about its two ends.
type envelope struct {
	proto.Header // with what the request means where it states nothing
	request      proto.PeerRequest
	beat         *proto.Heartbeat // if it is one
	invalid      error            // why it is malformed
}

func (c *State) envelopeOf(request proto.PeerRequest) envelope {
	v := envelope{Header: proto.HeaderOf(request), request: request, invalid: proto.CheckRequest(request)}
	v.beat, _ = request.(*proto.Heartbeat)
	switch call, isCall := request.(*proto.ForwardRequest); {
	case v.Fingerprint != [16]byte{}:
	case isCall && call.Kind == proto.ForwardJoin: // it belongs to no cluster yet
		v.Fingerprint = c.settings.Fingerprint
	case (v.beat != nil || carriesLog(request)) && c.IsNew():
		v.invalid = fmt.Errorf("%w: the request of leader %s has no fingerprint", proto.ErrInvalidMessage, v.From)
	}
	return v
}

// admitRequest returns an error unless a request is meant for this node and its incarnation. A node that has no place in a cluster yet
// may get one from the request first. One that the cluster has gone on without draws its conclusions from the header, whatever
// the rest of the request is.
func (c *Core) admitRequest(now time.Duration, request proto.PeerRequest) error {
	v := c.envelopeOf(request)
	if v.invalid == nil && proto.GroupID(v.Group) == c.settings.Group {
		c.joinCluster(now, v.Header, request)
		c.abandonBootstrap(v.Header, membersIn(request)) // only after an entry 1 with blanks
	}
	verdict, err := c.classify(&v)
	switch verdict {
	case accepted, refused:
	case clusterExists:
		c.suspendBootstrap() // likewise
	case incarnationIsLost:
		err = c.abandonIncarnation(err)
	case incarnationIsReplaced:
		err = c.Fail(err)
	}
	if verdict != accepted && errors.Is(err, proto.ErrOtherDisk) && proto.ShowsElection(v.Header) { // a node without a log learns of that cluster
		c.recordCluster(v.From, append(slices.Clip(membersIn(request)), proto.Contact{ID: c.settings.ID, Incarnation: v.Disk}))
		c.stopIfListed(v.From, membersIn(request))
	}
	return err
}

// verdict is what a request means for its receiver. All but the first refuse it.
type verdict uint8

const (
	accepted              verdict = iota
	refused                       // and nothing follows
	clusterExists                 // this initial member must neither vote nor campaign, until it knows more
	incarnationIsLost             // this node was about to begin a cluster that counts on its earlier disk: it stops, and never counts again
	incarnationIsReplaced         // the cluster has gone on with a later disk of this member: it stops
)

// classify returns the verdict on a request, and the error for its sender. It changes nothing.
func (c *State) classify(v *envelope) (verdict, error) {
	err := c.checkHeader(v.Header)
	if err == nil {
		if err = cmp.Or(v.invalid, c.CheckName(v.request)); err != nil {
			return refused, err
		}
		return accepted, nil
	}
	isForOther := errors.Is(err, proto.ErrOtherDisk)
	knewEarlierDisk := isForOther && c.IsLoneInitialMember() && v.Disk != proto.AwaitedIncarnation
	switch {
	case knewEarlierDisk && (carriesLog(v.request) || v.Disk == proto.AnyInitialMember) && c.mayWaitToBeAdded(): // other initial members know no more
		return clusterExists, err
	case knewEarlierDisk:
		return incarnationIsLost, err
	case v.beat != nil && isForOther && c.isReplaced(v.beat):
		return incarnationIsReplaced, fmt.Errorf("%w: another data directory has replaced that of node %s in the cluster of %s, as after a start with an empty one: "+
			"start the node with that directory, or "+proto.DiscardData+", and "+proto.AddAgain, proto.ErrOtherDisk, c.settings.ID, v.From)
	case v.beat != nil && v.invalid == nil && c.bootstrapsAgain(v.beat):
		return incarnationIsLost, fmt.Errorf("%w: the cluster of %s has node %s as a member, which has lost its data and would bootstrap a second cluster: "+
			proto.DiscardData+", then "+proto.AddAgain, proto.ErrOtherDisk, v.From, c.settings.ID)
	default:
		return refused, err
	}
}

// handleIncarnationQuery answers a leader that is about to add this node. Only here the names of the
// clusters are compared, because a node that waits to be added has no fingerprint.
func (c *Core) handleIncarnationQuery(now time.Duration, r *proto.VoteRequest, respond proto.Responder) error {
	h := r.Header
	joins := c.settings.Fingerprint == [16]byte{}
	if joins {
		h.Fingerprint = [16]byte{}
	}
	h.Disk = c.settings.Incarnation
	err := c.checkHeader(h)
	if own, asks := c.settings.Cluster, r.Cluster; err == nil && joins && proto.NamesDiffer(own, asks) {
		err = fmt.Errorf("%w: %s is configured for cluster %q, and %s belongs to cluster %q", proto.ErrWrongCluster, c.settings.ID, own, h.From, asks)
	}
	if err == nil {
		if joins && c.learned.AskedBy != r.Fingerprint {
			c.learned.NoteAsker(r.Fingerprint)
			c.NoteChange()
		}
		c.recordCluster(h.From, proto.ListedMembers(r))
		c.abandonBootstrap(r.Header, proto.ListedMembers(r))
	}
	if err == nil && c.IsLoneInitialMember() { // it may give its incarnation up at any time
		err = fmt.Errorf("%w: %s was started to bootstrap a cluster: "+proto.DiscardData+", then "+proto.AddAgain, proto.ErrOtherDisk, c.settings.ID)
	}
	if err == nil {
		if r.Added == 0 { // leaders ask for as long as a vacancy lasts, and that may be for another incarnation
			c.postponeStop(now)
		}
		c.answerVote(respond, &proto.VoteResponse{PreVote: true, Witness: c.IsWitness()})
	}
	return err
}

// carriesLog reports whether a request has entries or a snapshot. A leader sends those to removed members too,
// and only its heartbeats tell whether the receiver is one.
func carriesLog(request proto.PeerRequest) bool {
	switch request.(type) {
	case *proto.AppendEntries, *proto.InstallSnapshot:
		return true
	default:
		return false
	}
}

// membersIn returns the members that a request lists, if any.
func membersIn(request proto.PeerRequest) []proto.Contact {
	switch r := request.(type) {
	case *proto.VoteRequest:
		return proto.ListedMembers(r)
	case *proto.Heartbeat:
		return r.Members
	default:
		return nil
	}
}

// joinCluster gives a node that waits to be added the fingerprint of its cluster. It comes from the
// first leader or candidate that addresses this node's incarnation. The leader that adds the node may fail
// before it sends anything, and the node's vote may be needed. A vote request without a log is only a question, from a node
// that looks for its leader.
func (c *Core) joinCluster(now time.Duration, h proto.Header, request proto.PeerRequest) {
	if c.settings.Fingerprint != ([16]byte{}) || h.To != c.settings.ID || h.From == c.settings.ID || !proto.IsValidID(h.From) || !c.isFor(h.Disk) {
		return
	}
	if vote, isVote := request.(*proto.VoteRequest); isVote && vote.LastLogIndex == 0 {
		return
	}
	k := c.learned.Consent
	hasConsented := k.Attempt != 0 && k.Attempt == h.Founding && k.Fingerprint == h.Fingerprint
	if !hasConsented && c.learned.WasAskedByOthersOnly(h.Fingerprint) && h.Disk != 0 {
		return // a copy of that cluster names the same incarnation
	}
	switch request.(type) {
	case *proto.VoteRequest, *proto.Heartbeat, *proto.AppendEntries:
		if hasConsented {
			c.bootstrapByConsent(now)
			return
		}
		c.enterCluster(h.Fingerprint)
		c.Info("join cluster", h.From, "it belongs to the cluster with fingerprint %x", h.Fingerprint)
	}
}

// isFor reports whether an incarnation, as a request names it, stands for that of this node.
func (c *State) isFor(incarnation uint64) bool {
	return incarnation == c.settings.Incarnation || incarnation == 0 || incarnation == proto.AnyInitialMember && !c.joined
}

// checkHeader returns an error if a request is not for this node. A node that waits to be added has
// no fingerprint yet. So if a request names another incarnation, the error is about the incarnation and not about
// the cluster.
func (c *State) checkHeader(h proto.Header) error {
	founding := cmp.Or(c.ConfigurationAt(c.commitIndex).Founding, c.settings.Founding) // an uncommitted one may still be replaced
	otherIncarnation, waits := !c.isFor(h.Disk), c.settings.Fingerprint == [16]byte{}
	switch {
	case proto.GroupID(h.Group) != c.settings.Group:
		return proto.OtherGroupError(h, c.settings.ID)
	case h.Fingerprint != c.settings.Fingerprint && waits && !otherIncarnation:
		return fmt.Errorf("%w: %s has no data, and belongs to no cluster yet", proto.ErrWrongCluster, c.settings.ID)
	case h.Fingerprint != c.settings.Fingerprint && !waits:
		return fmt.Errorf("%w: %s has fingerprint %x, %s has %x: they were bootstrapped with other names, Peers or addresses, or one of them was recovered",
			proto.ErrWrongCluster, h.From, h.Fingerprint, c.settings.ID, c.settings.Fingerprint)
	case h.To != c.settings.ID || h.From == c.settings.ID || !proto.IsValidID(h.From):
		return fmt.Errorf("%w: a request from %q to %q arrived at %q: check the addresses in Peers", proto.ErrWrongNode, h.From, h.To, c.settings.ID)
	case !IsSameBootstrap(h.Founding, founding) && !(otherIncarnation && c.IsLoneInitialMember()):
		return fmt.Errorf("%w: %s has bootstrap number %016x, %s has %016x: two clusters were bootstrapped with the same name, Peers and addresses, and one has contacted the other",
			proto.ErrWrongCluster, h.From, h.Founding, c.settings.ID, founding)
	case otherIncarnation && c.settings.Begins == proto.ByAsking && c.joined && !c.Counts(c.configuration):
		return fmt.Errorf("%w: node %s has a new data directory, and is asking to join the cluster of %s", proto.ErrOtherDisk, c.settings.ID, h.From)
	case otherIncarnation && h.Disk == proto.AnyInitialMember:
		return fmt.Errorf("%w: %s has begun with version 0.4.0 and has never heard from node %s, which counts only once a leader has added it; if no majority is left for that, use RecoverCluster", proto.ErrOtherDisk, h.From, c.settings.ID)
	case otherIncarnation:
		return c.lostDataError(h.From, h.Disk)
	default:
		return nil
	}
}

func (c *State) lostDataError(peer proto.NodeID, expected uint64) error {
	return fmt.Errorf("%w: node %s has lost its data, or has another data directory (incarnation %016x, but the cluster of %s expects %016x): mount its original directory (never a copy), or "+proto.AddAgain,
		proto.ErrOtherDisk, c.settings.ID, c.settings.Incarnation, peer, expected)
}

// bootstrapsAgain reports whether this node has just bootstrapped a cluster of one, and a leader with the same name and another
// fingerprint knows it with another incarnation. After a recovery, a restore or a new name, Config no longer
// leads to the fingerprint of the cluster.
func (c *State) bootstrapsAgain(r *proto.Heartbeat) bool {
	incarnation, isListed := proto.FindIncarnation(r.Members, c.settings.ID)
	isMeant := r.To == c.settings.ID && proto.GroupID(r.Group) == c.settings.Group && r.Cluster == c.settings.Cluster && r.Fingerprint != c.settings.Fingerprint
	return isMeant && isListed && incarnation == r.Disk && !c.isFor(incarnation) && c.IsLoneInitialMember() && c.beganAlone
}

// IsSameBootstrap compares two Founding numbers. Zero means unknown, and matches any number.
func IsSameBootstrap(a, b uint64) bool { return a == b || a == 0 || b == 0 }

// IsLoneInitialMember reports whether this node was about to bootstrap a cluster, or has bootstrapped one as its
// only member and has led it alone since. If another node then knows it with another incarnation, that
// incarnation is lost and the cluster exists already. This node must neither vote nor lead.
func (c *State) IsLoneInitialMember() bool {
	isFirst := c.SoleVoter() && (c.learned.IsAlone || c.hasFirstMembers())
	if c.commitIndex > BootstrapIndex && !isFirst {
		return false // others rely, or relied, on what it has committed
	}
	isAloneByCall := c.learned.IsAlone && c.configuration.Incarnation(c.settings.ID) == c.settings.Incarnation // it has waited for its own consent
	return (!c.joined || c.isUndecided || isAloneByCall) && !c.namesOtherIncarnation()
}

// isReplaced reports whether a heartbeat for another incarnation proves that this node's incarnation has been
// replaced. It does if the last configuration on this node names its own incarnation, and a later one
// names the other. A node that waits to be added keeps waiting. So does a node that the leader
// takes for a removed member, because the change that added it may have been lost.
func (c *State) isReplaced(r *proto.Heartbeat) bool {
	wasNamed := c.configuration.Origins[c.settings.ID].Incarnation == c.settings.Incarnation
	isLater := r.Configuration > c.configuration.Index && r.Term >= c.currentTerm
	_, isOtherNamed := proto.FindIncarnation(r.Contacts, c.settings.ID)
	return wasNamed && isLater && isOtherNamed && r.Founding == c.configuration.Founding && r.Founding > 0
}
