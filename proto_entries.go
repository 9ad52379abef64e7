package raft

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/raft/raft/internal/wire"
)

// Entries is an immutable sequence of consecutive entries in encoded form. Entries of one term form a
// group:
//
//	[term, first index, [[kind, data], [kind, data], ...]]
//
// The goroutine that proposes an entry encodes it, once. The log, the frames and the followers' logs share
// its bytes. The zero value holds no entries.
type Entries struct {
	runs []run
}

// run is a sequence of consecutive entries of one term. body holds their [kind, data] pairs and never
// changes.
type run struct {
	term  Term
	first Index
	count int
	body  []byte
	checksum
}

func (r run) last() Index { return r.first + Index(r.count) - 1 }

// appendEntry appends the encoding of one entry, a pair of kind and data.
func appendEntry(dst []byte, kind EntryKind, data []byte) []byte {
	return wire.AppendEntry(dst, uint8(kind), data)
}

// split returns the first n entries of the run and the others.
func (r run) split(n int) (head, tail run) {
	rest := r.body
	for range n {
		_, _, rest = wire.ReadEntry(rest)
	}
	at := len(r.body) - len(rest)
	head = run{term: r.term, first: r.first, count: n, body: r.body[:at:at]}
	return head, run{term: r.term, first: r.first + Index(n), count: r.count - n, body: rest}
}

// fitting returns how many entries of the run fit into maxBytes, 1 at least.
func (r run) fitting(maxBytes int) int {
	n, rest := 0, r.body
	for n < r.count {
		_, _, rest = wire.ReadEntry(rest)
		if n > 0 && len(r.body)-len(rest) > maxBytes {
			break
		}
		n++
	}
	return n
}

// MakeEntries encodes entries. It panics unless their indexes are consecutive, their terms do not fall
// and their kinds are below 128.
func MakeEntries(entries ...LogEntry) Entries {
	var e Entries
	for i, entry := range entries {
		if i > 0 && (entry.Index != entries[i-1].Index+1 || entry.Term < entries[i-1].Term) {
			panic(fmt.Sprintf("raft: entry %d of term %d follows entry %d of term %d", entry.Index, entry.Term, entries[i-1].Index, entries[i-1].Term))
		}
		if entry.Kind > math.MaxInt8 {
			panic(fmt.Sprintf("raft: entry %d is of kind %d", entry.Index, entry.Kind))
		}
		if i == 0 || entry.Term != entries[i-1].Term {
			e.runs = append(e.runs, run{term: entry.Term, first: entry.Index})
		}
		last := &e.runs[len(e.runs)-1]
		last.count++
		last.body = appendEntry(last.body, entry.Kind, entry.Data)
	}
	return e
}

// ParseEntries reads what AppendBinary wrote, for entries that start at index first. The result aliases
// raw, which must not change afterwards. Every length is checked. The error matches [ErrInvalidMessage].
func ParseEntries(first Index, raw []byte) (Entries, error) {
	e, err := parseEntries(first, raw)
	if err != nil {
		return Entries{}, fmt.Errorf("%w: %w", ErrInvalidMessage, err)
	}
	return e, nil
}

// parseEntries is ParseEntries without the class of the error. It allocates for groups, never for entries.
func parseEntries(first Index, raw []byte) (Entries, error) {
	var e Entries
	var term Term
	next := first
	for r := wire.NewReader(raw); len(r.Rest()) > 0; {
		group, err := parseGroup(&r)
		if err != nil {
			return Entries{}, err
		}
		end := next + Index(group.count)
		if group.count == 0 || group.first != next || next == 0 || end < next || group.term <= term {
			return Entries{}, fmt.Errorf("%d entries of term %d at index %d follow entry %d of term %d", group.count, group.term, group.first, next-1, term)
		}
		if len(e.runs) == manyGroups {
			e.runs = slices.Grow(e.runs, 1+groupsIn(r))
		}
		e.runs = append(e.runs, group)
		next, term = end, group.term
	}
	return e, nil
}

// manyGroups is the number of groups from which on parseEntries counts the others before it allocates. A
// group may be as short as its entry in the slice, so growing in steps would take a multiple of the bytes
// received.
const manyGroups = 64

// groupsIn estimates how many groups r still holds. A group takes at least 8 bytes, which bounds the
// result.
func groupsIn(r wire.Reader) int {
	n, most := 0, len(r.Rest())/8
	for n < most && r.Err() == nil && len(r.Rest()) > 0 {
		r.Skip(1)
		n++
	}
	return n
}

// parseGroup reads the group of entries of one term off the front.
func parseGroup(r *wire.Reader) (run, error) {
	if n := r.ArrayLen(); n != 3 {
		r.Fail("not a group of entries")
	}
	group := run{term: Term(r.Uint()), first: Index(r.Uint()), count: r.ArrayLen()}
	group.body = wire.ReadEntries(r, group.count)
	return group, r.Err()
}

// entriesOfRuns returns the entries in consecutive runs, whose elements must not change afterwards.
func entriesOfRuns(runs []run) Entries { return Entries{runs} }

// runsOf returns the runs of entries. They must not be changed.
func runsOf(e Entries) []run { return e.runs }

// termAt returns the term of an entry that is among e.
func termAt(e Entries, index Index) Term { return e.runs[e.position(index)].term }

// Len returns the number of entries.
func (e Entries) Len() int {
	n := 0
	for _, r := range e.runs {
		n += r.count
	}
	return n
}

