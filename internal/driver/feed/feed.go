// Package feed serves the readers of the applied commands, and keeps the log for them. Each reader asks for one piece at a time. Nothing
// waits for a reader, and one that waits needs no turn. docs/internals/feed.md has the rules.
package feed

import (
	"fmt"
	"math"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Feed is what a node knows about the readers of its log.
type Feed struct {
	repeats   Repeats
	readers   []*Wait
	job       *Examination // under way; nil: none
	retention retention
	idle      proto.IdleEntries
	offer     offer // the last one, until the snapshot has arrived
	jobs      Jobs
}

type (
	// Wait is a reader that waits for the applied entries from an index on. It is also the event that begins that.
	Wait struct {
		part.Done
		From  proto.Index
		Piece Piece // set before Done is called
	}

	// Cancelled reports that a reader has stopped waiting.
	Cancelled struct{ Wait *Wait }

	// Jobs are what a turn has to read from the disk.
	Jobs struct {
		FeedReads   []Read
		Examination *Examination
	}

	// Read asks for the entries of a piece that are not in memory. Whoever reads them ends the wait.
	Read struct {
		Wait  *Wait
		Last  proto.Index
		Terms proto.TermStarts
	}

	// Examination asks for the repeats among entries that this process has not applied. Examined must follow.
	Examination struct {
		Span
		Log core.View
	}

	// Examined reports the result of an Examination.
	Examined struct {
		Finding
		Err error
	}
)

func (*Wait) IsEvent()     {}
func (Cancelled) IsEvent() {}
func (Examined) IsEvent()  {}

// maxWaits bounds the readers that wait, and the callers of Node.RetainLog.
const maxWaits = 1 << 12

// New returns the feed of a node whose hard state has a record.
func New(record proto.Retention) Feed {
	return Feed{repeats: Resume(record), idle: record.Idle}
}

// refusal returns why one more caller may not wait beside so many, or nil.
func refusal(t *part.Turn, waiting int) error {
	if waiting == maxWaits {
		return fmt.Errorf("%w: %d readers of the log are waiting", proto.ErrOverloaded, maxWaits)
	}
	return t.RefusalOfWitness()
}

// Start begins the wait of a reader.
func (f *Feed) Start(t *part.Turn, w *Wait) {
	if err := refusal(t, len(f.readers)); err != nil {
		t.End(w.Done, 0, err)
		return
	}
	f.readers = append(f.readers, w)
}

// Cancel drops it.
func (f *Feed) Cancel(cancelled *Wait) {
	f.readers = slices.DeleteFunc(f.readers, func(w *Wait) bool { return w == cancelled })
}

// NoteApplied records the repeats among the entries up to an index.
func (f *Feed) NoteApplied(upTo proto.Index, repeats []proto.Index, hasSessions bool) {
	f.repeats.Add(upTo, repeats)
	f.retention.hasSessions = f.retention.hasSessions || hasSessions || len(repeats) > 0
}

// NoteSkipped records that the state machine has got to an entry without applying those before.
func (f *Feed) NoteSkipped(to proto.Index) { f.repeats.Skip(to) }

// Advance ends the waits of the readers for which there are entries. A piece has about maxBytes at most.
func (f *Feed) Advance(t *part.Turn, maxBytes int) {
	f.repeats.Skip(t.Applied) // after a restore
	f.repeats.Forget(t.Log().Compacted().Index)
	if len(f.readers) > 0 {
		f.readers = slices.DeleteFunc(f.readers, func(w *Wait) bool { return f.serve(t, w, maxBytes) })
	}
}

// TakeJobs ends a turn.
func (f *Feed) TakeJobs() (jobs Jobs) {
	jobs, f.jobs = f.jobs, Jobs{}
	return jobs
}

// serve reports whether it has dealt with a reader.
func (f *Feed) serve(t *part.Turn, w *Wait, maxBytes int) bool {
	log, last := t.Log(), min(t.Applied, t.Commit()) // after a repair the state may be ahead
	if w.From > f.lastMissed(t) {
		w.From = max(w.From, log.FirstKept())
	}
	if doubt := f.repeats.Doubt(); w.From <= doubt.Last {
		last = min(last, doubt.First-1)
		if w.From >= doubt.First {
			f.examine(t)
		}
	}
	switch err := f.checkReadable(t, w.From); {
	case err != nil:
		t.End(w.Done, 0, err)
	case w.From > last:
		return false
	case log.IsCached(w.From):
		entries := proto.EntriesUpTo(log.From(w.From, maxBytes), last)
		w.Piece.Entries = proto.EntriesOfRuns(slices.Clone(proto.RunsOf(entries))) // the reader must not keep the other runs in memory
		w.Piece.Repeats = f.repeats.Within(Span{w.From, proto.LastIndex(entries)})
		t.End(w.Done, 0, nil)
	default:
		last = min(last, log.CachedFrom()-1, w.From+proto.Index(min(maxBytes, math.MaxUint16)))
		w.Piece.Repeats = f.repeats.Within(Span{w.From, last})
		f.jobs.FeedReads = append(f.jobs.FeedReads, Read{w, last, log.Terms()})
	}
	return true
}

// lastMissed returns the last compacted entry that may be a command, or 0. Entry 1 never is one.
func (f *Feed) lastMissed(t *part.Turn) proto.Index {
	if last := f.idle.LastMissed(t.Log().Compacted()).Index; last > core.BootstrapIndex {
		return last
	}
	return 0
}

// checkReadable returns an error if a reader would miss an entry from an index on.
func (f *Feed) checkReadable(t *part.Turn, from proto.Index) error {
	switch first, lost := t.Log().FirstKept(), f.repeats.Lost(); {
	case from <= f.lastMissed(t):
		return fmt.Errorf("%w: node %s has its log from entry %d on, and not from %d", proto.ErrCompacted, t.ID(), first, from)
	case from <= lost:
		return fmt.Errorf("%w: node %s has compacted the sessions that tell which commands up to entry %d were executed", proto.ErrCompacted, t.ID(), lost)
	default:
		return nil
	}
}

// examine begins the job that ends the doubt about some entries, once they are on the disk.
func (f *Feed) examine(t *part.Turn) {
	if doubt := f.repeats.Doubt(); f.job == nil && doubt.Last > 0 && doubt.Last <= min(t.Commit(), t.Log().Durable()) {
		f.job = &Examination{doubt, t.View()}
		f.jobs.Examination = f.job
	}
}

// NoteExamined fails the waits for an examination that has failed, unless a compaction has overtaken it.
func (f *Feed) NoteExamined(t *part.Turn, e Examined) {
	job := f.job
	f.job = nil
	switch {
	case e.Err == nil:
		f.repeats.Resolve(e.Finding)
	case job.Log.First == t.Log().FirstKept():
		f.fail(t, job.Last, fmt.Errorf("raft: node %s cannot read entries %d to %d of its log: %w", t.ID(), job.First, job.Last, e.Err))
	}
}

// fail ends the waits of the readers up to an index, and the requests for a retention.
func (f *Feed) fail(t *part.Turn, upTo proto.Index, err error) {
	f.readers = slices.DeleteFunc(f.readers, func(w *Wait) bool {
		if w.From <= upTo {
			t.End(w.Done, 0, err)
		}
		return w.From <= upTo
	})
	for _, e := range f.retention.requests {
		t.End(e.Done, 0, err)
	}
	f.retention.requests, f.retention.isGivenUp = nil, true
}

// Stop ends all waits, also those in jobs that were not begun.
func (f *Feed) Stop(t *part.Turn, left Jobs, err error) {
	for _, read := range left.FeedReads {
		t.End(read.Wait.Done, 0, err)
	}
	f.fail(t, math.MaxUint64, err)
	f.retention.endSaved(t, math.MaxUint64, err)
}
