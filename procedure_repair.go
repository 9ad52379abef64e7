package raft

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// How a node gives a damaged disk up. docs/repair.md has the steps, and why they are safe.

// The actions on the data directory.
type (
	// checkMovable finds out whether the files could be set aside.
	checkMovable struct{}
	// closeDisk waits for the work on the damaged disk, and closes it.
	closeDisk struct{}
	// examineDisk locks the directory, fills in found, and has the transport serve.
	examineDisk struct{ found *remains }
	// setAside moves the files away.
	setAside struct {
		ticket *ticket
		reason string
	}
	// openDisk starts the replica on the new disk.
	openDisk struct{}
	// discardTicket ends a repair.
	discardTicket struct{}
	// writeKeepsake replaces the file beside the log.
	writeKeepsake struct{ keepsake }
)

func (checkMovable) isAction()  {}
func (closeDisk) isAction()     {}
func (examineDisk) isAction()   {}
func (setAside) isAction()      {}
func (openDisk) isAction()      {}
func (discardTicket) isAction() {}
func (writeKeepsake) isAction() {}

// offering makes a node that works leave its disk, once a pass has found damage and the leader can do without
// it. Until then the node works on, since most of what it has is good.
type offering struct {
	state    offeringState
	leader   NodeID // that it has asked
	attempts int
}

type offeringState uint8

const (
	offeringPauses offeringState = iota
	offeringChecks               // whether its files can be moved
	offeringHandsOver
	offeringAsks
)

func (p *offering) step(m *moment) action {
	err := m.last.err
	if p.state == offeringAsks {
		_, err = m.ticket(p.leader)
		m.tell(repairAsked{isUnderWay: err == nil && m.damage != nil})
	}
	switch {
	case m.ended != nil || m.damage == nil: // compaction has removed the file meanwhile
		m.explain("")
		return finish{}
	case err != nil:
		return p.pause(m, err)
	case p.state == offeringPauses:
		p.state = offeringChecks
		return checkMovable{}
	case p.state == offeringAsks:
		m.tell(failed{m.damage})
		return finish{}
	case m.role == Leader && p.state == offeringChecks:
		return p.handOver(m)
	case m.leader == "" || m.role == Leader:
		return p.pause(m, errors.New("no leader is known"))
	default:
		p.state, p.leader = offeringAsks, m.leader
		m.tell(repairAsked{isUnderWay: true})
		return askPeer{request: &ForwardRequest{Header: m.header, Kind: ForwardRepair}, timeout: 10 * m.electionTimeout}
	}
}

// handOver leaves the choice to the driver, which prefers voters without damage. Even the only other voter
// takes over if there is a third member, whose repair may need a leader with a good copy.
func (p *offering) handOver(m *moment) action {
	if len(without(m.configuration.incoming, m.self.ID)) == 0 || len(m.configuration.members) < 3 {
		return p.pause(m, errors.New("the other voters are no majority"))
	}
	p.state = offeringHandsOver
	return transferTo("")
}

func (p *offering) pause(m *moment, err error) action {
	p.state = offeringPauses
	m.explain("its repair has to wait: " + wordsOf(err))
	if errors.Is(err, ErrOverloaded) { // the leader's check of its files is good for ten election timeouts
		return m.pause(m.electionTimeout)
	}
	p.attempts++
	return m.pause(m.electionTimeout << min(p.attempts/2, 7))
}

// ticket returns the ticket in a leader's answer.
func (m *moment) ticket(leader NodeID) (*ticket, error) {
	result, err := m.answer(leader)
	if err != nil {
		return nil, err
	}
	return decodeTicket(result.Response, m.self.ID)
}

// resigning hands leadership over because a read for a follower has met damage. The node then works on until
// it is repaired. If it fell silent at once, the others might be no majority, because that follower may be
// returning from a repair itself.
type resigning struct {
	read     driverEvent // the event that ends the use of the disk, if no voter takes over
	attempts int
	state    resigningState
}

type resigningState uint8

const (
	resigningBegins resigningState = iota
	resigningPauses
	resigningHandsOver
	resigningReads // its files, so that a pass reports the damage
)

