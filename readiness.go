package raft

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ReadyOptions adjust [Status.Readiness]. The zero value suits a readiness probe.
type ReadyOptions struct {
	// MaxLag is how many committed entries a ready node may have still to apply. Default 10,000.
	MaxLag uint64

	// WithoutLeader leaves out the checks that need a leader: "member", "voter" and "leader". It suits
	// nodes that serve stale reads, and is unsafe for a rolling update.
	WithoutLeader bool
}

const defaultMaxLag = 10_000

// Check is one condition of [Readiness].
type Check struct {
	Name    string `json:"name"`
	Failure string `json:"failure,omitempty"` // what is wrong; empty if the check passes
}

// Readiness says whether a member can serve. It can if all checks pass.
type Readiness []Check

// Err returns nil if all checks pass, and otherwise an error that names those that fail.
func (r Readiness) Err() error {
	var failures []string
	for _, c := range r {
		if c.Failure != "" {
			failures = append(failures, c.Name+": "+c.Failure)
		}
	}
	if failures == nil {
		return nil
	}
	return errors.New(strings.Join(failures, "; "))
}

// Readiness judges whether the node can serve.
func (s Status) Readiness(options ReadyOptions) Readiness {
	has := func(cause Cause) bool { return slices.Contains(s.Causes, cause) }
	var r Readiness
	add := func(name string, fails bool, failure string) {
		if r = append(r, Check{Name: name}); fails {
			r[len(r)-1].Failure = cmp.Or(failure, "failed")
		}
	}
	lag, maxLag := uint64(max(s.LeaderCommitIndex, s.CommitIndex, s.AppliedIndex)-s.AppliedIndex), cmp.Or(options.MaxLag, defaultMaxLag)
	add("node", has(CauseStarting) || has(CauseStopped) || has(CauseRepairing), s.Reason)
	add("disk", has(CauseDiskStalled), s.Reason)
	add("snapshot", s.Receiving != nil || has(CauseRestoring), "a snapshot is replacing the state")
	add("applied", lag > maxLag, fmt.Sprintf("%d committed entries are not applied, want at most %d", lag, maxLag))
	add("state", s.Comparison != nil && slices.Contains(s.Comparison.Differing, s.ID), "it differs from the majority's")
	if !options.WithoutLeader {
		add("member", has(CauseNotMember), s.Reason)
		add("voter", has(CauseNotVoting), s.Reason)
		add("leader", s.Leader == "", s.Reason)
	}
	return r
}
