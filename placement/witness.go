package placement

import (
	"fmt"
	"slices"
)

// Only HostConfig.Open decides whether a new replica is a witness, and a group has at most one. So a witness never moves, and a
// data replica avoids the hosts that are likely to open one. If a host does so all the same, the leader refuses the replacement.

// opensWitness reports whether a host is expected to open a replica of the group as a witness.
func (g *group) opensWitness(h *host) bool {
	if r := g.replicas[h]; r != nil {
		return r.Witness == h.id
	}
	return h.witnesses > 0 && h.dataReplicas == 0
}

// suits reports whether a host would open the right kind of replica. Only a further voter may be a witness, and from is nil for that.
func (g *group) suits(from, to *host) bool {
	return !g.opensWitness(to) || from == nil && g.witness == nil
}

// retireWitness removes the witness, if the group can spare it.
func (g *group) retireWitness(least int) {
	if w := g.witness; len(g.voters) > least || slices.Contains(g.learners, w) {
		g.move(w, nil, fmt.Sprint(w.id, " retires"))
	} else {
		g.fail(fmt.Sprintf("its witness %s cannot move: remove it by asking for %d voters, and then add the new one", w.id, len(g.voters)-1))
	}
}

// needsStateOf reports whether the removal of a voter would leave no copy of the state, or just one beside a witness that stays.
func (g *group) needsStateOf(from *host, least int) bool {
	if !slices.Contains(g.voters, g.witness) || !slices.Contains(g.voters, from) {
		return false
	}
	left := len(g.voters) - 2
	return left == 0 || !g.witness.retires && left < min(2, least)
}
