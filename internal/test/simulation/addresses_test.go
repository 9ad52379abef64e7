package simulation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

func addressOf(id proto.NodeID) string { return string(id) + ".example:1" }

// checkAddress refuses an address without a port.
func checkAddress(address string, _ []string) error {
	if !strings.Contains(address, ":") {
		return fmt.Errorf("nobody can dial address %q", address)
	}
	return nil
}

// location is the address of a node, and the addresses that its transport knows.
type location struct {
	address     string
	moves       int
	names       int // how many ids it had before
	addressBook map[proto.NodeID]string
}

// find returns the node that a request to a member reaches. That may be another node, or a placeholder without a
// process.
func (n *node) find(id proto.NodeID) *node {
	if to := n.listeners[n.addressBook[id]]; to != nil {
		return to
	}
	return &node{simulation: n.simulation, number: n.numberOf(id)}
}

// Move stops a machine and gives it another address. Only nodes that start later are given that address.
func (m injector) Move(i int) {
	if n := m.node(i); !m.faultsOver && n.inUse && m.isFounded() {
		n.kill()
		n.move()
		m.world.Count("members that moved")
	}
}

// MoveAll moves all machines at once.
func (m injector) MoveAll() {
	if m.faultsOver || !m.isFounded() {
		return
	}
	for _, n := range m.nodes {
		n.kill()
		n.move()
	}
	m.world.Count("clusters that moved")
}

// isBootstrapped reports whether no founder still depends on its Peers to find the others.
func (s *simulation) isFounded() bool {
	return !s.settings.allJoin || !slices.ContainsFunc(s.nodes, func(n *node) bool { return s.peers[n.id] != "" && n.last == 0 && !n.emptied })
}

func (n *node) move() {
	delete(n.listeners, n.address)
	n.address = n.nextAddress()
	n.moves++
	n.listeners[n.address], n.directory[n.id] = n, n.address
}

func (n *node) nextAddress() string { return fmt.Sprintf("%s.example:%d", n.id, 2+n.moves) }

// hasUnknownAddress reports whether a node that may belong has moved, and another such node does not know where.
func (s *simulation) hasUnknownAddress() bool {
	return slices.ContainsFunc(s.nodes, func(moved *node) bool {
		return moved.moves > 0 && s.mayBelong(moved) && slices.ContainsFunc(s.nodes, func(n *node) bool {
			return n != moved && n.replica != nil && !n.keptAway && n.find(moved.id) != moved
		})
	})
}

// restartWithAddresses restarts the members with current Peers. An operator must do so when no member is left that both sides can reach.
func (s *simulation) restartWithAddresses() {
	s.hasNewAddresses = true
	for _, n := range s.nodes {
		if n.replica != nil && !n.keptAway {
			n.kill()
			n.start()
		}
	}
}

// keepCorrectingAddresses calls correctAddresses for a while.
func (s *simulation) keepCorrectingAddresses() {
	for after := time.Duration(0); after < recoveryTime; after += electionTimeout {
		s.world.After(after, s.correctAddresses)
	}
}

// correctAddresses has an operator give the leader the addresses of moved members, which may be unable to reach
// it.
func (s *simulation) correctAddresses() {
	leader := s.leader()
	if leader == nil || s.changing() {
		return
	}
	var changes []proto.MemberChange
	for _, m := range leader.driver.Configuration().Members {
		if address := s.directory[m.ID]; m.Address != address {
			m.Address = address
			changes = append(changes, proto.MemberChange{Kind: proto.ChangeUpdate, Member: m})
		}
	}
	if len(changes) > 0 {
		s.world.Count("addresses that operators corrected")
		operator{simulation: s, leader: leader}.ask(leader.driver.Configuration().Index, changes, func(proto.Index, error) {})
	}
}
