package raft

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/transport/rpc"
	"github.com/raft/raft/internal/wire"
	"github.com/raft/raft/internal/wire/crc32c"
)

// frameKind is an arbitrary kind of frame.
const frameKind = 4

// randomRun returns a run of count entries, each with size random bytes.
func randomRun(r *rand.Rand, term Term, first Index, count, size int) EntryRun {
	made := EntryRun{Term: term, First: first, Count: count}
	for range count {
		data := make([]byte, 0, size+8)
		for len(data) < size {
			data = binary.LittleEndian.AppendUint64(data, r.Uint64())
		}
		made.Body = AppendEntry(made.Body, EntryCommand, data[:size])
	}
	return made
}

// encodeFrame returns the frame of a message, which it writes at an offset, and the bodies that were not copied.
func encodeFrame(t *testing.T, m *AppendEntries, mayLeaveOut bool) (frame []byte, leftOut [][]byte) {
	t.Helper()
	const start = 100
	request := SummedAppend{m}
	buffer, known, err := request.AppendSummed(wire.BeginFrame(make([]byte, start), frameKind, 1<<40), mayLeaveOut)
	require.NoError(t, err)
	require.NoError(t, wire.EndFrame(buffer, start, known))
	if known.Apart {
		leftOut = request.AppendLeftOut(nil)
		buffer = slices.Concat(buffer[:known.At], bytes.Join(leftOut, nil), buffer[known.At:])
	}
	return buffer[start:], leftOut
}

// sendInFrame returns the message that the receiver decodes. It checks that the frame is the same whether large
// bodies are copied or written in place.
func sendInFrame(t *testing.T, m *AppendEntries) *AppendEntries {
	t.Helper()
	data, copied := encodeFrame(t, m, false)
	require.Empty(t, copied)
	again, leftOut := encodeFrame(t, m, true)
	require.True(t, bytes.Equal(data, again), "the frame has other bytes")
	part := m.Entries.part()
	require.Equal(t, part.Size > 0 && part.Size >= minUncopiedBytes*len(m.Entries.runs), len(leftOut) > 0)
	if len(leftOut) > 0 {
		require.Same(t, &m.Entries.runs[0].Body[0], &leftOut[0][0], "it was copied")
	}
	f := new(rpc.Frame)
	var err error
	f.Body, f.Sum, err = wire.ReadFrame(bufio.NewReader(bytes.NewReader(data)), &wire.Gate{})
	require.NoError(t, err, "the frame has a wrong checksum")
	_, _, f.Message, err = wire.ParseBody(f.Body)
	require.NoError(t, err)
	read := new(AppendEntries)
	require.NoError(t, UnmarshalAppendFrame(read, f.Message, f))
	return read
}

// Frames have the right checksum however their entries were batched, and the receiver derives the checksum of the
// entries from it. A log with a wrong checksum could not be opened again.
func TestChecksumsOfEntriesAreShared(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	for round := range testenv.Size(30, 300) {
		m := &AppendEntries{
			From: NodeID(bytes.Repeat([]byte("a"), 1+r.IntN(60))), To: "b", Term: 9,
			PrevLogIndex: Index(r.Uint64N(1 << (1 + r.IntN(60)))), PrevLogTerm: 1, LeaderCommit: Index(r.Uint64()),
			LeaderAddress: string(bytes.Repeat([]byte("x"), r.IntN(200))),
		}
		next, terms := m.PrevLogIndex+1, r.IntN(8) == 0
		for i := range 1 + r.IntN(4) {
			term, size := Term(3), r.IntN(8000)
			if terms {
				term += Term(i)
			}
			if round == 0 {
				size = testenv.Size(100_000, 300_000) // such a frame is not read in one piece
			}
			made := randomRun(r, term, next, 1+r.IntN(20), size)
			if r.IntN(3) > 0 {
				made = made.WithChecksum()
			}
			m.Entries.runs, next = append(m.Entries.runs, made), made.Last()+1
		}
		read := sendInFrame(t, m)
		require.Equal(t, m.Entries.Len(), read.Entries.Len())
		require.Equal(t, m.Entries.Size(), read.Entries.Size())
		for _, got := range read.Entries.runs {
			shared := len(read.Entries.runs) == 1 && len(got.Body) >= minChecksumBytes
			require.Equal(t, shared, got.Known, "round %d: %d bytes", round, len(got.Body))
			if got.Known {
				require.Equal(t, crc32c.Checksum(got.Body), got.Sum, "round %d: %d bytes", round, len(got.Body))
			}
		}
	}
}

// Fields that a later release adds to messages and frames are no part of the entries.
func TestChecksumsWithFieldsOfALaterRelease(t *testing.T) {
	t.Parallel()
	sent := &AppendEntries{From: "a", To: "b", Term: 1, PrevLogIndex: 7,
		Entries: Entries{[]EntryRun{randomRun(rand.New(rand.NewPCG(3, 4)), 1, 8, 3, 20_000)}}}
	message, err := sent.AppendBinary(nil)
	require.NoError(t, err)
	require.Equal(t, byte(0x9f), message[0], "an array of fifteen")
	message = wire.AppendString(append(wire.AppendArrayLen(nil, 16), message[1:]...), "more in the message")

	body := wire.AppendArrayLen(make([]byte, 0, 1<<20), 4)
	body = append(wire.AppendUint(wire.AppendUint(body, frameKind), 1), message...)
	body = wire.AppendString(body, "more in the frame")
	f := &rpc.Frame{Body: body, Sum: crc32c.Checksum(body)}
	_, _, f.Message, err = wire.ParseBody(body)
	require.NoError(t, err)
	require.Len(t, f.Message, len(message))
	read := new(AppendEntries)
	require.NoError(t, UnmarshalAppendFrame(read, f.Message, f))
	got := read.Entries.runs[0]
	assert.True(t, got.Known)
	assert.Equal(t, crc32c.Checksum(sent.Entries.runs[0].Body), got.Sum)
}

// The checksum of a run does not apply to its parts.
func TestPartsOfRunsHaveNoChecksum(t *testing.T) {
	whole := randomRun(rand.New(rand.NewPCG(5, 6)), 1, 1, 10, 10_000).WithChecksum()
	require.True(t, whole.Known)
	entries := Entries{[]EntryRun{whole}}
	for from := Index(1); from <= 10; from++ {
		for _, got := range EntriesFrom(entries, from, 35_000).runs {
			assert.False(t, got.Known, from)
		}
	}
	assert.Equal(t, whole, EntriesFrom(entries, 1, 1<<20).runs[0])
	assert.False(t, EntriesUpTo(entries, 9).runs[0].Known)
}
