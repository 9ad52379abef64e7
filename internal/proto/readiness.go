package raft

import (
	"cmp"
	"slices"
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