func (p *resigning) step(m *moment) action {
	switch err := m.last.err; {
	case m.ended != nil || p.state == resigningReads:
		return finish{}
	case p.state == resigningPauses:
		p.state = resigningHandsOver
		return transferTo("")
	case p.state == resigningHandsOver && (err == nil || errors.Is(err, ErrNotLeader)):
		p.state = resigningReads
		return checkFiles{m.electionTimeout / 2}
	case p.attempts == 10:
		m.tell(p.read)
		return finish{}
	default:
		p.state, p.attempts = resigningPauses, p.attempts+1
		return m.pause(m.electionTimeout)
	}
}

// remains is what a node knows about a disk that it cannot use.
type remains struct {
	disk    uint64 // by which leaders call it; 0: not known
	cluster clusterID
	applied Index   // how far the state machine is, which goes on
	ticket  *ticket // of an earlier repair that has not ended; nil: there is none
}

// call is a request of a leader to a node that is between two disks.
type call struct {
	Header
	address string
	commit  Index // see Heartbeat.LeaderCommit
}

// replacing takes a node from a damaged disk to a new one. It moves the files only once a leader has agreed.
// Its error stops the node.
type replacing struct {
	damage error
	state  replacingState

	found    remains
	leader   NodeID
	giveUpAt time.Duration
	refusal  error // the last reason why there is no ticket
}

type replacingState uint8

const (
	replacingBegins replacingState = iota
	replacingCloses
	replacingExamines
	replacingListens // for a leader
	replacingAsks
	replacingMoves
	replacingOpens
)

func (p *replacing) step(m *moment) action {
	switch err := m.last.err; {
	case m.ended != nil:
		return fail(m.ended)
	case p.state == replacingAsks:
		return p.afterAsking(m)
	case p.state == replacingOpens:
		return fail(err)
	case p.state == replacingCloses && err != nil: // the state machine was interrupted in the middle of a change
		return fail(p.damage)
	case err != nil:
		return p.giveUp(err)
	}
	switch p.state {
	case replacingBegins:
		p.state = replacingCloses
		return closeDisk{}
	case replacingCloses:
		p.state = replacingExamines
		return examineDisk{&p.found}
	case replacingExamines:
		p.giveUpAt = m.now + 20*m.electionTimeout
		p.refusal = errors.New("no leader has called, so this may be the last copy of something")
	case replacingMoves:
		m.warn("set damaged data aside", "", "the leader has a good copy, and takes this node back")
		p.state = replacingOpens
		return openDisk{}
	}
	return p.listen(m)
}

// listen asks the leader that calls, if that is for this node's disk. It gives up after 20 election timeouts,
// without counting the time in which a leader checks its files.
func (p *replacing) listen(m *moment) action {
	p.state = replacingListens
	if m.now >= p.giveUpAt {
		return p.giveUp(p.refusal)
	}
	i := slices.IndexFunc(m.callers, func(c call) bool { return p.found.check(c) == nil })
	if i < 0 {
		for _, c := range m.callers {
			p.refusal = p.found.check(c)
		}
		return m.pause(m.heartbeatInterval)
	}
	c := m.callers[i]
	p.state, p.leader = replacingAsks, c.From
	header := Header{Fingerprint: c.Fingerprint, From: c.To, To: c.From, Disk: c.Incarnation, Founding: c.Founding, Incarnation: p.found.disk}
	return askPeer{request: &ForwardRequest{Header: header, Kind: ForwardRepair}, timeout: 10 * m.electionTimeout, address: c.address}
}

// check returns an error unless a call is for this node, from a cluster whose log leads to the node's state.
// The right disk proves less than the right cluster, because a copy of the cluster names the same disks.
func (r remains) check(c call) error {
	isNamed, knowsCluster := c.Disk != 0 && c.Disk != anyFounder, r.cluster != clusterID{}
	switch isProven := isNamed && r.disk > 0; {
	case isProven && c.Disk != r.disk:
		return fmt.Errorf("the cluster of %s knows this node with another disk", c.From)
	case knowsCluster && (r.cluster.fingerprint != c.Fingerprint || !isSameFounding(r.cluster.founding, c.Founding)):
		return fmt.Errorf("%s belongs to another cluster than this node and its state machine", c.From)
	case r.applied == 0:
		return nil
	case !isProven && r.cluster != clusterID{c.Fingerprint, c.Founding}:
		return errors.New("nothing tells which cluster its state machine belongs to: empty that and the directory, and start the node with Join")
	case c.commit > 0 && c.commit < r.applied:
		return fmt.Errorf("its state machine has applied entry %d, and %s has committed %d", r.applied, c.From, c.commit)
	default:
		return nil
	}
}

