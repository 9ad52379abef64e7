package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft/internal/test/testenv"
)

// libraryBytes returns what the msgpack library writes. The methods that it calls choose the shortest form
// under any settings of the Encoder. Only its reflection needs UseCompactInts for that.
func libraryBytes(t *testing.T, write func(*msgpack.Encoder) error) []byte {
	t.Helper()
	var b bytes.Buffer
	require.NoError(t, write(msgpack.NewEncoder(&b)))
	return b.Bytes()
}

// boundaryNumbers returns the numbers around each change of an encoding's length.
func boundaryNumbers() []uint64 {
	numbers := []uint64{0, 1, math.MaxUint64}
	for bits := 1; bits < 64; bits++ {
		for d := range uint64(3) {
			numbers = append(numbers, 1<<bits-1+d)
		}
	}
	return numbers
}

// lengths are those around each change of a header's length.
var lengths = []int{0, 1, 2, 15, 16, 17, 31, 32, 33, 127, 128, 255, 256, 257, 65535, 65536, 65537}

func TestUintMatchesTheLibrary(t *testing.T) {
	for _, v := range boundaryNumbers() {
		b := AppendUint([]byte("x"), v)
		require.Equal(t, libraryBytes(t, func(e *msgpack.Encoder) error { return e.EncodeUint(v) }), b[1:])
		require.Equal(t, libraryBytes(t, func(e *msgpack.Encoder) error {
			e.UseCompactInts(true)
			return e.Encode(v)
		}), b[1:])
		require.Equal(t, len(b)-1, UintSize(v))

		r := NewReader(b[1:])
		require.Equal(t, v, r.Uint())
		requireEnd(t, &r)
	}
}

func TestStringMatchesTheLibrary(t *testing.T) {
	for _, n := range lengths {
		s := strings.Repeat("s", n)
		b := AppendString(nil, s)
		require.Equal(t, libraryBytes(t, func(e *msgpack.Encoder) error { return e.EncodeString(s) }), b)

		r := NewReader(b)
		require.Equal(t, s, r.String(n))
		requireEnd(t, &r)

		if n > 0 {
			r = NewReader(b)
			require.Empty(t, r.String(n-1), "a string longer than the limit")
			require.ErrorIs(t, r.Err(), ErrMalformed)
		}
	}
}

func TestClipKeepsWholeCharacters(t *testing.T) {
	for maxBytes, want := range []string{"", "a", "a", "aé", "aé", "aé", "aé€", "aé€"} {
		require.Equal(t, want, Clip("aé€", maxBytes), "%d bytes", maxBytes)
	}
	require.Equal(t, "\xff\x80", Clip("\xff\x80", 2), "it fits")
	require.Len(t, Clip(strings.Repeat("\x80", 9), 7), 7, "there are no characters")
	require.Empty(t, Clip("\x80", 0))
}

func TestBytesMatchTheLibrary(t *testing.T) {
	for _, n := range lengths {
		data := bytes.Repeat([]byte{7}, n)
		b := AppendBytes(nil, data)
		require.Equal(t, libraryBytes(t, func(e *msgpack.Encoder) error { return e.EncodeBytes(data) }), b)
		require.Len(t, b, BytesSize(n))

		r := NewReader(b)
		got := r.Bytes()
		require.Equal(t, data, got)
		require.Equal(t, len(got), cap(got), "appending to what was read must not reach what follows")
		requireEnd(t, &r)
		if n > 0 {
			require.Same(t, &b[len(b)-1], &got[n-1], "it aliases the data")
		}
	}
	require.Equal(t, AppendBytes(nil, []byte{}), AppendBytes(nil, nil), "nil is empty")
}

