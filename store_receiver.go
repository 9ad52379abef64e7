package raft

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/snapshot"
)

// snapshotReceiver stores the chunks of a snapshot that arrive. It is used by one goroutine.
type snapshotReceiver struct {
	store    *SnapshotStore
	file     *snapshot.Receiver
	info     snapshot.Info
	needless Index // snapshots that cover no later entry are not stored
}

// take stores a chunk. If the chunk belongs to another snapshot than the previous one, that
// snapshot is started, or resumed where it was interrupted. A complete snapshot is durable when
// take returns.
func (r *snapshotReceiver) take(e snapshotChunk) chunkStored {
	m := e.request
	stored := chunkStored{chunk: e}
	if m.LastIndex <= r.needless { // it was sent before the snapshot became needless
		stored.next = m.Size
		return stored
	}
	info := snapshot.Info{ID: fileID(EntryID{m.LastIndex, m.LastTerm}), Size: int64(m.Size), Identity: m.Transfer}
	if err := r.switchTo(info); errors.Is(err, snapshot.ErrNotNewer) {
		stored.next = m.Size
		stored.complete, stored.err = r.store.newestMetadata()
		return stored
	} else if err != nil {
		stored.err = err
		return stored
	}
	if err := r.file.Write(int64(m.Offset), m.Data); err != nil && !errors.Is(err, snapshot.ErrGap) {
		r.file, stored.err = nil, diskError(err)
		if errors.Is(stored.err, ErrCorrupt) { // the place of the damage is unknown, so the leader must check its file
			stored.err = fmt.Errorf("%w: %w", ErrInvalidMessage, stored.err)
		}
		return stored
	}
	stored.next = uint64(r.file.Next())
	if stored.next < m.Size {
		return stored
	}
	_, err := r.file.Commit()
	r.file = nil
	if err != nil && !errors.Is(err, snapshot.ErrNotNewer) {
		stored.err = diskError(err)
		return stored
	}
	stored.complete, stored.err = r.store.newestMetadata()
	return stored
}

// giveUp ends the transfer of a snapshot that covers no entry after upTo, because the log has
// brought these entries meanwhile. This frees its space.
func (r *snapshotReceiver) giveUp(upTo Index) error {
	r.needless = upTo
	if r.file != nil && Index(r.info.Index) <= upTo {
		r.file.Abort()
		r.file = nil
	}
	if r.store.interrupted() > upTo {
		return nil
	}
	return diskError(r.store.files.RemoveInterrupted())
}

// switchTo starts or resumes receiving a snapshot, unless it is already being received.
func (r *snapshotReceiver) switchTo(info snapshot.Info) error {
	if r.file != nil && r.info == info {
		return nil
	}
	if err := r.close(); err != nil {
		return err
	}
	file, err := r.store.files.Receive(info)
	if err != nil {
		return diskError(err)
	}
	r.file, r.info = file, info
	return nil
}

// close interrupts the transfer.
func (r *snapshotReceiver) close() error {
	if r.file == nil {
		return nil
	}
	err := r.file.Close()
	r.file = nil
	return diskError(err)
}

// isReceiving reports whether a transfer has begun and not ended.
func (r *snapshotReceiver) isReceiving() bool { return r.file != nil }
