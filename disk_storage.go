package raft

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/raft/raft/internal/snapshot"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
	"github.com/raft/raft/internal/wire"
)

// diskStorage is the [Storage] in a node's data directory: a log of internal/wal that also holds
// the hard state.
type diskStorage struct {
	log       *wal.Log
	dir       string
	snapshots *SnapshotStore

	// Reused by Save.
	state []byte
	runs  []wal.Run
}

// openDiskStorage opens a directory, creates it if needed, and locks it until Close.
func openDiskStorage(fs vfs.FS, dir string, options wal.Options) (*diskStorage, error) {
	snapshots := &SnapshotStore{fs: fs, dir: dir + "/snapshots", options: snapshot.Options{Random: options.Random, ReadOnly: options.ReadOnly}}
	orphaned := snapshots.orphaned()
	options.MustExist = options.MustExist || orphaned != nil
	log, _, err := wal.Open(fs, dir, options)
	if errors.Is(err, wal.ErrNoLog) && orphaned != nil {
		return nil, orphaned
	}
	if err != nil {
		return nil, diskError(err)
	}
	return &diskStorage{log: log, dir: dir, snapshots: snapshots}, nil
}

// Snapshots returns the store in the data directory.
func (s *diskStorage) Snapshots() *SnapshotStore { return s.snapshots }

// shortageOf returns the system's error while a write waits for a file descriptor, and otherwise nil.
func shortageOf(storage Storage) error {
	if disk, ok := storage.(*diskStorage); ok {
		return disk.log.Shortage()
	}
	return nil
}

// diskError converts an error of internal/wal to the error that users know.
func diskError(err error) error {
	if err == nil {
		return nil // allocate nothing
	}
	var corrupt *wal.CorruptError
	switch {
	case errors.As(err, &corrupt):
		return &CorruptError{corrupt.File, corrupt.Offset, corrupt.Reason}
	case errors.Is(err, vfs.ErrLocked):
		return fmt.Errorf("%w: %w", ErrDataDirInUse, err)
	case errors.Is(err, wal.ErrNoLog):
		return fmt.Errorf("%w: %w", ErrNoData, err)
	case errors.Is(err, wal.ErrCompacted):
		return fmt.Errorf("%w: %w", ErrCompacted, err)
	default:
		return err
	}
}

// Load returns what is durable.
func (s *diskStorage) Load() (StorageState, error) {
	c := s.log.Contents()
	state := StorageState{
		Commit:    Index(c.Commit),
		Compacted: EntryID{Index(c.Compacted.Index), Term(c.Compacted.Term)},
		Last:      Index(c.Last.Index),
	}
	for _, t := range c.Terms {
		state.Terms = append(state.Terms, TermStart{Index(t.First), Term(t.Term)})
	}
	if c.State == nil {
		return state, nil
	}
	if err := state.HardState.unmarshal(c.State); err != nil {
		return StorageState{}, &CorruptError{File: s.dir, Reason: fmt.Sprintf("its hard state cannot be read: %v", err)}
	}
	return state, nil
}

// Save appends a batch to the log.
func (s *diskStorage) Save(batch SaveBatch) error {
	b := wal.Batch{
		Compact: wal.Position{Index: uint64(batch.Compacted.Index), Term: uint64(batch.Compacted.Term)},
		Runs:    s.runs[:0],
		Commit:  uint64(batch.Commit),
	}
	if batch.HardState != nil {
		var err error
		if s.state, err = batch.HardState.marshal(s.state[:0]); err != nil {
			return err
		}
		b.State = s.state
	}
	for _, r := range batch.Entries.runs {
		b.Runs = append(b.Runs, wal.Run{Term: uint64(r.term), First: uint64(r.first), Count: r.count, Body: r.body, Sum: r.sum, Summed: r.known})
	}
	err := s.log.Append(b)
	clear(b.Runs) // do not keep the bodies, which the log in memory may drop
	s.runs = b.Runs[:0]
	return diskError(err)
}

// Entries reads entries.
func (s *diskStorage) Entries(first, last Index, maxBytes int) (Entries, error) {
	if first == 0 {
		return Entries{}, fmt.Errorf("raft: entries %d to %d of a log, which starts at 1", first, last)
	}
	runs, err := s.log.Read(uint64(first), uint64(last), maxBytes)
	if err != nil {
		return Entries{}, diskError(err)
	}
	e := Entries{make([]run, 0, len(runs))}
	for _, r := range runs {
		body, err := bodyOf(r)
		if err != nil {
			return Entries{}, &CorruptError{File: s.dir, Reason: fmt.Sprintf("entries %d to %d cannot be read: %v", r.First, r.First+uint64(r.Count)-1, err)}
		}
		e.runs = append(e.runs, run{term: Term(r.Term), first: Index(r.First), count: r.Count, body: body})
	}
	return e.from(first, maxBytes).upTo(last), nil
}

