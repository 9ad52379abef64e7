package store

import (
	"errors"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
)

// SnapshotReceiver stores the chunks of a snapshot that arrive. It is used by one goroutine.
type SnapshotReceiver struct {
	Store        *Snapshots
	file         *snapshot.Receiver
	info         snapshot.Info
	obsoleteUpTo proto.Index // snapshots that cover no later entry are not stored
}

// StoreChunk stores a chunk. If the chunk belongs to another snapshot than the previous one, that
// snapshot is started, or resumed where it was interrupted. A complete snapshot is durable when
// StoreChunk returns.
func (r *SnapshotReceiver) StoreChunk(e proto.SnapshotChunk) proto.StoreResult {
	m := e.Request
	stored := proto.StoreResult{Chunk: e}
	if m.LastIndex <= r.obsoleteUpTo { // it was sent before the snapshot became obsolete
		stored.Next = m.Size
		return stored
	}
	info := snapshot.Info{ID: FileID(proto.EntryID{Index: m.LastIndex, Term: m.LastTerm}), Size: int64(m.Size), Identity: m.Transfer}
	if err := r.switchTo(info); errors.Is(err, snapshot.ErrNotNewer) {
		stored.Next = m.Size
		stored.Complete, stored.Err = r.Store.newestMetadata()
		return stored
	} else if err != nil {
		stored.Err = err
		return stored
	}
	if err := r.file.Write(int64(m.Offset), m.Data); err != nil && !errors.Is(err, snapshot.ErrGap) {
		r.file, stored.Err = nil, DiskError(err)
		if errors.Is(stored.Err, proto.ErrCorrupt) { // the place of the damage is unknown, so the leader must check its file
			stored.Err = fmt.Errorf("%w: %w", proto.ErrInvalidMessage, stored.Err)
		}
		return stored
	}
	stored.Next = uint64(r.file.Next())
	if stored.Next < m.Size {
		return stored
	}
	_, err := r.file.Commit()
	r.file = nil
	if err != nil && !errors.Is(err, snapshot.ErrNotNewer) {
		stored.Err = DiskError(err)
		return stored
	}
	stored.Complete, stored.Err = r.Store.newestMetadata()
	return stored
}

// DiscardUpTo ends the transfer of a snapshot that covers no entry after upTo, because the log has
// brought these entries meanwhile. This frees its space.
func (r *SnapshotReceiver) DiscardUpTo(upTo proto.Index) error {
	r.obsoleteUpTo = upTo
	if r.file != nil && proto.Index(r.info.Index) <= upTo {
		r.file.Abort()
		r.file = nil
	}
	if r.Store.Interrupted() > upTo {
		return nil
	}
	return DiskError(r.Store.Files.RemoveInterrupted())
}

// Discard ends the transfer and frees its space. The same snapshot may be sent again.
func (r *SnapshotReceiver) Discard() error {
	if r.file != nil {
		r.file.Abort()
		r.file = nil
	}
	return DiskError(r.Store.Files.RemoveInterrupted())
}

// switchTo starts or resumes receiving a snapshot, unless it is already being received.
func (r *SnapshotReceiver) switchTo(info snapshot.Info) error {
	if r.file != nil && r.info == info {
		return nil
	}
	if err := r.Close(); err != nil {
		return err
	}
	file, err := r.Store.Files.Receive(info)
	if err != nil {
		return DiskError(err)
	}
	r.file, r.info = file, info
	return nil
}

// Close interrupts the transfer.
func (r *SnapshotReceiver) Close() error {
	if r.file == nil {
		return nil
	}
	err := r.file.Close()
	r.file = nil
	return DiskError(err)
}

// IsReceiving reports whether a transfer has begun and not ended.
func (r *SnapshotReceiver) IsReceiving() bool { return r.file != nil }
