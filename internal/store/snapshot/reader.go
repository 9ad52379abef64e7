package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"sync"

	"github.com/raft/raft/internal/store/vfs"
)

// Raw is a snapshot's file as it is sent: bytes at offsets, which the receiver
// checks. It stays readable while it is open, even if the store removes it. Its
// methods may be called from any goroutine.
type Raw struct {
	store  *Store
	file   vfs.File
	name   string
	layout layout

	release func() // ends its part in Store.readers
}

// ErrNotOpened is matched by the error of Raw, Open, Verify and Receive if the file of a snapshot exists
// but cannot be opened. That is no sign of damage. It may be temporary, as when the process has too many
// files open.
var ErrNotOpened = errors.New("the file cannot be opened")

// Raw opens the file of a snapshot, and checks its header and trailer. The error matches fs.ErrNotExist if
// the store has no such snapshot.
func (s *Store) Raw(id ID) (raw *Raw, err error) {
	s.readers.Add(1)
	release := sync.OnceFunc(func() { s.readers.Add(-1) })
	defer func() {
		if raw == nil {
			release()
		}
	}()
	info, err := s.find(id)
	if err != nil {
		return nil, err
	}
	name := s.path(s.nameOf(id))
	file, err := s.fs.Open(name)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, fmt.Errorf("snapshot at %v: %w", id, err)
	}
	if err != nil {
		return nil, fmt.Errorf("snapshot at %v: %w: %w", id, ErrNotOpened, err)
	}
	p, err := s.readLayout(file, name, id)
	if err != nil {
		s.recordDamage(info, err)
		return nil, errors.Join(err, file.Close())
	}
	return &Raw{s, file, name, p, release}, nil
}

// Info describes the file.
func (r *Raw) Info() Info {
	return Info{ID: r.layout.id, Size: r.layout.size, Identity: r.layout.identity}
}

// ReadAt reads bytes of the file.
func (r *Raw) ReadAt(p []byte, offset int64) (int, error) { return r.file.ReadAt(p, offset) }

// Close closes the file.
func (r *Raw) Close() error {
	defer r.release()
	return r.file.Close()
}

// next reads the next part of the file, and records any damage in the store.
func (r *Raw) next(w *walker) (content []byte, ok bool, err error) {
	content, ok, err = w.next(w.size)
	r.store.recordDamage(r.Info(), err)
	return content, ok, err
}

// Verify reads and checks a whole snapshot. It returns a *vfs.CorruptError for damage,
// and the error of ctx if that ends first. The bytes may come from the system's cache.
func (s *Store) Verify(ctx context.Context, id ID) error {
	raw, err := s.Raw(id)
	if err != nil {
		return err
	}
	return errors.Join(raw.verify(ctx, raw.file), raw.Close())
}

// Scrub is Verify for a file at rest, see [vfs.ForScrub]. A snapshot that newer ones have replaced
// is no error. One that has vanished otherwise is damaged.
func (s *Store) Scrub(id ID, pace vfs.Pace) (err error) {
	s.naming.Lock() // so that the file is not pruned in between
	info, replaced := s.find(id)
	raw, err := s.Raw(id)
	s.naming.Unlock()
	defer func() { s.recordDamage(info, err) }()
	switch {
	case replaced != nil, info.Foreign: // the recovery of a cluster leaves foreign ones
		return nil
	case errors.Is(err, ErrNotOpened), errors.As(err, new(*vfs.CorruptError)):
		return err
	case err != nil:
		return vfs.Corruptf(s.path(s.nameOf(id)), 0, "%v", err)
	}
	defer raw.Close() // it was only read
	file := vfs.ForScrub(raw.file, raw.name, raw.layout.size, pace)
	if _, err := s.readHeader(file, raw.name, id); err != nil {
		return err
	}
	return raw.verify(context.Background(), file)
}

// verify checks all parts after the header.
func (r *Raw) verify(ctx context.Context, file io.ReaderAt) (err error) {
	w := newWalker(file, r.name, r.layout)
	for more := true; more && err == nil; {
		if err = ctx.Err(); err == nil {
			_, more, err = r.next(w)
		}
	}
	return err
}

// Reader reads a snapshot. It is used by one goroutine at a time. It stays readable while it is open, even
// if the store removes the file.
type Reader struct {
	raw      *Raw
	walker   *walker
	metadata []byte
	rest     []byte // of the chunk that was read last
	err      error
}

// Open opens a snapshot and reads its metadata. The error matches fs.ErrNotExist if the store has no such
// snapshot. It is a *vfs.CorruptError if the file is damaged.
func (s *Store) Open(id ID) (*Reader, error) {
	raw, err := s.Raw(id)
	if err != nil {
		return nil, err
	}
	r := &Reader{raw: raw, walker: newWalker(raw.file, raw.name, raw.layout)}
	if err := r.readMetadata(); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return r, nil
}

// readMetadata reads the metadata into memory. Its length is safe to allocate, because the file is
// longer.
func (r *Reader) readMetadata() error {
	r.metadata = make([]byte, 0, r.walker.metadata)
	for r.walker.read < r.walker.metadata {
		content, _, err := r.raw.next(r.walker)
		if err != nil {
			return err
		}
		r.metadata = append(r.metadata, content...)
	}
	return nil
}

// Info describes the file.
func (r *Reader) Info() Info { return r.raw.Info() }

// Metadata returns the metadata, which must not be changed.
func (r *Reader) Metadata() []byte { return r.metadata }

// DataSize returns the length of the data.
func (r *Reader) DataSize() int64 { return r.walker.data }

// Read reads the data. It returns only checked bytes, and io.EOF only if the whole
// file was intact.
func (r *Reader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 && len(p) > 0 {
		if r.err != nil {
			return 0, r.err
		}
		content, more, err := r.raw.next(r.walker)
		if err == nil && !more {
			err = io.EOF
		}
		r.rest, r.err = content, err
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// Err returns the error that Read has encountered, other than io.EOF.
func (r *Reader) Err() error {
	if r.err == io.EOF {
		return nil
	}
	return r.err
}

// Close closes the file.
func (r *Reader) Close() error { return r.raw.Close() }