// bodyOf returns the bytes of the entries in a run that are still valid. It checks that they are
// well-formed, because nothing checks them later.
func bodyOf(r wal.Run) ([]byte, error) {
	reader := wire.NewReader(r.Body)
	body := wire.ReadEntries(&reader, r.Count)
	if r.Count == r.Total && len(reader.Rest()) > 0 {
		reader.Fail("bytes after the last entry")
	}
	return body, reader.Err()
}

// Close marks the log as complete and releases the directory.
func (s *diskStorage) Close() error { return diskError(s.log.Close()) }

// abandon releases the directory and leaves the files as they are.
func (s *diskStorage) abandon() error { return diskError(s.log.Abandon()) }

// recoveredMark precedes the hard state of a node whose cluster was recovered. Version 0.1.0
// refuses to start with it. That version names sessions by their index alone, so it would not
// execute the same commands as the other members.
const recoveredMark = "\xc0" // nil in MessagePack

// marshal appends the hard state to dst, encoded like a message.
func (h *HardState) marshal(dst []byte) ([]byte, error) {
	if h.Term >= termsPerRecovery {
		dst = append(dst, recoveredMark...)
	}
	c := appending(dst, "HardState")
	h.fields(&c)
	return c.appended()
}

// unmarshal reads what marshal wrote. It copies what it keeps.
func (h *HardState) unmarshal(data []byte) error {
	c := reading(append([]byte(nil), bytes.TrimPrefix(data, []byte(recoveredMark))...), "HardState")
	h.fields(&c)
	return c.done()
}

func (h *HardState) fields(c *codec) {
	c.member(&h.ID)
	number(c, &h.Term)
	c.node(&h.VotedFor)
	number(c, &h.Incarnation)
	c.fingerprint(&h.Fingerprint)
	c.contacts(&h.Contacts)
	// The last configuration comes first, then earlier ones, which most nodes do not have.
	var present ConfigurationEntry
	var earlier []ConfigurationEntry
	if n := len(h.Configurations); n > 0 {
		present, earlier = h.Configurations[n-1], h.Configurations[:n-1]
	}
	number(c, &present.Index)
	c.bytes(&present.Data)
	// A later field is written if it or one after it is set.
	isSet := []bool{len(earlier) > 0, h.Joined, h.Removed, h.VotedDisk > 0, h.Demoted}
	has := func(field int) bool { return slices.Contains(isSet[field:], true) || c.reading && c.left > 0 }
	if has(0) {
		c.configurations(&earlier)
	}
	if has(1) {
		c.flag(&h.Joined)
	}
	if has(2) {
		c.flag(&h.Removed)
	}
	if has(3) {
		number(c, &h.VotedDisk)
	}
	if has(4) {
		c.flag(&h.Demoted)
	}
	if c.reading && present.Index > 0 {
		h.Configurations = append(earlier, present)
	}
}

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
	if err := m.unmarshal(reader.Metadata()); err != nil {
		err = &CorruptError{File: s.dir, Reason: fmt.Sprintf("the snapshot of %v: its metadata cannot be read: %v", id, err)}
		return SnapshotMetadata{}, errors.Join(err, reader.Close())
	}
	return m, reader.Close()
}

// snapshotJob is a state to be written.
type snapshotJob struct {
	metadata    SnapshotMetadata
	view        SnapshotView // nil if there is none
	backup      *backupJob   // gets the state in place of a file; nil: none
	forChecksum bool         // nothing is written
}

// writeTo makes the view write its state, and closes it. If the view panics, writeTo returns an
// error and the node continues, because the state machine itself is unchanged.
func (j snapshotJob) writeTo(ctx context.Context, w io.Writer) (err error) {
	defer func() { err = errors.Join(err, j.close()) }()
	defer viewPanicked(&err)
	return cmp.Or(j.view.WriteTo(ctx, w), ctx.Err()) // a view may give up without an error
}

// checksum is writeTo for the checksum of the view.
func (j snapshotJob) checksum(ctx context.Context) (sum uint64, err error) {
	defer func() { err = errors.Join(err, j.close()) }()
	defer viewPanicked(&err)
	if view, ok := j.view.(ChecksumView); ok {
		sum, err = view.Checksum(ctx)
		return sum, cmp.Or(err, ctx.Err())
	}
	return 0, errNoChecksum
}

