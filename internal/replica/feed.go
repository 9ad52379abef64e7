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
	for {
		wait := &feed.Wait{From: max(1, from)}
		_, err := r.ask(ctx, func(done part.Done) func() {
			wait.Done = done
			return r.await(wait, done, feed.Cancelled{Wait: wait})
		})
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