func TestArrayLenMatchesTheLibrary(t *testing.T) {
	for _, n := range append(lengths, math.MaxInt32) {
		b := AppendArrayLen(nil, n)
		require.Equal(t, libraryBytes(t, func(e *msgpack.Encoder) error { return e.EncodeArrayLen(n) }), b)
		require.Len(t, b, ArrayLenSize(n))
		if n == math.MaxInt32 {
			continue // no test has that many elements
		}

		r := NewReader(append(b, make([]byte, n)...))
		require.Equal(t, n, r.ArrayLen())
		require.NoError(t, r.Err())
		require.Len(t, r.Rest(), n)
		if n > 0 {
			r = NewReader(append(b, make([]byte, n-1)...))
			require.Zero(t, r.ArrayLen(), "more elements than bytes")
			require.ErrorIs(t, r.Err(), ErrMalformed)
		}
	}
}

// requireEnd requires that r has read everything, without an error.
func requireEnd(t *testing.T, r *Reader) {
	t.Helper()
	require.NoError(t, r.Err())
	require.Empty(t, r.Rest())
}

// samples returns one complete value for each first byte, except 0xc1, which MessagePack never uses.
func samples() map[byte][]byte {
	s := map[byte][]byte{}
	for c := range 256 {
		c := byte(c)
		b := []byte{c}
		var n uint64
		l, ok := layoutOf(c)
		if !ok {
			continue
		}
		if l.lengthBytes > 0 {
			n = 3
			b = append(append(b, make([]byte, l.lengthBytes-1)...), byte(n))
		}
		b = append(b, make([]byte, l.bytes+n*l.bytesPer+l.values+n*l.valuesPer)...)
		s[c] = b
	}
	return s
}

// oversizedClaims returns values that claim or nest more than they hold.
func oversizedClaims() map[string][]byte {
	n := testenv.Size(1<<13, 1<<17)
	return map[string][]byte{
		"bytes":             {0xc6, 0xff, 0xff, 0xff, 0xff},
		"bytes, 256 MiB":    {0xc6, 0x10, 0x00, 0x00, 0x00},
		"string":            {0xdb, 0xff, 0xff, 0xff, 0xff, 's'},
		"extension":         {0xc9, 0xff, 0xff, 0xff, 0xff, 1},
		"array":             {0xdd, 0xff, 0xff, 0xff, 0xff, 1, 2, 3},
		"map":               {0xdf, 0xff, 0xff, 0xff, 0xff, 1, 2, 3},
		"arrays in arrays":  bytes.Repeat([]byte{0xdd, 0xff, 0xff, 0xff, 0xff}, 100_000),
		"deep arrays":       bytes.Repeat([]byte{0x91}, n),
		"deep maps":         bytes.Repeat([]byte{0x81}, n),
		"wide, one missing": append(AppendArrayLen(nil, n), make([]byte, n-1)...),
	}
}

func TestSkipGoesDeepInConstantMemory(t *testing.T) {
	data := append(bytes.Repeat([]byte{0x91}, testenv.Size(1<<16, 1<<20)), 0x2a)
	require.Less(t, leastAllocated(func() {
		r := NewReader(data)
		r.Skip(1)
		requireEnd(t, &r)
	}), uint64(4<<10))
}

// leastAllocated returns how many bytes f allocates: the least of several
// runs, since other goroutines count too.
func leastAllocated(f func()) uint64 {
	least := uint64(math.MaxUint64)
	for range 3 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	return least
}

// fillFrom reads a stream of data.
func fillFrom(data []byte) func([]byte) error {
	r := bytes.NewReader(data)
	return func(p []byte) error {
		_, err := io.ReadFull(r, p)
		return err
	}
}

func TestReadValueKeepsItsLimit(t *testing.T) {
	for _, data := range samples() {
		for limit := range data {
			_, err := ReadValue(fillFrom(data), limit)
			require.ErrorIs(t, err, ErrMalformed, "%x within %d bytes", data, limit)
		}
		_, err := ReadValue(fillFrom(data), len(data))
		require.NoError(t, err)
	}
	_, err := ReadValue(fillFrom([]byte{0xc1}), 1<<10)
	require.ErrorIs(t, err, ErrMalformed)
}

