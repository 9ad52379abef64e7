package replica

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
)

// valueLog keeps ApplyResult.Value for callers that learn the index of their command only after this node may have
// applied it: those that forward a command, or retry one. It keeps what was applied since the oldest of them began.
type valueLog struct {
	isWatched atomic.Bool

	mu      sync.Mutex // guards what follows
	watches []*ValueWatch
	values  []indexedValue // by index
	last    proto.Index    // of the last value that was added
}

type indexedValue struct {
	index proto.Index
	value any
}

// maxValues bounds a valueLog. The oldest value is dropped first.
const maxValues = 1 << 16

// ValueWatch is a caller for whom values are kept. A nil watch keeps none.
type ValueWatch struct {
	log      *valueLog
	after    proto.Index // it needs no value up to here
	hasEnded bool
}

// WatchValues keeps the values of the commands that are applied from now on, until End. Any goroutine may call it.
func (r *Replica) WatchValues() *ValueWatch {
	if r.machine.ApplyBatch == nil { // Apply returns no value
		return nil
	}
	l := &r.values
	l.mu.Lock()
	defer l.mu.Unlock()
	w := &ValueWatch{log: l, after: l.last}
	l.watches = append(l.watches, w)
	l.isWatched.Store(true)
	return w
}

// End ends the watch. It returns the value of the command at index, or nil if that is not kept.
func (w *ValueWatch) End(index proto.Index) (value any) {
	if w == nil {
		return nil
	}
	l := w.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if i, isKept := l.position(index); isKept && index > w.after {
		value = l.values[i].value
	}
	for w.hasEnded = true; len(l.watches) > 0 && l.watches[0].hasEnded; {
		l.watches = l.watches[1:]
	}
	if len(l.watches) == 0 {
		l.watches, l.values = nil, nil
		l.isWatched.Store(false)
		return value
	}
	if len(l.watches) > maxValues { // one caller waits for long, and those behind it must not pile up
		l.watches = slices.DeleteFunc(l.watches, func(w *ValueWatch) bool { return w.hasEnded })
	}
	needed, _ := l.position(l.watches[0].after + 1)
	l.dropFirst(needed)
	return value
}

func (l *valueLog) position(index proto.Index) (int, bool) {
	return slices.BinarySearchFunc(l.values, index, func(v indexedValue, index proto.Index) int { return cmp.Compare(v.index, index) })
}

func (l *valueLog) dropFirst(n int) {
	clear(l.values[:n])
	l.values = l.values[n:]
}

// add keeps the values of applied commands, if a caller may need them.
func (l *valueLog) add(commands []Command, results []ApplyResult) {
	if !l.isWatched.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, result := range results {
		if index := commands[i].Index; result.Value != nil && index > l.last && len(l.watches) > 0 {
			l.values, l.last = append(l.values, indexedValue{index, result.Value}), index
		}
	}
	l.dropFirst(max(0, len(l.values)-maxValues))
}
