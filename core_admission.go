package raft

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Which messages a node accepts. A request names the disk and the founding that it is meant for,
// and a response names the disk that sent it. The sender of a request need not be a member, because
// terms and logs decide what the request achieves (thesis §4.1).

// admitRequest passes on a request that is meant for this node and its disk.
func (d *driver) admitRequest(now time.Duration, event driverEvent) {
	e := event.(arrived)
	if question, ok := e.request.(*VoteRequest); ok && question.Disk == whichDisk {
		d.handleQuestion(now, question, e.respond)
		return
	}
	call, isCall := e.request.(*ForwardRequest)
	if id := d.core.settings.id; isCall && call.Kind == ForwardStatus && d.core.settings.fingerprint == [16]byte{} {
		err := fmt.Errorf("%w: %s has no data, and waits to be added", ErrOtherDisk, id)
		d.work.replies = append(d.work.replies, reply{respond: e.respond, err: err})
		return
	}
	if !d.isAdmitted(now, e) {
		return
	}
	if isCall {
		d.handleForward(now, call, e.respond)
		return
	}
	d.step(now, event)
}

// isAdmitted reports whether a request is meant for this node and its disk. It refuses any other.
func (d *driver) isAdmitted(now time.Duration, e arrived) bool {
	c, h, invalid := d.core, headerOf(e.request), checkRequest(e.request)
	if call, ok := e.request.(*ForwardRequest); ok && call.Kind == ForwardJoin && h.Fingerprint == [16]byte{} {
		h.Fingerprint = c.settings.fingerprint // it belongs to no cluster yet
	}
	beat, isBeat := e.request.(*Heartbeat)
	if isBeat && h.Disk == 0 {
		h.Disk = expectedDisk(beat, c.settings.id)
	}
	if invalid == nil {
		c.joinCluster(h, e.request)
		c.abandonFounding(h, membersIn(e.request))
	}
	err := c.checkHeader(h)
	if err == nil {
		err = cmp.Or(invalid, c.checkName(e.request))
	} else if errors.Is(err, ErrOtherDisk) && c.standsAlone() && h.Disk != awaitedDisk && !carriesLog(e.request) {
		err = c.renounce(err)
	} else if errors.Is(err, ErrOtherDisk) && isBeat && c.isReplaced(beat) {
		err = c.fail(err)
	} else if isBeat && invalid == nil && c.foundsAgain(beat) {
		err = c.renounce(fmt.Errorf("%w: the cluster of %s knows node %s with another disk, so this node would found a second one: start it with Join and an empty storage, and replace the member", ErrOtherDisk, h.From, c.settings.id))
	}
	if err != nil {
		if errors.Is(err, ErrOtherDisk) && (h.Founding > 0 || h.Disk != anyFounder) {
			d.missedUntil = now + 10*c.settings.electionTimeout
			c.meet(h.From, append(slices.Clip(membersIn(e.request)), Contact{c.settings.id, h.Disk}))
		}
		if isBeat && invalid == nil && errors.Is(err, ErrOtherDisk) {
			d.noteCaller(beat)
			if h.Disk == d.settings.outlived { // the finding is about the state, and not about the disk
				c.hearAccusation(h.From, beat.DiffersAt)
			}
		}
		d.refuse(now, h.From, e.respond, err)
		return false
	}
	d.accept(h.From)
	if address := addressIn(e.request); address != d.addresses.said[h.From] {
		if _, member := c.configuration.member(h.From); member && c.checkAnswer(h.From, h.Incarnation) == nil {
			d.addresses.hear(h.From, address)
		}
	}
	if r := &d.reconfiguration; isBeat && beat.Term >= c.currentTerm {
		r.ledSince = min(cmp.Or(r.ledSince, beat.Configuration), beat.Configuration)
	}
	if isBeat && beat.Term == c.currentTerm {
		d.reconfiguration.announced = beat.Configuration
		d.findLeader(beat)
	}
	return true
}

