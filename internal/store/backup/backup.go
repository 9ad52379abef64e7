// Package backup defines the format of backups. A backup is written and read sequentially, so it can go
// through a pipe.
//
//	header    0          8          12
//	          +----------+----------+
//	          | raft.bak | version  |
//	          |          | 1, u32   |
//	          +----------+----------+
//
//	part      0          4          8          12
//	          +----------+----------+----------+-------------+
//	          | kind u32 | length   | checksum | content ... |
//	          |          | u32      | u32      |             |
//	          +----------+----------+----------+-------------+
//
// The first part, of kind 1, has the metadata: a MessagePack array, which proto.BackupMetadata describes. Parts of
// kind 2 follow, each with up to 256 KiB of the state. An empty part of kind 3 ends the backup. All
// numbers are big endian. A checksum is the CRC-32C of the part's content and of all earlier bytes except
// checksums. So a missing, repeated or foreign part is detected.
package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/wire/crc32c"
)

const (
	magic   = "raft.bak"
	version = 1

	kindMetadata = 1
	kindState    = 2
	kindEnd      = 3

	partBytes     = 256 << 10
	maxPartBytes  = 1 << 30 // of the metadata
	partHeadBytes = 12
)

var (
	// ErrDamaged is matched by the error of a truncated or corrupt stream.
	ErrDamaged = errors.New("the backup is damaged")

	// ErrNewer is matched by the error of a backup of a later version.
	ErrNewer = errors.New("a later version of this library wrote the backup")
)

// Begins reports whether these first bytes of a file are those of a backup, which may be damaged.
func Begins(start []byte) bool { return bytes.HasPrefix(start, []byte(magic)) }

// Writer writes a backup. Its end is written by Close.
type Writer struct {
	w      io.Writer
	sum    uint32
	parts  int    // that were written
	buffer []byte // space for a part head, then the content of the next part so far
}

// NewWriter begins a backup.
func NewWriter(w io.Writer, metadata []byte) (*Writer, error) {
	b := &Writer{w: w, buffer: make([]byte, partHeadBytes, partHeadBytes+partBytes)}
	head := binary.BigEndian.AppendUint32([]byte(magic), version)
	b.sum = crc32c.Checksum(head)
	if _, err := w.Write(head); err != nil {
		return nil, err
	}
	return b, b.writePart(kindMetadata, append(make([]byte, partHeadBytes), metadata...))
}

// writePart writes a part, which starts with space for its head.
func (b *Writer) writePart(kind uint32, part []byte) error {
	binary.BigEndian.PutUint32(part, kind)
	binary.BigEndian.PutUint32(part[4:], uint32(len(part)-partHeadBytes))
	b.sum = crc32c.Extend(crc32c.Extend(b.sum, part[:8]), part[partHeadBytes:])
	binary.BigEndian.PutUint32(part[8:], b.sum)
	_, err := b.w.Write(part)
	if b.parts++; b.parts%32 == 0 {
		vfs.StartWriting(b.w)
	}
	return err
}

// Write adds to the state.
func (b *Writer) Write(p []byte) (int, error) {
	written := 0
	for len(p) > 0 {
		n := min(len(p), cap(b.buffer)-len(b.buffer))
		b.buffer = append(b.buffer, p[:n]...)
		written, p = written+n, p[n:]
		if len(b.buffer) == cap(b.buffer) {
			if err := b.flush(); err != nil {
				return written, err
			}
		}
	}
	return written, nil
}

func (b *Writer) flush() error {
	if len(b.buffer) == partHeadBytes {
		return nil
	}
	err := b.writePart(kindState, b.buffer)
	b.buffer = b.buffer[:partHeadBytes]
	return err
}

// Close completes the backup. It does not close the writer below.
func (b *Writer) Close() error {
	if err := b.flush(); err != nil {
		return err
	}
	return b.writePart(kindEnd, make([]byte, partHeadBytes))
}

// Reader reads a backup.
type Reader struct {
	Metadata []byte

	r    io.Reader
	sum  uint32
	part bytes.Buffer
	rest []byte // of the part that was read last
	err  error
}