func (p *replacing) afterAsking(m *moment) action {
	granted, err := m.ticket(p.leader)
	if err != nil {
		if p.state, p.refusal = replacingListens, err; errors.Is(err, ErrOverloaded) {
			p.giveUpAt = m.now + 20*m.electionTimeout
		}
		return m.pause(m.electionTimeout)
	}
	if earlier := p.found.ticket; earlier != nil && granted.intents[m.self.ID] == (intent{}) {
		was, _ := earlier.member(m.self.ID) // a leader of version 0.2.0 takes a voter that returns for a learner
		granted = newTicket(granted.fingerprint, granted.configuration, was)
	}
	p.state = replacingMoves
	return setAside{granted, wordsOf(p.damage)}
}

func (p *replacing) giveUp(err error) action {
	return fail(fmt.Errorf("%w; it cannot be repaired: %s", p.damage, wordsOf(err)))
}

// returning has the new disk taken in, as the member that the node was.
type returning struct {
	state   returningState
	joining *joining
	added   Index // a configuration that names the new disk
}

type returningState uint8

const (
	returningAsks  returningState = iota
	returningWaits                // to be added like any node with Join, because it was removed
	returningSyncs                // that configuration
	returningDiscards
)

func newReturning(s *procedureSettings, t *ticket) *returning {
	own := t.seat(s.self.ID)
	return &returning{joining: &joining{
		request:  joinRequest{member: mergeMember(own.Member, Member{Address: s.self.Address}), cluster: s.cluster, isReturning: true, generation: own.generation},
		founding: t.founding,
		founders: founders{others: sortedKeys(t.peersOf(s.self.ID, s.peers))},
	}}
}

func (p *returning) step(m *moment) action {
	if m.ended != nil {
		return fail(m.ended)
	}
	if p.state == returningAsks {
		next := p.joining.step(m)
		if end, isOver := next.(finish); !isOver {
			return next
		} else if end.err != nil {
			return p.afterRemoval(m, end.err)
		}
		p.state = returningWaits
	}
	if p.state == returningWaits && m.counts && m.isSettled && m.isCurrent {
		p.state, p.added = returningSyncs, m.configuration.index
	}
	switch {
	case p.state == returningDiscards && m.last.err != nil:
		m.warn("could not remove the ticket of a repair", "", wordsOf(m.last.err))
		return finish{}
	case p.state == returningDiscards:
		m.notes = append(m.notes, note{action: "storage repaired", fact: "the node is a member with its new disk", term: m.term})
		return finish{}
	case p.state == returningSyncs && m.durable >= p.added:
		p.state = returningDiscards
		return discardTicket{}
	default:
		return m.pause(m.heartbeatInterval)
	}
}

// afterRemoval goes on as any removed node would. The ticket stays, so that the node founds no cluster, and
// its state machine follows no other.
func (p *returning) afterRemoval(m *moment, err error) action {
	j := p.joining
	switch {
	case !m.join:
		m.tell(failed{fmt.Errorf("%w: %s; to have it added again, start it with Join", ErrRemoved, wordsOf(err))})
		return fail(err)
	case len(m.peers) > 0:
		j.request = newJoining(m.procedureSettings).request
	default:
		p.state = returningWaits
	}
	return m.pause(m.electionTimeout)
}

// recording writes a [keepsake] down.
type recording struct {
	keepsake
	hasBegun bool
}

func (p *recording) step(m *moment) action {
	if !p.hasBegun {
		p.hasBegun = true
		return writeKeepsake{p.keepsake}
	}
	if m.last.err != nil && m.ended == nil {
		m.warn("could not record the cluster of the directory", "", wordsOf(m.last.err))
	}
	return finish{}
}
