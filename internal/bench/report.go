package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// quietCores is how many CPUs other processes may use during a cell before the report mentions it.
const quietCores = 0.3

// The files of a report.
const (
	reportFile  = "report.md"
	pictureFile = "commands.svg"
)

// writeReport writes the tables and the picture of all results into their directory, and prints the rates. It
// also updates page, if that is named.
func writeReport(out, page string, progress io.Writer) error {
	rs, err := readResults(resultsFile(out))
	if err != nil {
		return err
	}
	report, picture := bytes.NewBufferString("# What was measured\n"), new(bytes.Buffer)
	writeTables(report, rs, tables)
	writeCallCosts(report, rs)
	writeFeatureCosts(report, rs)
	drawPicture(picture, rs)
	err = errors.Join(
		os.WriteFile(filepath.Join(out, reportFile), report.Bytes(), 0o644),
		os.WriteFile(filepath.Join(out, pictureFile), picture.Bytes(), 0o644))
	if err != nil {
		return err
	}
	commandRates.write(progress, rs)
	readRates.write(progress, rs)
	groupRates.write(progress, rs)
	sleepCosts.write(progress, rs)
	moveCosts.write(progress, rs)
	writeFeatureCosts(progress, rs)
	witnessCosts.write(progress, rs)
	fmt.Fprintf(progress, "\n%s has all figures.\n", filepath.Join(out, reportFile))
	if page == "" {
		return nil
	}
	return updatePage(page, rs, picture.Bytes())
}

// howToRead explains the last two columns of each table that compares.
const howToRead = "\nThe best library is bold. `ours / best` is this library divided by the best of the others, `ours / limit` by the log " +
	"without Raft. More than 1 is better for rates, less than 1 for times, CPU and memory. Both are medians of the ratios of " +
	"each round, not ratios of the medians beside them. For failovers the ratio is that of the medians of all trials. For latencies the ratio " +
	"compares with the other library that has the highest rate.\n"

func writeTables(w io.Writer, rs results, comparisons []table) {
	fmt.Fprintf(w, "\n![Commands per second, as a part of the limit](%s)\n\n%s%s", pictureFile, summary(rs), howToRead)
	for _, t := range comparisons {
		t.write(w, rs)
	}
	for _, t := range ourTables {
		t.write(w, rs)
	}
}

// summary describes where the figures come from, and which are unreliable.
func summary(rs results) string {
	if len(rs) == 0 {
		return "Nothing was measured yet.\n"
	}
	var text strings.Builder
	first, last := rs[0], rs[len(rs)-1]
	when, end := first.At.Format(time.DateOnly), last.At.Format(time.DateOnly)
	if end != when {
		when += " to " + end
	}
	fmt.Fprintf(&text, "Medians of %d rounds of %v s, revision %s, %s, on %s.", len(rs.rounds()), last.Seconds,
		strings.Join(rs.revisions(), " and "), when, last.Machine)
	if settings := distinct(rs, func(r result) string { return cmp.Or(r.Settings, defaults) }); !slices.Equal(settings, []string{defaults}) {
		fmt.Fprintf(&text, " With %s.", strings.Join(settings, " and "))
	}
	disturbed := 0
	for _, r := range rs {
		if others, ok := median(r.Samples[otherCores]); ok && others > quietCores {
			disturbed++
		}
	}
	if disturbed > 0 {
		fmt.Fprintf(&text, " In %d of %d cells other processes used more than %v CPUs.", disturbed, len(rs), quietCores)
	}
	text.WriteString("\n")
	if failed := describeFailures(rs); len(failed) > 0 {
		fmt.Fprintf(&text, "\nWhat failed:\n\n- %s\n", strings.Join(failed, "\n- "))
	}
	return text.String()
}
