package procedure

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/peers"
	proto "github.com/raft/raft/internal/proto"
)

// bootstrapCluster is Node.Found. It makes the calls that its [foundAttempt] asks for.
type bootstrapCluster struct {
	members     []proto.Member
	hasDeadline bool

	attempt     foundAttempt
	asked       proto.NodeID  // whose answer it waits for; empty: it pauses
	giveUpAt    time.Duration // unless the caller has a deadline; 0 before the first step
	mayHaveDone bool          // a commit was sent
	lastError   error
	refusal     error  // that ends the call unless this node heals; nil once a consent is asked for
	received    uint64 // see [standing.MembershipView]

	nameSearch *nameSearch // nil while this node belongs to no cluster, or to that of the attempt
}

// NewFound returns the procedure of Node.Found. It takes members over.
func NewFound(members []proto.Member, hasDeadline bool) Procedure {
	for i := range members {
		members[i].Role, members[i].Witness = cmp.Or(members[i].Role, proto.Voter), false
	}
	slices.SortFunc(members, proto.ByID)
	return &bootstrapCluster{members: members, hasDeadline: hasDeadline}
}

func (p *bootstrapCluster) Step(m *StepContext) Action {
	if p.giveUpAt == 0 {
		absent, err := p.absentPeers(m)
		if err = cmp.Or(err, p.check(m)); err != nil {
			return fail(err)
		}
		fingerprint := cmp.Or(m.OfPeers(), core.Fingerprint(m.Cluster, m.Group, p.members))
		p.attempt, p.giveUpAt = newFoundAttempt(m.Self.ID, fingerprint, p.members, absent), m.Now+10*m.ElectionTimeout
	}
	if m.Received != p.received { // a large snapshot takes its time
		p.received, p.giveUpAt = m.Received, m.Now+10*m.ElectionTimeout
	}
	switch own := m.Header.Fingerprint; {
	case own != p.attempt.fingerprint && own != [16]byte{}:
		return p.searchName(m)
	case own == p.attempt.fingerprint && (m.Commit > core.BootstrapIndex || !m.Counts):
		return p.confirmMember(m)
	case m.Ended != nil:
		return p.giveUp(m.Ended)
	case m.Header.From == "" && (p.hasDeadline || m.Now < p.giveUpAt): // the next disk shows what this node belongs to
		p.asked = ""
		return m.pause(m.HeartbeatInterval / 2)
	case m.Header.From == "":
		return p.giveUp(proto.StoppedError(m.Self.ID, proto.ErrRepairing))
	case p.asked == "":
		return p.call(m)
	}
	asked := p.asked
	p.asked = ""
	answer, err := initialMemberIn(m, asked)
	if p.attempt.step != proto.FoundCommit && isFinalRefusal(err) {
		return p.end(m, err)
	}
	if err != nil {
		err = fmt.Errorf("%s does not answer: %s", asked, proto.ErrorText(err))
	}
	switch progress, err := p.attempt.record(answer, err); {
	case progress == foundEnds:
		return p.end(m, err)
	case progress == foundGoesOn:
		return p.call(m)
	default:
		p.lastError = err
	}
	if !p.hasDeadline && m.Now >= p.giveUpAt {
		return p.giveUp(proto.WithSentinel(errors.New("not all listed nodes have consented in time"), proto.ErrCannotFollow))
	}
	return m.pause(m.HeartbeatInterval / 2)
}

// end ends the call with the result of an attempt, unless that says that data is lost and this node may be about to heal. Its
// program would stop it for the error, at each start.
func (p *bootstrapCluster) end(m *StepContext, err error) Action {
	if !errors.Is(err, proto.ErrOtherDisk) || !m.MayHaveLostDisk || m.Now >= p.giveUpAt {
		return fail(err)
	}
	_, p.refusal = p.attempt.restart(err)
	return m.pause(m.HeartbeatInterval)
}

// searchName goes on with the fingerprint of this node's cluster if that was bootstrapped with the list, under another name.
func (p *bootstrapCluster) searchName(m *StepContext) Action {
	if p.nameSearch == nil {
		p.nameSearch, p.asked = newNameSearch(m, p.members), ""
	}
	next := p.nameSearch.Step(m)
	if !isSuccess(next) {
		return next
	}
	p.attempt.fingerprint, p.nameSearch = m.Header.Fingerprint, nil
	return p.Step(m)
}

// confirmMember ends the call on a node that belongs to the cluster of the list. The node waits while a leader may be
// adding it again, or may still take its removal back. A newcomer's configuration may be older than its addition.
func (p *bootstrapCluster) confirmMember(m *StepContext) Action {
	isKnown := m.Configuration.Index > 0 && m.IsSettled && (m.IsCurrent || m.HasLeft && !m.Follows)
	switch {
	case m.Counts:
		return Finish{}
	case isKnown && m.Configuration.Slot(m.Self.ID).ID == "":
		return fail(fmt.Errorf("%w: this cluster exists, and its configuration of entry %d lacks %s: have a member add it again",
			proto.ErrRemoved, m.Configuration.Index, m.Self.ID))
	case isKnown:
		return fail(fmt.Errorf("%w: this cluster exists, and its configuration of entry %d lists %s with another data directory: call EnsureMember on one of its members",
			proto.ErrOtherDisk, m.Configuration.Index, m.Self.ID))
	case m.Ended != nil, !p.hasDeadline && m.Now >= p.giveUpAt:
		return fail(fmt.Errorf("%w: this cluster exists, and %s is not a member yet: %w", proto.ErrNotAccepted, m.Self.ID, cmp.Or(m.Ended, proto.ErrCannotFollow)))
	default:
		p.asked = ""
		return m.pause(m.HeartbeatInterval / 2)
	}
}

