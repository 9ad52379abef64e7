package raft

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Condition is the part of readiness that also decides which voter should lead.
type Condition struct {
	DiskStalled bool
	Restoring   bool
	Lag         uint64 // committed entries that are not applied
	isUnknown   bool   // there is a leader, and the lag behind it is not known yet
	CatchingUp  bool
	Stalled     bool
	Diverged    bool
}

// IsBehind reports whether the check "applied" fails. maxLag is raft.ReadyOptions.MaxLag.
func (c Condition) IsBehind(maxLag uint64) bool {
	return c.Stalled || c.isUnknown || c.Lag > cmp.Or(maxLag, DefaultMaxLag) || maxLag == 0 && c.CatchingUp
}

// LagBetween returns how many committed entries are not applied. After a repair the state may be ahead.
func LagBetween(applied, commit Index) uint64 { return uint64(commit - min(applied, commit)) }

// DefaultMaxLag is the lag, in entries, that IsBehind allows if maxLag is 0.
const DefaultMaxLag = 10_000

// Condition derives the node's condition from its status.
func (s Status) Condition() Condition {
	return Condition{
		DiskStalled: s.Has(CauseDiskStalled),
		Restoring:   s.Receiving != nil || s.Has(CauseRestoring),
		Lag:         LagBetween(s.AppliedIndex, max(s.CommitIndex, s.LeaderCommitIndex)),
		isUnknown:   s.Has(CauseCatchingUp) && s.Leader != "" && s.LeaderCommitIndex == 0,
		CatchingUp:  s.Has(CauseCatchingUp),
		Stalled:     s.Has(CauseApplyStalled),
		Diverged:    s.Comparison != nil && slices.Contains(s.Comparison.Differing, s.ID),
	}
}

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

// Readiness judges whether a node can serve. raft.Status.Readiness lists the checks.
func (s Status) Readiness(options ReadyOptions) Readiness {
	c := s.Condition()
	behind := s.Reason
	if maxLag := cmp.Or(options.MaxLag, DefaultMaxLag); c.Lag > maxLag {
		behind = fmt.Sprintf("%d committed entries are not applied, want at most %d", c.Lag, maxLag)
	}
	r := Readiness{
		newCheck("node", s.Has(CauseStarting) || s.Has(CauseStopped) || s.Has(CauseRepairing), s.Reason),
		newCheck("disk", c.DiskStalled || s.Has(CauseDiskFull) && s.LeaderCommitIndex > s.LastIndex, s.Reason),
		newCheck("snapshot", c.Restoring, "a snapshot is replacing the state"),
		newCheck("applied", c.IsBehind(options.MaxLag) || options.MaxLag == 0 && s.Has(CauseLogBehind), behind),
		newCheck("state", c.Diverged, "it differs from the majority's"),
	}
	if options.WithoutLeader {
		return r
	}
	return append(r,
		newCheck("member", s.Has(CauseNotMember), s.Reason),
		newCheck("voter", s.Has(CauseNotVoting) || s.Has(CauseCannotCommit), s.Reason),
		newCheck("leader", s.Leader == "" && s.Role != Leader || s.Has(CauseCutOff), s.Reason),
	)
}

func newCheck(name string, fails bool, failure string) Check {
	if !fails {
		return Check{Name: name}
	}
	return Check{Name: name, Failure: OrUnknown(failure)}
}
