package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
)

// SnapshotsDir is where a data directory has its snapshots.
const SnapshotsDir = "/snapshots"

// SnapshotStore is the handle by which a [Storage] says where the snapshots are. Users see it, so it has no methods.
type SnapshotStore struct{ snapshots Snapshots }

// SnapshotsOf returns the snapshots of a storage, or nil if it has no store for them.
func SnapshotsOf(storage Storage) *Snapshots {
	if handle := storage.Snapshots(); handle != nil {
		return &handle.snapshots
	}
	return nil
}

// Snapshots keeps a node's snapshots: the newest two, each in a file of checksummed chunks, and
// one that is being received. It serves one node at a time, which checks each file before use.
type Snapshots struct {
	FS      vfs.FS
	Dir     string
	Options snapshot.Options

	unresolved error // why the directory cannot be resolved
	Files      *snapshot.Store
	spooling   atomic.Bool // a backup has a temporary file here
	staging    atomic.Bool // so has a restore
	log        logSizes    // that shares the volume and keeps a reserve; nil if none does
	written    atomic.Int64

	mu      sync.Mutex                     // guards what follows; never held during I/O, because the event loop takes it
	stream  *ViewStream                    // the last one; nil: none
	sending map[proto.NodeID]*snapshot.Raw // files being sent, by peer; still complete after newer ones have replaced them
}

// NewSnapshotStore returns a store in a directory, which must not be used for anything else. The
// node creates it if needed.
func NewSnapshotStore(dir string) *SnapshotStore {
	resolved, err := vfs.Resolve(dir)
	return &SnapshotStore{Snapshots{FS: vfs.OS(), Dir: resolved, unresolved: err}}
}

// NewMemorySnapshotStore returns a store in memory, for tests.
func NewMemorySnapshotStore() *SnapshotStore {
	fs := vfs.NewMemory()
	fs.SetCapacity(4 << 30) // a peer may announce any size
	return &SnapshotStore{Snapshots{FS: fs, Dir: "snapshots"}}
}

// Open lists the snapshots in the directory.
func (s *Snapshots) Open(fingerprint [16]byte) (err error) {
	if s.unresolved != nil {
		return s.unresolved
	}
	s.sending = map[proto.NodeID]*snapshot.Raw{}
	s.Options.Fingerprint = fingerprint
	s.Files, err = snapshot.Open(s.FS, s.Dir, s.Options)
	return DiskError(err)
}

// CheckNoOrphans returns an error if there are snapshots. It is for a node whose log is empty or missing. No
// snapshot is made before there is a log, so the log is lost: the node would serve the state of the snapshot, or
// acknowledge entries that it does not have.
func (s *Snapshots) CheckNoOrphans() error {
	if s.unresolved != nil {
		return s.unresolved
	}
	names, err := snapshot.NamesOfEntries(s.FS, s.Dir)
	if err != nil || len(names) == 0 {
		return DiskError(err)
	}
	return &proto.CorruptError{File: s.Dir + "/" + names[0],
		Reason: "the log of this snapshot is missing: bring it back. If it is lost, " +
			"salvage this snapshot unless other members have the data. To replace this member or bootstrap a new cluster, " + proto.DiscardData}
}

// SetFingerprint sets the fingerprint of the cluster that the node has joined. Until then the store is empty
// and unused.
func (s *Snapshots) SetFingerprint(fingerprint [16]byte) {
	s.Options.Fingerprint = fingerprint
	s.Files.SetFingerprint(fingerprint)
}

// Clean removes what an interrupted process has left behind.
func (s *Snapshots) Clean() error { return DiskError(s.Files.Clean()) }

// Close closes the files and the view that are kept open to be sent. This may take a while: if newer snapshots
// have replaced a file, its space is freed when it is closed.
func (s *Snapshots) Close() (err error) {
	s.mu.Lock()
	stream := s.stream
	s.mu.Unlock()
	if stream != nil {
		err = stream.Close()
	}
	for _, raw := range s.DetachAll() {
		err = errors.Join(err, raw.Close())
	}
	return err
}

