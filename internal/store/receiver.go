package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
)

// SnapshotReceiver stores the chunks of a snapshot that arrive. It is used by one goroutine.
type SnapshotReceiver struct {
	Store        *Snapshots
	file         *snapshot.Receiver
	info         snapshot.Info
	early        []*proto.InstallSnapshot // chunks of that file which have overtaken others, by offset
	obsoleteUpTo proto.Index              // snapshots that cover no later entry are not stored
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
	wasOpen := r.isOf(info)
	if err := r.switchTo(info); errors.Is(err, snapshot.ErrNotNewer) {
		stored.Next = m.Size
		stored.Complete, stored.Err = r.Store.newestMetadata()
		return stored
	} else if err != nil {
		stored.Err = err
		return stored
	}
	if stored.Next = uint64(r.file.Next()); !wasOpen && m.Offset > stored.Next { // nothing is under way that would fill the gap
		return stored
	}
	if err := r.write(m); err != nil {
		r.abort()
		stored.Err = DiskError(err)
		if errors.Is(stored.Err, proto.ErrCorrupt) { // the place of the damage is unknown, so the leader must check its file
			stored.Err = fmt.Errorf("%w: %w", proto.ErrInvalidMessage, stored.Err)
		}
		return stored
	}
	stored.Next = uint64(r.file.Next())
	if r.info.Size == 0 || r.file.Next() < r.info.Size {
		return stored
	}
	_, err := r.file.Commit()
	r.file, r.early = nil, nil
	if err != nil && !errors.Is(err, snapshot.ErrNotNewer) {
		stored.Err = DiskError(err)
		return stored
	}
	stored.Complete, stored.Err = r.Store.newestMetadata()
	return stored
}

// write writes a chunk, and the early ones that follow it. If it is early itself, it waits in memory if there is room.
func (r *SnapshotReceiver) write(m *proto.InstallSnapshot) error {
	if m.Size > 0 {
		r.info.Size = int64(m.Size)
		if err := r.file.SetSize(r.info.Size); err != nil {
			return err
		}
	}
	at, _ := slices.BinarySearchFunc(r.early, m.Offset, func(e *proto.InstallSnapshot, offset uint64) int { return cmp.Compare(e.Offset, offset) })
	r.early = slices.Insert(r.early, at, m)
	for len(r.early) > 0 && int64(r.early[0].Offset) <= r.file.Next() {
		if err := r.file.Write(int64(r.early[0].Offset), r.early[0].Data); err != nil {
			return err
		}
		r.early = slices.Delete(r.early, 0, 1)
	}
	for bytes, i := 0, 0; i < len(r.early); i++ {
		if bytes += len(r.early[i].Data); bytes > maxEarlyBytes || i == proto.MaxChunks {
			r.early = slices.Delete(r.early, i, len(r.early))
		}
	}
	return nil
}

// maxEarlyBytes bounds the chunks that wait in memory. A leader sends again what is dropped.
const maxEarlyBytes = 8 << 20

// abort ends the transfer, if there is one, and removes its file.
func (r *SnapshotReceiver) abort() {
	if r.file != nil {
		r.file.Abort()
	}
	r.file, r.early = nil, nil
}

// DiscardUpTo ends the transfer of a snapshot that covers no entry after upTo, because the log has
// brought these entries meanwhile. This frees its space.
func (r *SnapshotReceiver) DiscardUpTo(upTo proto.Index) error {
	r.obsoleteUpTo = upTo
	if proto.Index(r.info.Index) <= upTo {
		r.abort()
	}
	if r.Store.Interrupted() > upTo {
		return nil
	}
	return DiskError(r.Store.Files.RemoveInterrupted())
}

// Discard ends the transfer and frees its space. The same snapshot may be sent again.
func (r *SnapshotReceiver) Discard() error {
	r.abort()
	return DiskError(r.Store.Files.RemoveInterrupted())
}

// isOf reports whether a file is being received. The size of a stream is 0 in its earlier chunks.
func (r *SnapshotReceiver) isOf(info snapshot.Info) bool {
	sizesFit := r.info.Size == info.Size || min(r.info.Size, info.Size) == 0
	return r.file != nil && r.info.ID == info.ID && r.info.Identity == info.Identity && sizesFit
}

// switchTo starts or resumes receiving a snapshot, unless it is already being received.
func (r *SnapshotReceiver) switchTo(info snapshot.Info) error {
	if r.isOf(info) {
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
	r.file, r.early = nil, nil
	return DiskError(err)
}

// IsReceiving reports whether a transfer has begun and not ended.
func (r *SnapshotReceiver) IsReceiving() bool { return r.file != nil }
