package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	iofs "io/fs"
	"math"

	"github.com/raft/raft/internal/store/vfs"
)

// ErrGap is returned by [Receiver.Write] if earlier bytes are missing, and by Commit if
// any are. Next returns the first missing offset.
var ErrGap = errors.New("bytes are missing")

// Receiver receives the file of a snapshot. It is used by one goroutine at a time, and ends with Commit,
// Close or Abort. A disk error or invalid bytes also end it. It then removes the file, and every later
// call returns that error.
type Receiver struct {
	store    *Store
	info     Info // the size of a stream is 0 until SetSize
	name     string
	isStream bool
	file     vfs.File
	next     int64   // all bytes before it are written
	walker   *walker // all bytes before its offset are checked; nil until the header has arrived
	synced   int64   // all bytes before it are durable, unless a sync is running
	marks    int64   // the number of marks written
	err      error   // why it has ended
}

// Receive starts receiving a file, or resumes an interrupted transfer of it, even after
// a restart. It discards an interrupted transfer of another file, because the .part
// belongs to the latest transfer. It reserves space for the whole file if the system
// can.
//
// A size of 0 begins a stream, whose size comes later. It is never resumed, because its sender cannot go back.
func (s *Store) Receive(info Info) (*Receiver, error) {
	info.Err = nil
	if info.Index == 0 || info.Size != 0 && info.Size < headerBytes+trailerBytes {
		return nil, fmt.Errorf("a snapshot at %v cannot have %d bytes", info.ID, info.Size)
	}
	if err := s.claim(info.ID, &s.receiving); err != nil {
		return nil, err
	}
	r := &Receiver{store: s, info: info, name: partialName(info), isStream: info.Size == 0}
	if r.isStream {
		r.name = tempName(info.ID, info.Identity)
	}
	resumed, err := r.resume()
	if errors.Is(err, ErrNotOpened) { // keep the partial file
		s.release(&s.receiving)
		return nil, err
	}
	if err == nil && !resumed {
		err = r.begin()
	}
	if err != nil {
		return nil, r.fail(err)
	}
	return r, nil
}

// begin creates a new file, and removes any other partial one.
func (r *Receiver) begin() error {
	s := r.store
	if err := s.removePartial(); err != nil {
		return err
	}
	file, err := s.fs.Create(s.path(r.name))
	if err != nil {
		return err
	}
	r.file = file
	if r.isStream {
		return nil
	}
	s.setPartial(&r.info)
	if err = file.Allocate(r.info.Size); errors.Is(err, errors.ErrUnsupported) {
		err = file.Truncate(r.info.Size)
	}
	if err != nil {
		return err
	}
	return s.fs.SyncDir(s.dir)
}

// resume continues an existing file. It returns false if the transfer must start over.
func (r *Receiver) resume() (bool, error) {
	if r.isStream {
		return false, nil
	}
	file, err := r.store.fs.Open(r.store.path(r.name))
	if errors.Is(err, iofs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("%w: %w", ErrNotOpened, err)
	}
	r.file = file
	err = r.restore()
	var corrupt *vfs.CorruptError
	if err == nil || !errors.As(err, &corrupt) {
		return true, err
	}
	*r = Receiver{store: r.store, info: r.info, name: r.name}
	return false, file.Close()
}

// restore finds out how far the file is durable. What looks like damage may also be a
// transfer that stopped early.
func (r *Receiver) restore() error {
	size, err := r.file.Size()
	if err != nil {
		return err
	}
	through, err := r.readMarks()
	if err != nil {
		return err
	}
	if err := r.check(through); err != nil {
		return err
	}
	if size != r.info.Size || through == 0 {
		return vfs.Corruptf(r.name, 0, "it has %d bytes, which were synced through %d", size, through)
	}
	r.next, r.synced = through, through
	return nil
}

// readMarks returns how far the file is durable, or 0 if it has no valid mark.
func (r *Receiver) readMarks() (through int64, err error) {
	b := make([]byte, markBytes)
	for i := range int64(2) {
		at := r.markOffset(i)
		if err := readFull(r.file, r.name, b, at); err != nil {
			return 0, err
		}
		if marked := decodeMark(b, r.info.Identity, at); marked > through {
			through, r.marks = marked, i+1
		}
	}
	return through, nil
}

// markOffset returns the offset of a mark. Marks alternate between two places.
func (r *Receiver) markOffset(number int64) int64 { return r.trailer() + number%2*markBytes }

// trailer is where the trailer begins.
func (r *Receiver) trailer() int64 { return r.info.Size - trailerBytes }

// Next returns the offset of the first missing byte.
func (r *Receiver) Next() int64 { return r.next }

// SetSize states the size of a stream, before its last bytes are written. One that cannot be right ends the transfer.
func (r *Receiver) SetSize(size int64) error {
	if r.err != nil || r.info.Size == size {
		return r.err
	}
	if r.info.Size > 0 || size < max(r.next, headerBytes+trailerBytes) {
		return r.fail(vfs.Corruptf(r.store.path(r.name), 0, "it cannot have %d bytes", size))
	}
	r.info.Size = size
	if r.walker == nil {
		return nil
	}
	p, err := r.layoutOf(r.walker.header)
	if err != nil {
		return r.fail(err)
	}
	r.walker.layout = p
	return nil
}

// end returns the size of the file, or one that no stream reaches.
func (r *Receiver) end() int64 { return cmp.Or(r.info.Size, math.MaxInt64) }

