package snapshot

import (
	"errors"

	"github.com/raft/raft/internal/store/vfs"
)

// Writer writes a snapshot that this node takes. It is used by one goroutine at a time, and ends with
// Commit or Abort. An error also ends it. It then removes the file to free its space, and every later call
// returns that error.
type Writer struct {
	store   *Store
	encoder *Encoder
	file    vfs.File
	synced  int64 // the offset at the last sync
	err     error // why it has ended
}

// Create begins a snapshot. The metadata is written before it returns.
func (s *Store) Create(id ID, metadata []byte) (*Writer, error) {
	if err := s.claim(id, &s.writing); err != nil {
		return nil, err
	}
	w := &Writer{store: s}
	w.encoder = s.NewEncoder(id, (*partWriter)(w))
	file, err := s.fs.Create(s.path(w.name()))
	if err == nil {
		w.file = file
		err = w.encoder.Begin(metadata)
	}
	if err != nil {
		return nil, w.fail(err)
	}
	return w, nil
}

func (w *Writer) name() string { return tempName(w.encoder.header.id, w.encoder.header.identity) }

// Write adds to the data.
func (w *Writer) Write(p []byte) (int, error) {
	if w.err != nil {
		return 0, w.err
	}
	if _, err := w.encoder.Write(p); err != nil {
		return 0, w.fail(err)
	}
	return len(p), nil
}

// partWriter takes the output of a Writer's encoder.
type partWriter Writer

func (w *partWriter) Write(part []byte) (int, error) {
	written := w.encoder.Info()
	n, err := w.file.WriteAt(part, written.Size)
	written.Size += int64(n)
	w.store.setUnfinished(&w.store.written, written)
	if err != nil || written.Size-w.synced < w.store.options.SyncBytes {
		return n, err
	}
	w.synced = written.Size
	if w.store.options.WriteBehind {
		vfs.StartWriting(w.file)
		return n, nil
	}
	return n, w.file.Sync()
}

// Commit completes the snapshot. Once it has returned, the snapshot is durable and
// the newest one, and older ones may be gone.
func (w *Writer) Commit() (Info, error) {
	if w.err != nil {
		return Info{}, w.err
	}
	err := w.encoder.End()
	if err == nil {
		err = w.store.install(w.file, w.name(), w.encoder.Info())
	}
	if err != nil {
		return Info{}, w.fail(err)
	}
	w.err = errFinished
	w.store.setUnfinished(&w.store.written, Info{})
	w.store.release(&w.store.writing)
	return w.encoder.Info(), nil
}

// Abort gives up the snapshot and removes its file. It does nothing once the Writer
// has ended.
func (w *Writer) Abort() error {
	if w.err != nil {
		return nil
	}
	w.err = errFinished
	return w.discard()
}

// fail ends the snapshot with an error.
func (w *Writer) fail(err error) error {
	w.err = err
	_ = w.discard() // the next Store.Clean removes any remains
	return err
}

func (w *Writer) discard() error {
	defer w.store.release(&w.store.writing)
	w.store.setUnfinished(&w.store.written, Info{})
	if w.file == nil {
		return nil
	}
	return errors.Join(w.file.Close(), w.store.remove(w.name()))
}