// Scenario W4.
func TestReadValueAllocatesOnlyForReceivedBytes(t *testing.T) {
	for name, data := range oversizedClaims() {
		allocated := leastAllocated(func() {
			_, err := ReadValue(fillFrom(data), 64<<20)
			require.ErrorIs(t, err, ErrMalformed, name)
		})
		require.Less(t, allocated, uint64(4<<10+8*len(data)), name)
	}
}

// requireSkipAgrees requires that Skip and ReadValue take what the library's
// Decoder skips.
func requireSkipAgrees(t *testing.T, data []byte) {
	t.Helper()
	theirs := bytes.NewReader(data)
	theirErr := msgpack.NewDecoder(theirs).Skip()
	r := NewReader(data)
	r.Skip(1)
	value, valueErr := ReadValue(fillFrom(data), 1<<20)
	if theirErr != nil {
		require.ErrorIs(t, r.Err(), ErrMalformed, "%x", data)
		require.Error(t, valueErr, "%x", data)
		return
	}
	require.NoError(t, r.Err(), "%x", data)
	require.NoError(t, valueErr, "%x", data)
	require.Equal(t, theirs.Len(), len(r.Rest()), "%x", data)
	require.Equal(t, data[:len(data)-len(r.Rest())], value)
}

// FuzzReader reads arbitrary bytes by an arbitrary sequence of reads, and
// compares Skip and ReadValue with the library.
func FuzzReader(f *testing.F) {
	for _, data := range samples() {
		f.Add([]byte("ubsBaS"), data)
	}
	for _, data := range oversizedClaims() {
		f.Add([]byte("SaB"), data[:min(len(data), 64)])
	}
	f.Fuzz(func(t *testing.T, script, data []byte) {
		r := NewReader(data)
		for _, step := range script {
			left := len(r.Rest())
			switch step {
			case 'u':
				v := r.Uint()
				require.LessOrEqual(t, UintSize(v), max(1, left-len(r.Rest())))
			case 'b':
				r.Bool()
			case 's':
				require.LessOrEqual(t, len(r.String(16)), 16)
			case 'B':
				require.LessOrEqual(t, len(r.Bytes()), left)
			case 'a':
				require.LessOrEqual(t, r.ArrayLen(), left)
			default:
				r.Skip(int(step % 4))
			}
			require.LessOrEqual(t, len(r.Rest()), left)
			if r.Err() != nil {
				require.ErrorIs(t, r.Err(), ErrMalformed)
				require.Empty(t, r.Rest())
			}
		}
		if len(data) > 0 && len(data) < 1<<10 {
			requireSkipAgrees(t, data)
		}
	})
}

// FuzzAppend compares the Append functions with the library, and reads back
// what they wrote.
func FuzzAppend(f *testing.F) {
	for _, n := range lengths[:len(lengths)-3] {
		f.Add(uint64(n), strings.Repeat("s", n), bytes.Repeat([]byte{1}, n))
	}
	f.Fuzz(func(t *testing.T, v uint64, s string, data []byte) {
		if data == nil {
			data = []byte{}
		}
		b := AppendArrayLen(nil, 3)
		b = AppendUint(b, v)
		b = AppendString(b, s)
		b = AppendBytes(b, data)
		require.Equal(t, libraryBytes(t, func(e *msgpack.Encoder) error {
			return errors.Join(e.EncodeArrayLen(3), e.EncodeUint(v), e.EncodeString(s), e.EncodeBytes(data))
		}), b)
		r := NewReader(b)
		require.Equal(t, 3, r.ArrayLen())
		require.Equal(t, v, r.Uint())
		require.Equal(t, s, r.String(len(s)))
		require.Equal(t, data, r.Bytes())
		requireEnd(t, &r)
	})
}

func ExampleReader() {
	data := AppendBytes(AppendUint(AppendArrayLen(nil, 2), 7), []byte("seven"))
	r := NewReader(data)
	n, number, name := r.ArrayLen(), r.Uint(), r.Bytes()
	fmt.Println(n, number, string(name), r.Err())
	// Output: 2 7 seven <nil>
}