// initialMemberIn returns the answer to the last call.
func initialMemberIn(m *StepContext, asked proto.NodeID) (answer proto.InitialMember, err error) {
	if m.Result.IsDue {
		return answer, errors.New("the call has timed out")
	}
	result, err := m.answer(asked)
	if err == nil {
		err = answer.Unmarshal(result.Response)
	}
	return answer, err
}

// isFinalRefusal reports whether a node has answered that it takes no part.
func isFinalRefusal(err error) bool {
	return slices.ContainsFunc([]error{proto.ErrWrongCluster, proto.ErrOtherDisk, proto.ErrInvalidChange, proto.ErrUnsupported},
		func(refusal error) bool { return errors.Is(err, refusal) })
}

// absentPeers returns the Peers that the list lacks, and gives the listed ones their addresses. Any two majorities share a node, which
// takes part in one bootstrap only. So a list must be a majority.
func (p *bootstrapCluster) absentPeers(m *StepContext) ([]proto.Member, error) {
	switch {
	case len(m.Peers) == 0 && m.Begins != proto.AsMember:
		return nil, nil
	case !m.isInitialMember():
		return nil, fmt.Errorf("%w of node %q: Found needs a node that is among its own Peers, or has Join and no Peers", proto.ErrConfig, m.Self.ID)
	}
	absent := core.FirstMembers(m.Peers)
	for i, member := range p.members {
		address := m.Peers[member.ID]
		if address == "" || cmp.Or(member.Address, address) != address || member.Role != proto.Voter {
			return nil, fmt.Errorf("%w: Peers of %s has no %v %q at %q", proto.ErrInvalidChange, m.Self.ID, member.Role, member.ID, member.Address)
		}
		p.members[i].Address = address
		absent = slices.DeleteFunc(absent, func(peer proto.Member) bool { return peer.ID == member.ID })
	}
	if listed := len(m.Peers) - len(absent); listed <= len(absent) {
		return nil, fmt.Errorf("%w: the list has %d of the %d Peers: want a majority, so that the others cannot begin a second cluster", proto.ErrInvalidChange, listed, len(m.Peers))
	}
	return absent, nil
}

// check returns an error for a call that can never succeed.
func (p *bootstrapCluster) check(m *StepContext) error {
	first := proto.Configuration{Members: p.members, Origins: map[proto.NodeID]proto.Origin{}}
	var additions []proto.MemberChange
	for _, member := range p.members {
		if err := core.CheckRole(member); err != nil {
			return err
		}
		if _, isListed := first.Origins[member.ID]; isListed {
			return fmt.Errorf("%w: %q is listed twice", proto.ErrInvalidChange, member.ID)
		}
		first.Origins[member.ID] = (proto.Origin{Incarnation: proto.AnyInitialMember})
		if proto.Votes(member.Role) {
			first.Incoming = append(first.Incoming, member.ID)
		}
		additions = append(additions, proto.MemberChange{Kind: proto.ChangeAdd, Member: member})
	}
	if _, isListed := first.Member(m.Self.ID); !isListed {
		return fmt.Errorf("%w: the list lacks this node, %s", proto.ErrInvalidChange, m.Self.ID)
	}
	if size := len(first.Encode()); size > proto.MaxConfigurationBytes {
		return fmt.Errorf("%w: the members and their metadata would take %d bytes: want at most %d", proto.ErrInvalidChange, size, proto.MaxConfigurationBytes)
	}
	return cmp.Or(core.CheckMembers(first), m.checkAddresses(additions))
}

func (p *bootstrapCluster) call(m *StepContext) Action {
	to, call := p.attempt.next()
	m.emit(peers.InitialMembersNamed{Members: append(slices.Clip(p.members), to)})
	if call.Step == proto.FoundConsent {
		p.refusal = nil
	}
	p.asked, p.mayHaveDone = to.ID, p.mayHaveDone || call.Step == proto.FoundCommit
	return m.askInitialMember(to.ID, call)
}

func (m *StepContext) askInitialMember(id proto.NodeID, call proto.FoundCall) Action {
	m.Alarm = m.Now + 2*m.ElectionTimeout // the timeout does not apply if the caller has a deadline
	return m.foundCall(id, call)
}

func (m *StepContext) foundCall(id proto.NodeID, call proto.FoundCall) AskPeer {
	request := &proto.ForwardRequest{Header: m.headerTo(id), Kind: proto.ForwardFound, Payload: call.Marshal()}
	return AskPeer{Request: request, Timeout: 2 * m.ElectionTimeout}
}

func (p *bootstrapCluster) giveUp(cause error) Action {
	if p.refusal != nil {
		return fail(fmt.Errorf("%w; then: %w", p.refusal, cause))
	}
	if p.lastError != nil {
		cause = fmt.Errorf("%w; before that: %v", cause, p.lastError)
	}
	if p.mayHaveDone {
		return fail(&proto.OutcomeUnknownError{Cause: cause})
	}
	return fail(fmt.Errorf("%w: no cluster was bootstrapped: %w", proto.ErrNotAccepted, cause))
}
