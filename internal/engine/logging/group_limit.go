package logging

import (
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

const (
	periodLength = 10 * time.Second
	maxAdmitted  = 4  // groups that log one action in a period
	maxNamed     = 10 // further groups that the summary names
)

// GroupLimit keeps the log of a host from growing with its groups. In each period a few groups may log an action, as
// often as they like. One line at its end sums up the others.
type GroupLimit struct {
	Log *zap.Logger // for the summaries; it must not block

	mu      sync.Mutex // guards what follows
	actions map[string]*actionTally
	end     time.Time
	timer   *time.Timer // nil unless a summary is due
}

type actionTally struct {
	admitted, named []uint64
	omitted         int
	level           zapcore.Level // the highest among the omitted lines
}

// Admit reports whether a line of a group is to be logged, and otherwise counts it.
func (l *GroupLimit) Admit(group uint64, line zapcore.Entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.actions == nil || l.timer == nil && time.Now().After(l.end) {
		l.actions, l.end = map[string]*actionTally{}, time.Now().Add(periodLength)
	}
	t := l.actions[line.Message]
	if t == nil {
		t = new(actionTally)
		l.actions[line.Message] = t
	}
	if include(&t.admitted, group, maxAdmitted) {
		return true
	}
	include(&t.named, group, maxNamed)
	t.omitted, t.level = t.omitted+1, max(t.level, line.Level)
	if l.timer == nil {
		l.timer = time.AfterFunc(time.Until(l.end), l.EndPeriod)
	}
	return false
}

// include adds a group to a bounded set, and reports whether it is in it.
func include(set *[]uint64, group uint64, most int) bool {
	if len(*set) < most && !slices.Contains(*set, group) {
		*set = append(*set, group)
	}
	return slices.Contains(*set, group)
}

// EndPeriod logs the summaries.
func (l *GroupLimit) EndPeriod() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, action := range slices.Sorted(maps.Keys(l.actions)) {
		if t := l.actions[action]; t.omitted > 0 {
			l.Log.Log(t.level, "omit lines", zap.String("because", "many groups log the same action"),
				zap.String("action", action), zap.Int("lines", t.omitted), zap.Uint64s("first_groups", t.named))
		}
	}
	if l.timer != nil {
		l.timer.Stop()
	}
	l.actions, l.timer = nil, nil
}
