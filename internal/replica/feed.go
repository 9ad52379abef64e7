package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/feed"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Piece is what a reader of the log gets at once.
type Piece = feed.Piece

// ReadFeed passes the applied entries from an index on to yield, as soon as there are any. It returns why they have
// ended, or nil once yield returns false. It blocks, and any goroutine may call it.
func (r *Replica) ReadFeed(ctx context.Context, from proto.Index, yield func(Piece) bool) error {
	for isRetry := false; ; {
		wait := &feed.Wait{From: max(1, from)}
		_, err := r.ask(ctx, func(done part.Done) func() {
			wait.Done = done
			return r.await(wait, done, feed.Cancelled{Wait: wait})
		})
		if isRetry = !isRetry && errors.Is(err, proto.ErrCompacted); isRetry {
			continue // a compaction may have overtaken the read, and only the driver knows whether it has taken a command
		}
		if err != nil || !yield(wait.Piece) {
			return err
		}
		from = proto.LastIndex(wait.Piece.Entries) + 1
	}
}

// RetainLog has the log keep its entries from an index on, and waits until that is durable. Any goroutine may call it.
func (r *Replica) RetainLog(ctx context.Context, from proto.Index) error {
	_, err := r.ask(ctx, func(done part.Done) func() {
		return r.await(feed.RetainRequested{From: from, Done: done}, done, nil)
	})
	return err
}

// resumeFeed finds out what readers need to know of the entries that a start does not apply. It reads retained ones for their
// sizes, which say how many must go once space is scarce.
func (r *Replica) resumeFeed(checkpoint proto.Checkpoint) {
	a, log := r.applier, r.core.Log()
	if term, isKnown := log.Term(a.reached); a.reached == checkpoint.Index && checkpoint.IdleAfter.Index > 0 {
		a.idleAfter = checkpoint.IdleAfter
	} else if a.reached == 0 {
		a.idleAfter = proto.EntryID{Index: core.BootstrapIndex, Term: core.BootstrapTerm}
	} else if isKnown {
		a.idleAfter = proto.EntryID{Index: a.reached, Term: term}
	}
	last := min(max(a.reached, r.core.Snapshot().Index), log.Last())
	if r.core.RetainedFrom() == 0 || last < log.FirstKept() {
		return
	}
	const samples = 1024
	marks, step := []part.Mark{{Index: log.Compacted().Index}}, 1+(last-log.FirstKept())/samples
	_ = scanLog(r.storage, log.Terms(), log.FirstKept(), last, func(entries proto.Entries) { // whoever needs the entries reports their damage
		for _, run := range proto.RunsOf(entries) {
			if n := len(marks); n == 1 || marks[n-1].Index >= marks[n-2].Index+step {
				marks = append(marks, marks[n-1])
			}
			m := &marks[len(marks)-1]
			m.Index, m.Bytes = run.Last(), m.Bytes+uint64(len(run.Body))
		}
	})
	r.driver.ResumeSizes(marks[1:])
}

// executeFeedWork hands out the work for readers of the log.
func (r *Replica) executeFeedWork(w *driver.Work) {
	for _, read := range w.FeedReads {
		r.env.Run(Job{JobRead, func() core.Event {
			r.readPiece(read)
			return nil
		}})
	}
	if job := w.Examination; job != nil {
		r.env.Run(Job{JobRead, func() core.Event { return r.examine(job) }})
	}
}

func (r *Replica) readPiece(read feed.Read) {
	w := read.Wait
	entries, err := readLog(r.storage, read.Terms, w.From, read.Last, r.settings.Driver.MaxApplyBytes)
	if w.Piece.Entries = entries; err != nil {
		err = fmt.Errorf("raft: node %s cannot read entry %d of its log: %w", r.ID(), w.From, err)
	}
	w.Done(0, err)
}

// examine finds the repeats among some entries by replaying the sessions, from a snapshot or from the first entry. Without either, the
// commands of sessions among them are lost to readers.
func (r *Replica) examine(job *feed.Examination) (e feed.Examined) {
	log := &job.Log
	table, at, err := sessionsAt(r.snapshots, job.First-1, log.First-1, log.Last, log.KeepsSessions)
	if err != nil && !errors.Is(err, proto.ErrCorrupt) {
		return feed.Examined{Err: err}
	}
	if table == nil {
		at = job.First - 1
	}
	e.Span = job.Span
	e.Err = scanLog(r.storage, log.Terms, at+1, job.Last, func(entries proto.Entries) {
		for entry := range entries.All() {
			if table != nil {
				e.Repeats = replaySession(table, entry, e.Repeats)
			} else if entry.Kind == proto.EntrySessionCommand {
				e.Lost = entry.Index
			}
		}
	})
	e.Repeats = slices.DeleteFunc(e.Repeats, func(index proto.Index) bool { return index < job.First })
	return e
}
