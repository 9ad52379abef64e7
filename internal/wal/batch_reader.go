package wal

import "github.com/raft/raft/internal/crc32c"

// decoder reads the records of a batch in one format, and holds them until the next batch.
type decoder interface {
	// decode may alias b. Its only error is errRecords.
	decode(b []byte) error
	isSeal() bool
	// runCount and run list the runs in the order of their bodies.
	runCount() int
	run(i int) runRecord
}

// batchReader reads and verifies the batches of a segment, for recovery and scrubbing.
type batchReader struct {
	window  window
	records decoder
	buffer  []byte // the bytes of records
	end     int64  // where the complete batches end
}

// readHead reads the head of a batch that the file has room for.
func (r *batchReader) readHead(s *segment) (head, bool, error) {
	if r.end+headBytes > s.size {
		return head{}, false, nil
	}
	b, err := r.window.at(r.end, headBytes)
	if err != nil {
		return head{}, false, err
	}
	h, ok := decodeHead(b, s.salt, r.end)
	return h, ok && r.end+h.length() <= s.size, nil
}

// readRecords reads the records of a batch and verifies the bodies of its runs. It reports false if the
// batch is incomplete.
func (r *batchReader) readRecords(s *segment, h head) (bool, error) {
	at := r.end + headBytes
	b, err := r.window.at(at, int64(h.recordsLength))
	if err != nil {
		return false, err
	}
	if crc32c.Checksum(b) != h.recordChecksum {
		return false, nil
	}
	r.buffer = append(r.buffer[:0], b...) // the window moves on
	if err := r.records.decode(r.buffer); err != nil {
		return false, err
	}
	at += int64(h.recordsLength)
	bodies := int64(0)
	for i := range r.records.runCount() {
		bodies += int64(r.records.run(i).length)
	}
	if bodies != int64(h.bodiesLength) {
		return false, errRecords
	}
	for i := range r.records.runCount() {
		run := r.records.run(i)
		sum, err := r.window.checksum(at, int64(run.length))
		if err != nil || sum != run.checksum {
			return false, err
		}
		at += int64(run.length)
	}
	return true, nil
}