// refuse answers a request with an error.
func (d *driver) refuse(now time.Duration, from NodeID, respond responder, err error) {
	d.work.replies = append(d.work.replies, reply{respond: respond, err: err})
	d.refused++
	d.reject(now, from, err)
}

// addressIn returns where the sender of a request listens, or "" if the request does not say.
func addressIn(request peerRequest) string {
	switch r := request.(type) {
	case *VoteRequest:
		return r.Address
	case *Heartbeat:
		return r.LeaderAddress
	default:
		return ""
	}
}

// carriesLog reports whether a request has entries or a snapshot. A leader sends those to removed members too,
// and only its heartbeats tell whether the receiver is one.
func carriesLog(request peerRequest) bool {
	switch request.(type) {
	case *AppendEntries, *InstallSnapshot:
		return true
	default:
		return false
	}
}

// membersIn returns the members that a request lists, if any.
func membersIn(request peerRequest) []Contact {
	switch r := request.(type) {
	case *VoteRequest:
		return listedMembers(r)
	case *Heartbeat:
		return r.Members
	default:
		return nil
	}
}

// expectedDisk returns the disk that a heartbeat names for a member in Contacts, or 0 if it names none.
// Leaders of version 0.1.0 name disks nowhere else.
func expectedDisk(r *Heartbeat, id NodeID) uint64 {
	disk, _ := diskIn(r.Contacts, id)
	return disk
}

// joinCluster gives a node that waits to be added the fingerprint of its cluster. It comes from the
// first leader or candidate that addresses this node's disk. The leader that adds the node may fail
// before it sends anything, and the node's vote may be needed.
func (c *core) joinCluster(h Header, request peerRequest) {
	if c.settings.fingerprint != ([16]byte{}) || h.To != c.settings.id || h.From == c.settings.id || !isValidID(h.From) || !c.isFor(h.Disk) {
		return
	}
	if c.learned.wasAskedByOthersOnly(h.Fingerprint) && h.Disk != 0 {
		return // a copy of that cluster names the same disk
	}
	switch request.(type) {
	case *VoteRequest, *Heartbeat, *AppendEntries:
		c.settings.fingerprint = h.Fingerprint
		c.noteChange()
		c.note("join cluster", h.From, "it is of the cluster of fingerprint %x", h.Fingerprint)
	}
}

// isFor reports whether disk, as a request names it, stands for the disk of this node.
func (c *core) isFor(disk uint64) bool {
	return disk == c.settings.incarnation || disk == 0 || disk == anyFounder && !c.joined
}

// checkHeader returns an error if a request is not for this node. A node that waits to be added has
// no fingerprint yet. So if a request names another disk, the error is about the disk and not about
// the cluster.
func (c *core) checkHeader(h Header) error {
	founding := cmp.Or(c.configurationAt(c.commitIndex).founding, c.settings.founding) // an uncommitted one may still be replaced
	otherDisk, waits := !c.isFor(h.Disk), c.settings.fingerprint == [16]byte{}
	switch {
	case h.Fingerprint != c.settings.fingerprint && waits && !otherDisk:
		return fmt.Errorf("%w: %s has no data, and belongs to no cluster yet", ErrWrongCluster, c.settings.id)
	case h.Fingerprint != c.settings.fingerprint && !waits || h.Group != 0:
		return fmt.Errorf("%w: %s has fingerprint %x, %s has %x: they were founded with other names, Peers or addresses, or one of them was recovered", ErrWrongCluster, h.From, h.Fingerprint, c.settings.id, c.settings.fingerprint)
	case h.To != c.settings.id || h.From == c.settings.id || !isValidID(h.From):
		return fmt.Errorf("%w: from %q to %q arrived at %q: look at the addresses in Peers", ErrWrongNode, h.From, h.To, c.settings.id)
	case !isSameFounding(h.Founding, founding) && !(otherDisk && c.standsAlone()):
		return fmt.Errorf("%w: %s belongs to founding %016x, %s to founding %016x: two clusters have the same name, Peers and addresses, and one calls at an address of the other", ErrWrongCluster, h.From, h.Founding, c.settings.id, founding)
	case otherDisk && c.settings.asksToJoin && c.joined && !c.counts(c.configuration):
		return fmt.Errorf("%w: node %s has a new disk, and asks the cluster of %s to take it in", ErrOtherDisk, c.settings.id, h.From)
	case otherDisk && h.Disk == anyFounder && h.Founding == 0:
		return fmt.Errorf("%w: %s counts on node %s to found a cluster, and this storage waits to be added: start all founders alike, with the same Peers, or start %s with an empty storage and only itself in Peers", ErrOtherDisk, h.From, c.settings.id, h.From)
	case otherDisk && h.Disk == anyFounder:
		return fmt.Errorf("%w: the cluster of %s has not heard from node %s since it was founded, and this storage waits to be added: remove the member, then add it", ErrOtherDisk, h.From, c.settings.id)
	case otherDisk:
		return fmt.Errorf("%w: the cluster of %s knows node %s with disk %016x, and its storage is %016x: give it that storage back, or remove the member, then add it with Join", ErrOtherDisk, h.From, c.settings.id, h.Disk, c.settings.incarnation)
	default:
		return nil
	}
}

