package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// What the tables show of witnesses and of retained entries. That is nothing for a cluster that uses neither.

// markWitness returns one word, so that scripts can split a row at spaces.
func markWitness(word any, isWitness bool) string {
	if isWitness {
		return fmt.Sprint(word, "(witness)")
	}
	return fmt.Sprint(word)
}

func describeRole(m raft.Member) string { return markWitness(m.Role, m.Witness) }

// describeAge never returns a negative time, although the clock of another machine may be ahead.
func describeAge(since time.Time) string {
	return max(0, time.Since(since)).Round(time.Second).String()
}

// copyRows is for the status of a node.
func copyRows(s raft.Status) (rows []row) {
	if health.IsWitness(s) {
		rows = append(rows, row{"Witness bytes", s.WitnessBytes})
	}
	if !s.OneCopySince.IsZero() {
		rows = append(rows, row{"One copy", "for " + describeAge(s.OneCopySince)})
	}
	if s.RetentionLost {
		rows = append(rows, row{"Retained from", fmt.Sprint(s.RetainedFrom, ", but those entries are lost")})
	} else if s.RetainedFrom > 0 {
		rows = append(rows, row{"Retained from", s.RetainedFrom})
	}
	return rows
}

// copyNotes is for the row of a member.
func copyNotes(s raft.Status) (notes []string) {
	if health.IsWitness(s) {
		notes = append(notes, "keeps "+describeBytes(s.WitnessBytes))
	}
	if !s.OneCopySince.IsZero() {
		notes = append(notes, "one copy for "+describeAge(s.OneCopySince))
	}
	if s.RetentionLost {
		notes = append(notes, fmt.Sprint("has lost the entries retained from ", s.RetainedFrom))
	} else if s.RetainedFrom > 0 {
		notes = append(notes, fmt.Sprint("retains from ", s.RetainedFrom))
	}
	return notes
}

// hostCopyRows is for the status of a host.
func hostCopyRows(c health.Copies) (rows []row) {
	if c.Witnesses > 0 {
		rows = append(rows, row{"Witnesses", c.Witnesses}, row{"Witness bytes", c.WitnessBytes})
	}
	if c.OneCopy > 0 {
		rows = append(rows, row{"One copy", count(c.OneCopy, "group") + ", for up to " + describeAge(c.OneCopySince)})
	}
	if c.Retaining > 0 {
		rows = append(rows, row{"Retaining", c.Retaining}, row{"Retention lost", c.RetentionLost})
	}
	return rows
}

// addCopies adds what only one replica of a group may know.
func (r *groupReport) addCopies(other raft.GroupStatus) {
	r.WitnessBytes, r.RetentionLost = max(r.WitnessBytes, other.WitnessBytes), r.RetentionLost || other.RetentionLost
	if other.RetainedFrom > 0 && (r.RetainedFrom == 0 || other.RetainedFrom < r.RetainedFrom) {
		r.RetainedFrom = other.RetainedFrom
	}
	r.OneCopySince = earlier(r.OneCopySince, other.OneCopySince)
}

// earlier ignores a zero time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func (r groupReport) describeVoters() string {
	words := make([]string, len(r.Voters))
	for i, id := range r.Voters {
		words[i] = markWitness(id, id == r.Witness)
	}
	return strings.Join(words, ",")
}

// remarksOnCopies is for the last line about all groups.
func remarksOnCopies(reports []groupReport) (text string) {
	var alone, lost []raft.GroupID
	var since time.Time
	var bytes uint64
	for _, r := range reports {
		if !r.OneCopySince.IsZero() {
			alone, since = append(alone, r.Group), earlier(since, r.OneCopySince)
		}
		if r.RetentionLost {
			lost = append(lost, r.Group)
		}
		bytes += r.WitnessBytes
	}
	if bytes > 0 {
		text += fmt.Sprintf(" Witnesses keep %s.", describeBytes(bytes))
	}
	if slices.Sort(alone); len(alone) > 0 {
		text += fmt.Sprintf(" The state has one copy in %s, for up to %s.", describeGroups(alone), describeAge(since))
	}
	if slices.Sort(lost); len(lost) > 0 {
		text += fmt.Sprintf(" Retained entries are lost in %s.", describeGroups(lost))
	}
	return text
}