// NewReader reads the metadata.
func NewReader(r io.Reader) (*Reader, error) {
	head := make([]byte, len(magic)+4)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, damaged(err, "it has no header")
	}
	if string(head[:len(magic)]) != magic {
		return nil, damaged(nil, "it begins with %q, and a backup with %q: it may be the error of a download, or have passed through base64 or a redirection in PowerShell", head[:len(magic)], magic)
	}
	if v := binary.BigEndian.Uint32(head[len(magic):]); v == 0 {
		return nil, damaged(nil, "its format has version 0")
	} else if v != version {
		return nil, fmt.Errorf("%w: its format has version %d, and this one reads version %d", ErrNewer, v, version)
	}
	b := &Reader{r: r, sum: crc32c.Checksum(head)}
	kind, content, err := b.next(maxPartBytes)
	if err == nil && kind != kindMetadata {
		err = damaged(nil, "it has no metadata")
	}
	b.Metadata, b.part = content, bytes.Buffer{}
	return b, err
}

// next reads a part. Its content is valid until the next call.
func (b *Reader) next(limit uint32) (kind uint32, content []byte, err error) {
	head := make([]byte, partHeadBytes)
	if _, err := io.ReadFull(b.r, head); err != nil {
		return 0, nil, damaged(err, "it ends early")
	}
	kind, length := binary.BigEndian.Uint32(head), binary.BigEndian.Uint32(head[4:])
	if length > limit {
		return 0, nil, damaged(nil, "a part of it would have %d bytes", length)
	}
	b.part.Reset()
	_, err = b.part.ReadFrom(io.LimitReader(b.r, int64(length))) // allocates only for bytes that arrive
	if content = b.part.Bytes(); err != nil || len(content) < int(length) {
		return 0, nil, damaged(err, "it ends early")
	}
	b.sum = crc32c.Extend(crc32c.Extend(b.sum, head[:8]), content)
	if b.sum != binary.BigEndian.Uint32(head[8:]) {
		return 0, nil, damaged(nil, "a checksum does not match")
	}
	return kind, content, nil
}

// Read reads the state. It returns only what was checked, and io.EOF only if the backup is whole.
func (b *Reader) Read(p []byte) (int, error) {
	b.fill()
	if len(b.rest) == 0 {
		return 0, b.err
	}
	n := copy(p, b.rest)
	b.rest = b.rest[n:]
	return n, nil
}

// fill reads parts until there is some of the state, or an error.
func (b *Reader) fill() {
	for len(b.rest) == 0 && b.err == nil {
		switch kind, content, err := b.next(partBytes); {
		case err != nil:
			b.err = err
		case kind == kindEnd:
			b.err = b.finish()
		case kind != kindState:
			b.err = damaged(nil, "it has a part of kind %d", kind)
		default:
			b.rest = content
		}
	}
}

// finish returns io.EOF. It reads no further, unless the stream is [Entire].
func (b *Reader) finish() error {
	if _, ok := b.r.(Entire); !ok {
		return io.EOF
	}
	return skipPadding(b.r)
}

// WriteTo writes the state to w. It reads and checks the next parts while another goroutine writes.
func (b *Reader) WriteTo(w io.Writer) (written int64, err error) {
	const ahead = 16
	free, full, ended := make(chan []byte, ahead), make(chan []byte, ahead), make(chan error, 1)
	for range ahead {
		free <- nil
	}
	go func() {
		defer close(ended)
		defer close(free)
		for part := range full {
			n, err := w.Write(part)
			written += int64(n)
			if err != nil {
				ended <- err
				return
			}
			free <- part
		}
	}()
	for spare := range free {
		b.fill()
		if len(b.rest) == 0 {
			break
		}
		full <- b.rest
		b.rest, b.part = nil, *bytes.NewBuffer(spare)
	}
	close(full)
	if err = <-ended; err == nil && b.err != io.EOF {
		err = b.err
	}
	return written, err
}

// damaged returns an error that matches ErrDamaged. If cause is a read error other than an early end, it
// returns cause.
func damaged(cause error, format string, args ...any) error {
	if cause != nil && !errors.Is(cause, io.EOF) && !errors.Is(cause, io.ErrUnexpectedEOF) {
		return cause
	}
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}
