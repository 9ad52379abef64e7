package witness

import (
	"cmp"
	"math"
	"slices"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// Ledger knows how much of the disk the entries after an index take. It is exact at the ends of recent runs, and otherwise errs
// on the high side. The zero value knows nothing.
type Ledger struct{ samples []sample }

// sample has the bytes up to an entry, counted from any earlier one.
type sample struct {
	proto.EntryID
	bytes int64
}

// Unknown is the size of entries from before the ledger. Sums of it do not overflow.
const Unknown = math.MaxInt64 / 4

// maxSamples bounds the memory of a ledger.
const maxSamples = 512

// Begin makes the ledger count from after an entry.
func (l *Ledger) Begin(after proto.EntryID) { l.samples = []sample{{EntryID: after}} }

// Add counts entries that follow the last ones.
func (l *Ledger) Add(entries proto.Entries) {
	for _, run := range proto.RunsOf(entries) {
		if len(l.samples) == maxSamples {
			l.thin()
		}
		l.samples = append(l.samples, sample{proto.EntryID{Index: run.Last(), Term: run.Term}, l.last().bytes + int64(len(run.Body)+raftlog.RunOverhead)})
	}
}

// thin drops samples that are close to the one before, at least half of all.
func (l *Ledger) thin() {
	last := l.last()
	least, kept := (last.bytes-l.samples[0].bytes)/(maxSamples/4)+1, l.samples[:1]
	for _, s := range l.samples[1:] {
		if s.bytes-kept[len(kept)-1].bytes >= least || s == last {
			kept = append(kept, s)
		}
	}
	l.samples = kept
}

func (l *Ledger) last() sample { return l.samples[len(l.samples)-1] }

// Follow counts what a log has got since the last call, in place of what it has lost. New entries are still in memory.
func (l *Ledger) Follow(log *raftlog.View) {
	for len(l.samples) > 0 && !log.Matches(l.last().Index, l.last().Term) {
		l.samples = l.samples[:len(l.samples)-1]
	}
	if len(l.samples) == 0 {
		term, _ := log.Term(log.CachedFrom() - 1)
		l.Begin(proto.EntryID{Index: log.CachedFrom() - 1, Term: term})
	}
	if next := l.last().Index + 1; next <= log.Last() {
		l.Add(log.From(max(next, log.CachedFrom()), math.MaxInt))
	}
}

// position returns that of the last sample up to an index, or -1.
func (l *Ledger) position(index proto.Index) int {
	i, _ := slices.BinarySearchFunc(l.samples, index+1, func(s sample, index proto.Index) int { return cmp.Compare(s.Index, index) })
	return i - 1
}

// After returns the size of the entries after an index, or Unknown.
func (l *Ledger) After(index proto.Index) int64 {
	if i := l.position(index); i >= 0 {
		return l.last().bytes - l.samples[i].bytes
	}
	return Unknown
}

// Total returns the size of all entries that it knows.
func (l *Ledger) Total() int64 {
	if len(l.samples) == 0 {
		return 0
	}
	return l.last().bytes - l.samples[0].bytes
}

// Forget drops what it knows of the entries up to an index.
func (l *Ledger) Forget(upTo proto.Index) {
	if i := l.position(upTo); i > 0 {
		l.samples = slices.Delete(l.samples, 0, i)
	}
}
