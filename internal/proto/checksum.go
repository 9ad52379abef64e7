package raft

import (
	"slices"

	"github.com/raft/raft/internal/crc32c"
	"github.com/raft/raft/internal/wire"
)

// The bytes of many entries are read for their checksum once by the leader that appends
// them, and once by each follower, which derives it from that of the frame that brought
// them: the frames of append streams and the logs of all members share it.

// summedBytes is how many bytes have a checksum that is kept: with fewer it costs as much
// to derive one.
const summedBytes = 32 << 10

// apartBytes is how large bodies are on average that are written from where they are: to
// copy smaller ones costs less than to list them.
const apartBytes = 4 << 10

// checksum is that of a run's body, if it is known.
type checksum struct {
	Sum   uint32
	Known bool
}

// WithChecksum returns the run with its checksum, if that is worth it.
func (r EntryRun) WithChecksum() EntryRun {
	if len(r.Body) >= summedBytes {
		r.checksum = checksum{crc32c.Checksum(r.Body), true}
	}
	return r
}

// part returns the bodies as a part of a frame, with their checksum; none if nothing is
// known of it.
func (e Entries) part() (p wire.Part) {
	known := slices.ContainsFunc(e.runs, func(r EntryRun) bool { return r.Known })
	if !known || e.groupCount(0) != e.Len() { // heads of groups stand between the bodies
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
// implements SummedMessage of internal/rpc.
type SummedAppend struct{ *AppendEntries }

// AppendSummed implements SummedMessage of internal/rpc. It leaves out the bodies of large entries.
func (m SummedAppend) AppendSummed(dst []byte, mayLeaveOut bool) ([]byte, wire.Part, error) {
	c := appending(dst, "AppendEntries")
	part := m.Entries.part()
	part.Apart = mayLeaveOut && part.Size >= apartBytes*len(m.Entries.runs) && part.Size > 0
	c.leaveOut = part.Apart
	m.fields(&c)
	dst, err := c.appended()
	if part.At = c.entriesEnd; !part.Apart {
		part.At -= part.Size
	}
	return dst, part, err
}

// AppendLeftOut implements SummedMessage of internal/rpc.
func (m SummedAppend) AppendLeftOut(pieces [][]byte) [][]byte {
	for _, r := range m.Entries.runs {
		pieces = append(pieces, r.Body)
	}
	return pieces
}

// summedFrame derives the checksum of a part of its message, which ends at an offset, from its own.
type summedFrame interface {
	Checksum(part []byte, end int) (sum uint32, known bool)
}

// UnmarshalAppendFrame is UnmarshalBinary of the message that a frame has brought.
func UnmarshalAppendFrame(m *AppendEntries, message []byte, f summedFrame) error {
	c := reading(message, "AppendEntries")
	m.fields(&c)
	if err := c.done(); err != nil {
		return err
	}
	if m.Entries.Size() >= summedBytes && len(m.Entries.runs) == 1 {
		r := &m.Entries.runs[0]
		r.Sum, r.Known = f.Checksum(r.Body, c.entriesEnd)
	}
	return nil
}
