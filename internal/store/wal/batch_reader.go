package wal

import "github.com/raft/raft/internal/wire/crc32c"

// decoder reads the records of a batch in one format, and holds them until the next batch.
type decoder interface {
	// decode may alias b. Its only error is errRecords.
	decode(b []byte) error
	isSeal() bool
	// runCount and run list the runs in the order of their bodies.
	runCount() int
	run(i int) runRecord
}

// isolator is a decoder of a format in which a damaged body harms only its own run.
type isolator interface {
	// isolate notes damage in the decoded batch, which is durable and in the index.
	isolate(s *segment, body damagedBody)
}

// damagedBody is a body with a wrong checksum.
type damagedBody struct {
	run    int // in its batch
	offset int64
}

// batchReader reads and verifies the batches of a segment, for recovery and scrubbing.
type batchReader struct {
	window  window
	records decoder
	buffer  []byte        // the bytes of records
	damaged []damagedBody // of the batch; only an isolator has any
	end     int64         // where the complete batches end
}

// readHead reads the head of a batch that the file has space for.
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
// batch is incomplete. For an isolator it lists the damaged bodies instead.
func (r *batchReader) readRecords(s *segment, h head) (bool, error) {
	r.damaged = r.damaged[:0]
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
		if err != nil {
			return false, err
		}
		if sum != run.checksum {
			if !r.isolates() {
				return false, nil
			}
			r.damaged = append(r.damaged, damagedBody{i, at})
		}
		at += int64(run.length)
	}
	return true, nil
}

func (r *batchReader) isolates() bool {
	_, ok := r.records.(isolator)
	return ok
}

// isolateDamage passes the damaged bodies of the batch to the isolator.
func (r *batchReader) isolateDamage(s *segment) {
	for _, body := range r.damaged {
		r.records.(isolator).isolate(s, body)
	}
}