// Write writes bytes at an offset, and ignores those that it already has. The error
// matches ErrGap if earlier bytes are missing, and is a *vfs.CorruptError if the bytes
// are not those of a snapshot. An invalid position is an error that changes nothing.
func (r *Receiver) Write(offset int64, p []byte) error {
	switch {
	case r.err != nil:
		return r.err
	case offset < 0 || offset > r.end()-int64(len(p)):
		return fmt.Errorf("%d bytes at %d of a snapshot of %d", len(p), offset, r.info.Size)
	case offset > r.next:
		return fmt.Errorf("%w: those at %d arrived, those at %d are wanted", ErrGap, offset, r.next)
	case offset+int64(len(p)) <= r.next:
		return nil
	}
	if err := r.add(p[r.next-offset:]); err != nil {
		return r.fail(err)
	}
	return nil
}

// add writes the next bytes, and checks the parts that they complete.
func (r *Receiver) add(p []byte) error {
	if _, err := r.file.WriteAt(p, r.next); err != nil {
		return err
	}
	r.next += int64(len(p))
	limit := r.next
	if r.info.Size == 0 { // a short last chunk and the trailer must not be taken for a whole chunk
		limit -= trailerBytes
	}
	if r.isStream {
		r.store.setUnfinished(&r.store.streamed, Info{ID: r.info.ID, Size: r.next})
	}
	if err := r.check(limit); err != nil {
		return err
	}
	if r.checked()-r.synced < r.store.options.SyncBytes {
		vfs.StartWriting(r.file) // so that the next sync holds up the window for a shorter time
		return nil
	}
	return r.sync()
}

// checked returns the offset up to which the file was checked.
func (r *Receiver) checked() int64 {
	if r.walker == nil {
		return 0
	}
	return r.walker.offset
}

// check checks the parts that end up to limit.
func (r *Receiver) check(limit int64) error {
	if r.walker == nil && limit < headerBytes {
		return nil
	}
	if r.walker == nil {
		if err := r.readHeader(); err != nil {
			return err
		}
	}
	for {
		if _, ok, err := r.walker.next(limit); !ok {
			return err
		}
	}
}

// readHeader checks the header, and derives the layout of the file from it.
func (r *Receiver) readHeader() error {
	name := r.store.path(r.name)
	h, err := r.store.readHeader(r.file, name, r.info.ID)
	if err != nil {
		return err
	}
	if h.identity != r.info.Identity {
		return vfs.Corruptf(name, 0, "it is not the file that was announced")
	}
	p, err := r.layoutOf(h)
	if err == nil {
		r.walker = newWalker(r.file, name, p)
	}
	return err
}

// layoutOf returns the layout of the file. A stream of unknown size has only whole chunks of data.
func (r *Receiver) layoutOf(h header) (layout, error) {
	if r.info.Size == 0 {
		return layout{header: h, size: r.end()}, nil
	}
	p, err := newLayout(h, r.info.Size)
	if err != nil {
		return layout{}, vfs.Corruptf(r.store.path(r.name), 0, "%v", err)
	}
	return p, nil
}

// sync makes the received bytes durable, and then writes a mark, unless the trailer
// has already arrived.
func (r *Receiver) sync() error {
	r.synced = r.checked()
	if err := r.file.Sync(); err != nil {
		return err
	}
	if r.isStream || r.next > r.trailer() {
		return nil
	}
	at := r.markOffset(r.marks)
	r.marks++
	_, err := r.file.WriteAt(newMark(r.synced, r.info.Identity, at), at)
	return err
}

// Commit completes the snapshot. Once it has returned, the snapshot is durable and
// the newest one, and older ones may be gone. The error matches ErrGap if bytes are
// missing, which changes nothing.
func (r *Receiver) Commit() (Info, error) {
	switch {
	case r.err != nil:
		return Info{}, r.err
	case r.checked() < r.end():
		return Info{}, fmt.Errorf("%w: those at %d are wanted", ErrGap, r.next)
	}
	if err := r.store.install(r.file, r.name, r.info); err != nil {
		return Info{}, r.fail(err)
	}
	r.err = errFinished
	if r.isStream {
		r.store.lastStream.Store(r.info.Identity)
	}
	r.store.setPartial(nil)
	r.store.setUnfinished(&r.store.streamed, Info{})
	r.store.release(&r.store.receiving)
	return r.info, nil
}

// Close interrupts the transfer, which Receive can resume unless it is a stream. It does nothing once the
// transfer has ended.
func (r *Receiver) Close() error {
	if r.isStream {
		r.Abort()
	}
	if r.err != nil {
		return nil
	}
	if err := r.sync(); err != nil {
		return r.fail(err)
	}
	r.err = errFinished
	defer r.store.release(&r.store.receiving)
	return r.file.Close()
}

// Abort gives up the transfer and removes what has arrived. It does nothing once the transfer has ended.
func (r *Receiver) Abort() {
	if r.err == nil {
		_ = r.fail(errFinished)
	}
}

// fail ends the transfer with an error.
func (r *Receiver) fail(err error) error {
	r.err = err
	if r.file != nil {
		_ = r.file.Close()
	}
	if r.isStream {
		_ = r.store.remove(r.name) // or else the next start does
		r.store.setUnfinished(&r.store.streamed, Info{})
	}
	_ = r.store.removePartial() // on failure, the next start removes it or resumes at its mark
	r.store.release(&r.store.receiving)
	return err
}
