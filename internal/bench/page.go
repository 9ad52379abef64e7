package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The lines between which a Markdown file has the tables.
const (
	beginMark = "<!-- bench: begin -->"
	endMark   = "<!-- bench: end -->"
)

// pageTables are the comparisons that the documentation shows. It also has all of ourTables.
var pageTables = []table{
	{"Commands per second", "commands", slices.DeleteFunc(linesOf(rate, 0, propose), func(l line) bool { return !l.row.Drawn })},
	{"Reads per second", "reads", linesFor(rate, "%s", "read/leader/1", "read/leader/256", "read/follower/256")},
	{"Latency, µs", "commands", slices.Concat(
		linesFor(p50, "%s: median", "propose/128B/1", "propose/128B/256"),
		linesFor(p99, "%s: 99th percentile", "propose/128B/1", "propose/128B/256"),
	)},
	{"Peak memory of all three nodes, MiB", "commands", linesFor(peakMemory, "%s", "propose/128B/1", "propose/128B/256", "propose/64KiB/16")},
	{"Failover, ms until the next leader has committed a command", "the leader is", linesNamed(wrote, 0, election, "%s")},
	groupRates,
	groupCosts,
}

// linesFor returns a line for each of the named rows. %s in label stands for the row's label.
func linesFor(m metric, label string, names ...string) []line {
	var lines []line
	for _, r := range rows {
		if slices.Contains(names, r.name()) {
			lines = append(lines, line{r, m, fmt.Sprintf(label, r.label()), 0})
		}
	}
	return lines
}

// isOnPage reports whether the documentation shows a figure of the row.
func (r row) isOnPage() bool {
	return r.Kind.oursOnly() || slices.ContainsFunc(pageTables, func(t table) bool {
		return slices.ContainsFunc(t.lines, func(l line) bool { return l.row == r })
	})
}

// updatePage puts the page's tables between the markers of a Markdown file, and the picture beside it.
func updatePage(name string, rs results, picture []byte) error {
	if !rs.fillPage() {
		return fmt.Errorf("%s keeps its tables: these are others, or not all", name)
	}
	data, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	before, rest, begins := strings.Cut(string(data), beginMark)
	_, after, ends := strings.Cut(rest, endMark)
	if !begins || !ends {
		return fmt.Errorf("%s has no lines %s and %s", name, beginMark, endMark)
	}
	var between strings.Builder
	writeTables(&between, rs, pageTables)
	return errors.Join(
		os.WriteFile(name, []byte(before+beginMark+"\n"+between.String()+"\n"+endMark+after), 0o644),
		os.WriteFile(filepath.Join(filepath.Dir(name), pictureFile), picture, 0o644))
}

// fillPage reports whether the page's cells were measured in every round, and all with the default settings.
func (rs results) fillPage() bool {
	all := matrix{peers: peers, rows: rows, rounds: len(rs.rounds())}
	isMissing := func(c cell) bool { return c.row.isOnPage() && !rs.has(c.row.name(), c.peer.name, c.round) }
	return len(rs) > 0 && !slices.ContainsFunc(all.cells(), isMissing) &&
		!slices.ContainsFunc(rs, func(r result) bool { return r.Settings != "" })
}
