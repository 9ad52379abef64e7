package raft

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/raft/raft/internal/snapshot"
	"github.com/raft/raft/internal/vfs"
)

// SnapshotStore keeps a node's snapshots: the newest two, each in a file of checksummed chunks, and
// one that is being received. It serves one node at a time, which checks each file before use. Only
// the node uses the contents. A [Storage] only says where they are.
type SnapshotStore struct {
	fs      vfs.FS
	dir     string
	options snapshot.Options

	unresolved error // why the directory cannot be resolved
	files      *snapshot.Store
	spooling   atomic.Bool // a backup has a temporary file here

	mu      sync.Mutex               // guards sending; never held during I/O, because the event loop takes it
	sending map[NodeID]*snapshot.Raw // files being sent, by peer; still complete after newer ones have replaced them
}

// NewSnapshotStore returns a store in a directory, which must not be used for anything else. The
// node creates it if needed.
func NewSnapshotStore(dir string) *SnapshotStore {
	resolved, err := vfs.Resolve(dir)
	return &SnapshotStore{fs: vfs.OS(), dir: resolved, unresolved: err}
}

// NewMemorySnapshotStore returns a store in memory, for tests.
func NewMemorySnapshotStore() *SnapshotStore {
	fs := vfs.NewMemory()
	fs.SetCapacity(4 << 30) // a peer may announce any size
	return &SnapshotStore{fs: fs, dir: "snapshots"}
}

// open lists the snapshots in the directory.
func (s *SnapshotStore) open(fingerprint [16]byte) (err error) {
	if s.unresolved != nil {
		return s.unresolved
	}
	s.sending = map[NodeID]*snapshot.Raw{}
	s.options.Fingerprint = fingerprint
	s.files, err = snapshot.Open(s.fs, s.dir, s.options)
	return diskError(err)
}

// orphaned returns an error if there are snapshots. It is for a node whose log is empty or missing.
// No snapshot is made before there is a log, so the log is lost: the node would serve the state of
// the snapshot, or acknowledge entries that it does not have.
func (s *SnapshotStore) orphaned() error {
	if s.unresolved != nil {
		return s.unresolved
	}
	names, err := snapshot.Names(s.fs, s.dir)
	if err != nil || len(names) == 0 {
		return diskError(err)
	}
	return &CorruptError{File: s.dir + "/" + names[0], Reason: "the log of this snapshot is missing: bring it back. If it is lost, replace this member by a new one with an empty directory; to found a new cluster, move the directory snapshots away"}
}

// join sets the fingerprint of the cluster that the node has joined. Until then the store is empty
// and unused.
func (s *SnapshotStore) join(fingerprint [16]byte) {
	s.options.Fingerprint = fingerprint
	s.files.Join(fingerprint)
}

// clean removes what an interrupted process has left behind.
func (s *SnapshotStore) clean() error { return diskError(s.files.Clean()) }

// close closes the files that are kept open to be sent. This may take a while: if newer snapshots
// have replaced a file, its space is freed when it is closed.
func (s *SnapshotStore) close() (err error) {
	for _, raw := range s.detachAll() {
		err = errors.Join(err, raw.Close())
	}
	return err
}

// newest returns the newest snapshot with which a node can start whose log starts after compacted,
// or nil if there is none. It reads the whole file. A damaged snapshot is skipped if the log
// continues from an older one, or holds everything.
func (s *SnapshotStore) newest(ctx context.Context, compacted Index) (*SnapshotMetadata, uint64, error) {
	var damage error
	for _, info := range s.files.List() {
		if Index(info.Index) < compacted {
			break
		}
		err := info.Err
		if err == nil {
			err = s.files.Verify(ctx, info.ID)
		}
		var corrupt *vfs.CorruptError
		switch {
		case errors.As(err, &corrupt):
			damage = errors.Join(damage, diskError(err))
			continue
		case err != nil:
			return nil, 0, err
		}
		metadata, err := s.metadata(info.ID)
		if err != nil {
			return nil, 0, err
		}
		return &metadata, uint64(info.Size), nil
	}
	if compacted == 0 {
		return nil, 0, nil
	}
	return nil, 0, damage
}

// metadata reads the metadata of a snapshot.
func (s *SnapshotStore) metadata(id snapshot.ID) (SnapshotMetadata, error) {
	reader, err := s.files.Open(id)
	if err != nil {
		return SnapshotMetadata{}, diskError(err)
	}
	m := SnapshotMetadata{EntryID: EntryID{Index(id.Index), Term(id.Term)}}
	if err := unmarshalSnapshotMetadata(&m, reader.Metadata()); err != nil {
		err = &CorruptError{File: s.dir, Reason: fmt.Sprintf("the snapshot of %v: its metadata cannot be read: %v", id, err)}
		return SnapshotMetadata{}, errors.Join(err, reader.Close())
	}
	return m, reader.Close()
}

// write writes a snapshot and makes it durable. If ctx ends because a newer one is being restored,
// the outcome is the same as if that had been found at the end.
func (s *SnapshotStore) write(ctx context.Context, job snapshotJob) (e snapshotWritten) {
	e.id = job.metadata.EntryID
	if job.forChecksum {
		e.sum, e.err = checksumOfView(job, ctx)
		return e
	}
	if job.backup != nil {
		e.err = copyToBackup(job, ctx)
		return e
	}
	w, err := s.create(job.metadata)
	if err != nil {
		e.err = errors.Join(err, closeView(job))
	} else {
		defer w.Abort() // has no effect after Commit
		if e.err = writeState(job, ctx, w); e.err == nil {
			var info snapshot.Info
			info, e.err = w.Commit()
			e.size = uint64(info.Size)
		}
	}
	if e.err != nil && errors.Is(context.Cause(ctx), snapshot.ErrNotNewer) {
		e.err = snapshot.ErrNotNewer
	}
	if errors.Is(e.err, snapshot.ErrNotNewer) {
		e.superseded, e.newest = true, s.newestWhole()
	}
	return e
}

