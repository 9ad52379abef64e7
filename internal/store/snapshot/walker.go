package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/raft/raft/internal/store/vfs"
)

// walker reads a file part by part, and returns only checked bytes.
type walker struct {
	layout
	file   io.ReaderAt
	name   string
	offset int64 // of the next part
	read   int64 // bytes of metadata and data before that part
	buffer []byte
}

// newWalker starts after the header.
func newWalker(file io.ReaderAt, name string, p layout) *walker {
	longest := max(trailerBytes, min(chunkHeadBytes+p.chunk, p.size))
	return &walker{layout: p, file: file, name: name, offset: headerBytes, buffer: make([]byte, longest)}
}

// part returns the expected kind and length of the next part. The length is 0 after the last one.
func (w *walker) part() (kind uint32, length int64) {
	trailer := w.size - trailerBytes
	switch {
	case w.offset == w.size:
		return 0, 0
	case w.offset == trailer:
		return kindTrailer, trailerBytes
	case w.read < w.metadata:
		return kindMetadata, chunkHeadBytes + min(w.chunk, w.metadata-w.read)
	default:
		return kindData, min(chunkHeadBytes+w.chunk, trailer-w.offset)
	}
}

// next reads the next part and advances past it. It returns the content of a chunk,
// which is valid until the next call. It returns false if no part is left, or if
// the part ends after limit.
func (w *walker) next(limit int64) (content []byte, ok bool, err error) {
	kind, length := w.part()
	if length == 0 || w.offset+length > limit {
		return nil, false, nil
	}
	b := w.buffer[:length]
	if err := readFull(w.file, w.name, b, w.offset); err != nil {
		return nil, false, err
	}
	switch {
	case kind == kindTrailer && !bytes.Equal(b, w.trailer()):
		return nil, false, corruptTrailer(w.name, w.offset)
	case kind != kindTrailer && !isChunk(b, kind, w.identity, w.offset):
		return nil, false, vfs.Corruptf(w.name, w.offset, "a chunk of %d bytes is not what was written", length)
	case kind != kindTrailer:
		content = b[chunkHeadBytes:]
	}
	w.offset += length
	w.read += int64(len(content))
	return content, true, nil
}

func corruptTrailer(name string, offset int64) error {
	return vfs.Corruptf(name, offset, "its trailer is wrong or misplaced")
}

// readFull fills b. A file that ends earlier is damaged.
func readFull(file io.ReaderAt, name string, b []byte, offset int64) error {
	n, err := file.ReadAt(b, offset)
	switch {
	case n == len(b):
		return nil
	case errors.Is(err, io.EOF):
		return vfs.Corruptf(name, offset+int64(n), "it ends there")
	default:
		return err
	}
}

const reasonOtherCluster = "it belongs to another cluster"

// readHeader reads the header of a file, and checks that it belongs to that snapshot and this cluster.
func (s *Store) readHeader(file io.ReaderAt, name string, id ID) (header, error) {
	b := make([]byte, headerBytes)
	if err := readFull(file, name, b, 0); err != nil {
		return header{}, err
	}
	h, err := decodeHeader(b)
	switch {
	case err != nil:
		return header{}, headerError(name, err)
	case h.id != id:
		return header{}, vfs.Corruptf(name, 0, "it is the snapshot at %v, where the one at %v should be", h.id, id)
	case h.fingerprint != s.options.Fingerprint:
		return header{}, vfs.Corruptf(name, 0, reasonOtherCluster)
	default:
		return h, nil
	}
}

// headerError adds the name of the file to an error of decodeHeader.
func headerError(name string, err error) error {
	if errors.As(err, new(vfs.NewerError)) {
		return fmt.Errorf("%s: %w", name, err)
	}
	return vfs.Corruptf(name, 0, "%v", err)
}

// readLayout reads and checks the header and trailer of a complete file.
func (s *Store) readLayout(file vfs.File, name string, id ID) (layout, error) {
	size, err := file.Size()
	if err != nil {
		return layout{}, err
	}
	h, err := s.readHeader(file, name, id)
	if err != nil {
		return layout{}, err
	}
	p, err := newLayout(h, size)
	if err != nil {
		return layout{}, vfs.Corruptf(name, 0, "%v", err)
	}
	b := make([]byte, trailerBytes)
	if err := readFull(file, name, b, size-trailerBytes); err != nil {
		return layout{}, err
	}
	if !bytes.Equal(b, p.trailer()) {
		return layout{}, corruptTrailer(name, size-trailerBytes)
	}
	return p, nil
}
