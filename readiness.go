package raft

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	proto "github.com/raft/raft/internal/proto"
)

// ReadyOptions adjust [Status.Readiness]. The zero value suits a readiness probe.
type ReadyOptions struct {
	// MaxLag is how many committed entries a ready node may have still to apply. By default that is
	// 10,000, and none of those that were committed when the node started.
	MaxLag uint64

	// WithoutLeader leaves out the checks that need a leader: "member", "voter" and "leader". It suits
	// nodes that serve stale reads, and is unsafe for a rolling update.
	WithoutLeader bool
}

// Check is one condition of [Readiness].
type Check struct {
	Name    string `json:"name"`
	Failure string `json:"failure,omitempty"` // what is wrong; empty if the check passes
}

// Readiness says whether a member can serve. It can if all checks pass.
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

// Readiness judges whether the node can serve. Once it can, a rolling update may go on to the next
// member. It looks at s alone, so s may come from another node. Later releases may add checks.
//
//	node      it runs, and is not between two disks
//	disk      its disk answers, and has room for the entries that are committed
//	snapshot  no snapshot is replacing its state
//	applied   its state machine makes progress, and is near the leader's commit index
//	state     its state is not known to differ from the majority's
//	member    it is a member
//	voter     it votes, if it is meant to
//	leader    it is in contact with a leader
func (s Status) Readiness(options ReadyOptions) Readiness {
	status := proto.Status(s)
	c := status.Condition()
	behind := s.Reason
	if maxLag := cmp.Or(options.MaxLag, proto.DefaultMaxLag); c.Lag > maxLag {
		behind = fmt.Sprintf("%d committed entries are not applied, want at most %d", c.Lag, maxLag)
	}
	r := Readiness{
		newCheck("node", status.Has(CauseStarting) || status.Has(CauseStopped) || status.Has(CauseRepairing), s.Reason),
		newCheck("disk", c.DiskStalled || status.Has(CauseDiskFull) && s.LeaderCommitIndex > s.LastIndex, s.Reason),
		newCheck("snapshot", c.Restoring, "a snapshot is replacing the state"),
		newCheck("applied", c.IsBehind(options.MaxLag), behind),
		newCheck("state", c.Diverged, "it differs from the majority's"),
	}
	if options.WithoutLeader {
		return r
	}
	return append(r,
		newCheck("member", status.Has(CauseNotMember), s.Reason),
		newCheck("voter", status.Has(CauseNotVoting), s.Reason),
		newCheck("leader", s.Leader == "" && s.Role != Leader, s.Reason),
	)
}

func newCheck(name string, fails bool, failure string) Check {
	if !fails {
		return Check{Name: name}
	}
	return Check{Name: name, Failure: proto.OrUnknown(failure)}
}
