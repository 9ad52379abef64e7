// Package addresses says where other nodes may listen. Package route chooses among these candidates.
package addresses

import (
	"cmp"
	"maps"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Book is what a node knows about where other nodes listen.
type Book struct {
	configured     map[proto.NodeID]string // Config.Peers of this start
	initialMembers map[proto.NodeID]string // as calls of Node.Found have listed them
	logged         map[proto.NodeID]string // the addresses in the current configuration
	stated         map[proto.NodeID]string // what each node last said about itself, until the log has a newer address
	found          map[proto.NodeID]string // the same, if it has last answered there and the log has another; nil while empty
	named          map[proto.NodeID]proto.Candidates
	newLeader      proto.Member // a leader that the log does not know yet; no ID: none
	testedIn       proto.Term   // the leader of that term has been called, and the call has not failed
	changed        bool         // named must be rebuilt
	moved          bool         // a leader is to look at found
	proposeOwn     bool         // this node proposes its own address if it leads as the only voter
	builtFor       uint64       // the value of core.Core.Reconfigured that named was built for
}

// New returns a book that knows Config.Peers. statesOwn says that the address of this node is one that others can use.
func New(configured map[proto.NodeID]string, statesOwn bool) Book {
	return Book{
		configured: maps.Clone(configured), stated: map[proto.NodeID]string{}, logged: map[proto.NodeID]string{},
		changed: true, proposeOwn: statesOwn,
	}
}

// RecordStated records where a member says that it listens. The log's address comes first, because a member may know itself by an
// address such as 0.0.0.0, which is useless to others.
func (a *Book) RecordStated(id proto.NodeID, address string) {
	if a.IsNews(id, address) {
		a.stated[id], a.changed, a.testedIn = address, true, 0
		part.Drop(&a.found, id)
	}
}

// IsNews reports whether a node states another address than it did last.
func (a *Book) IsNews(id proto.NodeID, address string) bool {
	return address != "" && address != a.stated[id]
}

// RecordAnswer records that a member has answered a call to an address.
func (a *Book) RecordAnswer(id proto.NodeID, at string) {
	switch {
	case at != a.stated[id] || at == a.logged[id]:
		part.Drop(&a.found, id)
	case a.found[id] == "":
		part.Put(&a.found, id, at)
		a.moved = true
	}
}

// RecordInitialMembers records the nodes that a call of Node.Found asks.
func (a *Book) RecordInitialMembers(members []proto.Member) {
	if len(a.initialMembers) > 2*proto.MaxContacts || a.initialMembers == nil {
		a.initialMembers = map[proto.NodeID]string{}
	}
	for _, m := range members {
		a.changed = a.changed || a.initialMembers[m.ID] != m.Address
		a.initialMembers[m.ID] = m.Address
	}
}

// RecordNewLeader records a leader that the log does not know yet.
func (a *Book) RecordNewLeader(id proto.NodeID, address string) {
	a.newLeader, a.changed = proto.Member{ID: id, Address: address}, true
}

// NewLeader returns that leader, or "".
func (a *Book) NewLeader() proto.NodeID { return a.newLeader.ID }

// Names reports whether a node is among the candidates, or will be after the next [Book.Update], unless that has a new configuration.
func (a *Book) Names(id proto.NodeID) bool {
	_, isNamed := a.named[id]
	return isNamed || id == a.newLeader.ID
}

// TryLeader reports whether the leader of a term is to be called, because it has several candidates.
func (a *Book) TryLeader(id proto.NodeID, term proto.Term) bool {
	if a.testedIn == term {
		return false
	}
	a.testedIn = term
	stated := a.stated[id]
	return stated != "" && (stated != a.logged[id] || stated != cmp.Or(a.configured[id], stated))
}

// RetryLeader records that such a call may have failed.
func (a *Book) RetryLeader() { a.testedIn = 0 }
