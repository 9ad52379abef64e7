package procedure

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/peers"
	"github.com/raft/raft/internal/driver/rescue"
	proto "github.com/raft/raft/internal/proto"
)

// How a node gives a damaged disk up. docs/internals/repair.md has the steps, and why they are safe.

// The actions on the data directory.
type (
	// CheckMovable finds out whether the files could be set aside.
	CheckMovable struct{}
	// CloseDisk waits for the work on the damaged disk, and closes it.
	CloseDisk struct{}
	// ExamineDisk locks the directory, fills in Found, and has the transport serve.
	ExamineDisk struct{ Found *DamagedDisk }
	// QuarantineFiles moves the files away.
	QuarantineFiles struct {
		Ticket *proto.Ticket
		Reason string
	}
	// OpenDisk starts the replica on the new disk.
	OpenDisk struct{}
	// DiscardTicket ends a repair.
	DiscardTicket struct{}
	// WriteRecord replaces the file beside the log.
	WriteRecord struct{ proto.ClusterRecord }
)

func (CheckMovable) isAction()    {}
func (CloseDisk) isAction()       {}
func (ExamineDisk) isAction()     {}
func (QuarantineFiles) isAction() {}
func (OpenDisk) isAction()        {}
func (DiscardTicket) isAction()   {}
func (WriteRecord) isAction()     {}

// RequestRepair makes a running node leave its disk, once a scrub has found damage and the leader can do without
// the node. Until then the node keeps serving, because most of its data is good.
type RequestRepair struct {
	state    requestState
	leader   proto.NodeID // that it has asked
	attempts int
}

type requestState uint8

const (
	requestPausing requestState = iota
	requestCheckingMovable
	requestAskingLeader
)

func (p *RequestRepair) Step(m *StepContext) Action {
	err := m.Result.Err
	if p.state == requestAskingLeader {
		_, err = m.ticket(p.leader)
		m.emit(rescue.RepairAsked{IsUnderWay: err == nil && m.Damage != nil})
	}
	switch {
	case m.Ended != nil || m.Damage == nil: // compaction has removed the file meanwhile
		m.setBlockedReason("")
		return Finish{}
	case err != nil:
		return p.pause(m, err)
	case p.state == requestPausing:
		p.state = requestCheckingMovable
		return CheckMovable{}
	case p.state == requestAskingLeader:
		m.emit(driver.NodeFailed{Err: m.Damage})
		return Finish{}
	case m.Role == proto.Leader && len(m.Configuration.Members) < 3:
		return p.pause(m, errors.New("the other voters are not a majority"))
	case m.Role == proto.Leader: // the driver hands over
		return p.pause(m, errors.New("no other voter has taken over as leader"))
	case m.Leader == "":
		return p.pause(m, errors.New("no leader is known"))
	default:
		p.state, p.leader = requestAskingLeader, m.Leader
		m.emit(rescue.RepairAsked{IsUnderWay: true})
		return m.askForRepair(m.Header, "")
	}
}

// fromWitness is the payload of a witness's request. That of a data member has none.
const fromWitness = "\x01"

// askForRepair asks a leader for its consent. The address may be empty if the transport knows it.
func (m *StepContext) askForRepair(header proto.Header, address string) Action {
	request := &proto.ForwardRequest{Header: header, Kind: proto.ForwardRepair}
	if m.Self.Witness {
		request.Payload = []byte(fromWitness)
	}
	return AskPeer{Request: request, Timeout: 10 * m.ElectionTimeout, Address: address}
}

func (p *RequestRepair) pause(m *StepContext, err error) Action {
	p.state = requestPausing
	m.setBlockedReason("its repair has to wait: " + proto.ErrorText(err))
	if errors.Is(err, proto.ErrOverloaded) { // the leader's check of its files is valid for ten election timeouts
		return m.pause(m.ElectionTimeout)
	}
	p.attempts++
	return m.pause(m.ElectionTimeout << min(p.attempts/2, 3))
}

// ticket returns the ticket in a leader's answer.
func (m *StepContext) ticket(leader proto.NodeID) (*proto.Ticket, error) {
	result, err := m.answer(leader)
	if err != nil {
		return nil, err
	}
	return proto.DecodeTicket(result.Response, m.Self.ID)
}

// DamagedDisk is what a node knows about a disk that it cannot use.
type DamagedDisk struct {
	Incarnation uint64 // by which leaders address it; 0: not known
	Cluster     proto.ClusterID
	Applied     proto.Index   // of the state machine, which outlives the disk
	Ticket      *proto.Ticket // of an earlier repair that has not ended; nil: there is none
}

// LeaderContact is a request of a leader to a node that is between two disks.
type LeaderContact struct {
	proto.Header
	Address string
	Commit  proto.Index // see Heartbeat.LeaderCommit
}

// ReplaceDisk takes a node from a damaged disk to a new one. It moves the files only once a leader has agreed.
// Its error stops the node.
type ReplaceDisk struct {
	Damage error
	state  replaceState

	found     DamagedDisk
	leader    proto.NodeID
	giveUpAt  time.Duration
	refusal   error // the last reason why there is no ticket
	isForeign bool  // that reason is that the files do not fit the cluster
}

type replaceState uint8

const (
	replaceStart replaceState = iota
	replaceClosing
	replaceExamining
	replaceAwaitingLeader
	replaceAskingLeader
	replaceMovingFiles
	replaceOpening
)

