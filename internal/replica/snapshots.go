package replica

import (
	"context"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/snapshot"
)

// executeSnapshotWork hands out the work on snapshots.
func (r *Replica) executeSnapshotWork(w *driver.Work) {
	if w.Snapshot != nil {
		if job := r.viewJob(*w.Snapshot); r.share != nil && w.Snapshot.Kind == proto.ToFile {
			r.share.nextWrite = &job
		} else {
			r.env.Run(job)
		}
	}
	if w.Stream != nil {
		r.stream = r.snapshots.Stream(r.jobs, *w.Stream)
	}
	if w.CancelsView || w.Apply != nil && w.Apply.Restore != (proto.EntryID{}) {
		r.cancelView(snapshot.ErrNotNewer) // the restore may need the place of the view
		r.runNextWrite()                   // it only closes its view now, which needs no slot
	}
	if w.Useless != nil {
		r.removeUseless(*w.Useless)
	}
	if w.Erases {
		r.env.Run(Job{JobSpace, func() core.Event { return state.Erased{Err: store.Erase(r.jobs, r.storage)} }})
	}
	for _, peer := range w.Closes {
		if raw := r.snapshots.Detach(peer); raw != nil {
			r.closeSent(raw)
		}
	}
	for _, read := range w.SnapshotReads {
		r.readChunks(read)
	}
	if stream, bytes := r.stream, w.SpoolBytes; bytes > 0 {
		r.env.Run(Job{JobRead, func() core.Event { return state.StreamSpooled{MayGoOn: stream.Spool(bytes)} }})
	}
	if w.ClosesStream {
		r.closeStream()
	}
	q := &r.receiving
	q.discardPartialUpTo = max(q.discardPartialUpTo, w.DiscardPartialUpTo)
	q.discardsPartial = q.discardsPartial || w.DiscardPartial
	for _, chunk := range w.Chunks {
		if len(q.chunks) == maxChunks {
			chunk.Respond(nil, fmt.Errorf("raft: node %s has %d chunks of snapshots to store already", r.ID(), maxChunks))
			continue
		}
		if err := r.admitChunk(); err != nil {
			chunk.Respond(nil, err)
			continue
		}
		q.chunks = append(q.chunks, chunk)
	}
	r.receiveNext()
}

// readChunks reads bytes for a follower, from the stream or from a file.
func (r *Replica) readChunks(read proto.SnapshotRead) {
	stream := r.stream
	r.env.Run(Job{JobRead, func() core.Event {
		if read.View > 0 {
			return core.ChunkRead(stream.Read(read))
		}
		chunk := r.snapshots.Read(r.jobs, read)
		return readResult(core.ChunkRead(chunk), chunk.Err)
	}})
}

// closeStream closes the view that is streamed, if there is one.
func (r *Replica) closeStream() {
	stream := r.stream
	if stream == nil {
		return
	}
	r.stream = nil
	r.env.Run(Job{JobCloseView, func() core.Event {
		defer r.Post(state.StreamClosed{}) // even if the view exits the goroutine
		r.warnOfView(stream.Close())
		return nil
	}})
}

// viewJob returns the job that writes a view, which must be run. If the view exits the goroutine, that counts as a failure.
func (r *Replica) viewJob(captured proto.SnapshotJob) Job {
	ctx, cancel := context.WithCancelCause(r.jobs)
	r.cancelView = cancel
	return Job{JobWriteView, func() (written core.Event) {
		defer func() {
			cancel(nil)
			if written == nil {
				r.Post(state.Written{ID: captured.Metadata.EntryID, Err: store.ErrViewExited})
			}
		}()
		return state.Written(r.snapshots.Run(ctx, captured))
	}}
}

// closeView closes a view that is not going to be written, if there is one.
func (r *Replica) closeView(captured *proto.SnapshotJob) {
	if captured == nil {
		return
	}
	r.env.Run(Job{JobCloseView, func() core.Event {
		r.warnOfView(store.CloseView(*captured))
		return nil
	}})
}

func (r *Replica) warnOfView(err error) {
	if err != nil {
		r.env.Warn("could not close a view of the state machine", err)
	}
}

func (r *Replica) removeUseless(files state.UselessFiles) {
	r.env.Run(Job{jobCloseFile, func() core.Event {
		if err := r.snapshots.RemoveUseless(r.jobs, files.SnapshotsBefore, files.CheckpointBefore); err != nil {
			r.env.Warn("could not remove a useless snapshot", err)
		}
		return state.FilesRemoved{}
	}})
}

// closeSent closes a snapshot that was being sent. If newer ones have replaced it, this frees its
// space, which may take long.
func (r *Replica) closeSent(raw *snapshot.Raw) {
	r.env.Run(Job{jobCloseFile, func() core.Event {
		_ = raw.Close() // it was only read
		return nil
	}})
}

// receiving is the work that waits for a SnapshotReceiver, which does one job at a time.
type receiving struct {
	receiver           store.SnapshotReceiver
	busy               bool
	chunks             []proto.SnapshotChunk
	discardPartialUpTo proto.Index // see [core.ImmediateEffects]; 0: nothing to remove
	discardsPartial    bool        // likewise
}

// maxChunks bounds the chunks that wait to be stored. A leader may have sent some of them again.
const maxChunks = 2 * proto.MaxChunks

// receiveNext gives the receiver its next job, if it is free.
func (r *Replica) receiveNext() {
	switch q := &r.receiving; {
	case q.busy:
	case q.discardPartialUpTo > 0:
		upTo := q.discardPartialUpTo
		q.discardPartialUpTo = 0
		r.removePartial(func() error { return q.receiver.DiscardUpTo(upTo) })
	case q.discardsPartial:
		q.discardsPartial = false
		r.removePartial(q.receiver.Discard)
	case len(q.chunks) > 0:
		chunk := q.chunks[0]
		q.busy, q.chunks = true, slices.Delete(q.chunks, 0, 1)
		r.env.Run(Job{JobReceive, func() core.Event { return core.ChunkStored(q.receiver.StoreChunk(chunk)) }})
	}
}

// removePartial has the receiver remove an incomplete snapshot.
func (r *Replica) removePartial(remove func() error) {
	r.receiving.busy = true
	r.env.Run(Job{JobReceive, func() core.Event {
		if err := remove(); err != nil {
			r.env.Warn("could not remove what has arrived of a snapshot", err)
		}
		return driver.PartialRemoved{}
	}})
}

// noteEnd clears busy if one of the events ends the receiver's job.
func (q *receiving) noteEnd(events []core.Event) {
	for i := 0; q.busy && i < len(events); i++ {
		switch events[i].(type) {
		case core.ChunkStored, driver.PartialRemoved:
			q.busy = false
		}
	}
}
