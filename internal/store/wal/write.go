package wal

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/wire/crc32c"
)

// beginBatch starts a batch. The caller appends its records to buffer, and its bodies to pieces.
func (j *journal) beginBatch() {
	j.buffer = append(j.buffer[:0], make([]byte, headBytes)...)
	j.pieces = append(j.pieces[:0], nil) // for the buffer
}

// writeBatch makes the batch durable, and returns the offset of its bodies in the active segment.
func (j *journal) writeBatch() (int64, error) {
	var bodies int64
	for _, body := range j.pieces[1:] {
		bodies += int64(len(body))
	}
	if len(j.buffer) > headBytes+maxRecordsBytes || int64(len(j.buffer))+bodies > maxBatchBytes {
		return 0, fmt.Errorf("a batch of %d runs with %d bytes is too large for a log", len(j.pieces)-1, bodies)
	}
	h := j.nextHead(j.buffer[headBytes:], bodies)
	if err := j.freeSpace(h.length()); errors.Is(err, ErrNoSpace) {
		return 0, err
	} else if err != nil {
		return 0, j.fail(err)
	}
	s := j.active()
	sum := h.encode(j.buffer, s.salt, j.position)
	j.pieces[0] = j.buffer
	prewrite := j.prewriteZeros(s, j.position+h.length())
	j.pieces = append(j.pieces, zeros[:h.length()-int64(len(j.buffer))-bodies], prewrite)
	if len(prewrite) > 0 { // they may give an emptied file its full size again
		if err := s.checkName(); err != nil {
			return 0, j.fail(err)
		}
	}
	if err := j.writeAndSync(s, h.length()); errors.Is(err, ErrNoSpace) {
		return 0, err
	} else if err != nil {
		return 0, j.fail(err)
	}
	if err := s.checkName(); err != nil {
		return 0, j.fail(err)
	}
	at := j.position + int64(len(j.buffer))
	j.advance(h.length(), sum)
	return at, nil
}

// nextHead returns the head of the next batch.
func (j *journal) nextHead(records []byte, bodies int64) head {
	return head{
		number: j.next, syncedThrough: j.next - 1, previous: j.previous,
		recordsLength: uint32(len(records)), bodiesLength: uint32(bodies), recordChecksum: crc32c.Checksum(records),
	}
}

// advance moves past a durable batch.
func (j *journal) advance(length int64, checksum uint32) {
	j.position += length
	j.next++
	j.previous = checksum
	j.mu.Lock()
	defer j.mu.Unlock()
	s := j.active()
	s.filled, s.firstBytes = j.position, cmp.Or(s.firstBytes, length)
}

// zeros is the source of padding and of prewritten space.
var zeros [512 << 10]byte

const (
	minPrewrite = 64 << 10  // of zeros
	largeBatch  = 256 << 10 // from here on zeros cost more than a faster sync saves, on disks with little bandwidth
	heavyLoad   = 32 << 10  // and so they do in a shared log, from this average size on
)

// prewriteZeros returns the zeros to write after a batch that ends at end, so that later batches overwrite
// written space. It starts with few, because many logs stay small.
func (j *journal) prewriteZeros(s *segment, end int64) []byte {
	if end <= s.written {
		return nil
	}
	n := int64(0)
	if j.options.Prewrite && end-j.position < largeBatch && j.usualBatch < heavyLoad {
		n = min(max(end, minPrewrite), int64(len(zeros)), s.size-end)
	}
	s.written = end + n
	return zeros[:n]
}

// writeAndSync writes the pieces, which begin with a batch of a length, and syncs them.
func (j *journal) writeAndSync(s *segment, length int64) error {
	var written int64
	err := j.insist(func() error {
		n, err := s.file.WritevAt(j.pieces, j.position)
		if written = max(written, int64(n)); int64(n) >= length && vfs.IsNoSpace(err) {
			return nil // only zeros were refused
		}
		return err
	})
	clear(j.pieces) // the bodies are the caller's
	if err = j.refusal(err); errors.Is(err, ErrNoSpace) {
		return cmp.Or(j.undo(s, written), err)
	} else if err != nil {
		return err
	}
	return s.file.Sync()
}
