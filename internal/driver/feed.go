package driver

import (
	"fmt"
	"math"
	"slices"

	"github.com/raft/raft/internal/driver/feed"
	proto "github.com/raft/raft/internal/proto"
)

// Node.Commands: each reader asks for one piece at a time. Nothing waits for a reader, and one that waits needs no turn.

// feeding is what a driver knows about the readers of its log.
type feeding struct {
	repeats feed.Repeats
	readers []*FeedWait
	job     *ExaminationJob // under way; nil: none
}

type (
	// FeedWait is a reader that waits for the applied entries from an index on. It is also the event that begins that.
	FeedWait struct {
		Done
		From  proto.Index
		Piece feed.Piece // set before Done is called
	}

	// FeedCancelled reports that a reader has stopped waiting.
	FeedCancelled struct{ Wait *FeedWait }

	// FeedRead asks for the entries of a piece that are not in memory. Whoever reads them ends the wait.
	FeedRead struct {
		Wait  *FeedWait
		Last  proto.Index
		Terms proto.TermStarts
	}

	// ExaminationJob asks for the repeats among entries that this process has not applied. Examined must follow.
	ExaminationJob struct {
		feed.Span
		Log View
	}

	// Examined reports the result of an ExaminationJob.
	Examined struct {
		feed.Finding
		Err error
	}
)

func (*FeedWait) IsEvent()     {}
func (FeedCancelled) IsEvent() {}
func (Examined) IsEvent()      {}

// maxFeedWaits bounds the readers that wait, and the callers of Node.RetainLog.
const maxFeedWaits = 1 << 12

var errTooManyFeedWaits = fmt.Errorf("%w: %d readers of the log are waiting", proto.ErrOverloaded, maxFeedWaits)

func (d *Driver) handleFeedWait(w *FeedWait) {
	switch f := &d.feed; {
	case d.core.IsWitness():
		d.endWait(w.Done, 0, d.refusalOfWitness())
	case len(f.readers) == maxFeedWaits:
		d.endWait(w.Done, 0, errTooManyFeedWaits)
	default:
		f.readers = append(f.readers, w)
	}
}

func (d *Driver) handleFeedCancelled(e FeedCancelled) {
	d.feed.readers = slices.DeleteFunc(d.feed.readers, func(w *FeedWait) bool { return w == e.Wait })
}

// ResumeRepeats tells a driver that starts which repeats the sessions have found in the entries after an index, up to the applied one.
func (d *Driver) ResumeRepeats(after proto.Index, repeats []proto.Index) {
	d.feed.repeats.Skip(after)
	d.feed.repeats.Add(d.applied, repeats)
}

// advanceFeed ends the waits of the readers for which there are entries.
func (d *Driver) advanceFeed() {
	f := &d.feed
	f.repeats.Skip(d.applied) // after a restore
	f.repeats.Forget(d.core.Log().Compacted().Index)
	if len(f.readers) > 0 {
		f.readers = slices.DeleteFunc(f.readers, d.serveReader)
	}
}

// serveReader reports whether it has dealt with a reader.
func (d *Driver) serveReader(w *FeedWait) bool {
	log, repeats := d.core.Log(), &d.feed.repeats
	last := min(d.applied, d.core.Commit()) // after a repair the state may be ahead
	if doubt := repeats.Doubt(); w.From <= doubt.Last {
		last = min(last, doubt.First-1)
		if w.From >= doubt.First {
			d.examine()
		}
	}
	switch err := d.checkReadable(w.From); {
	case err != nil:
		d.endWait(w.Done, 0, err)
	case w.From > last:
		return false
	case log.IsCached(w.From):
		entries := proto.EntriesUpTo(log.From(w.From, d.settings.MaxApplyBytes), last)
		w.Piece.Entries = proto.EntriesOfRuns(slices.Clone(proto.RunsOf(entries))) // the reader must not keep the other runs in memory
		w.Piece.Repeats = repeats.Within(feed.Span{First: w.From, Last: proto.LastIndex(entries)})
		d.endWait(w.Done, 0, nil)
	default:
		last = min(last, log.CachedFrom()-1, w.From+proto.Index(min(d.settings.MaxApplyBytes, math.MaxUint16)))
		w.Piece.Repeats = repeats.Within(feed.Span{First: w.From, Last: last})
		d.work.FeedReads = append(d.work.FeedReads, FeedRead{w, last, log.Terms()})
	}
	return true
}

// checkReadable returns an error if a reader would miss an entry from an index on.
func (d *Driver) checkReadable(from proto.Index) error {
	switch first, lost := d.core.Log().FirstKept(), d.feed.repeats.Lost(); {
	case from < first:
		return fmt.Errorf("%w: node %s has its log from entry %d on, and not from %d", proto.ErrCompacted, d.core.ID(), first, from)
	case from <= lost:
		return fmt.Errorf("%w: node %s has compacted the sessions that tell which commands up to entry %d were executed", proto.ErrCompacted, d.core.ID(), lost)
	default:
		return nil
	}
}

// examine begins the job that ends the doubt about some entries, once they are on the disk.
func (d *Driver) examine() {
	c, f := d.core, &d.feed
	if doubt := f.repeats.Doubt(); f.job == nil && doubt.Last > 0 && doubt.Last <= min(c.Commit(), c.Log().Durable()) {
		f.job = &ExaminationJob{doubt, d.View()}
		d.work.Examination = f.job
	}
}

// handleExamined fails the waits for an examination that has failed, unless a compaction has overtaken it.
func (d *Driver) handleExamined(e Examined) {
	f, job := &d.feed, d.feed.job
	f.job = nil
	switch {
	case e.Err == nil:
		f.repeats.Resolve(e.Finding)
	case job.Log.First == d.core.Log().FirstKept():
		err := fmt.Errorf("raft: node %s cannot read entries %d to %d of its log: %w", d.core.ID(), job.First, job.Last, e.Err)
		d.endFeedWaits(job.Last, err)
		d.failRetention(err)
	}
}

// endFeedWaits ends the waits of the readers up to an index.
func (d *Driver) endFeedWaits(upTo proto.Index, err error) {
	d.feed.readers = slices.DeleteFunc(d.feed.readers, func(w *FeedWait) bool {
		if w.From <= upTo {
			d.endWait(w.Done, 0, err)
		}
		return w.From <= upTo
	})
}

// endFeed ends the waits of a node that stops.
func (d *Driver) endFeed(err error) {
	for _, read := range d.work.FeedReads {
		d.endWait(read.Wait.Done, 0, err)
	}
	d.endFeedWaits(math.MaxUint64, err)
	d.failRetention(err)
	d.endSavedRetentions(math.MaxUint64, err)
}
