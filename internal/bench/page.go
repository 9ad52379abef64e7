package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// section is a part of the documentation's page that one run fills.
type section struct {
	name       string // in its markers
	shows      func(row) bool
	write      func(io.Writer, results)
	hasPicture bool
}

// The rows of groups have their own sections, because they need longer cells.
var (
	nodeSection  = section{name: "bench", shows: row.isOnPage, hasPicture: true, write: func(w io.Writer, rs results) { writeTables(w, rs, pageTables) }}
	groupSection = sectionOf(manyGroups, groupRates.write, groupCosts.write)
	sleepSection = sectionOf(sleeping, sleepCosts.write)
	sickSection  = sectionOf(sick, outages.write)
	callSection  = sectionOf(calls, writeCallCosts, callRates.write)

	featureSection = sectionOf(features, writeFeatureCosts)
	witnessSection = sectionOf(witnessSize, witnessCosts.write)
)

func (s section) beginMark() string { return "<!-- " + s.name + ": begin -->" }
func (s section) endMark() string   { return "<!-- " + s.name + ": end -->" }

// sectionOf returns the section for the rows of one kind.
func sectionOf(k kind, tables ...func(io.Writer, results)) section {
	return section{name: string(k), shows: func(r row) bool { return r.Kind == k }, write: func(w io.Writer, rs results) {
		fmt.Fprintf(w, "\n%s\n", strings.TrimSpace(summary(rs)))
		for _, write := range tables {
			write(w, rs)
		}
	}}
}

// pageTables are the comparisons in nodeSection. It also has all of ourTables.
var pageTables = []table{
	{"Commands per second", "commands", slices.DeleteFunc(linesOf(rate, 0, propose), func(l line) bool { return !l.row.Drawn })},
	{"Reads per second", "reads", linesFor(rate, "%s", "read/leader/1", "read/leader/256", "read/follower/256")},
	{"Latency, µs", "commands and reads", slices.Concat(
		linesFor(p50, "%s: median", "propose/128B/1", "propose/128B/256"),
		linesFor(p99, "%s: 99th percentile", "propose/128B/1", "propose/128B/256", "read/leader/256"),
	)},
	{"Peak memory of all three nodes, MiB", "commands", linesFor(peakMemory, "%s", "propose/128B/1", "propose/128B/256", "propose/64KiB/16")},
	{"Failover, ms until the next leader has committed a command", "the leader is", linesNamed(wrote, 0, election, "%s")},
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

// isOnPage reports whether nodeSection shows a figure of the row.
func (r row) isOnPage() bool {
	return r.Kind.oursOnly() || slices.ContainsFunc(pageTables, func(t table) bool {
		return slices.ContainsFunc(t.lines, func(l line) bool { return l.row == r })
	})
}

// updatePage puts tables into the first section of a Markdown file that the results fill, and its picture beside the file.
func updatePage(name string, rs results, picture []byte) error {
	sections := []section{nodeSection, groupSection, sleepSection, sickSection, callSection, featureSection, witnessSection}
	filled := slices.IndexFunc(sections, rs.fill)
	if filled < 0 {
		return fmt.Errorf("%s keeps its tables: these are others, or not all", name)
	}
	s := sections[filled]
	data, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	before, rest, begins := strings.Cut(string(data), s.beginMark())
	_, after, ends := strings.Cut(rest, s.endMark())
	if !begins || !ends {
		return fmt.Errorf("%s has no lines %s and %s", name, s.beginMark(), s.endMark())
	}
	var between strings.Builder
	s.write(&between, rs)
	err = os.WriteFile(name, []byte(before+s.beginMark()+"\n"+between.String()+"\n"+s.endMark()+after), 0o644)
	if err != nil || !s.hasPicture {
		return err
	}
	return os.WriteFile(filepath.Join(filepath.Dir(name), pictureFile), picture, 0o644)
}

// fill reports whether a section's cells were measured in every round, and all with the default settings.
func (rs results) fill(s section) bool {
	all := matrix{peers: peers, rows: rows, rounds: len(rs.rounds())}
	isMissing := func(c cell) bool { return s.shows(c.row) && !rs.has(c.row.name(), c.peer.name, c.round) }
	return len(rs) > 0 && !slices.ContainsFunc(all.cells(), isMissing) &&
		!slices.ContainsFunc(rs, func(r result) bool { return r.Settings != "" })
}
