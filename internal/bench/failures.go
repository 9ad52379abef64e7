package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// failure is something that went wrong in a row, in one round or several.
type failure struct{ peer, row, what string }

// describeFailures returns a line for each failure, which names all its rounds.
func describeFailures(rs results) (lines []string) {
	var order []failure
	rounds := map[failure][]string{}
	for _, r := range rs {
		for _, what := range whatFailed(rs, r) {
			f, round := failure{r.Peer, r.Row, what}, strconv.Itoa(r.Round)
			if rounds[f] == nil {
				order = append(order, f)
			}
			if !slices.Contains(rounds[f], round) {
				rounds[f] = append(rounds[f], round)
			}
		}
	}
	for _, f := range order {
		noun := "round"
		if len(rounds[f]) > 1 {
			noun = "rounds"
		}
		lines = append(lines, fmt.Sprintf("%s in %s, %s %s: %s", f.peer, f.row, noun, strings.Join(rounds[f], ", "), f.what))
	}
	return lines
}

// whatFailed leaves out the error of a cell that a later attempt has measured.
func whatFailed(rs results, r result) (failed []string) {
	for _, n := range r.Samples[failures] {
		failed = append(failed, fmt.Sprintf("%.0f operations", n))
	}
	if n, _ := median(r.Samples[newTerms]); n > 0 {
		failed = append(failed, fmt.Sprintf("%.0f elections under load", n))
	}
	for _, seconds := range r.Samples[gaveUp] {
		failed = append(failed, fmt.Sprintf("not every group had taken a write after %.0f s", seconds))
	}
	for _, seconds := range r.Samples[neverCaughtUp] {
		failed = append(failed, fmt.Sprintf("the newcomer had not caught up after %.0f s", seconds))
	}
	if r.Error != "" && !rs.has(r.Row, r.Peer, r.Round) {
		line, _, _ := strings.Cut(r.Error, "\n")
		failed = append(failed, line)
	}
	return failed
}
