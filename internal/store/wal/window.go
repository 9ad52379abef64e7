package wal

import (
	"fmt"
	"slices"

	"github.com/raft/raft/internal/wire/crc32c"
)

// windowBytes is how much is read at once.
const windowBytes = 1 << 20

// window is the part of a file that was read last.
type window struct {
	segment *segment
	size    int64 // of the file
	start   int64
	bytes   []byte
}

func (w *window) reset(s *segment, size int64) {
	*w = window{segment: s, size: size, bytes: w.bytes[:0]}
}

// at returns n bytes at a position, which must be within the file. They are valid until the next call.
func (w *window) at(pos, n int64) ([]byte, error) {
	if offset := pos - w.start; offset >= 0 && offset+n <= int64(len(w.bytes)) {
		return w.bytes[offset : offset+n], nil
	}
	length := max(n, min(windowBytes, w.size-pos))
	w.start = pos
	w.bytes = slices.Grow(w.bytes[:0], int(length))[:length]
	if got, err := w.segment.file.ReadAt(w.bytes, pos); got < len(w.bytes) {
		w.bytes = w.bytes[:0]
		return nil, fmt.Errorf("%s: %w", w.segment.name, err)
	}
	return w.bytes[:n], nil
}

// checksum returns the checksum of n bytes at a position.
func (w *window) checksum(pos, n int64) (uint32, error) {
	sum := uint32(0)
	for n > 0 {
		b, err := w.at(pos, min(n, windowBytes))
		if err != nil {
			return 0, err
		}
		sum = crc32c.Extend(sum, b)
		pos += int64(len(b))
		n -= int64(len(b))
	}
	return sum, nil
}
