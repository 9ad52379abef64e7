package procedure

import (
	"fmt"
	"slices"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// founders are the nodes with which a node may found a cluster: those in its Config.Peers, if that
// includes the node itself. They may do so once there was a moment at which none of them knew a
// cluster. So all of them have to say it twice, with the same disk: it was true of each between its
// two answers, and the first answers all came before the second ones. Otherwise one could have lost
// its disk after it had voted, and another could have voted after it was asked.
//
// A node that has founded the cluster invites the disks that it saw at that moment. They have
// promised nothing since, so they may follow at any time, also when there is a leader.
type founders struct {
	others    []proto.NodeID
	first     proto.SaveBatch // the state to begin with; no HardState: the node cannot be a founder
	disks     []proto.Contact // of the founders that know no cluster
	agreed    int             // how many in a row have said so again
	isInvited bool
	round     []proto.NodeID // the nodes that are still to be asked in this round
}

func newFounders(self proto.NodeID, cluster string, peers map[proto.NodeID]string) founders {
	f := founders{others: core.Without(proto.SortedKeys(peers), self)}
	if len(f.others) < len(peers) {
		f.first = core.Bootstrap(self, cluster, peers, 0)
	}
	return f
}

// next returns the node to ask. Each round asks the founders in the same order, then further contacts.
func (f *founders) next(contacts []proto.NodeID) proto.NodeID {
	if len(f.round) == 0 {
		further := slices.DeleteFunc(contacts, func(id proto.NodeID) bool { return slices.Contains(f.others, id) })
		f.round = slices.Concat(f.others, further)
	}
	id := f.round[0]
	f.round = f.round[1:]
	return id
}

// hear records what a node has said to self. Its disk is 0 if it knows a cluster or did not answer. hear
// returns an error if the two can found no cluster together.
func (f *founders) hear(self proto.Contact, id proto.NodeID, said proto.JoinResponse) error {
	heard := proto.Contact{ID: id, Incarnation: said.Disk}
	switch h := f.first.HardState; {
	case h == nil && said.Disk > 0:
		return fmt.Errorf("%s knows no cluster either: wait for one, or have Peers include this node, too", id)
	case h == nil || !slices.Contains(f.others, id):
	case said.Disk == 0 || !f.wouldFound(said.Fingerprint):
		f.disks, f.agreed = nil, 0
		if said.Disk > 0 {
			return fmt.Errorf("%s knows no cluster either, and cannot found one with this node: its Peers, its addresses or its Cluster differ", id)
		}
	case slices.Contains(said.Invited, self):
		f.disks, f.isInvited = withContact(said.Invited, heard), true
	case !slices.Contains(f.disks, heard):
		f.disks, f.agreed = withContact(f.disks, heard), 0
	default:
		f.agreed++
	}
	return nil
}

func (f *founders) wouldFound(fingerprint [16]byte) bool {
	return f.first.HardState != nil && f.first.HardState.Fingerprint == fingerprint
}

// agree reports whether none of the founders knew a cluster at some moment.
func (f *founders) agree() bool {
	return f.first.HardState != nil && f.agreed >= len(f.others)
}

// withContact returns a copy of contacts in which an id has this disk.
func withContact(contacts []proto.Contact, c proto.Contact) []proto.Contact {
	return append(slices.DeleteFunc(slices.Clone(contacts), func(other proto.Contact) bool { return other.ID == c.ID }), c)
}