// Newest returns the newest snapshot with which a node can start whose log starts after compacted,
// or nil if there is none. It reads the whole file. A damaged snapshot is skipped if the log
// continues from an older one, or holds everything.
func (s *Snapshots) Newest(ctx context.Context, compacted proto.Index) (*proto.SnapshotMetadata, uint64, error) {
	var damage error
	for _, info := range s.Files.List() {
		if proto.Index(info.Index) < compacted {
			break
		}
		err := info.Err
		if err == nil {
			err = s.Files.Verify(ctx, info.ID)
		}
		var corrupt *vfs.CorruptError
		switch {
		case errors.As(err, &corrupt):
			damage = errors.Join(damage, DiskError(err))
			continue
		case err != nil:
			return nil, 0, err
		}
		metadata, err := s.Metadata(info.ID)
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

// Metadata reads the metadata of a snapshot.
func (s *Snapshots) Metadata(id snapshot.ID) (proto.SnapshotMetadata, error) {
	reader, err := s.Files.Open(id)
	if err != nil {
		return proto.SnapshotMetadata{}, DiskError(err)
	}
	m := proto.SnapshotMetadata{EntryID: entryOf(id)}
	if err := proto.UnmarshalSnapshotMetadata(&m, reader.Metadata()); err != nil {
		err = &proto.CorruptError{File: s.Dir, Reason: fmt.Sprintf("the snapshot of %v: its metadata cannot be read: %v", id, err)}
		return proto.SnapshotMetadata{}, errors.Join(err, reader.Close())
	}
	return m, reader.Close()
}

// Run does with a view what its kind says, and closes it.
func (s *Snapshots) Run(ctx context.Context, job proto.SnapshotJob) (e proto.WriteResult) {
	e.ID = job.Metadata.EntryID
	switch job.Kind {
	case proto.ToFile:
		e = s.Write(ctx, job)
	case proto.ToBackup:
		e.Err = copyToBackup(ctx, job, &s.written)
	case proto.ToChecksum:
		e.Sum, e.Err = checksumOfView(ctx, job)
	default:
		e.Err = errors.Join(fmt.Errorf("there is no job for a view of kind %d", job.Kind), CloseView(job))
	}
	return e
}

// Write writes a snapshot and makes it durable. If ctx ends because a newer one is being restored,
// the outcome is the same as if that had been found at the end.
func (s *Snapshots) Write(ctx context.Context, job proto.SnapshotJob) (e proto.WriteResult) {
	e.ID = job.Metadata.EntryID
	_ = s.check(ctx, FileID(e.ID)) // a snapshot of the same entry is replaced if this finds it damaged
	w, err := s.create(job.Metadata)
	if err != nil {
		e.Err = errors.Join(err, CloseView(job))
	} else {
		defer w.Abort() // has no effect after Commit
		if e.Err = writeState(ctx, job, countingWriter{w, &s.written}); e.Err == nil {
			var info snapshot.Info
			info, e.Err = w.Commit()
			e.Size = uint64(info.Size)
		}
	}
	if e.Err != nil {
		e.Lacked = lackedBytes(w, e.Err)
	}
	if e.Err != nil && errors.Is(context.Cause(ctx), snapshot.ErrNotNewer) {
		e.Err = snapshot.ErrNotNewer
	}
	if errors.Is(e.Err, snapshot.ErrNotNewer) {
		e.Superseded, e.Newest = true, s.newestIntact()
	}
	return e
}

// check reads a snapshot at full speed, if the store has it. A file that has vanished counts as damaged.
func (s *Snapshots) check(ctx context.Context, id snapshot.ID) error {
	return s.Files.Scrub(id, func(int) error { return ctx.Err() })
}

// WrittenBytes returns how much the views of the state machine have written into snapshots and backups so far.
func (s *Snapshots) WrittenBytes() int64 { return s.written.Load() }

func (s *Snapshots) create(m proto.SnapshotMetadata) (*snapshot.Writer, error) {
	metadata, err := proto.AppendSnapshotMetadata(&m, nil)
	if err != nil {
		return nil, err
	}
	return s.Files.Create(FileID(m.EntryID), metadata)
}

// Interrupted returns the last entry that a partly received snapshot covers, or 0 if there is none.
func (s *Snapshots) Interrupted() proto.Index {
	id, _ := s.Files.Interrupted()
	return proto.Index(id.Index)
}

// newestIntact returns the last entry of the newest snapshot that is not known to be damaged.
func (s *Snapshots) newestIntact() (id proto.EntryID) {
	for _, info := range s.Files.List() {
		if info.Err == nil {
			return entryOf(info.ID)
		}
	}
	return id
}

// newestMetadata reads the metadata of that snapshot.
func (s *Snapshots) newestMetadata() (*proto.SnapshotMetadata, error) {
	m, err := s.Metadata(FileID(s.newestIntact()))
	if err != nil {
		return nil, err
	}
	return &m, nil
}

// FileID returns the name that package snapshot uses for the snapshot of an entry.
func FileID(id proto.EntryID) snapshot.ID {
	return snapshot.ID{Index: uint64(id.Index), Term: uint64(id.Term)}
}

func entryOf(id snapshot.ID) proto.EntryID {
	return proto.EntryID{Index: proto.Index(id.Index), Term: proto.Term(id.Term)}
}

// Read reads a chunk of a snapshot for a peer. Before the first chunk it checks the whole file,
// because damaged bytes must not spread.
func (s *Snapshots) Read(ctx context.Context, r proto.SnapshotRead) proto.ReadResult {
	e := proto.ReadResult{SnapshotRead: r}
	raw, err := s.claim(ctx, r)
	if IsSuperseded(err) { // unless it has vanished
		err = cmp.Or(s.check(ctx, FileID(r.ID)), err)
	}
	if err != nil {
		e.Err, e.Unopened = DiskError(err), IsOpenFailure(err)
		return e
	}
	more := false
	defer func() { s.release(r.Peer, raw, more) }()
	info := raw.Info()
	e.Number, e.Size = info.Identity, uint64(info.Size)
	if r.Offset >= e.Size {
		e.Err = fmt.Errorf("offset %d of a snapshot of %d bytes is asked for", r.Offset, e.Size)
		return e
	}
	e.Data = make([]byte, min(uint64(r.Bytes), e.Size-r.Offset))
	if _, err := raw.ReadAt(e.Data, int64(r.Offset)); err != nil && !errors.Is(err, io.EOF) {
		e.Err = err
	}
	more = e.Err == nil && r.Offset+uint64(len(e.Data)) < e.Size // a peer that still lacks the end has it opened again
	return e
}

// claim returns the file that is being sent to a peer. No other read can use the file until release is called,
// because a read of an earlier leadership may still be running.
func (s *Snapshots) claim(ctx context.Context, r proto.SnapshotRead) (*snapshot.Raw, error) {
	raw := s.Detach(r.Peer)
	id := FileID(r.ID)
	if raw != nil && raw.Info().ID == id {
		return raw, nil
	}
	if raw != nil {
		_ = raw.Close() // it was only read
	}
	if err := s.Files.Verify(ctx, id); err != nil {
		return nil, err
	}
	return s.Files.Raw(id)
}

// Detach removes the file that is kept open for a peer and returns it, or nil if there is none. The
// caller then owns it.
func (s *Snapshots) Detach(peer proto.NodeID) *snapshot.Raw {
	s.mu.Lock()
	defer s.mu.Unlock()
	raw := s.sending[peer]
	delete(s.sending, peer)
	return raw
}

// DetachAll does the same for all peers.
func (s *Snapshots) DetachAll() map[proto.NodeID]*snapshot.Raw {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.sending
	s.sending = map[proto.NodeID]*snapshot.Raw{}
	return all
}

// OpenFiles returns for how many peers a file is kept open.
func (s *Snapshots) OpenFiles() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.sending)
}

