package snapshot

import (
	"fmt"
	"io"
)

// Encoder writes the bytes of a snapshot's file in order, one part at a time. It needs to know no length in advance.
type Encoder struct {
	header header
	out    io.Writer
	offset int64  // of the next part
	buffer []byte // space for a chunk head, then the content of the next chunk so far
}

// NewEncoder returns the encoder of a new file, which the store does not keep. Begin must follow.
func (s *Store) NewEncoder(id ID, out io.Writer) *Encoder {
	return &Encoder{
		header: header{id: id, identity: s.options.Random(), fingerprint: s.options.Fingerprint, chunk: int64(s.options.ChunkBytes)},
		out:    out, buffer: make([]byte, chunkHeadBytes, chunkHeadBytes+s.options.ChunkBytes),
	}
}

// Info describes the file, as far as it is written.
func (e *Encoder) Info() Info {
	return Info{ID: e.header.id, Size: e.offset, Identity: e.header.identity}
}

// Begin writes everything before the data.
func (e *Encoder) Begin(metadata []byte) error {
	if e.header.id.Index == 0 || len(metadata) > maxMetadataBytes {
		return fmt.Errorf("a snapshot at %v with %d bytes of metadata: want an entry, and at most %d bytes", e.header.id, len(metadata), maxMetadataBytes)
	}
	e.header.metadata = int64(len(metadata))
	if err := e.put(e.header.encode()); err != nil {
		return err
	}
	if err := e.add(kindMetadata, metadata); err != nil {
		return err
	}
	return e.flush(kindMetadata)
}

// Write adds to the data.
func (e *Encoder) Write(p []byte) (int, error) {
	if err := e.add(kindData, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// End writes the rest of the data, and the trailer.
func (e *Encoder) End() error {
	if err := e.flush(kindData); err != nil {
		return err
	}
	p, err := newLayout(e.header, e.offset+trailerBytes)
	if err != nil {
		panic(fmt.Sprintf("snapshot: wrote a file of which %v", err))
	}
	return e.put(p.trailer())
}

// add puts bytes into chunks, and writes each that is full.
func (e *Encoder) add(kind uint32, p []byte) error {
	for len(p) > 0 {
		n := min(len(p), cap(e.buffer)-len(e.buffer))
		e.buffer = append(e.buffer, p[:n]...)
		p = p[n:]
		if len(e.buffer) < cap(e.buffer) {
			break
		}
		if err := e.flush(kind); err != nil {
			return err
		}
	}
	return nil
}

// flush writes the chunk that is in the buffer, if there is one.
func (e *Encoder) flush(kind uint32) error {
	if len(e.buffer) == chunkHeadBytes {
		return nil
	}
	sealChunk(e.buffer, kind, e.header.identity, e.offset)
	if err := e.put(e.buffer); err != nil {
		return err
	}
	e.buffer = e.buffer[:chunkHeadBytes]
	return nil
}

func (e *Encoder) put(b []byte) error {
	n, err := e.out.Write(b)
	e.offset += int64(n)
	return err
}
