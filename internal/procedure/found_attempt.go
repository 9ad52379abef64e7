package procedure

import (
	"fmt"
	"slices"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// foundAttempt decides which call of a bootstrap comes next. It has no clock, so that a test can explore it.
//
//  1. It asks each member for its incarnation. Nodes that are down thus leave no consent behind at the others.
//  2. It asks each for its consent, in the order of their IDs, so that rivals cannot wait for each other. If a member
//     has consented to another attempt, it has the first member of that attempt revoke it.
//  3. It has the first member commit, and then tells the others.
//
// If an answer is lost or does not fit, it begins again.
type foundAttempt struct {
	self        proto.NodeID
	members     []proto.Member // that take part, sorted
	absent      []proto.Member // the other initial members
	fingerprint [16]byte
	candidate   proto.NodeID // if set, the only one to be told of the commit: its request for votes tells the others

	step         proto.FoundStep
	at           int             // the member whose turn it is
	incarnations []proto.Contact // that have answered
	witness      proto.NodeID    // among those
	consent      proto.Consent
	rival        proto.Consent // that holds the member
	replaces     uint64        // that rival, once its first member will not commit it
	binds        bool          // that member has lost its disk

	isBootstrapped bool // the first member has committed
	hasVoter       bool // a voter is known to have the first entry, so there will be an election
}

func newFoundAttempt(self proto.NodeID, fingerprint [16]byte, members, absent []proto.Member) foundAttempt {
	return foundAttempt{self: self, members: members, absent: absent, fingerprint: fingerprint, step: proto.FoundAsk}
}

// next returns the next call, and its receiver.
func (a *foundAttempt) next() (proto.Member, proto.FoundCall) {
	switch a.step {
	case proto.FoundAsk:
		return a.members[a.at], proto.FoundCall{Step: a.step, Consent: a.proposal(nil)}
	case proto.FoundConsent:
		return a.members[a.at], proto.FoundCall{Step: a.step, Consent: a.consent, Replaces: a.replaces, Binds: a.binds}
	case proto.FoundRevoke:
		first, _ := a.rival.Decider()
		return first, proto.FoundCall{Step: a.step, Consent: proto.Consent{Attempt: a.rival.Attempt}}
	default:
		return a.members[a.at], proto.FoundCall{Step: a.step, Consent: proto.Consent{Attempt: a.consent.Attempt}}
	}
}

// proposal returns entry 1. An absent member is a learner that awaits its first incarnation, and is meant to vote.
func (a *foundAttempt) proposal(incarnations []proto.Contact) proto.Consent {
	first := proto.Configuration{Members: slices.Clone(a.members), Origins: map[proto.NodeID]proto.Origin{}, Intents: map[proto.NodeID]proto.Intent{}}
	for i, c := range incarnations {
		first.Origins[c.ID], first.Members[i].Witness = proto.Origin{Incarnation: c.Incarnation}, c.ID == a.witness
	}
	for _, m := range a.absent {
		m.Role = proto.Learner
		first.Members = append(first.Members, m)
		first.Origins[m.ID] = proto.Origin{Added: core.BootstrapIndex, Incarnation: proto.AwaitedIncarnation}
		first.Intents[m.ID] = proto.Intent{Role: proto.Voter, Generation: core.BootstrapIndex}
	}
	slices.SortFunc(first.Members, proto.ByID)
	return proto.Consent{Fingerprint: a.fingerprint, Members: string(first.Encode())}
}

// foundProgress is what an answer leads to.
type foundProgress uint8

const (
	foundGoesOn   foundProgress = iota
	foundRestarts               // after a pause; the error says why
	foundEnds                   // with the error, or nil
)

func (a *foundAttempt) restart(reason error) (foundProgress, error) {
	*a = newFoundAttempt(a.self, a.fingerprint, a.members, a.absent)
	return foundRestarts, reason
}

// complete tells the members of another attempt at the same cluster, which was faster.
func (a *foundAttempt) complete(attempt uint64) (foundProgress, error) {
	a.step, a.at, a.consent, a.isBootstrapped = proto.FoundCommit, 0, proto.Consent{Attempt: attempt}, true
	return foundGoesOn, nil
}

// record takes the answer to the last call, or why there is none.
func (a *foundAttempt) record(answer proto.InitialMember, err error) (foundProgress, error) {
	asked := a.members[a.at]
	switch {
	case a.step == proto.FoundCommit:
		return a.afterCommit(answer, err)
	case err != nil && a.step == proto.FoundRevoke:
		return a.restart(fmt.Errorf("%w; %s has consented to an earlier attempt, which only that node can give up: start it, or stop %[2]s and "+proto.DiscardData, err, asked.ID))
	case err != nil:
		return a.restart(err)
	case a.step == proto.FoundRevoke:
		return a.afterRevoke(answer)
	case answer.Cluster == proto.ClusterID{Fingerprint: a.fingerprint}:
		return foundEnds, blankError(asked.ID)
	case answer.Cluster.Fingerprint == a.fingerprint:
		return a.complete(answer.Cluster.Founding)
	case answer.Cluster != proto.ClusterID{}:
		return foundEnds, fmt.Errorf("%w: %s belongs to a cluster with other initial members or another name", proto.ErrWrongCluster, asked.ID)
	case a.step == proto.FoundConsent:
		return a.afterConsent(answer)
	case answer.IsWitness && a.witness != "":
		return foundEnds, fmt.Errorf("%w: %s and %s are witnesses, and a cluster has at most one", proto.ErrInvalidChange, a.witness, asked.ID)
	case answer.IsWitness:
		a.witness = asked.ID
	}
	a.incarnations = append(slices.Clip(a.incarnations), proto.Contact{ID: asked.ID, Incarnation: answer.Incarnation})
	if a.at++; a.at == len(a.members) {
		a.step, a.at, a.consent = proto.FoundConsent, 0, a.proposal(a.incarnations)
	}
	return foundGoesOn, nil
}

func (a *foundAttempt) afterConsent(answer proto.InitialMember) (foundProgress, error) {
	held := answer.Consent
	if a.at == 0 && held.Members == a.consent.Members && held.Fingerprint == a.fingerprint {
		a.consent = held
	}
	first := a.members[0]
	if held != a.consent {
		first, _ = held.Decider()
	}
	switch {
	case answer.Incarnation != a.incarnations[a.at].Incarnation || first.ID == "":
		return a.restart(fmt.Errorf("%s has lost its data", a.members[a.at].ID))
	case answer.IsBound && !a.consent.Covers(held):
		return foundEnds, boundError(a.members[a.at].ID, first.ID)
	case held != a.consent:
		a.step, a.rival = proto.FoundRevoke, held
		return foundGoesOn, nil
	}
	a.rival, a.replaces, a.binds = proto.Consent{}, 0, false
	if a.at++; a.at == len(a.members) {
		a.step, a.at = proto.FoundCommit, 0
	}
	return foundGoesOn, nil
}

// afterRevoke goes on if the rival can never be committed. If its first member has lost its disk, it may have been
// committed before. Only a list that covers it may replace it then, because that needs the consent of all who could know.
func (a *foundAttempt) afterRevoke(answer proto.InitialMember) (foundProgress, error) {
	held := a.members[a.at].ID
	first, incarnation := a.rival.Decider()
	switch {
	case answer.Incarnation != incarnation && !a.consent.Covers(a.rival):
		return foundEnds, boundError(held, first.ID)
	case answer.Cluster.Founding == a.rival.Attempt && a.rival.Fingerprint != a.fingerprint:
		return foundEnds, fmt.Errorf("%w: %s is an initial member of the cluster that %s has bootstrapped", proto.ErrWrongCluster, held, first.ID)
	case answer.Cluster.Founding == a.rival.Attempt:
		return a.complete(a.rival.Attempt)
	case answer.Consent.Attempt == a.rival.Attempt:
		return a.restart(fmt.Errorf("%s has consented to another call, which is still under way", held))
	}
	a.step, a.replaces, a.binds = proto.FoundConsent, a.rival.Attempt, answer.Incarnation != incarnation
	return foundGoesOn, nil
}

func boundError(held, first proto.NodeID) error {
	return fmt.Errorf("%w: %s has consented to another list, whose first member %s has lost its data since: repeat that call, or stop %s and "+proto.DiscardData,
		proto.ErrOtherDisk, held, first, held)
}

// afterCommit goes on to the next member. One that misses the call learns of the cluster from its first candidate.
func (a *foundAttempt) afterCommit(answer proto.InitialMember, err error) (foundProgress, error) {
	asked := a.members[a.at]
	hasJoined := err == nil && answer.Cluster.Fingerprint == a.fingerprint
	switch {
	case hasJoined && !a.isBootstrapped && answer.Cluster.Founding != a.consent.Attempt:
		return a.complete(answer.Cluster.Founding) // another majority
	case hasJoined:
		a.isBootstrapped, a.hasVoter = true, a.hasVoter || proto.Votes(asked.Role)
	case err != nil && (!a.isBootstrapped || asked.ID == a.self):
		return a.restart(err)
	case !a.isBootstrapped:
		return a.restart(fmt.Errorf("%s has given its consent to another call", asked.ID))
	case asked.ID == a.self && answer.Cluster != proto.ClusterID{}:
		return foundEnds, fmt.Errorf("%w: another cluster has added %s meanwhile", proto.ErrWrongCluster, a.self)
	case asked.ID == a.self && len(a.absent) > 0:
		return a.restart(fmt.Errorf("another majority has bootstrapped the cluster, and its leader has yet to add %s", a.self))
	case asked.ID == a.self:
		return foundEnds, fmt.Errorf("%w: this cluster exists, and lists %s with another data directory: call EnsureMember on one of its members", proto.ErrOtherDisk, a.self)
	}
	for a.at++; a.candidate != "" && a.at < len(a.members) && a.members[a.at].ID != a.candidate; {
		a.at++
	}
	switch {
	case a.at < len(a.members):
		return foundGoesOn, nil
	case !a.hasVoter:
		return a.restart(fmt.Errorf("no voter has learned that the cluster of %s is bootstrapped", a.self))
	default:
		return foundEnds, nil
	}
}