// First returns the index of the first entry, 0 if there is none.
func (e Entries) First() Index {
	if len(e.runs) == 0 {
		return 0
	}
	return e.runs[0].first
}

// lastIndex returns the index of the last entry, 0 if there is none.
func lastIndex(e Entries) Index {
	if len(e.runs) == 0 {
		return 0
	}
	return e.runs[len(e.runs)-1].last()
}

// termStartsOf returns where each term starts.
func termStartsOf(e Entries) termStarts {
	var starts termStarts
	for i, r := range e.runs {
		if i == 0 || r.term != e.runs[i-1].term {
			starts = append(starts, TermStart{r.first, r.term})
		}
	}
	return starts
}

// entriesUpTo returns the entries up to index.
func entriesUpTo(e Entries, index Index) Entries {
	end := sort.Search(len(e.runs), func(i int) bool { return e.runs[i].last() > index })
	if end == len(e.runs) || e.runs[end].first > index {
		return Entries{e.runs[:end:end]}
	}
	head, _ := e.runs[end].split(int(index-e.runs[end].first) + 1)
	return Entries{append(e.runs[:end:end], head)}
}

// position returns the number of the run that holds index.
func (e Entries) position(index Index) int {
	return sort.Search(len(e.runs), func(i int) bool { return e.runs[i].last() >= index })
}

// entriesFrom returns entries from index on. It returns whole runs if they fit into maxBytes, and at least one
// entry if there is one.
func entriesFrom(e Entries, index Index, maxBytes int) Entries {
	if index > lastIndex(e) {
		return Entries{}
	}
	i := e.position(index)
	head := e.runs[i]
	if skip := int(index - head.first); skip > 0 {
		_, head = head.split(skip)
	}
	if len(head.body) > maxBytes && head.count > 1 {
		head, _ = head.split(head.fitting(maxBytes))
		return Entries{[]run{head}}
	}
	size, end := len(head.body), i+1
	for end < len(e.runs) && size+len(e.runs[end].body) <= maxBytes {
		size += len(e.runs[end].body)
		end++
	}
	if head.first == e.runs[i].first {
		return Entries{e.runs[i:end:end]}
	}
	return Entries{append([]run{head}, e.runs[i+1:end]...)}
}

// Size returns how many bytes the entries take in memory. On the wire and on disk they take a few more
// for headers.
func (e Entries) Size() int {
	n := 0
	for _, r := range e.runs {
		n += len(r.body)
	}
	return n
}

// All yields the entries in order. Their Data aliases the encoded form and must not be changed.
func (e Entries) All() iter.Seq[LogEntry] {
	return func(yield func(LogEntry) bool) {
		for _, r := range e.runs {
			body := r.body
			for i := range r.count {
				var kind uint8
				var data []byte
				kind, data, body = wire.ReadEntry(body)
				if !yield(LogEntry{r.term, r.first + Index(i), EntryKind(kind), data}) {
					return
				}
			}
		}
	}
}

// AppendBinary appends the encoded form. Equal entries have equal bytes, however they were batched.
func (e Entries) AppendBinary(dst []byte) ([]byte, error) {
	for i, r := range e.runs {
		if i == 0 || r.term != e.runs[i-1].term {
			dst = e.appendHead(dst, i)
		}
		dst = append(dst, r.body...)
	}
	return dst, nil
}

// appendHead appends the header of the group that begins with run i.
func (e Entries) appendHead(dst []byte, i int) []byte {
	dst = wire.AppendArrayLen(dst, 3)
	dst = wire.AppendUint(dst, uint64(e.runs[i].term))
	dst = wire.AppendUint(dst, uint64(e.runs[i].first))
	return wire.AppendArrayLen(dst, e.groupCount(i))
}

// encodedSize is the number of bytes that AppendBinary appends.
func encodedSize(e Entries) int {
	n := e.Size()
	for i, r := range e.runs {
		if i == 0 || r.term != e.runs[i-1].term {
			n += 1 + wire.UintSize(uint64(r.term)) + wire.UintSize(uint64(r.first)) + wire.ArrayLenSize(e.groupCount(i))
		}
	}
	return n
}

// groupCount is the number of entries in the runs from i on that share its term.
func (e Entries) groupCount(i int) int {
	n := 0
	for _, r := range e.runs[i:] {
		if r.term != e.runs[i].term {
			break
		}
		n += r.count
	}
	return n
}

// termStarts are the terms of a log, each with its first entry.
type termStarts []TermStart

// position returns the number of the term that holds index, or -1.
func (s termStarts) position(index Index) int {
	return sort.Search(len(s), func(i int) bool { return s[i].First > index }) - 1
}

// term returns the term of the entry at index, which must not be before the first start.
func (s termStarts) term(index Index) Term { return s[s.position(index)].Term }

// check returns an error unless entries that were read from a storage have the expected indexes and terms:
// at least one from first on, and none after last.
func (s termStarts) check(entries Entries, first, last Index) error {
	next := first
	for _, r := range entries.runs {
		if r.first != next || r.count == 0 || r.last() > last || s.term(r.first) != r.term || s.term(r.last()) != r.term {
			return fmt.Errorf("entries %d to %d of term %d were read where entries from %d on are of term %d", r.first, r.last(), r.term, next, s.term(next))
		}
		next = r.last() + 1
	}
	if next == first {
		return errors.New("nothing was read")
	}
	return nil
}
