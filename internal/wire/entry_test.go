package wire

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// Entries of every form that MessagePack has for lengths are read as they were written.
func TestEntriesAreReadAsWritten(t *testing.T) {
	lengths := []int{0, 1, 255, 256, 1<<16 - 1, 1 << 16}
	var b []byte
	for i, n := range lengths {
		before := len(b)
		b = AppendEntry(b, uint8(i), bytes.Repeat([]byte{'x'}, n))
		require.Equal(t, EntrySize(n), len(b)-before)
	}
	r := NewReader(append(b[:len(b):len(b)], "rest"...))
	require.Equal(t, b, ReadEntries(&r, len(lengths)))
	require.NoError(t, r.Err())
	require.Equal(t, "rest", string(r.Rest()))
	for i, n := range lengths {
		kind, data, rest := ReadEntry(b)
		require.Equal(t, uint8(i), kind)
		require.Len(t, data, n)
		b = rest
	}
	require.Empty(t, b)
}

// There is one form for each entry, so that equal entries have equal bytes everywhere.
func TestOtherFormsOfEntriesAreRefused(t *testing.T) {
	for name, b := range map[string][]byte{
		"cut off":            AppendEntry(nil, 1, []byte("abc"))[:5],
		"longer length":      {0x92, 1, 0xc5, 0, 1, 'x'},
		"kind of two bytes":  {0x92, 0xcc, 1, 0xc4, 0},
		"kind out of range":  {0x92, 0x80, 0xc4, 0},
		"three elements":     {0x93, 1, 0xc4, 0, 0},
		"text in place of b": {0x92, 1, 0xa1, 'x'},
		"nothing":            nil,
	} {
		r := NewReader(b)
		ReadEntries(&r, 1)
		require.Error(t, r.Err(), name)
	}
}