func (j snapshotJob) close() (err error) {
	defer viewPanicked(&err)
	return j.view.Close()
}

func viewPanicked(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("the view of the state machine panicked: %v\n%s", p, debug.Stack())
	}
}

// write writes a snapshot and makes it durable. If ctx ends because a newer one is being restored,
// the outcome is the same as if that had been found at the end.
func (s *SnapshotStore) write(ctx context.Context, job snapshotJob) (e snapshotWritten) {
	e.id = job.metadata.EntryID
	if job.forChecksum {
		e.sum, e.err = job.checksum(ctx)
		return e
	}
	if job.backup != nil {
		job.backup.begun <- job.metadata
		defer context.AfterFunc(ctx, func() { job.backup.state.End(viewEnded(ctx)) })()
		if e.err = job.writeTo(ctx, job.backup.state); e.err != nil && ctx.Err() != nil {
			e.err = viewEnded(ctx) // whichever of the two is first
		}
		return e
	}
	w, err := s.create(job.metadata)
	if err != nil {
		e.err = errors.Join(err, job.close())
	} else {
		defer w.Abort() // has no effect after Commit
		if e.err = job.writeTo(ctx, w); e.err == nil {
			var info snapshot.Info
			info, e.err = w.Commit()
			e.size = uint64(info.Size)
		}
	}
	if e.err != nil && errors.Is(context.Cause(ctx), snapshot.ErrNotNewer) {
		e.err = snapshot.ErrNotNewer
	}
	if errors.Is(e.err, snapshot.ErrNotNewer) {
		e.newest = s.newestWhole()
	}
	return e
}

// viewEnded says why a view for a backup had to end.
func viewEnded(ctx context.Context) error {
	if errors.Is(context.Cause(ctx), snapshot.ErrNotNewer) {
		return errors.New("a leader's snapshot has replaced the state meanwhile: try again")
	}
	return errNodeStopped
}

func (s *SnapshotStore) create(m SnapshotMetadata) (*snapshot.Writer, error) {
	metadata, err := m.marshal(nil)
	if err != nil {
		return nil, err
	}
	return s.files.Create(m.file(), metadata)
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
	m, err := s.metadata(s.newestWhole().file())
	if err != nil {
		return nil, err
	}
	return &m, nil
}

func (id EntryID) file() snapshot.ID {
	return snapshot.ID{Index: uint64(id.Index), Term: uint64(id.Term)}
}

// read reads a chunk of a snapshot for a peer. Before the first chunk it checks the whole file,
// because damaged bytes must not spread.
func (s *SnapshotStore) read(ctx context.Context, r snapshotRead) chunkRead {
	e := chunkRead{snapshotRead: r}
	raw, err := s.claim(ctx, r)
	if err != nil {
		e.err = diskError(err)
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
	id := r.id.file()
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
	info := snapshot.Info{ID: EntryID{m.LastIndex, m.LastTerm}.file(), Size: int64(m.Size), Identity: m.Transfer}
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

// openSnapshot opens a snapshot for the state machine.
func (s *SnapshotStore) openSnapshot(id EntryID) (*snapshot.Reader, error) {
	reader, err := s.files.Open(id.file())
	return reader, diskError(err)
}

// isGone reports whether err says that a snapshot was replaced by newer ones.
func isGone(err error) bool { return errors.Is(err, iofs.ErrNotExist) }

// isUnopened reports whether err says that the system cannot open a snapshot at the moment, for
// example because the process has too many files open.
func isUnopened(err error) bool { return errors.Is(err, snapshot.ErrNotOpened) }

// marshal appends the metadata, except for what the header of the file says.
func (m *SnapshotMetadata) marshal(dst []byte) ([]byte, error) {
	c := appending(dst, "SnapshotMetadata")
	m.fields(&c)
	return c.appended()
}

// unmarshal reads what marshal wrote. It copies what it keeps.
func (m *SnapshotMetadata) unmarshal(data []byte) error {
	c := reading(append([]byte(nil), data...), "SnapshotMetadata")
	m.fields(&c)
	return c.done()
}

func (m *SnapshotMetadata) fields(c *codec) {
	number(c, &m.Configuration.Index)
	c.bytes(&m.Configuration.Data)
	if c.reading && c.left == 0 || !c.reading && len(m.Sessions) == 0 { // files without sessions end here
		return
	}
	c.bytes(&m.Sessions)
}
