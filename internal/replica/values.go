package replica

import (
	"cmp"
	"hash/maphash"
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
// or else a hash of its bytes. A collision only keeps a value too many, because callers ask by index.
type commandKey struct {
	session proto.Index // 0: none
	number  uint64      // the sequence number, or the hash
}

var commandSeed = maphash.MakeSeed()

func keyOf(command []byte) commandKey { return commandKey{number: maphash.Bytes(commandSeed, command)} }

func keyInSession(at proto.SessionPlace) commandKey { return commandKey{at.Session, at.Sequence} }

// keptValues are those of one key, since the oldest of its callers began.
type keptValues struct {
	key     commandKey
	watches []watchCount   // by after
	values  []indexedValue // by index
	last    proto.Index    // of the last value that was added
}

// watchCount counts the callers that need no value up to an index.
type watchCount struct {
	after proto.Index
	count int
}

// A watch is begun for every command that may be forwarded or retried, so it reuses its memory.
var (
	spareKept    = sync.Pool{New: func() any { return new(keptValues) }}
	spareWatched = sync.Pool{New: func() any { return map[commandKey]*keptValues{} }}
)

type indexedValue struct {
	index proto.Index
	value any
}

// maxValues bounds the values of one key. The oldest is dropped first.
const maxValues = 1 << 16

// valueWatch is a caller for whom values are kept. The zero watch keeps none.
type valueWatch struct {
	log   *valueLog
	kept  *keptValues
	after proto.Index // it needs no value up to here
}

// watchValues keeps the value of an entry with this kind and data, if that is applied from now on, until End. Any
// goroutine may call it.
func (r *Replica) watchValues(kind proto.EntryKind, data []byte) valueWatch {
	var c proto.SessionCommand
	switch {
	case r.machine.ApplyBatch == nil: // Apply returns no value
		return valueWatch{}
	case kind == proto.EntryCommand:
		return r.values.watch(keyOf(data))
	case kind == proto.EntrySessionCommand && c.Unmarshal(data) == nil:
		return r.values.watch(keyInSession(c.SessionPlace))
	default:
		return valueWatch{}
	}
}

func (l *valueLog) watch(key commandKey) valueWatch {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.watched == nil {
		l.watched = spareWatched.Get().(map[commandKey]*keptValues)
		l.isWatched.Store(true)
	}
	k := l.watched[key]
	if k == nil {
		k = spareKept.Get().(*keptValues)
		k.key, l.watched[key] = key, k
	}
	if n := len(k.watches); n == 0 || k.watches[n-1].after < k.last {
		k.watches = append(k.watches, watchCount{after: k.last})
	}
	k.watches[len(k.watches)-1].count++
	return valueWatch{log: l, kept: k, after: k.last}
}

// End ends the watch, and must be called once. It returns the value of the command at index, or nil if that is not kept.
func (w valueWatch) End(index proto.Index) (value any) {
	l, k := w.log, w.kept
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if i, isKept := k.position(index); isKept && index > w.after {
		value = k.values[i].value
	}
	i, _ := slices.BinarySearchFunc(k.watches, w.after, func(c watchCount, after proto.Index) int { return cmp.Compare(c.after, after) })
	if k.watches[i].count--; k.watches[i].count == 0 {
		k.watches = slices.Delete(k.watches, i, i+1)
	}
	if len(k.watches) == 0 {
		l.forget(k)
		return value
	}
	needed, _ := k.position(k.watches[0].after + 1)
	k.dropFirst(needed)
	return value
}

func (l *valueLog) forget(k *keptValues) {
	delete(l.watched, k.key)
	*k = keptValues{watches: k.watches, values: emptied(k.values)}
	spareKept.Put(k)
	if len(l.watched) == 0 {
		spareWatched.Put(l.watched) // a map never shrinks
		l.watched = nil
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
			k = l.watched[keyOf(commands[i].Data)]
		}
		if k != nil && index > k.last {
			k.values, k.last = append(k.values, indexedValue{index, result.Value}), index
			k.dropFirst(max(0, len(k.values)-maxValues))
		}
	}
}
