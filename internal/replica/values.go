package replica

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
)

// valueLog keeps ApplyResult.Value for callers that learn the index of their command only after this node may have
// applied it: those that forward a command, or retry one. It keeps only the values of commands that may be theirs.
type valueLog struct {
	isWatched atomic.Bool

	mu      sync.Mutex // guards what follows, and all that it refers to
	watched map[commandKey]*keptValues
}

// commandKey is what tells a caller's command from others before its index is known. That is its place in a session,
// or else its bytes.
type commandKey struct {
	session  proto.Index
	sequence uint64
	command  string
}

// keptValues are those of one key, since the oldest of its callers began.
type keptValues struct {
	key     commandKey
	watches []*ValueWatch
	values  []indexedValue // by index
	last    proto.Index    // of the last value that was added
}

type indexedValue struct {
	index proto.Index
	value any
}

// maxValues bounds the values of one key. The oldest is dropped first.
const maxValues = 1 << 16

// ValueWatch is a caller for whom values are kept. A nil watch keeps none.
type ValueWatch struct {
	log      *valueLog
	kept     *keptValues
	after    proto.Index // it needs no value up to here
	hasEnded bool
}

// WatchValues keeps the value of an entry with this kind and data, if that is applied from now on, until End. Any
// goroutine may call it.
func (r *Replica) WatchValues(kind proto.EntryKind, data []byte) *ValueWatch {
	var c proto.SessionCommand
	switch {
	case r.machine.ApplyBatch == nil: // Apply returns no value
		return nil
	case kind == proto.EntryCommand:
		return r.values.watch(commandKey{command: string(data)})
	case kind == proto.EntrySessionCommand && c.Unmarshal(data) == nil:
		return r.values.watch(keyInSession(c.SessionPlace))
	default:
		return nil
	}
}

func keyInSession(at proto.SessionPlace) commandKey {
	return commandKey{session: at.Session, sequence: at.Sequence}
}

func (l *valueLog) watch(key commandKey) *ValueWatch {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.watched == nil {
		l.watched = map[commandKey]*keptValues{}
		l.isWatched.Store(true)
	}
	k := l.watched[key]
	if k == nil {
		k = &keptValues{key: key}
		l.watched[key] = k
	}
	w := &ValueWatch{log: l, kept: k, after: k.last}
	k.watches = append(k.watches, w)
	return w
}

// End ends the watch. It returns the value of the command at index, or nil if that is not kept.
func (w *ValueWatch) End(index proto.Index) (value any) {
	if w == nil {
		return nil
	}
	l, k := w.log, w.kept
	l.mu.Lock()
	defer l.mu.Unlock()
	if i, isKept := k.position(index); isKept && index > w.after {
		value = k.values[i].value
	}
	for w.hasEnded = true; len(k.watches) > 0 && k.watches[0].hasEnded; {
		k.watches = k.watches[1:]
	}
	if len(k.watches) == 0 {
		l.forget(k)
		return value
	}
	if len(k.watches) > maxValues { // one caller waits for long, and those behind it must not pile up
		k.watches = slices.DeleteFunc(k.watches, func(w *ValueWatch) bool { return w.hasEnded })
	}
	needed, _ := k.position(k.watches[0].after + 1)
	k.dropFirst(needed)
	return value
}

func (l *valueLog) forget(k *keptValues) {
	k.watches, k.values = nil, nil
	delete(l.watched, k.key)
	if len(l.watched) == 0 {
		l.watched = nil // a map never shrinks
		l.isWatched.Store(false)
	}
}

func (k *keptValues) position(index proto.Index) (int, bool) {
	return slices.BinarySearchFunc(k.values, index, func(v indexedValue, index proto.Index) int { return cmp.Compare(v.index, index) })
}

func (k *keptValues) dropFirst(n int) {
	clear(k.values[:n])
	k.values = k.values[n:]
}

// add keeps the values of applied commands that a caller may need. steps has those among them that are in sessions.
func (l *valueLog) add(commands []Command, results []ApplyResult, steps []sessionStep) {
	if !l.isWatched.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, result := range results {
		index := commands[i].Index
		for len(steps) > 0 && steps[0].Index < index {
			steps = steps[1:]
		}
		var k *keptValues
		switch {
		case result.Value == nil:
		case len(steps) > 0 && steps[0].Index == index:
			k = l.watched[keyInSession(steps[0].place)]
		default:
			k = l.watched[commandKey{command: string(commands[i].Data)}]
		}
		if k != nil && index > k.last {
			k.values, k.last = append(k.values, indexedValue{index, result.Value}), index
			k.dropFirst(max(0, len(k.values)-maxValues))
		}
	}
}
