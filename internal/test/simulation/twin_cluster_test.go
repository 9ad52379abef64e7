package simulation

import "github.com/raft/raft/internal/sim"

// firstTwinClient is the number of the first client of the second cluster.
const firstTwinClient = 100

// addTwin adds a second cluster with the same ids, addresses and Peers, in a separate network. Its only fault is
// that an address sometimes leads into the other network.
func (s *simulation) addTwin() {
	settings := s.settings
	settings.clients, settings.snapshots = 1, 0
	s.twin = newCluster(s.world, "other cluster: ", settings)
	s.twin.plan, s.twin.twin = sim.Plan{}, s
}

// Misdirect makes the address of a founding member lead to its twin in the other cluster. It spares the cases that
// no node can detect. A node that does not know its cluster yet would be admitted or stopped there. A founder that
// leads alone would be stopped, because it looks as if it had lost its disk. Any newcomer would be admitted, so
// runs with turnover have no such fault.
func (m injector) Misdirect(i int, is bool) {
	if m.twin == nil || m.faultsOver || i >= m.settings.nodes || m.settings.turnover {
		return
	}
	for _, cluster := range []*simulation{m.simulation, m.twin} {
		own, other := cluster.nodes[i], cluster.twin.nodes[i]
		switch {
		case !is:
			cluster.listeners[own.address] = own
		case other.driver != nil && other.driver.Commit() > 1 && !other.driver.IsLoneInitialMember():
			cluster.listeners[own.address] = other
			m.world.Count("addresses that led to another cluster")
		}
		for _, n := range cluster.nodes {
			if p := n.peers[own.id]; p != nil {
				p.stream.Break()
			}
		}
	}
}
