package backup

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func encode(t *testing.T, metadata string, state []byte) []byte {
	var b bytes.Buffer
	w, err := NewWriter(&b, []byte(metadata))
	require.NoError(t, err)
	for rest := state; len(rest) > 0; { // in pieces that do not fit the parts
		n, err := w.Write(rest[:min(len(rest), 100_003)])
		require.NoError(t, err)
		rest = rest[n:]
	}
	require.NoError(t, w.Close())
	return b.Bytes()
}

func decode(data []byte) (metadata string, state []byte, err error) {
	r, err := NewReader(bytes.NewReader(data))
	if err != nil {
		return "", nil, err
	}
	state, err = io.ReadAll(r)
	return string(r.Metadata), state, err
}

func TestBackupIsReadBack(t *testing.T) {
	for _, size := range []int{0, 1, partBytes - 1, partBytes, partBytes + 1, 3*partBytes + 5} {
		state := bytes.Repeat([]byte("state "), size/6+1)[:size]
		metadata, got, err := decode(encode(t, "about it", state))
		require.NoError(t, err)
		require.Equal(t, "about it", metadata)
		require.True(t, bytes.Equal(state, got), "%d bytes", size)
	}
}

// Any truncation or change is noticed.
func TestDamageIsNoticed(t *testing.T) {
	whole := encode(t, "m", []byte("some state"))
	for n := range whole {
		_, _, err := decode(whole[:n])
		require.ErrorIs(t, err, ErrDamaged, "%d bytes", n)
		for bit := range 8 {
			flipped := bytes.Clone(whole)
			flipped[n] ^= 1 << bit
			_, _, err := decode(flipped)
			require.True(t, errors.Is(err, ErrDamaged) || errors.Is(err, ErrNewer), "bit %d of byte %d: %v", bit, n, err)
		}
	}
	long := encode(t, "m", make([]byte, 3*partBytes))
	first, part := 12+partHeadBytes+1, partHeadBytes+partBytes
	_, _, err := decode(append(bytes.Clone(long[:first]), long[first+part:]...))
	require.ErrorIs(t, err, ErrDamaged, "a part is missing")
}

// More parts than are read ahead arrive in order, and an error of either side ends the copy.
func TestWriteTo(t *testing.T) {
	state := make([]byte, 40*partBytes+7)
	_, _ = rand.NewChaCha8([32]byte{}).Read(state)
	var file, got bytes.Buffer
	w, err := NewWriter(&file, nil)
	require.NoError(t, err)
	_, err = w.Write(state)
	require.NoError(t, errors.Join(err, w.Close()))
	copyTo := func(w io.Writer, size int) error {
		r, err := NewReader(bytes.NewReader(file.Bytes()[:size]))
		require.NoError(t, err)
		_, err = r.WriteTo(w)
		return err
	}
	require.NoError(t, copyTo(&got, file.Len()))
	require.True(t, bytes.Equal(state, got.Bytes()))
	require.ErrorIs(t, copyTo(io.Discard, file.Len()-1), ErrDamaged)
	gone, broken := io.Pipe()
	require.NoError(t, gone.Close())
	require.ErrorIs(t, copyTo(broken, file.Len()), io.ErrClosedPipe)
}
