package wal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/wire/crc32c"
)

// The format of version 1, which must not change. The package comment has diagrams.
const (
	segmentMagic = "raft.wal"
	version      = 1

	// headerBytes is the part of a segment's header before the state.
	headerBytes = 112

	batchMagic = 0x62746368 // "btch"

	// headBytes is the part of a batch before its records.
	headBytes = 40
)

// The kinds of records, in their order within a batch.
const (
	recordState    = 1 // u32 length, bytes
	recordTruncate = 2 // u64 last
	recordRun      = 3 // u64 term, u64 first, u32 count, u32 length, u32 checksum
	recordCommit   = 4 // u64 index
	recordCompact  = 5 // u64 index, u64 term
	recordSeal     = 6
)

const runRecordBytes = 1 + 8 + 8 + 4 + 4 + 4

// maxStateBytes bounds the state, which every header repeats.
const maxStateBytes = 1 << 20

// maxRecordsBytes bounds the records of a batch, which recovery holds in memory:
// the largest state, and a hundred thousand runs.
const maxRecordsBytes = 4 << 20

// maxSegmentBytes bounds a file, because offsets in it have 32 bits.
const maxSegmentBytes int64 = math.MaxUint32

// maxBatchBytes bounds a batch.
const maxBatchBytes = maxSegmentBytes / 2

// maxNumber bounds numbers and indexes, so that additions cannot overflow. Counting never reaches it.
const maxNumber = 1 << 62

// sealBytes is what every segment keeps free at its end for its seal.
var sealBytes = align(headBytes + 1)

// align rounds up to where a batch may start.
func align(n int64) int64 { return (n + 7) &^ 7 }

// header is the beginning of a segment. It holds what must outlive the earlier segments.
type header struct {
	number     uint64 // of the segment, as in the name of its file
	salt       uint64 // seeds the checksums of its batches
	size       int64  // of the file
	firstBatch uint64 // the number of its first batch: all before are durable
	previous   uint32 // the checksum of the batch before that
	base       base
}

// base is the part of a header that repeats earlier records.
type base struct {
	summary             // version 2 has only the state, which is the owner
	firstSegment uint64 // the oldest segment that is needed; 0 in version 1
}

func (b base) equal(other base) bool {
	return b.summary.equal(other.summary) && b.firstSegment == other.firstSegment
}

// version returns the format of a header with this base.
func (b base) version() uint32 {
	if b.firstSegment != 0 {
		return sharedVersion
	}
	return version
}

// summary is everything that a log records except its entries.
type summary struct {
	state     []byte // nil: none yet
	commit    uint64
	compacted Position
	last      Position
}

func (s summary) equal(other summary) bool {
	return bytes.Equal(s.state, other.state) && (s.state == nil) == (other.state == nil) &&
		s.commit == other.commit && s.compacted == other.compacted && s.last == other.last
}

// length returns the offset of the first batch.
func (h header) length() int64 { return align(headerBytes + int64(len(h.base.state))) }

func (h header) encode() []byte {
	b := make([]byte, h.length())
	copy(b, segmentMagic)
	put := binary.BigEndian
	put.PutUint32(b[8:], h.base.version())
	// b[12:16] is the checksum.
	put.PutUint64(b[16:], h.number)
	put.PutUint64(b[24:], h.salt)
	put.PutUint64(b[32:], uint64(h.size))
	put.PutUint64(b[40:], h.firstBatch)
	put.PutUint64(b[48:], cmp.Or(h.base.firstSegment, h.base.commit))
	put.PutUint64(b[56:], h.base.compacted.Index)
	put.PutUint64(b[64:], h.base.compacted.Term)
	put.PutUint64(b[72:], h.base.last.Index)
	put.PutUint64(b[80:], h.base.last.Term)
	put.PutUint32(b[88:], h.previous)
	put.PutUint32(b[92:], uint32(len(h.base.state)))
	if h.base.state != nil {
		b[96] = 1
	}
	copy(b[headerBytes:], h.base.state)
	put.PutUint32(b[12:], headerChecksum(b))
	return b
}

// headerChecksum covers all bytes of a header except the checksum field.
func headerChecksum(b []byte) uint32 {
	return crc32c.Extend(crc32c.Checksum(b[:12]), b[16:])
}