// foundsAgain reports whether this node has just founded a cluster of one, and a leader with the same name and another
// fingerprint knows it with another disk. After a recovery, a restore or a new name, Config no longer
// leads to the fingerprint of the cluster.
func (c *core) foundsAgain(r *Heartbeat) bool {
	disk, isListed := diskIn(r.Members, c.settings.id)
	isMeant := r.To == c.settings.id && r.Group == 0 && r.Cluster == c.settings.cluster && r.Fingerprint != c.settings.fingerprint
	return isMeant && isListed && disk == r.Disk && !c.isFor(disk) && c.standsAlone() && c.beganAlone
}

// isSameFounding compares the numbers of two foundings. Zero means unknown, and matches any number.
func isSameFounding(a, b uint64) bool { return a == b || a == 0 || b == 0 }

// standsAlone reports whether this node was about to found a cluster, or has founded one as its
// only member and has led it alone since. If another node then knows it with another disk, that
// disk is lost and the cluster exists already. This node must neither vote nor lead.
func (c *core) standsAlone() bool {
	isFirst := c.soleVoter() && (c.learned.isAlone || c.configuration.index <= foundingIndex+1) // version 0.2.0 has no record
	if c.commitIndex > foundingIndex && !isFirst {
		return false // others rely, or relied, on what it has committed
	}
	return !c.joined && !c.namesOtherDisk()
}

// isReplaced reports whether a heartbeat for another disk proves that this node's disk has been
// replaced. It does if the last configuration on this node names its own disk, and a later one
// names the other. A node that waits to be added keeps waiting. So does a node that the leader
// takes for a removed member, because the change that added it may have been lost.
func (c *core) isReplaced(r *Heartbeat) bool {
	wasNamed := c.configuration.origins[c.settings.id].disk == c.settings.incarnation
	isLater := r.Configuration > c.configuration.index && r.Term >= c.currentTerm
	isOtherNamed := expectedDisk(r, c.settings.id) > 0
	return wasNamed && isLater && isOtherNamed && r.Founding == c.configuration.founding && r.Founding > 0
}

// admitAnswer passes on the answers to this node's requests. A response counts only if it comes
// from the disk that the configuration names.
func (d *driver) admitAnswer(now time.Duration, event driverEvent) {
	e := event.(answered)
	vote, isVote := e.request.(*VoteRequest)
	_, isBeat := e.request.(*Heartbeat)
	call, isCall := e.request.(*ForwardRequest)
	switch {
	case isCall && call.Kind == ForwardChecksum:
		d.handleChecksumAnswer(now, e)
	case isCall && call == d.backlog.question:
		d.handleCommitAnswer(e)
	case isCall && call.Kind == ForwardStatus:
		d.handleSurveyAnswer(e)
	case isCall:
		d.handleForwardAnswer(call, e)
	case isVote && vote.Disk == whichDisk:
		d.handleDisk(now, vote.LastLogIndex, e)
	case e.response != nil:
		d.admitResponse(now, event)
	case isVote:
		d.addresses.answered(e.from, e.err, 1)
		d.step(now, event)
	case isBeat:
		d.addresses.answered(e.from, e.err, triesOfAnAddress)
		d.noteRefusal(now, e.from, e.err)
		d.step(now, event)
	default:
		d.step(now, event)
	}
}