// release keeps a file open if there is another chunk to send, and otherwise closes it.
func (s *Snapshots) release(peer proto.NodeID, raw *snapshot.Raw, more bool) {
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

// OpenSnapshot opens a snapshot for the state machine.
func (s *Snapshots) OpenSnapshot(id proto.EntryID) (*snapshot.Reader, error) {
	reader, err := s.Files.Open(FileID(id))
	return reader, DiskError(err)
}

// CopyNewest prepares the newest undamaged snapshot, if there is one, for a store with another fingerprint.
func (s *Snapshots) CopyNewest(ctx context.Context, from, to [16]byte, compacted proto.Index) error {
	if err := s.Open(from); err != nil {
		return err
	}
	newest, _, err := s.Newest(ctx, compacted)
	switch {
	case errors.Is(err, proto.ErrCorrupt):
		return nil // a copy must not ask the original for a repair
	case err != nil || newest == nil:
		return err
	default:
		return s.CopyFor(to, newest.EntryID)
	}
}

// CopyFor prepares a snapshot for a store with another fingerprint. The next open with that puts it in place.
func (s *Snapshots) CopyFor(fingerprint [16]byte, id proto.EntryID) error {
	return DiskError(s.Files.CopyFor(fingerprint, FileID(id)))
}

// CopyFrom writes a snapshot with a state that comes from elsewhere.
func (s *Snapshots) CopyFrom(state io.Reader, fingerprint [16]byte, m proto.SnapshotMetadata) error {
	if err := s.Open(fingerprint); err != nil {
		return err
	}
	w, err := s.create(m)
	if err != nil {
		return DiskError(err)
	}
	if _, err := io.Copy(w, state); err != nil {
		return errors.Join(err, w.Abort())
	}
	_, err = w.Commit()
	return DiskError(err)
}

// Scrub reads the checkpoint and all snapshots. Damage to an older snapshot does not match ErrCorrupt, because no node needs that file.
func (s *Snapshots) Scrub(pace vfs.Pace) error {
	if _, err := s.Checkpoint(); err != nil {
		return err
	}
	for i, info := range s.Files.List() {
		switch err := s.Files.Scrub(info.ID, pace); {
		case err != nil && i == 0:
			return DiskError(err)
		case err != nil:
			return fmt.Errorf("an older snapshot, which the next one replaces: %w", err)
		}
	}
	return nil
}
