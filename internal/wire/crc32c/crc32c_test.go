package crc32c

import (
	"bytes"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/assert"
)

// Derived checksums equal computed ones.
func FuzzChecksums(f *testing.F) {
	long := bytes.Repeat([]byte("checksum"), 40_000)
	f.Add([]byte("before and behind"), 3, 9)
	f.Add(long, 17, len(long)-23)
	f.Add(long, 0, 65_536)
	f.Add(long, 65_536, len(long))
	f.Add([]byte{}, 0, 0)
	f.Fuzz(func(t *testing.T, b []byte, from, to int) {
		if from < 0 || to < from || to > len(b) {
			return
		}
		before, part, after := b[:from], b[from:to], b[to:]
		sum := crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
		assert.Equal(t, sum, Checksum(b))
		assert.Equal(t, sum, Extend(Join(Checksum(before), Checksum(part), len(part)), after))
		assert.Equal(t, Checksum(part), Cut(b, sum, from, to))
		if len(b)-from >= 4 {
			forced := bytes.Clone(b)
			Force(forced, from, uint32(to))
			assert.Equal(t, uint32(to), Checksum(forced))
			copy(forced[from:from+4], b[from:])
			assert.Equal(t, b, forced)
		}
	})
}
