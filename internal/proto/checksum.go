package raft

import (
	"slices"

	"github.com/raft/raft/internal/wire"
	"github.com/raft/raft/internal/wire/crc32c"
)

// Each member computes the checksum of a large run of entries once. The leader does so when it appends the run,
// and a follower derives it from the checksum of the frame. Outgoing frames and the log reuse it.

// minChecksumBytes is the size from which a run keeps its checksum. For a smaller run, deriving a checksum costs
// as much as computing it.
const minChecksumBytes = 32 << 10

// minUncopiedBytes is the average size from which bodies are written in place. Smaller ones are cheaper to copy.
const minUncopiedBytes = 4 << 10

// checksum is the CRC-32C of a run's body, if it is known.
type checksum struct {
	Sum   uint32
	Known bool
}

// WithChecksum returns the run with its checksum, unless the run is small.
func (r EntryRun) WithChecksum() EntryRun {
	if len(r.Body) >= minChecksumBytes {
		r.checksum = checksum{crc32c.Checksum(r.Body), true}
	}
	return r
}

// part describes the bodies as a part of a frame. It returns the zero value if no run has a checksum.
func (e Entries) part() (p wire.Part) {
	known := slices.ContainsFunc(e.runs, func(r EntryRun) bool { return r.Known })
	if !known || e.groupCount(0) != e.Len() { // group headers would lie between the bodies
		return p
	}
	p.Size = e.Size()
	for _, r := range e.runs {
		if r.Known {
			p.Sum = crc32c.Join(p.Sum, r.Sum, len(r.Body))
		} else {
			p.Sum = crc32c.Extend(p.Sum, r.Body)
		}
	}
	return p
}

// SummedAppend is an AppendEntries that passes the checksums of its entries to its frame. It
// implements SummedMessage of internal/transport/rpc.
type SummedAppend struct{ *AppendEntries }

// AppendSummed implements SummedMessage of internal/transport/rpc. It leaves out the bodies of large entries.
func (m SummedAppend) AppendSummed(dst []byte, mayLeaveOut bool) ([]byte, wire.Part, error) {
	c := newEncoder(dst, "AppendEntries")
	part := m.Entries.part()
	part.Apart = mayLeaveOut && part.Size >= minUncopiedBytes*len(m.Entries.runs) && part.Size > 0
	c.leaveOut = part.Apart
	m.fields(&c)
	dst, err := c.finishEncoding()
	part.At = c.entriesEnd
	if !part.Apart {
		part.At -= part.Size
	}
	return dst, part, err
}

// AppendLeftOut implements SummedMessage of internal/transport/rpc.
func (m SummedAppend) AppendLeftOut(pieces [][]byte) [][]byte {
	for _, r := range m.Entries.runs {
		pieces = append(pieces, r.Body)
	}
	return pieces
}

// SummedFrame is a received frame. It derives the checksum of a part of its message from the frame's checksum.
type SummedFrame interface {
	Checksum(part []byte, end int) (sum uint32, known bool)
}

// UnmarshalAppendFrame is UnmarshalBinary for the message in a frame. Large entries get their checksum from the
// frame. m must be new, or recycled.
func UnmarshalAppendFrame(m *AppendEntries, message []byte, f SummedFrame) error {
	c := newDecoder(message, "AppendEntries")
	m.fields(&c)
	if err := c.finishDecoding(); err != nil {
		return err
	}
	if m.Entries.Size() >= minChecksumBytes && len(m.Entries.runs) == 1 {
		r := &m.Entries.runs[0]
		r.Sum, r.Known = f.Checksum(r.Body, c.entriesEnd)
	}
	return nil
}
