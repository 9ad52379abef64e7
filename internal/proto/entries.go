package raft

import (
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
	runs []EntryRun
}

// EntryRun is a sequence of consecutive entries of one term. Body holds their [kind, data] pairs and never
// changes.
type EntryRun struct {
	Term  Term
	First Index
	Count int
	Body  []byte
	checksum
}

// Last returns the index of the run's last entry.
func (r EntryRun) Last() Index { return r.First + Index(r.Count) - 1 }

// AppendEntry appends the encoding of one entry, a pair of kind and data.
func AppendEntry(dst []byte, kind EntryKind, data []byte) []byte {
	return wire.AppendEntry(dst, uint8(kind), data)
}

// Split returns the first n entries of the run and the others.
func (r EntryRun) Split(n int) (head, tail EntryRun) {
	rest := r.Body
	for range n {
		_, _, rest = wire.ReadEntry(rest)
	}
	at := len(r.Body) - len(rest)
	head = EntryRun{Term: r.Term, First: r.First, Count: n, Body: r.Body[:at:at]}
	return head, EntryRun{Term: r.Term, First: r.First + Index(n), Count: r.Count - n, Body: rest}
}

// countFitting returns how many entries of the run fit into maxBytes, and at least 1.
func (r EntryRun) countFitting(maxBytes int) int {
	n, rest := 0, r.Body
	for n < r.Count {
		_, _, rest = wire.ReadEntry(rest)
		if n > 0 && len(r.Body)-len(rest) > maxBytes {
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
			e.runs = append(e.runs, EntryRun{Term: entry.Term, First: entry.Index})
		}
		last := &e.runs[len(e.runs)-1]
		last.Count++
		last.Body = AppendEntry(last.Body, entry.Kind, entry.Data)
	}
	return e
}

// ParseEntries reads what AppendBinary wrote, for entries that start at index first. The result aliases
// raw, which must not change afterwards. Every length is checked. The error matches [ErrInvalidMessage].
func ParseEntries(first Index, raw []byte) (Entries, error) {
	e, err := parseEntries(nil, first, raw)
	if err != nil {
		return Entries{}, fmt.Errorf("%w: %w", ErrInvalidMessage, err)
	}
	return e, nil
}

