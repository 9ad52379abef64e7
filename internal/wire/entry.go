package wire

import (
	"fmt"
	"math"
)

// An entry of the log is a pair of a kind below 128 and data, in its shortest form. Proposals, logs,
// frames and files share these bytes.

// AppendEntry appends an entry.
func AppendEntry(dst []byte, kind uint8, data []byte) []byte {
	return AppendBytes(append(dst, 0x92, kind), data)
}

// EntrySize is the number of bytes that AppendEntry appends.
func EntrySize(dataBytes int) int { return 2 + BytesSize(dataBytes) }

// ReadEntry reads one entry off the front of bytes that ReadEntries has checked.
func ReadEntry(b []byte) (kind uint8, data, rest []byte) {
	if n := shortEntry(b); n > 0 {
		return b[1], b[4:n:n], b[n:]
	}
	r := NewReader(b[2:])
	data = r.Bytes()
	if r.Err() != nil {
		panic(fmt.Sprintf("wire: the bytes end within an entry: %v", r.Err()))
	}
	return b[1], data, r.Rest()
}

// shortEntry returns the size of the entry at the front of b if it has at most 255 bytes of data, in
// the form that AppendEntry gives it, and 0 for anything else. Most entries are so short, and a node
// reads every entry several times.
func shortEntry(b []byte) int {
	if len(b) < 4 || b[0] != 0x92 || b[1] > math.MaxInt8 || b[2] != 0xc4 || len(b)-4 < int(b[3]) {
		return 0
	}
	return 4 + int(b[3])
}

// ReadEntries reads count entries off the front of r, checks them, and returns their bytes.
func ReadEntries(r *Reader, count int) []byte {
	start := r.Rest()
	for i := 0; i < count && r.Err() == nil; i++ {
		if n := shortEntry(r.Rest()); n > 0 {
			*r = NewReader(r.Rest()[n:])
		} else {
			checkEntry(r)
		}
	}
	size := len(start) - len(r.Rest())
	return start[:size:size]
}

// checkEntry reads an entry of any length.
func checkEntry(r *Reader) {
	rest := r.Rest()
	if len(rest) < 2 || rest[0] != 0x92 || rest[1] > math.MaxInt8 {
		r.Fail("not an entry")
	}
	r.ArrayLen()
	r.Uint()
	if data := r.Bytes(); len(rest)-len(r.Rest()) != EntrySize(len(data)) {
		r.Fail("an entry that is not in its shortest form")
	}
}
