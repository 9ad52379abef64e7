package replica

import (
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/feed"
	proto "github.com/raft/raft/internal/proto"
)

// Piece is what a reader of the log gets at once.
type Piece = feed.Piece

// ReadFeed passes some applied entries to done, the first of them at from, as soon as there are any. Any goroutine may call it.
func (r *Replica) ReadFeed(from proto.Index, done func(Piece, error)) (cancel func()) {
	wait := &driver.FeedWait{From: max(1, from)}
	wait.Done = func(_ proto.Index, err error) { done(wait.Piece, err) }
	r.await(wait, wait.Done)
	return func() { r.Post(driver.FeedCancelled{Wait: wait}) }
}

// Retain has the log keep its entries from an index on, and calls done once that is durable. Any goroutine may call it.
func (r *Replica) Retain(from proto.Index, done func(proto.Index, error)) {
	r.await(driver.RetainRequested{From: from, Done: done}, done)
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

func (r *Replica) readPiece(read driver.FeedRead) {
	w := read.Wait
	entries, err := readLog(r.storage, read.Terms, w.From, read.Last, r.settings.Driver.MaxApplyBytes)
	if w.Piece.Entries = entries; err != nil {
		err = fmt.Errorf("raft: node %s cannot read entry %d of its log: %w", r.ID(), w.From, err)
	}
	w.Done(0, err)
}

// examine finds the repeats among some entries by replaying the sessions, from a snapshot or from the first entry. Without either, the
// commands of sessions among them are lost to readers.
func (r *Replica) examine(job *driver.ExaminationJob) (e driver.Examined) {
	log := &job.Log
	table, at, err := sessionsAt(r.snapshots, job.First-1, log.First-1, log.Last, log.KeepsSessions)
	if err != nil && !errors.Is(err, proto.ErrCorrupt) {
		return driver.Examined{Err: err}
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