// headerLength returns the length of a header, given its first headerBytes.
func headerLength(b []byte) (int64, error) {
	if string(b[:8]) != segmentMagic {
		return 0, errors.New("it does not begin like a segment of a log")
	}
	switch v := binary.BigEndian.Uint32(b[8:]); {
	case v == 0:
		return 0, errors.New("it has format version 0, which does not exist")
	case v > sharedVersion:
		return 0, vfs.NewerError{Have: v, Known: sharedVersion}
	}
	state := binary.BigEndian.Uint32(b[92:])
	if state > maxStateBytes {
		return 0, fmt.Errorf("its header has a state of %d bytes, more than the limit of %d", state, maxStateBytes)
	}
	return align(headerBytes + int64(state)), nil
}

// decodeHeader reads a whole header.
func decodeHeader(b []byte) (header, error) {
	get := binary.BigEndian
	if headerChecksum(b) != get.Uint32(b[12:]) {
		return header{}, errors.New("the checksum of its header is wrong")
	}
	h := header{
		number: get.Uint64(b[16:]), salt: get.Uint64(b[24:]), size: int64(get.Uint64(b[32:])),
		firstBatch: get.Uint64(b[40:]), previous: get.Uint32(b[88:]),
		base: base{summary: summary{
			commit:    get.Uint64(b[48:]),
			compacted: Position{get.Uint64(b[56:]), get.Uint64(b[64:])},
			last:      Position{get.Uint64(b[72:]), get.Uint64(b[80:])},
		}},
	}
	if get.Uint32(b[8:]) == sharedVersion {
		h.base = base{firstSegment: get.Uint64(b[48:])}
	}
	if b[96] != 0 {
		h.base.state = append([]byte{}, b[headerBytes:headerBytes+get.Uint32(b[92:])]...)
	}
	if !bytes.Equal(h.encode(), b) {
		return header{}, errors.New("its header has unexpected bytes")
	}
	if h.number > maxNumber || h.firstBatch == 0 || h.firstBatch > maxNumber || h.base.last.Index > maxNumber ||
		h.base.firstSegment > h.number {
		return header{}, errors.New("its header has impossible values")
	}
	if base := h.base; base.compacted.Index > base.commit || base.commit > base.last.Index {
		return header{}, fmt.Errorf("its header has a log that is compacted up to %d, committed up to %d and ends at %d",
			base.compacted.Index, base.commit, base.last.Index)
	}
	return h, nil
}

// head is the beginning of a batch.
type head struct {
	checksum       uint32 // of the head, and through it of everything in the batch
	number         uint64
	syncedThrough  uint64 // the last batch that was durable when this one was written
	previous       uint32 // the checksum of the batch before
	recordsLength  uint32
	bodiesLength   uint32
	recordChecksum uint32
}

// length is the size of the whole batch, padding included.
func (h head) length() int64 { return align(h.unpadded()) }

func (h head) unpadded() int64 { return headBytes + int64(h.recordsLength) + int64(h.bodiesLength) }

// encode writes the head to the front of b and returns its checksum. offset is that of the batch in its
// segment.
func (h head) encode(b []byte, salt uint64, offset int64) uint32 {
	put := binary.BigEndian
	put.PutUint32(b, batchMagic)
	put.PutUint64(b[8:], h.number)
	put.PutUint64(b[16:], h.syncedThrough)
	put.PutUint32(b[24:], h.previous)
	put.PutUint32(b[28:], h.recordsLength)
	put.PutUint32(b[32:], h.bodiesLength)
	put.PutUint32(b[36:], h.recordChecksum)
	sum := headChecksum(b, salt, offset)
	put.PutUint32(b[4:], sum)
	return sum
}

// headChecksum depends on the position of the batch, so that bytes from elsewhere never look like a batch.
// It sums the salt and the offset by hand, because package crc32 would move them to the heap.
func headChecksum(b []byte, salt uint64, offset int64) uint32 {
	var seed [16]byte
	binary.BigEndian.PutUint64(seed[:], salt)
	binary.BigEndian.PutUint64(seed[8:], uint64(offset))
	crc := ^uint32(0)
	for _, v := range seed {
		crc = crc32c.Table[byte(crc)^v] ^ crc>>8
	}
	return crc32c.Extend(^crc, b[8:headBytes])
}

