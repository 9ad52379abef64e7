package feed

import (
	"cmp"
	"encoding/binary"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// The log shows which entries the state machine has got as commands, for all but the commands of
// sessions. One of those is a repeat if it was not executed: it was executed before, or its session has ended.

// Span is the entries from First to Last. The zero value has none.
type Span struct{ First, Last proto.Index }

// Repeats lists the repeats in a log. It takes less memory than the index of that log. The zero value knows of no entry.
type Repeats struct {
	spans []Span      // in order
	known proto.Index // the last entry that was added
	doubt Span        // entries that this process has not applied, and has not examined
	lost  proto.Index // the last command of a session that cannot be examined
}

// Add records the repeats among the entries up to an index. It ignores what it knows.
func (r *Repeats) Add(upTo proto.Index, repeats []proto.Index) {
	for _, index := range repeats {
		if index > r.known {
			r.spans = appendIndex(r.spans, index)
		}
	}
	r.known = max(r.known, upTo)
}

func appendIndex(spans []Span, index proto.Index) []Span {
	if n := len(spans); n > 0 && spans[n-1].Last+1 == index {
		spans[n-1].Last = index
		return spans
	}
	return append(spans, Span{index, index})
}

// Skip records that the state machine has got to an entry without applying those before. They are in doubt then.
func (r *Repeats) Skip(to proto.Index) {
	if to > r.known {
		r.doubt, r.known = Span{cmp.Or(r.doubt.First, r.known+1), to}, to
	}
}

// Doubt returns the entries that must be examined before they are read.
func (r *Repeats) Doubt() Span { return r.doubt }

// Lost returns the last entry that cannot be read, because nothing tells whether it was executed, or 0.
func (r *Repeats) Lost() proto.Index { return r.lost }

// Finding is the result of examining some entries.
type Finding struct {
	Span
	Repeats []proto.Index
	Lost    proto.Index // see [Repeats.Lost]
}

// Resolve ends the doubt about the first entries of what Doubt has returned.
func (r *Repeats) Resolve(f Finding) {
	var found []Span
	for _, index := range f.Repeats {
		found = appendIndex(found, index)
	}
	r.spans = slices.Concat(r.Within(Span{1, f.First - 1}), found, r.Within(Span{f.Last + 1, r.known}))
	r.lost = max(r.lost, f.Lost)
	r.endDoubt(f.Last)
}

// Adopt takes what another member knows of the entries up to an index. That must reach back as far as this log.
func (r *Repeats) Adopt(other *Repeats, upTo proto.Index) {
	upTo = min(upTo, other.known)
	r.spans = slices.Concat(other.Within(Span{1, upTo}), r.Within(Span{upTo + 1, r.known}))
	r.known, r.lost = max(r.known, upTo), max(r.lost, other.lost)
	r.endDoubt(upTo)
}

func (r *Repeats) endDoubt(upTo proto.Index) {
	if r.doubt.First = max(r.doubt.First, upTo+1); r.doubt.First > r.doubt.Last {
		r.doubt = Span{}
	}
}

// Forget drops what concerns compacted entries.
func (r *Repeats) Forget(upTo proto.Index) {
	r.spans = r.spans[r.position(upTo+1):]
	r.endDoubt(upTo)
}

// position returns that of the first span that reaches an index.
func (r *Repeats) position(index proto.Index) int {
	i, _ := slices.BinarySearchFunc(r.spans, index, func(s Span, index proto.Index) int { return cmp.Compare(s.Last, index) })
	return i
}

// Within returns a copy of the repeats among some entries.
func (r *Repeats) Within(entries Span) (spans []Span) {
	for _, s := range r.spans[r.position(entries.First):] {
		if s = (Span{max(s.First, entries.First), min(s.Last, entries.Last)}); s.First > s.Last {
			break
		}
		spans = append(spans, s)
	}
	return spans
}

// maxRecordBytes is what the hard state has room for, beside the configurations.
const maxRecordBytes = 128 << 10

// Record returns what a start needs to know all this again, as far as it fits and the log is durable. Each span is two varints: its distance from
// the one before, and its length less one.
func (r *Repeats) Record(from, durable proto.Index) proto.Retention {
	record := proto.Retention{From: from, Lost: r.lost, KnownUpTo: min(cmp.Or(r.doubt.First, r.known+1)-1, durable)}
	var last proto.Index
	for _, s := range r.Within(Span{1, record.KnownUpTo}) {
		if len(record.Repeats) >= maxRecordBytes {
			record.KnownUpTo = s.First - 1
			break
		}
		record.Repeats = binary.AppendUvarint(binary.AppendUvarint(record.Repeats, uint64(s.First-last)), uint64(s.Last-s.First))
		last = s.Last
	}
	return record
}

// Indexes returns all repeats that r knows.
func (r *Repeats) Indexes() (all []proto.Index) {
	for _, s := range r.spans {
		for index := s.First; index <= s.Last; index++ {
			all = append(all, index)
		}
	}
	return all
}

// Known returns the last entry that was added or skipped.
func (r *Repeats) Known() proto.Index { return r.known }

// Resume returns what Record has encoded. It knows nothing if that cannot be read.
func Resume(record proto.Retention) Repeats {
	r := Repeats{known: record.KnownUpTo, lost: record.Lost}
	var last proto.Index
	for data := record.Repeats; len(data) > 0; {
		distance, n := binary.Uvarint(data)
		length, m := binary.Uvarint(data[max(n, 0):])
		if left := uint64(r.known - last); n <= 0 || m <= 0 || distance == 0 || distance > left || length > left-distance {
			return Repeats{}
		}
		first := last + proto.Index(distance)
		last, data = first+proto.Index(length), data[n+m:]
		r.spans = append(r.spans, Span{first, last})
	}
	return r
}
