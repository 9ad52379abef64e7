// Package finding has what may be found about a replica or a host, and the one table that says what each finding bars.
// Whoever knows a fact adds it to a [Record]. Whoever decides asks that record about a [Use], and names no finding.
package finding

import (
	"errors"
	"slices"
	"strings"
)

// Set is a set of findings.
type Set uint32

// The findings about a replica.
const (
	Starting   Set = 1 << iota // it does not serve yet, or is between two disks
	Stopped                    // by a call or by an error
	DiskFails                  // its disk hangs, or has no space for committed entries
	Restoring                  // a snapshot is replacing its state
	Lagging                    // its log or its state is far behind, or gets no further
	Diverged                   // its state has differed from the majority's or may have, and has not agreed since
	NotMember                  // by its own log
	NotVoting                  // although it is meant to
	Leaderless                 // it has no leader that can serve it
	Split                      // the states of its group differ, and no majority agrees
	Damaged                    // a scrub has found damage that is not repaired yet
	Unreadable                 // its log is damaged or incomplete
	OlderCopy                  // its log may lack what it has acknowledged
	Shortfall                  // it leads, and cannot count on a voter that does not know it
	Witness                    // it has no state
	Joining                    // it is new to its group, replaces no other, and has not caught up yet
	Removed                    // its group has removed it
	Poisoned                   // the application has failed on so many replicas of its group that no majority is left

	// The findings about a host.

	Unchecked  // it has not compared all states with its log since its start, so the log may be an older copy
	Incomplete // groups may count on replicas that it lacks
	Seeking    // it cannot tell whether a peer is back
	Unused     // no group counts on it
)

// Use is something that a replica or a host may be trusted with.
type Use uint8

// The uses.
const (
	Votes     Use = 1 << iota // to vote, to campaign and to acknowledge entries
	Answers                   // to answer reads and commands
	Readiness                 // to let a rolling update go on
	Backups                   // to give its state to a backup, unless the operator insists
	Recovery                  // to be chosen as the survivor by a plan
	Deletion                  // to be deleted by a plan that has chosen another survivor
	Moves                     // to take the place of another replica, or to be counted on when another goes
)

type row struct {
	finding Set
	bars    Use
	waives  Use    // the replica is left out of these, whatever else is found
	check   string // of readiness
}

// table has a row for each finding. The log of a replica that lags, has diverged or is a witness is as good as any, so none of
// these bars a vote.
var table = []row{
	{finding: Starting, bars: Readiness, check: "node"},
	{finding: Stopped, bars: Readiness | Backups | Moves, check: "node"},
	{finding: DiskFails, bars: Readiness, check: "disk"},
	{finding: Restoring, bars: Readiness, check: "snapshot"},
	{finding: Lagging, bars: Readiness, check: "applied"},
	{finding: Diverged, bars: Answers | Readiness | Backups | Recovery | Moves, check: "state"},
	{finding: NotMember, bars: Readiness, check: "member"},
	{finding: NotVoting, bars: Readiness, check: "voter"},
	{finding: Leaderless, bars: Readiness, check: "leader"},
	{finding: Split, bars: Backups | Deletion},
	{finding: Damaged, bars: Readiness, check: HostCheck},
	{finding: Unreadable, bars: Votes | Recovery},
	{finding: OlderCopy, bars: Votes | Deletion},
	{finding: Shortfall, bars: Readiness, check: HostCheck},
	{finding: Witness, bars: Answers | Recovery, waives: Backups | Deletion},
	{finding: Joining, waives: Readiness | Backups},
	{finding: Removed, waives: Readiness | Backups | Recovery},
	{finding: Poisoned, waives: Readiness},

	{finding: Unchecked, bars: Votes | Readiness | Backups, check: HostCheck},
	{finding: Incomplete, bars: Readiness | Backups, check: HostCheck},
	{finding: Seeking, bars: Readiness, check: HostCheck},
	{finding: Unused, bars: Readiness, check: HostCheck},
}

// HostCheck is the check of readiness that a host adds to those of its replicas.
const HostCheck = "replicas"

// barring and waiving are the columns of the table, by use. Each turn of a replica asks them.
var barring, waiving = columns()

func columns() (bars, waives [Moves + 1]Set) {
	for _, r := range table {
		for u := Votes; u <= Moves; u <<= 1 {
			bars[u] |= r.finding.If(r.bars&u != 0)
			waives[u] |= r.finding.If(r.waives&u != 0)
		}
	}
	return bars, waives
}

// If returns s if a fact holds, and otherwise no finding.
func (s Set) If(holds bool) Set {
	if !holds {
		return 0
	}
	return s
}

// Has reports whether s has one of these findings.
func (s Set) Has(findings Set) bool { return s&findings != 0 }

// Counts reports whether the replica matters for a use at all.
func (s Set) Counts(u Use) bool { return !s.Has(waiving[u]) }

// Bars reports whether the replica or the host matters for a use, and is unfit for it.
func (s Set) Bars(u Use) bool { return s.Counts(u) && s.Has(barring[u]) }

// Record holds all findings about one replica or one host, with their reasons. The zero value has none. A copy is independent.
type Record struct {
	Set
	reasons []reason
}

type reason struct {
	finding Set
	err     error
}

// AddError records a finding, unless err is nil.
func (r *Record) AddError(finding Set, err error) {
	if err != nil {
		r.Set, r.reasons = r.Set|finding, append(slices.Clip(r.reasons), reason{finding, err})
	}
}

// Add records a finding, unless there is no reason for it.
func (r *Record) Add(finding Set, because string) {
	if because != "" {
		r.AddError(finding, errors.New(because))
	}
}

// Merge adds the findings of another record.
func (r *Record) Merge(other Record) {
	r.Set, r.reasons = r.Set|other.Set, append(slices.Clip(r.reasons), other.reasons...)
}

// String returns all reasons.
func (r Record) String() string {
	texts := make([]string, len(r.reasons))
	for i, reason := range r.reasons {
		texts[i] = reason.err.Error()
	}
	return strings.Join(texts, "; ")
}

// Check returns the first reason that bars a use, or nil if none does.
func (r Record) Check(u Use) error { return r.first(barring[u].If(r.Bars(u))) }

// Failure returns the first reason for which a check of readiness fails, or "" if it passes.
func (r Record) Failure(check string) string {
	if !r.Bars(Readiness) {
		return ""
	}
	var failing Set
	for _, row := range table {
		failing |= row.finding.If(row.check == check)
	}
	if err := r.first(failing); err != nil {
		return err.Error()
	}
	return ""
}

func (r Record) first(among Set) error {
	for _, reason := range r.reasons {
		if among.Has(reason.finding) {
			return reason.err
		}
	}
	return nil
}