func (p *ReplaceDisk) Step(m *StepContext) Action {
	switch err := m.Result.Err; {
	case m.Ended != nil:
		return fail(m.Ended)
	case p.state == replaceAskingLeader:
		return p.afterAsking(m)
	case p.state == replaceOpening:
		return fail(err)
	case p.state == replaceClosing && err != nil: // the state machine was interrupted in the middle of a change
		return fail(p.Damage)
	case m.IsHosted && errors.Is(err, proto.ErrDiskFull): // it begins again, as the next process of a node would
		p.state = replaceClosing
		m.setBlockedReason("its repair has to wait: " + proto.ErrorText(err) + "; " + proto.ErrorText(p.Damage))
		return m.pause(4 * m.ElectionTimeout)
	case err != nil:
		return p.giveUp(err)
	}
	switch p.state {
	case replaceStart:
		p.state = replaceClosing
		return CloseDisk{}
	case replaceClosing:
		p.state = replaceExamining
		return ExamineDisk{&p.found}
	case replaceExamining:
		p.giveUpAt = m.Now + 20*m.ElectionTimeout
		p.refusal = errors.New("no leader has contacted this node, so it may have the last copy of some data")
	case replaceMovingFiles:
		m.warn("set damaged data aside", "", "the leader has a good copy, and lets this node rejoin")
		p.state = replaceOpening
		return OpenDisk{}
	}
	return p.listen(m)
}

// listen asks a leader that has contacted this node, if the request was for its incarnation. It gives up after 20 election
// timeouts, without counting the time in which a leader checks its files, or may be asleep until its turn to send a heartbeat.
// The next process tries again. A replica on a host has no next process, so it only warns, unless its files do not
// fit the cluster.
func (p *ReplaceDisk) listen(m *StepContext) Action {
	p.state = replaceAwaitingLeader
	if p.leader == "" && m.MayGetHeartbeatSoon {
		p.giveUpAt = m.Now + 20*m.ElectionTimeout
	}
	if m.Now >= p.giveUpAt && (!m.IsHosted || p.isForeign) {
		return p.giveUp(p.refusal)
	}
	if m.Now >= p.giveUpAt {
		p.giveUpAt = m.Now + peers.LogInterval
		m.setBlockedReason("its repair has to wait: " + proto.ErrorText(p.refusal) + "; " + proto.ErrorText(p.Damage))
		m.warn("repair has to wait", p.leader, proto.ErrorText(p.refusal))
	}
	i := slices.IndexFunc(m.LeaderContacts, func(c LeaderContact) bool { return p.found.check(c) == nil })
	if i < 0 {
		for _, c := range m.LeaderContacts {
			p.refusal, p.isForeign = p.found.check(c), true
		}
		return m.pause(m.HeartbeatInterval)
	}
	c := m.LeaderContacts[i]
	p.state, p.leader = replaceAskingLeader, c.From
	header := proto.Header{
		Fingerprint: c.Fingerprint, Group: uint64(m.Group), From: c.To, To: c.From, Disk: c.Incarnation, Founding: c.Founding, Incarnation: p.found.Incarnation,
	}
	return m.askForRepair(header, c.Address)
}

// check returns an error unless a leader's request is for this node, from a cluster whose log leads to the node's state.
// The right incarnation proves less than the right cluster, because a copy of the cluster names the same incarnations.
func (r DamagedDisk) check(c LeaderContact) error {
	isNamed, knowsCluster := c.Disk != 0 && c.Disk != proto.AnyInitialMember, r.Cluster != proto.ClusterID{}
	switch isProven := isNamed && r.Incarnation > 0; {
	case isProven && c.Disk != r.Incarnation:
		return fmt.Errorf("the cluster of %s lists this node with another data directory", c.From)
	case knowsCluster && (r.Cluster.Fingerprint != c.Fingerprint || !core.IsSameBootstrap(r.Cluster.Founding, c.Founding)):
		return fmt.Errorf("%s belongs to another cluster than this node and its state machine", c.From)
	case r.Applied == 0:
		return nil
	case !isProven && r.Cluster != proto.ClusterID{Fingerprint: c.Fingerprint, Founding: c.Founding}:
		return errors.New("it is unknown which cluster its state machine belongs to: " + proto.DiscardData + " and its state, then " + proto.AddAgain)
	case c.Commit > 0 && c.Commit < r.Applied:
		return fmt.Errorf("its state machine has applied entry %d, and %s has committed %d", r.Applied, c.From, c.Commit)
	default:
		return nil
	}
}

func (p *ReplaceDisk) afterAsking(m *StepContext) Action {
	granted, err := m.ticket(p.leader)
	if err != nil {
		p.state, p.refusal, p.isForeign = replaceAwaitingLeader, err, false
		if errors.Is(err, proto.ErrOverloaded) {
			p.giveUpAt = m.Now + 20*m.ElectionTimeout
		}
		return m.pause(m.ElectionTimeout)
	}
	p.state = replaceMovingFiles
	return QuarantineFiles{granted, proto.ErrorText(p.Damage)}
}

func (p *ReplaceDisk) giveUp(err error) Action {
	return fail(fmt.Errorf("%w; it cannot be repaired: %s", p.Damage, proto.ErrorText(err)))
}
