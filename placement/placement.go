// Package placement moves replicas between the hosts of a [raft.Host] cluster. [Plan] is a pure function of what the
// hosts report. An [Executor] carries plans out, for "raftctl retire" and "raftctl rebalance" as for a program.
//
// A new replica gets the entries that its leader keeps for [raft.Node.RetainLog], if its host has the space. No plan counts
// them, so check RetentionLost in its status before you move the next replica of such a group.
package placement

import (
	"slices"

	"github.com/raft/raft"
)

// Goal says what a plan is for.
type Goal struct {
	// Retire lists the hosts that are to lose all their replicas. They need not run.
	Retire []raft.NodeID

	// Voters is how many voters a group should have at least. A group with fewer gets more. A voter that retires is not replaced
	// if no host can take its place and that many are left. 0 adds no voter, and keeps 3.
	Voters int

	// Balance also moves replicas out of a zone that has the majority of their group, and from full hosts to empty ones.
	Balance bool
}

// Deletes reports whether [Executor.Run] looks after a leftover: any for Balance, and otherwise those of the hosts that retire.
func (g Goal) Deletes(l Leftover) bool { return g.Balance || slices.Contains(g.Retire, l.Host) }

// Move is one change of a group's members. The moves of one group must be made in their order.
type Move struct {
	Group raft.GroupID `json:"group"`

	// From and To are the arguments of [raft.Node.ReplaceMember]. If From is empty, To is added as a voter. If To is, From is removed.
	From raft.NodeID `json:"from,omitempty"`
	To   raft.Member `json:"to,omitzero"`

	Bytes  uint64 `json:"bytes,omitempty"` // what To has to receive, see GroupStatus.SizeBytes; 0 if that is not known
	Reason string `json:"reason"`
}

// Finding is what a plan has to say about a group. The words may change between releases.
type Finding struct {
	Group  raft.GroupID `json:"group"`
	Reason string       `json:"reason"`

	// Passes says that it is likely to end by itself, such as a change of the members that is under way.
	Passes bool `json:"passes,omitempty"`
}

// Leftover is a replica that its group does not have as a member.
type Leftover struct {
	Group raft.GroupID `json:"group"`
	Host  raft.NodeID  `json:"host"`

	// IsRemoved says that the replica has stopped over its removal too. Only then is it safe to delete: [raft.Host.Delete]
	// refuses it if the group has added it again meanwhile.
	IsRemoved bool `json:"is_removed"`
}

// Result is a plan. Its lists are sorted by group.
type Result struct {
	Moves     []Move     `json:"moves"`
	Obstacles []Finding  `json:"obstacles"` // why a group cannot reach the goal now
	Risks     []Finding  `json:"risks"`     // groups whose majority stays in one zone, because the hosts allow nothing else
	Leftovers []Leftover `json:"leftovers"` // only those whose removal the leader of the group has committed

	// Replicas counts the members on each host, once all moves are made.
	Replicas map[raft.NodeID]int `json:"replicas"`
}

// Plan returns the moves that reach a goal. hosts are the overviews of all hosts that answer, in any order. Any other member
// counts as down. Equal arguments lead to equal plans.
//
// A plan has few moves. A replica moves only if its host retires, its zone has the majority of the group, or its host has two
// replicas more than another one. Groups known to be small move first. A host without a zone is a zone of its own. A draining host
// gets no replica. A group changes only while it has a leader, and not if one more failure would then stop it.
//
// A witness never moves. If its host retires, it is removed, provided that enough voters are left. A host that has only witnesses
// takes no other member's place. It becomes a further voter only of a group that has no witness, if no other host can.
func Plan(hosts []raft.HostOverview, goal Goal) Result { return newPlanner(hosts, goal).plan() }

func (p *planner) plan() Result {
	for _, g := range p.groups {
		p.requireMembers(g)
		p.retire(g)
		p.grow(g)
	}
	if p.goal.Balance {
		for _, g := range p.groups {
			p.spread(g)
		}
		p.balance()
		p.explainImbalance()
	}
	return p.result()
}
