package main

import (
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/require"
)

// Entries are found in pieces of every size.
func TestLimitParserTakesAnyPieces(t *testing.T) {
	var stream, commands []byte
	for i, command := range []string{"one", "", "a third one", "4"} {
		stream = binary.LittleEndian.AppendUint32(stream, uint32(len(command)))
		stream = binary.LittleEndian.AppendUint32(stream, 0)
		stream = binary.LittleEndian.AppendUint64(stream, uint64(i+1))
		stream = append(stream, command...)
		commands = append(commands, command...)
	}
	for size := 1; size <= len(stream); size++ {
		var p limitParser
		for at := 0; at < len(stream); at += size {
			p.parse(stream[at:min(at+size, len(stream))])
		}
		require.EqualValues(t, 4, p.last, size)
		require.EqualValues(t, 4, p.commands, size)
		require.Equal(t, crc32.Checksum(commands, castagnoli), p.checksum, size)
	}
}

// Every reader gets all that was appended, and segments are used again.
func TestLimitQueue(t *testing.T) {
	q := newLimitQueue(16)
	command := make([]byte, 1000)
	for range 3000 {
		q.append(command)
	}
	for i := range q.readers {
		r := &q.readers[i]
		pieces, index, ok := r.take(nil)
		require.True(t, ok)
		require.EqualValues(t, 3000, index)
		size := 0
		for _, piece := range pieces {
			size += len(piece)
		}
		require.Equal(t, 3000*(limitHeader+len(command)), size)
		require.Len(t, r.passed, 2)
		require.Empty(t, q.free)
		r.release()
	}
	require.Len(t, q.free, 2)
	require.Len(t, q.popWaiting(3000), 3000)
	close(q.closed)
	_, _, ok := q.readers[0].take(nil)
	require.False(t, ok)
}