func (s *SnapshotStore) create(m SnapshotMetadata) (*snapshot.Writer, error) {
	metadata, err := appendSnapshotMetadata(&m, nil)
	if err != nil {
		return nil, err
	}
	return s.files.Create(fileID(m.EntryID), metadata)
}

// interrupted returns the last entry that a partly received snapshot covers, or 0 if there is none.
func (s *SnapshotStore) interrupted() Index {
	id, _ := s.files.Interrupted()
	return Index(id.Index)
}

// newestWhole returns the last entry that the newest snapshot covers which is not known to be
// damaged.
func (s *SnapshotStore) newestWhole() (id EntryID) {
	for _, info := range s.files.List() {
		if info.Err == nil {
			return EntryID{Index(info.Index), Term(info.Term)}
		}
	}
	return id
}

// newestMetadata reads the metadata of that snapshot.
func (s *SnapshotStore) newestMetadata() (*SnapshotMetadata, error) {
	m, err := s.metadata(fileID(s.newestWhole()))
	if err != nil {
		return nil, err
	}
	return &m, nil
}

func fileID(id EntryID) snapshot.ID {
	return snapshot.ID{Index: uint64(id.Index), Term: uint64(id.Term)}
}

// read reads a chunk of a snapshot for a peer. Before the first chunk it checks the whole file,
// because damaged bytes must not spread.
func (s *SnapshotStore) read(ctx context.Context, r snapshotRead) chunkRead {
	e := chunkRead{snapshotRead: r}
	raw, err := s.claim(ctx, r)
	if err != nil {
		e.err, e.unopened = diskError(err), isUnopened(err)
		return e
	}
	more := false
	defer func() { s.keep(r.peer, raw, more) }()
	info := raw.Info()
	e.number, e.size = info.Identity, uint64(info.Size)
	if r.offset >= e.size {
		e.err = fmt.Errorf("offset %d of a snapshot of %d bytes is asked for", r.offset, e.size)
		return e
	}
	e.data = make([]byte, min(uint64(r.bytes), e.size-r.offset))
	if _, err := raw.ReadAt(e.data, int64(r.offset)); err != nil && !errors.Is(err, io.EOF) {
		e.err = err
	}
	more = e.err == nil && r.offset+uint64(len(e.data)) < e.size // a peer that still lacks the end has it opened again
	return e
}

// claim returns the file that is being sent to a peer. Until keep is called, no other read can use
// the file: a read of an earlier leadership may still be running.
func (s *SnapshotStore) claim(ctx context.Context, r snapshotRead) (*snapshot.Raw, error) {
	raw := s.detach(r.peer)
	id := fileID(r.id)
	if raw != nil && raw.Info().ID == id {
		return raw, nil
	}
	if raw != nil {
		_ = raw.Close() // it was only read
	}
	if err := s.files.Verify(ctx, id); err != nil {
		return nil, err
	}
	return s.files.Raw(id)
}

// detach removes the file that is kept open for a peer and returns it, or nil if there is none. The
// caller then owns it.
func (s *SnapshotStore) detach(peer NodeID) *snapshot.Raw {
	s.mu.Lock()
	defer s.mu.Unlock()
	raw := s.sending[peer]
	delete(s.sending, peer)
	return raw
}

// detachAll does the same for all peers.
func (s *SnapshotStore) detachAll() map[NodeID]*snapshot.Raw {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.sending
	s.sending = map[NodeID]*snapshot.Raw{}
	return all
}

// keep keeps a file open if there is another chunk to send, and otherwise closes it.
func (s *SnapshotStore) keep(peer NodeID, raw *snapshot.Raw, more bool) {
	s.mu.Lock()
	kept := more && s.sending[peer] == nil
	if kept {
		s.sending[peer] = raw
	}
	s.mu.Unlock()
	if !kept {
		_ = raw.Close() // it was only read
	}
}

// openSnapshot opens a snapshot for the state machine.
func (s *SnapshotStore) openSnapshot(id EntryID) (*snapshot.Reader, error) {
	reader, err := s.files.Open(fileID(id))
	return reader, diskError(err)
}

// copyNewest prepares the newest undamaged snapshot, if there is one, for a store with another fingerprint.
func (s *SnapshotStore) copyNewest(ctx context.Context, from, to [16]byte, compacted Index) error {
	if err := s.open(from); err != nil {
		return err
	}
	newest, _, err := s.newest(ctx, compacted)
	switch {
	case errors.Is(err, ErrCorrupt):
		return nil // a copy must not ask the original for a repair
	case err != nil || newest == nil:
		return err
	default:
		return s.copyFor(to, newest.EntryID)
	}
}

// copyFor prepares a snapshot for a store with another fingerprint. The next open with that puts it in place.
func (s *SnapshotStore) copyFor(fingerprint [16]byte, id EntryID) error {
	return diskError(s.files.CopyFor(fingerprint, fileID(id)))
}

// copyFrom writes a snapshot with a state that comes from elsewhere.
func (s *SnapshotStore) copyFrom(state io.Reader, fingerprint [16]byte, m SnapshotMetadata) error {
	if err := s.open(fingerprint); err != nil {
		return err
	}
	w, err := s.create(m)
	if err != nil {
		return diskError(err)
	}
	if _, err := io.Copy(w, state); err != nil {
		return errors.Join(err, w.Abort())
	}
	_, err = w.Commit()
	return diskError(err)
}
