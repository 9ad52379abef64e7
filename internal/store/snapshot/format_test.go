package snapshot

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The lengths of metadata and data determine the length of a file. All other lengths are invalid.
func TestLayouts(t *testing.T) {
	length := func(content, chunk int64) (bytes, chunks int64) {
		for ; content > 0; content -= chunk {
			bytes += chunkHeadBytes + min(content, chunk)
			chunks++
		}
		return bytes, chunks
	}
	for _, chunk := range []int64{1, 2, 12, 13, 30} {
		for metadata := int64(0); metadata < 70; metadata += 3 {
			h := header{chunk: chunk, metadata: metadata}
			want := map[int64]layout{}
			head, headChunks := length(metadata, chunk)
			for data := range int64(100) {
				tail, tailChunks := length(data, chunk)
				size := headerBytes + head + tail + trailerBytes
				want[size] = layout{h, size, data, headChunks + tailChunks}
			}
			for size := int64(-100); size < headerBytes+head+trailerBytes+100; size++ {
				p, err := newLayout(h, size)
				if p != want[size] || (p == layout{}) != (err != nil) {
					t.Fatalf("%d bytes with %+v: got %+v, %v; want %+v", size, h, p, err, want[size])
				}
			}
		}
	}
}

// The headers have valid checksums and impossible numbers.
func TestImpossibleHeaders(t *testing.T) {
	good := header{id: ID{1, 0}, chunk: maxChunkBytes, metadata: maxMetadataBytes}
	got, err := decodeHeader(good.encode())
	require.NoError(t, err)
	require.Equal(t, good, got)
	for _, change := range []func(*header){
		func(h *header) { h.id.Index = 0 }, func(h *header) { h.chunk = 0 },
		func(h *header) { h.chunk++ }, func(h *header) { h.metadata++ },
	} {
		h := good
		change(&h)
		_, err := decodeHeader(h.encode())
		require.ErrorContains(t, err, "impossible values")
	}
}