// decodeHead reads the head at an offset. It returns false if there is no valid head.
func decodeHead(b []byte, salt uint64, offset int64) (head, bool) {
	get := binary.BigEndian
	if len(b) < headBytes || get.Uint32(b) != batchMagic || get.Uint32(b[4:]) != headChecksum(b, salt, offset) {
		return head{}, false
	}
	if get.Uint32(b[28:]) > maxRecordsBytes {
		return head{}, false
	}
	return head{
		checksum: get.Uint32(b[4:]), number: get.Uint64(b[8:]), syncedThrough: get.Uint64(b[16:]),
		previous: get.Uint32(b[24:]), recordsLength: get.Uint32(b[28:]), bodiesLength: get.Uint32(b[32:]),
		recordChecksum: get.Uint32(b[36:]),
	}, true
}

// records is the content of a batch, without the bodies of its runs.
type records struct {
	state    []byte // nil: unchanged
	truncate bool
	last     uint64 // after the truncation
	runs     []runRecord
	commit   uint64 // 0: unchanged
	compact  Position
	seal     bool
}

type runRecord struct {
	term, first uint64
	count       uint32
	length      uint32
	checksum    uint32
}

func (r runRecord) last() uint64 { return r.first + uint64(r.count) - 1 }

// empty reports whether the batch changes nothing.
func (r *records) empty() bool {
	return r.state == nil && !r.truncate && len(r.runs) == 0 && r.commit == 0 && r.compact == Position{}
}

func (r *records) isSeal() bool { return r.seal }

func (r *records) runCount() int { return len(r.runs) }

func (r *records) run(i int) runRecord { return r.runs[i] }

// appendTo encodes the records.
func (r *records) appendTo(b []byte) []byte {
	put := binary.BigEndian
	if r.state != nil {
		b = put.AppendUint32(append(b, recordState), uint32(len(r.state)))
		b = append(b, r.state...)
	}
	if r.truncate {
		b = put.AppendUint64(append(b, recordTruncate), r.last)
	}
	for _, run := range r.runs {
		b = put.AppendUint64(append(b, recordRun), run.term)
		b = put.AppendUint64(b, run.first)
		b = put.AppendUint32(b, run.count)
		b = put.AppendUint32(b, run.length)
		b = put.AppendUint32(b, run.checksum)
	}
	if r.commit != 0 {
		b = put.AppendUint64(append(b, recordCommit), r.commit)
	}
	if r.compact != (Position{}) {
		b = put.AppendUint64(append(b, recordCompact), r.compact.Index)
		b = put.AppendUint64(b, r.compact.Term)
	}
	if r.seal {
		b = append(b, recordSeal)
	}
	return b
}

var errRecords = errors.New("its records cannot be read")

// decode reads what appendTo wrote. It reuses runs, and aliases b.
func (r *records) decode(b []byte) error {
	*r = records{runs: r.runs[:0]}
	get := binary.BigEndian
	kind := byte(0)
	for len(b) > 0 {
		if b[0] < kind || b[0] == kind && kind != recordRun {
			return errRecords
		}
		kind = b[0]
		b = b[1:]
		size := recordBytes(kind, b)
		if size < 0 || len(b) < size {
			return errRecords
		}
		switch kind {
		case recordState:
			r.state = b[4:size:size]
		case recordTruncate:
			r.truncate, r.last = true, get.Uint64(b)
		case recordRun:
			r.runs = append(r.runs, runRecord{get.Uint64(b), get.Uint64(b[8:]), get.Uint32(b[16:]), get.Uint32(b[20:]), get.Uint32(b[24:])})
		case recordCommit:
			r.commit = get.Uint64(b)
		case recordCompact:
			r.compact = Position{get.Uint64(b), get.Uint64(b[8:])}
		case recordSeal:
			r.seal = true
		}
		b = b[size:]
	}
	return nil
}

// recordBytes returns the size of a record without its kind byte, or -1 if b holds no record.
func recordBytes(kind byte, b []byte) int {
	switch kind {
	case recordState:
		if len(b) < 4 || binary.BigEndian.Uint32(b) > maxStateBytes {
			return -1
		}
		return 4 + int(binary.BigEndian.Uint32(b))
	case recordTruncate, recordCommit:
		return 8
	case recordRun:
		return runRecordBytes - 1
	case recordCompact:
		return 16
	case recordSeal:
		return 0
	default:
		return -1
	}
}
