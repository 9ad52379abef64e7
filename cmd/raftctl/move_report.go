package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/raft/raft/placement"
)

// describePlan sums the moves up by their hosts. -o json has each one.
func (m *mover) describePlan() (rows []row) {
	var moves findings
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
	}
	for _, l := range m.plan.Leftovers {
		if m.goal.Deletes(l) {
			moves.add(l.Group, fmt.Sprintf("delete the removed replica on %s", l.Host))
		}
	}
	rows = append(rows, row{"HOST", "REPLICAS", "AFTERWARDS"})
	for _, id := range slices.Sorted(maps.Keys(m.plan.Replicas)) {
		rows = append(rows, row{id, before[id], m.plan.Replicas[id]})
	}
	for _, line := range slices.Concat(moves.lines(), labelled("Cannot move ", m.plan.Obstacles), labelled("Risk for ", m.plan.Risks)) {
		rows = append(rows, row{line + "."})
	}
	return append(rows, row{fmt.Sprintf("Plan: %s, with %s to copy. An old replica is deleted once its group has removed it.", count(len(m.plan.Moves), "move"), describeCopies(m.plan.Moves))})
}

// describeCopies says how much the moves copy, as far as the hosts know.
func describeCopies(moves []placement.Move) string {
	var bytes uint64
	unknown := 0
	for _, move := range moves {
		if bytes += move.Bytes; move.Bytes == 0 && move.To.ID != "" {
			unknown++
		}
	}
	switch {
	case unknown == 0:
		return "about " + describeBytes(bytes)
	case bytes == 0:
		return count(unknown, "state") + " of unknown size"
	default:
		return fmt.Sprintf("about %s and %s of unknown size", describeBytes(bytes), count(unknown, "state"))
	}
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

func describeFailures(label string, failures []placement.Failure) []string {
	var found []placement.Finding
	for _, f := range failures {
		found = append(found, placement.Finding{Group: f.Group, Reason: f.Err.Error()})
	}
	return labelled(label, found)
}

// report prints the outcome. It returns an error unless the goal is reached.
func (m *mover) report(o placement.Outcome, isReached bool) error {
	var kept findings
	for _, l := range o.Left.Leftovers {
		if !l.IsRemoved {
			kept.add(l.Group, fmt.Sprintf(`%s is no member, and keeps a replica that has not confirmed that: see "raftctl help replica delete"`, l.Host))
		} else if !slices.ContainsFunc(o.FailedDeletions, func(f placement.Failure) bool { return f.Group == l.Group }) {
			kept.add(l.Group, fmt.Sprintf("%s keeps a removed replica, because no leader has confirmed the removal", l.Host))
		}
	}
	warnings := slices.Concat(kept.lines(), labelled("", o.Left.Risks))
	problems := slices.Concat(labelled("Cannot move ", o.Left.Obstacles), describeFailures("Failed to delete ", o.FailedDeletions))
	if len(o.Left.Moves) > 0 {
		problems = append(problems, describeFailures("Failed to move ", o.FailedMoves)...)
	} else {
		warnings = append(warnings, describeFailures("gave up a move of ", o.FailedMoves)...)
	}
	if len(o.Unseen) > 0 {
		problems = append(problems, fmt.Sprintf("Cannot see the groups that only the hosts %v have: start them, and give them to -addr", o.Unseen))
	}
	for _, line := range warnings {
		m.warnf("%s.", line)
	}
	var rows []row
	for _, line := range problems {
		rows = append(rows, row{line + "."})
	}
	var failure error
	verdict := "The hosts are balanced."
	switch {
	case !isReached:
		verdict, failure = "The rest is left.", failf(exitFailed, "not all groups could move: mend the causes, and repeat the command")
	case !m.goal.Balance:
		verdict = fmt.Sprintf("No group has %s as a member.", joinIDs(m.goal.Retire))
	case len(m.leftOut()) > 0:
		verdict = fmt.Sprintf("The hosts are balanced, except for %v, which are drained or down.", m.leftOut())
	}
	outcome := object{"moved": o.Moved, "deleted": o.Deleted, "done": isReached, "problems": append([]string{}, problems...), "left": o.Left}
	return cmp.Or(m.print(outcome, append(rows, row{fmt.Sprintf("Made %s, and deleted %s. %s", count(o.Moved, "move"), count(o.Deleted, "removed replica"), verdict)})...), failure)
}
