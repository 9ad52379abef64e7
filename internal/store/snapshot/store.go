package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	iofs "io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/raft/raft/internal/store/vfs"
)

// ID identifies a snapshot by the last entry that it replaces.
type ID struct{ Index, Term uint64 }

// Compare is negative if a snapshot is older than another one.
func (id ID) Compare(other ID) int {
	return cmp.Or(cmp.Compare(id.Index, other.Index), cmp.Compare(id.Term, other.Term))
}

func (id ID) String() string { return fmt.Sprintf("entry %d of term %d", id.Index, id.Term) }

// Info describes a file.
type Info struct {
	ID
	Size     int64  // of the file, as it is sent
	Identity uint64 // distinguishes it from other files of the same snapshot
	Err      error  // a *vfs.CorruptError if the file is known to be unusable

	Foreign bool // it had another fingerprint when the store was opened
}

// Options configure a store. The zero value is ready to use.
type Options struct {
	// Fingerprint identifies the cluster. Files of another cluster are refused.
	Fingerprint [16]byte

	// Keep is how many snapshots are kept. Default 2.
	Keep int

	// ChunkBytes is how long the chunks of new files are, at most 1 MiB. Default
	// 256 KiB.
	ChunkBytes int

	// SyncBytes is how much is written between two syncs, so that the disk need not flush a large file all
	// at once. An interrupted transfer loses at most twice as much. Default 8 MiB.
	SyncBytes int64

	// WriteBehind makes a Writer start writeback in place of those syncs. It then syncs only at the end.
	WriteBehind bool

	// Random returns random numbers. If it is nil, the store uses math/rand/v2.
	Random func() uint64

	// ReadOnly changes no file. A copy that was made for this cluster is read in place.
	ReadOnly bool
}

// SetFingerprint sets the fingerprint of the cluster. The store must be empty and not yet in use.
func (s *Store) SetFingerprint(fingerprint [16]byte) { s.options.Fingerprint = fingerprint }

func (o *Options) applyDefaults() error {
	o.Keep = cmp.Or(o.Keep, 2)
	o.ChunkBytes = cmp.Or(o.ChunkBytes, 256<<10)
	o.SyncBytes = cmp.Or(o.SyncBytes, 8<<20)
	if o.Random == nil {
		o.Random = rand.Uint64
	}
	if o.Keep < 1 || o.SyncBytes < 1 || o.ChunkBytes < 1 || o.ChunkBytes > maxChunkBytes {
		return fmt.Errorf("snapshots to keep: %d, bytes of a chunk: %d, bytes between syncs: %d: want positive numbers, and chunks of at most %d",
			o.Keep, o.ChunkBytes, o.SyncBytes, maxChunkBytes)
	}
	return nil
}

// ErrNotNewer is returned by Create, Receive and Commit if there is already a
// snapshot that is as new, or newer.
var ErrNotNewer = errors.New("a snapshot that is at least as new exists")

// ErrBusy is returned by Create while another snapshot is being written, and by
// Receive while another one is being received.
var ErrBusy = errors.New("another snapshot is under way")

// errFinished is returned by a Writer or Receiver that has ended.
var errFinished = errors.New("the snapshot is finished, or was given up")

// Store is an open directory of snapshots. Its methods may be called from any
// goroutine.
type Store struct {
	fs      vfs.FS
	dir     string
	options Options

	copies    map[ID]bool // with ReadOnly: these are read in place of the snapshots
	leftovers []string    // files for Clean to remove

	naming sync.Mutex // held while a file is renamed and older ones are removed

	removing sync.RWMutex // held for reading while RemoveOlder runs

	checkpointing sync.Mutex // held while the checkpoint is read or changed
	checkpoint    ID         // as it was last read or written; zero: none

	readers    atomic.Int32  // of any snapshot; each counts from before it looks for its file
	lastStream atomic.Uint64 // the identity of the last stream that was received

	mu        sync.Mutex // guards what follows; never held for I/O
	files     []Info     // newest first
	partial   *Info      // the snapshot in the .part
	written   Info       // the file of the Writer, as far as it is written
	streamed  Info       // the file of a Receiver that does not know its size, as far as it has arrived
	writing   bool
	receiving bool // the receiver owns the .part
}

// Open opens the snapshots in a directory, and creates it if needed. The caller has locked
// it. Files with a damaged header or trailer are listed with their error. Open changes no
// file, except that copies made for this cluster replace their snapshots. Call Clean once
// the snapshots are known to be usable.
func Open(fs vfs.FS, dir string, options Options) (*Store, error) {
	if err := options.applyDefaults(); err != nil {
		return nil, err
	}
	s := &Store{fs: fs, dir: dir, options: options, copies: map[ID]bool{}}
	if options.ReadOnly {
		err := s.list()
		if errors.Is(err, iofs.ErrNotExist) {
			return s, nil // no snapshot was ever taken
		}
		if err == nil { // a tool counts on the listed files too
			err = vfs.UnlessUnwritable(fs.SyncDir(dir))
		}
		return s, err
	}
	if err := fs.MkdirAll(dir); err != nil {
		return nil, err
	}
	if err := s.list(); err != nil {
		return nil, err
	}
	if err := fs.SyncDir(dir); err != nil { // the listed files count from here on, so their names must be durable
		return nil, err
	}
	return s, nil
}

