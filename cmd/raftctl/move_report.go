package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/placement"
)

// describePlan sums the moves up by their hosts. -o json has each one.
func (m *mover) describePlan() (rows []row) {
	var moves findings
	var bytes uint64
	before := maps.Clone(m.plan.Replicas)
	for _, move := range m.plan.Moves {
		action := fmt.Sprintf("move from %s to %s", move.From, move.To.ID)
		if move.From == "" {
			action = fmt.Sprint("add ", move.To.ID)
		} else if move.To.ID == "" {
			action = fmt.Sprint("remove ", move.From)
		}
		moves.add(move.Group, action+", because "+move.Reason)
		before[move.From]++
		before[move.To.ID]--
		bytes += move.Bytes
	}
	for _, l := range m.leftovers() {
		moves.add(l.Group, fmt.Sprintf("delete the removed replica on %s", l.Host))
	}
	rows = append(rows, row{"HOST", "REPLICAS", "AFTERWARDS"})
	for _, id := range slices.Sorted(maps.Keys(m.plan.Replicas)) {
		rows = append(rows, row{id, before[id], m.plan.Replicas[id]})
	}
	for _, line := range slices.Concat(moves.lines(), labelled("Cannot move ", m.plan.Obstacles), labelled("Risk for ", m.plan.Risks)) {
		rows = append(rows, row{line + "."})
	}
	return append(rows, row{fmt.Sprintf("Plan: %s, with about %s to copy. An old replica is deleted once its group has removed it.", count(len(m.plan.Moves), "move"), describeBytes(bytes))})
}

func labelled(label string, found []placement.Finding) (lines []string) {
	var all findings
	for _, f := range found {
		all.add(f.Group, f.Reason)
	}
	for _, line := range all.lines() {
		lines = append(lines, label+line)
	}
	return lines
}

// report prints the outcome. It returns an error if the goal is not reached.
func (m *mover) report() error {
	var kept findings
	for _, l := range m.leftovers() {
		kept.add(l.Group, fmt.Sprintf(`%s is no member, and keeps a replica that has not confirmed that: see "raftctl help replica delete"`, l.Host))
	}
	for _, line := range slices.Concat(kept.lines(), labelled("", m.plan.Risks)) {
		m.warnf("%s.", line)
	}
	for _, id := range slices.Sorted(maps.Keys(m.openedWitnesses)) {
		m.warnf("%s has opened witnesses where data replicas were to go, so those moves were refused.", id)
	}
	problems := labelled("Cannot move ", m.plan.Obstacles)
	if len(m.plan.Moves) > 0 {
		for _, line := range m.failures.lines() {
			problems = append(problems, "Failed to move "+line)
		}
	}
	if hidden := m.unseen(); !m.goal.Balance && len(hidden) > 0 {
		problems = append(problems, fmt.Sprintf("Cannot see the groups that only the hosts %v have: start them, and give them to -addr", hidden))
	}
	var rows []row
	for _, line := range problems {
		rows = append(rows, row{line + "."})
	}
	var failure error
	verdict := "The hosts are balanced."
	switch {
	case len(problems) > 0:
		verdict, failure = "The rest is left.", failf(exitFailed, "not all groups could move: mend the causes, and repeat the command")
	case !m.goal.Balance:
		verdict = fmt.Sprintf("No group has %s as a member.", joinIDs(m.goal.Retire))
	}
	outcome := object{"moved": m.moved, "deleted": m.deleted, "done": failure == nil, "problems": append([]string{}, problems...), "left": m.plan}
	return cmp.Or(m.print(outcome, append(rows, row{fmt.Sprintf("Made %s, and deleted %s. %s", count(m.moved, "move"), count(m.deleted, "removed replica"), verdict)})...), failure)
}

// unseen returns the hosts that do not answer, if they may have a whole group of which a retiring one is a member.
func (m *mover) unseen() []raft.NodeID {
	others := slices.DeleteFunc(m.fleet.absent(), m.retires)
	silent := slices.DeleteFunc(slices.Clone(m.goal.Retire), func(id raft.NodeID) bool { _, answers := m.fleet.nodes[id]; return answers })
	if len(silent) == 0 || len(others) == 0 || !m.fleet.mayHideGroup(len(silent)+len(others)) {
		return nil
	}
	return append(others, silent...)
}
