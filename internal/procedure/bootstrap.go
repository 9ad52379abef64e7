package procedure

import (
	"fmt"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
)

// initialMembers are the nodes with which a node may bootstrap a cluster: those in its Config.Peers, if that includes the
// node itself. They may do so once there was a moment at which none of them knew a cluster.
//
// To prove that, each of them must answer twice, with the same incarnation, that it knows no cluster. The answer then
// held between the two, and all first answers came before all second ones. With a single answer, one of them could
// have lost its disk after it had voted, and another could have voted after it was asked.
//
// A node that has bootstrapped the cluster invites the incarnations that it saw at that moment. They have
// promised nothing since, so they may follow at any time, also when there is a leader.
type initialMembers struct {
	others       []proto.NodeID
	first        proto.SaveBatch // the state to begin with; no HardState: the node cannot be an initial member
	incarnations []proto.Contact // of the initial members that know no cluster
	agreed       int             // consecutive answers that repeat an earlier one
	listening    []proto.NodeID  // whose last answer lacks HasListened
	isInvited    bool
	round        []proto.NodeID // the nodes that are still to be asked in this round
}

func newInitialMembers(s *Settings) initialMembers {
	f := initialMembers{others: driver.Without(proto.SortedKeys(s.Peers), s.Self.ID)}
	if len(f.others) < len(s.Peers) && !s.Self.Witness { // a witness lets the others begin, and joins them afterwards
		f.first = core.Bootstrap(s.Self.ID, s.Cluster, s.Group, s.Peers, 0)
	}
	return f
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

// record records a node's answer to self. The answer's incarnation is 0 if the node knows a cluster or did not answer.
// record returns an error if the two cannot bootstrap a cluster together.
func (f *initialMembers) record(self proto.Contact, id proto.NodeID, response proto.JoinResponse) error {
	contact := proto.Contact{ID: id, Incarnation: response.Incarnation}
	f.listening = driver.Without(f.listening, id)
	if !response.HasListened {
		f.listening = append(f.listening, id)
	}
	switch h := f.first.HardState; {
	case h == nil && response.Incarnation > 0:
		return fmt.Errorf("%s knows no cluster either: wait for one, or add this node to Peers", id)
	case h == nil || !slices.Contains(f.others, id):
	case response.Incarnation == 0 || !f.wouldBootstrap(response.Fingerprint):
		f.incarnations, f.agreed = nil, 0
		if response.Incarnation > 0 {
			return fmt.Errorf("%s knows no cluster either, and cannot bootstrap one with this node: its Peers, its addresses or its Cluster differ", id)
		}
	case slices.Contains(response.Invited, self):
		f.incarnations, f.isInvited = withContact(response.Invited, contact), true
	case !slices.Contains(f.incarnations, contact):
		f.incarnations, f.agreed = withContact(f.incarnations, contact), 0
	default:
		f.agreed++
	}
	return nil
}

func (f *initialMembers) wouldBootstrap(fingerprint [16]byte) bool {
	return f.first.HardState != nil && f.first.HardState.Fingerprint == fingerprint
}

// agree reports whether none of the initial members knew a cluster at some moment.
func (f *initialMembers) agree() bool {
	return f.first.HardState != nil && f.agreed >= len(f.others)
}

// withContact returns a copy of contacts in which an id has this incarnation.
func withContact(contacts []proto.Contact, c proto.Contact) []proto.Contact {
	return append(slices.DeleteFunc(slices.Clone(contacts), func(other proto.Contact) bool { return other.ID == c.ID }), c)
}
