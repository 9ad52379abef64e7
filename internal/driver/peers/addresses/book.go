// Package addresses says where other nodes listen. An address is a hint, because a request that arrives at another node or
// another incarnation is refused there. So a node tries the addresses that it knows in turn, until it gets an answer.
package addresses

import (
	"cmp"
	"errors"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// Book is what a node knows about where other nodes listen.
type Book struct {
	configured     map[proto.NodeID]string // Config.Peers of this start
	initialMembers map[proto.NodeID]string // as calls of Node.Found have listed them
	lastAdvertised map[proto.NodeID]string // what each node last said about itself
	advertised     map[proto.NodeID]string // the same, until the log has a newer address
	logged         map[proto.NodeID]string // the addresses in the current configuration
	inUse          map[proto.NodeID]string // where the host reaches a node, if that is elsewhere
	failures       map[proto.NodeID]int    // calls in a row without an answer
	turns          map[proto.NodeID]int    // which of the known addresses to try, see pick
	current        map[proto.NodeID]string // what the transport uses
	newLeader      proto.Member            // a leader that the log does not know yet; no ID: none
	tried          attempt                 // the last attempt to reach a leader that may have moved
	changed        bool                    // current must be rebuilt
	moved          bool                    // a member may have answered at another address than the one in the log
	proposeOwn     bool                    // this node proposes its own address if it leads as the only voter
	builtFor       uint64                  // the value of core.Core.Reconfigured that current was built for
}

// attempt identifies a call to the leader of a term at one of its addresses.
type attempt struct {
	term    proto.Term
	turn    int
	address string
}

// TriesPerAddress is how many heartbeats in a row may fail before the next address is tried. A
// change of the address closes the connection, and a slow peer loses the entries that are under way
// on it.
const TriesPerAddress = 3

// New returns a book that knows Config.Peers. statesOwn says that the address of this node is one that others can use.
func New(configured map[proto.NodeID]string, statesOwn bool) Book {
	return Book{
		configured: configured, lastAdvertised: map[proto.NodeID]string{}, advertised: map[proto.NodeID]string{},
		logged: map[proto.NodeID]string{}, current: map[proto.NodeID]string{}, changed: true, proposeOwn: statesOwn,
	}
}

// RecordAdvertised records where a member says that it listens. If the member does not answer at the address in
// the log, this one is tried next. The log's comes first, because a member may know itself by an
// address such as 0.0.0.0, which is useless to others.
func (a *Book) RecordAdvertised(id proto.NodeID, address string) {
	if address == "" || a.lastAdvertised[id] == address {
		return
	}
	a.lastAdvertised[id], a.advertised[id], a.changed = address, address, true
	a.moved = true // an answer that states no address may have come first
	if a.failures[id] > 0 && address != a.logged[id] {
		a.turnTo(id, 1)
	}
}

// RecordResult records the end of a call. After every tries failures in a row, the next address is
// tried.
func (a *Book) RecordResult(id proto.NodeID, err error, tries int) {
	if errors.Is(err, proto.ErrAddressChanged) { // all calls that hung end at once, and would use up the tries of the next address
		return
	}
	if err == nil {
		if a.failures[id] > 0 {
			a.forgetFailures(id)
			a.moved = true
		}
		a.moved = a.moved || a.turns[id] > 0 && a.current[id] != a.logged[id] // it may have turned there after an earlier answer
		return
	}
	if a.inUse[id] != "" {
		a.RecordInUse(id, "") // the host tells again
	}
	if a.failures == nil {
		a.failures = map[proto.NodeID]int{}
	}
	a.failures[id]++
	if a.failures[id]%tries == 0 {
		a.turnTo(id, a.turns[id]+1)
	}
}

func (a *Book) turnTo(id proto.NodeID, turn int) {
	if a.turns == nil { // most books never need it
		a.turns = map[proto.NodeID]int{}
	}
	a.turns[id], a.changed = turn, true
}

// pick returns the address to try for a member.
func (a *Book) pick(id proto.NodeID, logged string) string {
	var known []string
	for _, address := range []string{logged, a.advertised[id], a.configured[id]} {
		if address != "" && !slices.Contains(known, address) {
			known = append(known, address)
		}
	}
	if len(known) == 0 {
		return ""
	}
	if slices.Contains(known, a.inUse[id]) {
		return a.inUse[id]
	}
	return known[a.turns[id]%len(known)]
}

// IsOnlyOneKnown reports whether there is no other address to try for a member.
func (a *Book) IsOnlyOneKnown(id proto.NodeID) bool {
	return !a.MayHaveMoved(id) && cmp.Or(a.configured[id], a.logged[id]) == a.logged[id]
}

// MayHaveMoved reports whether a member has stated another address than the log has.
func (a *Book) MayHaveMoved(id proto.NodeID) bool {
	return cmp.Or(a.advertised[id], a.logged[id]) != a.logged[id]
}

// EndSearch returns to the address in the log for a member that an idle leader leaves out. The host awaits it there.
func (a *Book) EndSearch(id proto.NodeID) {
	if a.failures[id] > 0 && a.turns[id] > 0 && !a.MayHaveMoved(id) {
		a.turnTo(id, 0)
	}
}

// RecordInUse records where the host reaches a node, or "" if that is not known any more.
func (a *Book) RecordInUse(node proto.NodeID, at string) {
	inUse := map[proto.NodeID]string{node: at}
	for id, address := range a.inUse {
		if id != node && a.current[id] != "" {
			inUse[id] = address
		}
	}
	a.inUse, a.changed = inUse, true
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

// forgetFailures keeps the map nil while it is empty. A look into it then touches no memory, and each answer causes one.
func (a *Book) forgetFailures(id proto.NodeID) {
	delete(a.failures, id)
	if len(a.failures) == 0 {
		a.failures = nil
	}
}

// IsNews reports whether a node states another address than it did last.
func (a *Book) IsNews(id proto.NodeID, address string) bool {
	return address != "" && address != a.lastAdvertised[id]
}

// Logged returns the address of a member in the configuration, as of the last Update.
func (a *Book) Logged(id proto.NodeID) string { return a.logged[id] }

// Current returns the address that the transport has for a node, or "".
func (a *Book) Current(id proto.NodeID) string { return a.current[id] }

// RecordNewLeader records a leader that the log does not know yet.
func (a *Book) RecordNewLeader(id proto.NodeID, address string) {
	a.newLeader, a.changed = proto.Member{ID: id, Address: address}, true
}

// NewLeader returns that leader, or "".
func (a *Book) NewLeader() proto.NodeID { return a.newLeader.ID }

// TryLeader reports whether the address of a leader that may have moved is to be tested. A failure selects the next one.
func (a *Book) TryLeader(id proto.NodeID, term proto.Term) bool {
	advertised, next := a.lastAdvertised[id], attempt{term, a.turns[id], a.current[id]}
	if advertised == "" || advertised == a.logged[id] && advertised == next.address || next == a.tried {
		return false
	}
	a.tried = next
	return true
}
