package raft

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/raft/raft/internal/proto/finding"
)

// LagBetween returns how many committed entries are not applied. After a repair the state may be ahead.
func LagBetween(applied, commit Index) uint64 { return uint64(commit - min(applied, commit)) }

// DefaultMaxLag is the lag, in entries, that a ready node may have if ReadyOptions.MaxLag is 0.
const DefaultMaxLag = 10_000

// ReadyOptions is raft.ReadyOptions.
type ReadyOptions struct {
	MaxLag        uint64
	WithoutLeader bool
}

// Check is raft.Check.
type Check struct {
	Name    string
	Failure string
}

// Readiness is raft.Readiness.
type Readiness []Check

// Err returns nil if all checks pass, and otherwise an error that says what is wrong.
func (r Readiness) Err() error {
	var failures []string
	for i, c := range r {
		isRepeated := slices.ContainsFunc(r[:i], func(earlier Check) bool { return earlier.Failure == c.Failure })
		if c.Failure != "" && !isRepeated {
			failures = append(failures, c.Name+": "+c.Failure)
		}
	}
	if failures == nil {
		return nil
	}
	return errors.New(strings.Join(failures, "; "))
}

// Findings returns what a status shows about its node. It is all that other processes learn.
func (s Status) Findings(options ReadyOptions) (r finding.Record) {
	add := func(f finding.Set, holds bool, because string) {
		if holds {
			r.Add(f, OrUnknown(because))
		}
	}
	add(finding.Lagging, s.Has(CauseCommandHangs), s.Reason) // before the lag that follows from it
	lag, maxLag := LagBetween(s.AppliedIndex, max(s.CommitIndex, s.LeaderCommitIndex)), cmp.Or(options.MaxLag, DefaultMaxLag)
	if lag > maxLag {
		r.Add(finding.Lagging, fmt.Sprintf("%d committed entries are not applied, want at most %d", lag, maxLag))
	}
	isLagUnknown := s.Has(CauseCatchingUp) && s.Leader != "" && s.LeaderCommitIndex == 0
	compared := cmp.Or(s.Comparison, &Comparison{})
	add(finding.Stopped, s.Has(CauseStopped), s.Reason)
	add(finding.Starting, s.Has(CauseStarting) || s.Has(CauseRepairing), s.Reason)
	add(finding.DiskFails, s.Has(CauseDiskStalled) || s.Has(CauseDiskFull) && s.LeaderCommitIndex > s.LastIndex, s.Reason)
	add(finding.Restoring, s.Receiving != nil || s.Has(CauseRestoring), "a snapshot is replacing the state")
	add(finding.Lagging, s.Has(CauseApplyStalled) || isLagUnknown || options.MaxLag == 0 && (s.Has(CauseCatchingUp) || s.Has(CauseLogBehind)), s.Reason)
	add(finding.Diverged, slices.Contains(compared.Differing, s.ID), "its state differs from the majority's")
	add(finding.Diverged, s.Has(CauseDiverged), "its state is not known to agree with the majority's")
	add(finding.Split, compared.Split, StatesAreSplit)
	add(finding.NotMember, s.Has(CauseNotMember), s.Reason)
	add(finding.NotVoting, s.Has(CauseNotVoting) || s.Has(CauseCannotCommit), s.Reason)
	add(finding.Leaderless, s.Leader == "" && s.Role != Leader || s.Has(CauseCutOff) || s.Has(CauseNoCommit), s.Reason)
	add(finding.Witness, s.ID != "" && Configuration{Members: s.Members}.Witness() == s.ID, "it is a witness")
	return r
}

// Checks returns the names of a node's checks. raft.Status.Readiness explains them.
func (o ReadyOptions) Checks() []string {
	if o.WithoutLeader {
		return checks[:slices.Index(checks, "member")]
	}
	return checks
}

var checks = []string{"node", "disk", "snapshot", "applied", "state", "member", "voter", "leader"}

// Readiness judges whether a node can serve.
func (s Status) Readiness(options ReadyOptions) Readiness {
	return options.Judge(s.Findings(options))
}

// Judge returns the checks of a node with these findings.
func (o ReadyOptions) Judge(found finding.Record) Readiness {
	r := make(Readiness, len(o.Checks()))
	for i, name := range o.Checks() {
		r[i] = Check{name, found.Failure(name)}
	}
	return r
}
