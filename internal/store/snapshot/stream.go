package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/raft/raft/internal/store/vfs"
)

// Stream reads the file of a snapshot from its beginning to its end. It needs neither a store, nor the
// fingerprint, nor the length of the file.
type Stream struct {
	ID       ID
	Metadata []byte

	r      io.Reader
	name   string
	header header
	offset int64 // of the next part
	buffer []byte
	rest   []byte // of the chunk that was read last
	err    error
}

// Begins reports whether b is the beginning of a snapshot's file.
func Begins(b []byte) bool { return bytes.HasPrefix(b, []byte(magic)) }

// NewStream reads the metadata. Damage is a *vfs.CorruptError with the given name.
func NewStream(r io.Reader, name string) (*Stream, error) {
	s, b := &Stream{r: r, name: name}, make([]byte, headerBytes)
	if err := s.fill(b); err != nil {
		return nil, err
	}
	h, err := decodeHeader(b)
	if err != nil {
		return nil, headerError(name, err)
	}
	s.ID, s.header, s.offset, s.buffer = h.id, h, headerBytes, make([]byte, trailerBytes+h.chunk)
	for int64(len(s.Metadata)) < h.metadata {
		content, err := s.next(kindMetadata)
		if err != nil {
			return nil, err
		}
		s.Metadata = append(s.Metadata, content...)
	}
	return s, nil
}

// Read reads the data. It returns only checked bytes, and io.EOF only if the whole file was intact.
func (s *Stream) Read(p []byte) (int, error) {
	for len(s.rest) == 0 {
		if s.err != nil {
			return 0, s.err
		}
		s.rest, s.err = s.next(kindData)
	}
	n := copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

// next returns the content of a chunk, or io.EOF after the last one of the data.
func (s *Stream) next(kind uint32) ([]byte, error) {
	if err := s.fill(s.buffer[:chunkHeadBytes]); err != nil {
		return nil, err
	}
	if kind == kindData && binary.BigEndian.Uint32(s.buffer) == kindTrailer {
		return nil, s.finish()
	}
	b := s.buffer[:chunkHeadBytes+min(int64(binary.BigEndian.Uint32(s.buffer[8:])), s.header.chunk)]
	if err := s.fill(b[chunkHeadBytes:]); err != nil {
		return nil, err
	}
	if !isChunk(b, kind, s.header.identity, s.offset) {
		return nil, vfs.Corruptf(s.name, s.offset, "a chunk is not what was written")
	}
	s.offset += int64(len(b))
	return b[chunkHeadBytes:], nil
}

// finish reads the rest of the trailer. It returns io.EOF if the trailer is valid and nothing follows.
func (s *Stream) finish() error {
	b := s.buffer[:trailerBytes]
	if err := s.fill(b[chunkHeadBytes:]); err != nil {
		return err
	}
	if p, err := newLayout(s.header, s.offset+trailerBytes); err != nil || !bytes.Equal(b, p.trailer()) {
		return corruptTrailer(s.name, s.offset)
	}
	if _, err := io.ReadFull(s.r, b[:1]); err != nil {
		return err
	}
	return vfs.Corruptf(s.name, s.offset+trailerBytes, "other bytes follow its end")
}

func (s *Stream) fill(b []byte) error {
	_, err := io.ReadFull(s.r, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return vfs.Corruptf(s.name, s.offset, "it ends early")
	}
	return err
}