// Names returns the names of the complete snapshots in a directory that is not open, newest first. It
// reads no file.
func Names(fs vfs.FS, dir string) ([]string, error) { return namesWhere(fs, dir, isWhole) }

// NamesOfEntries is Names with the checkpoint, so it returns all files that belong to an entry of a log.
func NamesOfEntries(fs vfs.FS, dir string) ([]string, error) {
	return namesWhere(fs, dir, func(name string) bool { return isWhole(name) || name == checkpointName })
}

func isWhole(name string) bool {
	_, ok := parseFile(name)
	return ok
}

func namesWhere(fs vfs.FS, dir string, isWanted func(name string) bool) ([]string, error) {
	names, err := fs.List(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	slices.Reverse(names) // the names sort by age
	return slices.DeleteFunc(names, func(name string) bool { return !isWanted(name) }), err
}

// IsWritten reports whether a [Writer] gives a file such a name, before or after its Commit.
func IsWritten(name string) bool {
	_, isTemporary := parseName(name, tempSuffix, 3)
	return isWhole(name) || isTemporary
}

// IsComplete reports whether a name is that of a snapshot, of its copy for another fingerprint, of the checkpoint,
// of the file of a trial, of the record of a restore, or of retained entries. No other file is worth keeping.
func IsComplete(name string) bool {
	_, isCopy := parseCopy(name)
	return isWhole(name) || isCopy || name == checkpointName || name == BeforeTrialName || name == RestoringName || LastRetained(name) > 0
}

// Clean removes the leftovers of an interrupted process. Call it before anything is
// written.
func (s *Store) Clean() error {
	if len(s.leftovers) == 0 {
		return nil
	}
	for _, name := range s.leftovers {
		if err := s.remove(name); err != nil {
			return err
		}
	}
	s.leftovers = nil
	return s.fs.SyncDir(s.dir)
}

// Scratch creates a file in the directory that is removed when it is closed. After a crash [Store.Clean]
// removes it.
func (s *Store) Scratch() (vfs.File, error) {
	name := tempName(ID{}, s.options.Random())
	file, err := s.fs.Create(s.path(name))
	if err != nil {
		return nil, err
	}
	return scratch{file, func() error { return s.remove(name) }}, nil
}

type scratch struct {
	vfs.File
	remove func() error
}

func (f scratch) Close() error { return errors.Join(f.File.Close(), f.remove()) }

// list finds the snapshots and the leftovers in the directory.
func (s *Store) list() error {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return err
	}
	if promoted, err := s.promoteCopies(names); err != nil {
		return err
	} else if promoted {
		return s.list()
	}
	var partials []Info
	for _, name := range names {
		id, whole := parseFile(name)
		partial, part := parsePartial(name)
		switch {
		case whole:
			info, err := s.inspect(s.nameOf(id), id)
			if err != nil {
				return err
			}
			s.files = append(s.files, info)
		case part:
			partials = append(partials, partial)
		case strings.HasSuffix(name, tempSuffix), strings.HasSuffix(name, partialSuffix), strings.HasSuffix(name, copySuffix):
			s.leftovers = append(s.leftovers, name)
		}
	}
	slices.SortFunc(s.files, newestFirst)
	slices.SortFunc(partials, newestFirst)
	for _, info := range partials {
		if s.partial == nil && s.checkNewer(info.ID) == nil {
			s.partial = &info
		} else {
			s.leftovers = append(s.leftovers, partialName(info))
		}
	}
	return nil
}

// nameOf returns the name of the file that is read for a snapshot.
func (s *Store) nameOf(id ID) string {
	if s.copies[id] {
		return copyName(id)
	}
	return fileName(id)
}

func newestFirst(a, b Info) int { return b.Compare(a.ID) }

// inspect describes a complete file from its header and trailer.
func (s *Store) inspect(name string, id ID) (Info, error) {
	file, err := s.fs.Open(s.path(name))
	if err != nil {
		return Info{}, err
	}
	defer file.Close()
	info := Info{ID: id}
	if info.Size, err = file.Size(); err != nil {
		return Info{}, err
	}
	p, err := s.readLayout(file, s.path(name), id)
	if corrupt, ok := errors.AsType[*vfs.CorruptError](err); ok {
		info.Err, info.Foreign = err, corrupt.Reason == reasonOtherCluster
		return info, nil
	}
	info.Identity = p.identity
	return info, err
}