// parseEntries is ParseEntries without the class of the error. It allocates for groups that spare has no capacity for,
// and never for entries.
func parseEntries(spare []EntryRun, first Index, raw []byte) (Entries, error) {
	e := Entries{spare}
	var term Term
	next := first
	for r := wire.NewReader(raw); len(r.Rest()) > 0; {
		group, err := parseGroup(&r)
		if err != nil {
			return Entries{}, err
		}
		end := next + Index(group.Count)
		if group.Count == 0 || group.First != next || next == 0 || end < next || group.Term <= term {
			return Entries{}, fmt.Errorf("%d entries of term %d at index %d follow entry %d of term %d",
				group.Count, group.Term, group.First, next-1, term)
		}
		if len(e.runs) == manyGroups {
			e.runs = slices.Grow(e.runs, 1+groupsIn(r))
		}
		e.runs = append(e.runs, group)
		next, term = end, group.Term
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
func parseGroup(r *wire.Reader) (EntryRun, error) {
	if n := r.ArrayLen(); n != 3 {
		r.Fail("not a group of entries")
	}
	group := EntryRun{Term: Term(r.Uint()), First: Index(r.Uint()), Count: r.ArrayLen()}
	group.Body = wire.ReadEntries(r, group.Count)
	return group, r.Err()
}

// EntriesOfRuns returns the entries in consecutive runs, whose elements must not change afterwards.
func EntriesOfRuns(runs []EntryRun) Entries { return Entries{runs} }

// RunsOf returns the runs of entries. They must not be changed.
func RunsOf(e Entries) []EntryRun { return e.runs }

// TermAt returns the term of the entry at index, which e must hold.
func TermAt(e Entries, index Index) Term { return e.runs[e.position(index)].Term }

// Len returns the number of entries.
func (e Entries) Len() int {
	n := 0
	for _, r := range e.runs {
		n += r.Count
	}
	return n
}

// First returns the index of the first entry, 0 if there is none.
func (e Entries) First() Index {
	if len(e.runs) == 0 {
		return 0
	}
	return e.runs[0].First
}

// LastIndex returns the index of the last entry, 0 if there is none.
func LastIndex(e Entries) Index {
	if len(e.runs) == 0 {
		return 0
	}
	return e.runs[len(e.runs)-1].Last()
}

// EntriesUpTo returns the entries up to index.
func EntriesUpTo(e Entries, index Index) Entries {
	end := sort.Search(len(e.runs), func(i int) bool { return e.runs[i].Last() > index })
	if end == len(e.runs) || e.runs[end].First > index {
		return Entries{e.runs[:end:end]}
	}
	head, _ := e.runs[end].Split(int(index-e.runs[end].First) + 1)
	return Entries{append(e.runs[:end:end], head)}
}

// position returns the number of the run that holds index. It searches from the end, where a log is used, and where
// its runs are in the processor's cache.
func (e Entries) position(index Index) int {
	from := len(e.runs) - 1
	for step := 1; from > 0 && e.runs[from].First > index; step *= 2 {
		from -= step
	}
	from = max(0, from)
	return from + sort.Search(len(e.runs)-from, func(i int) bool { return e.runs[from+i].Last() >= index })
}

// EntriesFrom returns entries from index on. It returns whole runs if they fit into maxBytes, and at least one
// entry if there is one.
func EntriesFrom(e Entries, index Index, maxBytes int) Entries {
	if index > LastIndex(e) {
		return Entries{}
	}
	i := e.position(index)
	head := e.runs[i]
	if index > head.First {
		_, head = head.Split(int(index - head.First))
	}
	if len(head.Body) > maxBytes && head.Count > 1 {
		head, _ = head.Split(head.countFitting(maxBytes))
		return Entries{[]EntryRun{head}}
	}
	size, end := len(head.Body), i+1
	for end < len(e.runs) && size+len(e.runs[end].Body) <= maxBytes {
		size += len(e.runs[end].Body)
		end++
	}
	if head.First == e.runs[i].First {
		return Entries{e.runs[i:end:end]}
	}
	return Entries{append([]EntryRun{head}, e.runs[i+1:end]...)}
}

// Size returns how many bytes the entries take in memory. On the wire and on disk they take a few more
// for headers.
func (e Entries) Size() int {
	n := 0
	for _, r := range e.runs {
		n += len(r.Body)
	}
	return n
}

// All yields the entries in order. Their Data aliases the encoded form and must not be changed.
func (e Entries) All() iter.Seq[LogEntry] {
	return func(yield func(LogEntry) bool) {
		for _, r := range e.runs {
			body := r.Body
			for i := range r.Count {
				var kind uint8
				var data []byte
				kind, data, body = wire.ReadEntry(body)
				if !yield(LogEntry{r.Term, r.First + Index(i), EntryKind(kind), data}) {
					return
				}
			}
		}
	}
}

// AppendBinary appends the encoded form. Equal entries have equal bytes, however they were batched.
func (e Entries) AppendBinary(dst []byte) ([]byte, error) {
	for i, r := range e.runs {
		if i == 0 || r.Term != e.runs[i-1].Term {
			dst = e.appendHead(dst, i)
		}
		dst = append(dst, r.Body...)
	}
	return dst, nil
}

// appendHead appends the header of the group that begins with run i.
func (e Entries) appendHead(dst []byte, i int) []byte {
	dst = wire.AppendArrayLen(dst, 3)
	dst = wire.AppendUint(dst, uint64(e.runs[i].Term))
	dst = wire.AppendUint(dst, uint64(e.runs[i].First))
	return wire.AppendArrayLen(dst, e.groupCount(i))
}

// EncodedSize is the number of bytes that AppendBinary appends.
func EncodedSize(e Entries) int {
	n := e.Size()
	for i, r := range e.runs {
		if i == 0 || r.Term != e.runs[i-1].Term {
			n += 1 + wire.UintSize(uint64(r.Term)) + wire.UintSize(uint64(r.First)) + wire.ArrayLenSize(e.groupCount(i))
		}
	}
	return n
}

// groupCount is the number of entries in the runs from i on that share its term.
func (e Entries) groupCount(i int) int {
	n := 0
	for _, r := range e.runs[i:] {
		if r.Term != e.runs[i].Term {
			break
		}
		n += r.Count
	}
	return n
}
