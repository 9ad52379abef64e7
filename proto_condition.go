package raft

import (
	"cmp"
	"slices"
)

// condition is the part of readiness that also decides which voter should lead, see [driver.handicap].
type condition struct {
	diskStalled bool
	restoring   bool
	lag         uint64 // committed entries that are not applied
	isUnknown   bool   // there is a leader, and the lag behind it is not known yet
	catchingUp  bool
	stalled     bool
	diverged    bool
}

// isBehind reports whether the check "applied" fails. maxLag is that of [ReadyOptions].
func (c condition) isBehind(maxLag uint64) bool {
	return c.stalled || c.isUnknown || c.lag > cmp.Or(maxLag, defaultMaxLag) || maxLag == 0 && c.catchingUp
}

// lagBetween returns how many committed entries are not applied. After a repair the state may be ahead.
func lagBetween(applied, commit Index) uint64 { return uint64(commit - min(applied, commit)) }

const defaultMaxLag = 10_000

func (s Status) condition() condition {
	return condition{
		diskStalled: s.has(CauseDiskStalled),
		restoring:   s.Receiving != nil || s.has(CauseRestoring),
		lag:         lagBetween(s.AppliedIndex, max(s.CommitIndex, s.LeaderCommitIndex)),
		isUnknown:   s.has(CauseCatchingUp) && s.Leader != "" && s.LeaderCommitIndex == 0,
		catchingUp:  s.has(CauseCatchingUp),
		stalled:     s.has(CauseApplyStalled),
		diverged:    s.Comparison != nil && slices.Contains(s.Comparison.Differing, s.ID),
	}
}
