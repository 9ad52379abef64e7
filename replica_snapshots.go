package raft

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/snapshot"
)

// carryOutSnapshots hands out the work on snapshots.
func (r *replica) carryOutSnapshots(w work) {
	if w.snapshot != nil {
		r.writeView(*w.snapshot)
	}
	if w.apply != nil && w.apply.restore != (EntryID{}) {
		r.outdate(snapshot.ErrNotNewer) // the restore may need the place of the view
	}
	for _, peer := range w.closes {
		if raw := r.snapshots.detach(peer); raw != nil {
			r.closeSent(raw)
		}
	}
	for _, read := range w.snapshotReads {
		r.env.run(job{jobRead, func() driverEvent {
			chunk := r.snapshots.read(r.jobs, read)
			return r.unlessDamaged(chunk, chunk.err)
		}})
	}
	q := &r.receiving
	q.needless = max(q.needless, w.needless)
	for _, chunk := range w.chunks {
		if len(q.chunks) == maxChunks {
			chunk.respond(nil, fmt.Errorf("raft: node %s has %d chunks of snapshots to store already", r.id(), maxChunks))
			continue
		}
		q.chunks = append(q.chunks, chunk)
	}
	r.receiveNext()
}

// writeView has a view written. If the view exits the goroutine, that counts as a failure.
func (r *replica) writeView(captured snapshotJob) {
	ctx, outdate := context.WithCancelCause(r.jobs)
	r.outdate = outdate
	r.env.run(job{jobWriteView, func() (written driverEvent) {
		defer func() {
			if outdate(nil); written == nil {
				r.post(snapshotWritten{id: captured.metadata.EntryID, err: errViewExited})
			}
		}()
		return r.snapshots.write(ctx, captured)
	}})
}

var errViewExited = errors.New("the view of the state machine ended the goroutine that it was called from")

// closeView closes a view that is not going to be written, if there is one.
func (r *replica) closeView(captured *snapshotJob) {
	if captured == nil {
		return
	}
	r.env.run(job{jobCloseView, func() driverEvent {
		if err := closeView(*captured); err != nil {
			r.env.warn("could not close a view of the state machine", err)
		}
		return nil
	}})
}

// closeSent closes a snapshot that was being sent. If newer ones have replaced it, this frees its
// space, which may take long.
func (r *replica) closeSent(raw *snapshot.Raw) {
	r.env.run(job{jobCloseFile, func() driverEvent {
		_ = raw.Close() // it was only read
		return nil
	}})
}

// receiving is the work that waits for a snapshotReceiver, which does one job at a time.
type receiving struct {
	receiver snapshotReceiver
	busy     bool
	chunks   []snapshotChunk
	needless Index // see [errands]; 0: nothing to remove
}

// maxChunks bounds the chunks that wait to be stored. A leader sends one at a time.
const maxChunks = 8

// receiveNext gives the receiver its next job, if it is free.
func (r *replica) receiveNext() {
	switch q := &r.receiving; {
	case q.busy:
	case q.needless > 0:
		upTo := q.needless
		q.busy, q.needless = true, 0
		r.env.run(job{jobReceive, func() driverEvent {
			if err := q.receiver.giveUp(upTo); err != nil {
				r.env.warn("could not remove what has arrived of a snapshot", err)
			}
			return partialRemoved{}
		}})
	case len(q.chunks) > 0:
		chunk := q.chunks[0]
		q.busy, q.chunks = true, slices.Delete(q.chunks, 0, 1)
		r.env.run(job{jobReceive, func() driverEvent { return q.receiver.take(chunk) }})
	}
}

// noteEnd looks for the end of the receiver's job among events.
func (q *receiving) noteEnd(events []driverEvent) {
	for i := 0; q.busy && i < len(events); i++ {
		switch events[i].(type) {
		case chunkStored, partialRemoved:
			q.busy = false
		}
	}
}