// admitResponse passes on a member's response if it comes from the disk that the configuration
// names. When a founding member first responds to a leader, the leader enters its disk into the
// configuration before the response counts.
func (d *driver) admitResponse(now time.Duration, event driverEvent) {
	e := event.(answered)
	c, from := d.core, e.from
	p := c.peer(from)
	term, incarnation, address := responderOf(e.response)
	if _, member := c.configuration.member(from); !member {
		if p != nil && term <= maxTerm { // a removed member that must still learn of its removal
			d.step(now, event)
		}
		return
	}
	err := c.checkAnswer(from, incarnation)
	if term > maxTerm { // the core would adopt it
		err = fmt.Errorf("%w: answer of term %d", ErrInvalidMessage, term)
	}
	if err != nil && p.isNewAt(now, c.settings.electionTimeout) {
		return
	}
	if p != nil {
		p.otherDisk = err != nil
	}
	d.addresses.answered(from, err, triesOfAnAddress)
	if err != nil {
		d.reject(now, from, err)
		return
	}
	d.accept(from)
	d.addresses.hear(from, address)
	vote, isVote := e.response.(*VoteResponse)
	if isVote {
		d.meetLeader(vote)
	}
	// A response to a vote request does not name the disk, because it may come from a node of another
	// cluster. That node cannot refuse the first candidate, which has no founding number yet.
	if p != nil && p.disk == anyFounder && !isVote && incarnation > 0 && e.term == c.currentTerm && term == c.currentTerm {
		d.step(now, founderHeard{from, incarnation})
		if p.disk == anyFounder {
			return // it does not count until the configuration names its disk
		}
	}
	d.step(now, event)
}

// noteRefusal records that a member refuses a leader's requests because it has another disk. The
// member may stop after that, and not say so again.
func (d *driver) noteRefusal(now time.Duration, from NodeID, err error) {
	p := d.core.peer(from)
	if s := &d.survey; p != nil && !p.removed && isOtherCluster(err) && !slices.Contains(s.refusing, from) {
		s.refusing = append(slices.Clip(s.refusing), from)
	}
	if p != nil && errors.Is(err, ErrOtherDisk) && !p.isNewAt(now, d.core.settings.electionTimeout) {
		p.otherDisk = true
		d.reject(now, from, err)
	}
}

// logInterval is the least time between two log lines about the same refused peer. A peer may be
// refused and accepted by turns, for example if another process uses its name too.
const logInterval = time.Minute

// reject records why a peer is refused. It logs each reason once, until the peer is accepted again.
func (d *driver) reject(now time.Duration, from NodeID, err error) {
	reason := wordsOf(err)
	if !d.concerns(from) || d.rejected[from] == reason {
		return
	}
	if d.core.configuration.index == 0 { // any number of clusters may call a node that waits to be added
		clear(d.rejected)
		if len(d.loggedAt) == maxEarly {
			clear(d.loggedAt)
		}
	}
	d.rejected[from] = reason
	if last, ok := d.loggedAt[from]; ok && now < last+logInterval {
		return
	}
	d.loggedAt[from] = now
	d.core.warn("turn peer away", from, "%s", reason)
}

// concerns reports whether it matters that a peer is refused. It does for another member, for the
// leader, and for any caller of a node that waits to be added.
func (d *driver) concerns(id NodeID) bool {
	_, member := d.core.configuration.member(id)
	waits := d.core.configuration.index == 0 && isValidID(id)
	return id != d.core.settings.id && (member || waits || id != "" && id == d.core.leader)
}

// accept forgets why a peer was refused.
func (d *driver) accept(from NodeID) {
	if len(d.rejected) > 0 {
		delete(d.rejected, from)
	}
}
