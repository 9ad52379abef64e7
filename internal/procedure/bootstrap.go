package procedure

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// initialMembers are the nodes in Config.Peers, and what they have answered to [joinCluster]. If this node is among them, and none
// knows a cluster, it makes the attempt that a caller of Node.Found would. Each of them does so, because equal attempts become one.
// The answers of one round stand for the first step of the attempt.
type initialMembers struct {
	others      []proto.NodeID
	fingerprint [16]byte       // zero: this node is no initial member
	round       []proto.NodeID // the nodes that are still to be asked in this round
	answers     []peerAnswer   // the last one of each of the others
	attempt     *foundAttempt  // nil: none is under way

	beforeBlank []peerAnswer // see [initialMembers.followsBlank]
}

type peerAnswer struct {
	incarnation   uint64 // 0 unless it knows no cluster, and would bootstrap the same
	term          proto.Term
	hasLost       bool // the election of that term
	hasListened   bool
	isWitness     bool
	knowsCluster  bool
	trouble       string
	hasOtherPeers bool
}

func newInitialMembers(s *Settings) initialMembers {
	others := part.Without(proto.SortedKeys(s.Peers), s.Self.ID)
	return initialMembers{others: others, fingerprint: s.OfPeers(), answers: make([]peerAnswer, len(others))}
}

// next returns the node to ask. Each round asks the initial members in the same order, then further contacts.
func (f *initialMembers) next(contacts []proto.NodeID) proto.NodeID {
	if len(f.round) == 0 {
		further := slices.DeleteFunc(contacts, func(id proto.NodeID) bool { return slices.Contains(f.others, id) })
		f.round = slices.Concat(f.others, further)
	}
	id := f.round[0]
	f.round = f.round[1:]
	return id
}

// record records a node's answer, or the error in its place. It returns why that brings this node no nearer to a cluster, or nil.
func (f *initialMembers) record(id proto.NodeID, response proto.JoinResponse, err error) error {
	switch {
	case response.Incarnation == 0:
	case f.fingerprint == [16]byte{}:
		err = fmt.Errorf("%s knows no cluster either: wait for one, or add this node to Peers", id)
	case response.Fingerprint != f.fingerprint:
		err = fmt.Errorf("%s knows no cluster either, and cannot bootstrap one with this node: its Peers, its addresses or its Cluster differ", id)
	}
	if i := slices.Index(f.others, id); i >= 0 && f.fingerprint != [16]byte{} {
		f.answers[i] = peerAnswer{incarnation: response.Incarnation, term: response.Term, hasLost: response.HasLost, hasListened: response.HasListened,
			isWitness: response.IsWitness, knowsCluster: len(response.Members) > 0}
		if err != nil {
			f.answers[i].incarnation, f.answers[i].trouble = 0, proto.ErrorText(err)
			f.answers[i].hasOtherPeers = errors.Is(err, proto.ErrWrongCluster)
		}
	}
	return err
}

// mayBootstrap reports whether this node is an initial member, and no other says that it knows a cluster.
func (f *initialMembers) mayBootstrap() bool {
	return f.fingerprint != [16]byte{} && !slices.ContainsFunc(f.answers, func(a peerAnswer) bool { return a.knowsCluster })
}

// areEmpty reports whether a whole round has found that all initial members run, and know no cluster.
func (f *initialMembers) areEmpty() bool {
	return f.mayBootstrap() && len(f.round) == 0 && !slices.ContainsFunc(f.answers, func(a peerAnswer) bool { return a.incarnation == 0 })
}

// describeAbsent names the initial members that are not ready for a bootstrap, with the reasons.
func (f *initialMembers) describeAbsent() string {
	var absent []string
	advice := "if one cannot come, call Found once with a majority of Peers (raftctl found)"
	for i, a := range f.answers {
		if a.incarnation == 0 {
			absent = append(absent, fmt.Sprintf("%s (%s)", f.others[i], a.trouble))
		}
		if a.hasOtherPeers {
			advice = "give all members the same Peers and Cluster"
		}
	}
	return "the first start needs all of Peers, and waits for " + strings.Join(absent, " and ") + "; " + advice
}

// awaitInitialMembers follows an answer while no cluster is in sight. The member that starts last finds all the others in its first
// round, so they need not ask often.
func (p *joinCluster) awaitInitialMembers(m *StepContext) Action {
	f := &p.initialMembers
	if len(f.round) > 0 || f.areEmpty() {
		return p.decide(m)
	}
	absent := f.describeAbsent()
	m.setBlockedReason(absent)
	p.warn(m, "wait for initial members", "", absent)
	return p.rest(m, m.ElectionTimeout)
}

// beginAttempt asks for the first consent, once all have listened for a cluster that may exist. The last one to do so finds that.
func (p *joinCluster) beginAttempt(m *StepContext) Action {
	f, members := &p.initialMembers, core.FirstMembers(m.Peers)
	m.setBlockedReason("")
	switch {
	case m.Now < m.ListensUntil:
		clear(f.answers)
		return p.rest(m, m.ListensUntil-m.Now)
	case slices.ContainsFunc(f.answers, func(a peerAnswer) bool { return !a.hasListened }):
		return p.endAttempt(m, nil)
	case f.mayHaveElected():
		return p.endAttempt(m, errMayHaveElected)
	case f.followsBlank():
		m.emit(core.BlankEntryFound{Members: members, Term: f.latestTerm()})
		return p.endAttempt(m, nil)
	}
	f.attempt = new(newFoundAttempt(m.Self.ID, f.fingerprint, members, nil))
	for _, member := range members {
		a := peerAnswer{incarnation: m.Header.Incarnation, isWitness: m.Self.Witness}
		if i := slices.Index(f.others, member.ID); i >= 0 {
			a = f.answers[i]
		}
		if _, err := f.attempt.record(proto.InitialMember{Incarnation: a.incarnation, IsWitness: a.isWitness}, nil); err != nil {
			return p.endAttempt(m, err)
		}
	}
	f.attempt.candidate = firstByRank(m.Settings, f.attempt.witness)
	return p.callForAttempt(m)
}

func (p *joinCluster) callForAttempt(m *StepContext) Action {
	to, call := p.initialMembers.attempt.next()
	return p.call(m, m.foundCall(to.ID, call))
}

func (p *joinCluster) continueAttempt(m *StepContext) Action {
	f, asked := &p.initialMembers, p.asked
	p.asked = ""
	answer, err := initialMemberIn(m, asked)
	if f.noteBlank(answer) {
		return p.endAttempt(m, nil)
	}
	progress, err := f.attempt.record(answer, err)
	if progress == foundGoesOn {
		return p.callForAttempt(m)
	}
	if err != nil {
		err = fmt.Errorf("at %s: %s", asked, proto.ErrorText(err))
	}
	return p.endAttempt(m, err)
}

// endAttempt has the initial members asked anew.
func (p *joinCluster) endAttempt(m *StepContext, err error) Action {
	if err != nil && m.Header.Fingerprint == [16]byte{} {
		reason := "the first start is held up: " + proto.ErrorText(err)
		m.setBlockedReason(reason)
		p.warn(m, "wait for initial members", "", reason)
	}
	p.initialMembers.attempt = nil
	clear(p.initialMembers.answers)
	return p.rest(m, m.ElectionTimeout)
}

// firstByRank returns the initial member that should lead.
func firstByRank(s *Settings, witness proto.NodeID) proto.NodeID {
	return slices.MinFunc(part.Without(proto.SortedKeys(s.Peers), witness), func(a, b proto.NodeID) int { return fitness.CompareRanks(s.Group, a, b) })
}