// List returns the snapshots, newest first, including damaged ones.
func (s *Store) List() []Info {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.files)
}

// find returns the file of a snapshot.
func (s *Store) find(id ID) (Info, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, info := range s.files {
		if info.ID == id {
			return info, nil
		}
	}
	return Info{}, fmt.Errorf("snapshot at %v: %w", id, iofs.ErrNotExist)
}

// recordDamage marks a file as damaged if err is a *vfs.CorruptError.
func (s *Store) recordDamage(info Info, err error) {
	if _, ok := errors.AsType[*vfs.CorruptError](err); !ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.files, info); i >= 0 {
		s.files[i].Err = err
	}
}

// checkNewer returns an error unless a snapshot is newer than all usable ones. The caller holds mu.
func (s *Store) checkNewer(id ID) error {
	for _, info := range s.files {
		if info.Err == nil && id.Compare(info.ID) <= 0 {
			return fmt.Errorf("%w as %v: the one at %v", ErrNotNewer, id, info.ID)
		}
	}
	return nil
}

// claim makes the caller the only writer, or the only receiver, until release. It
// waits for a running prune, which may remove a .part that has no receiver.
func (s *Store) claim(id ID, busy *bool) error {
	s.naming.Lock()
	defer s.naming.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if *busy {
		return ErrBusy
	}
	if err := s.checkNewer(id); err != nil {
		return err
	}
	*busy = true
	return nil
}

func (s *Store) release(busy *bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*busy = false
}

// install makes a complete file durable, and then its name. From then on it counts,
// and the files that it replaces are removed.
func (s *Store) install(file vfs.File, name string, info Info) error {
	if err := file.Sync(); err != nil {
		return err
	}
	if err := file.Close(); err != nil {
		return err
	}
	s.naming.Lock()
	defer s.naming.Unlock()
	s.mu.Lock()
	err := s.checkNewer(info.ID) // another one may have been faster
	s.mu.Unlock()
	if err != nil {
		return err
	}
	whole := fileName(info.ID)
	if err := s.fs.Rename(s.path(name), s.path(whole)); err != nil {
		return err
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return errors.Join(err, s.remove(whole)) // the name may or may not survive a crash
	}
	s.publish(info)
	s.prune()
	return nil
}

func (s *Store) publish(info Info) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = slices.DeleteFunc(s.files, func(old Info) bool { return old.ID == info.ID })
	s.files = append(s.files, info)
	slices.SortFunc(s.files, newestFirst)
}

// prune removes obsolete files. The next prune retries a removal that fails. The
// removals need not be durable.
func (s *Store) prune() {
	for _, info := range s.obsolete() {
		if s.remove(fileName(info.ID)) == nil {
			s.forget(info)
		}
	}
	if s.partialIsObsolete() {
		_ = s.removePartial()
	}
}

// obsolete returns the files that are damaged, or older than those to be kept.
func (s *Store) obsolete() []Info {
	s.mu.Lock()
	defer s.mu.Unlock()
	var obsolete []Info
	kept := 0
	for _, info := range s.files {
		if info.Err == nil && kept < s.options.Keep {
			kept++
		} else {
			obsolete = append(obsolete, info)
		}
	}
	return obsolete
}

func (s *Store) forget(info Info) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = slices.DeleteFunc(s.files, func(f Info) bool { return f.ID == info.ID })
}

// partialIsObsolete reports whether the transfer of the .part will never resume.
func (s *Store) partialIsObsolete() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.partial != nil && !s.receiving && s.checkNewer(s.partial.ID) != nil
}

// Interrupted returns the snapshot whose transfer waits to be resumed, or false if there is none.
func (s *Store) Interrupted() (ID, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.partial == nil || s.receiving {
		return ID{}, false
	}
	return s.partial.ID, true
}

// RemoveInterrupted removes that snapshot, for a caller that will not resume it.
func (s *Store) RemoveInterrupted() error {
	if _, ok := s.Interrupted(); !ok {
		return nil
	}
	return s.removePartial()
}

// setPartial records which snapshot the .part belongs to.
func (s *Store) setPartial(info *Info) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.partial = info
}

// removePartial removes the .part, if there is one.
func (s *Store) removePartial() error {
	s.mu.Lock()
	partial := s.partial
	s.mu.Unlock()
	if partial == nil {
		return nil
	}
	err := s.remove(partialName(*partial))
	if err == nil {
		s.setPartial(nil)
	}
	return err
}

// remove removes a file that may be missing already.
func (s *Store) remove(name string) error { return vfs.RemoveIfExists(s.fs, s.path(name)) }

// path does not clean the directory's name, because that changes the meaning of some names on some
// systems.
func (s *Store) path(name string) string { return s.dir + "/" + name }
