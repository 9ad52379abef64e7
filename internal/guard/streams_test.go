package guard

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

func TestReaderKeepsItsFirstError(t *testing.T) {
	r := NewReader(t.Context(), iotest.TimeoutReader(strings.NewReader("state"))) // only its second read fails
	_, err := r.Read(make([]byte, 1))
	require.NoError(t, err)
	for range 2 {
		_, err = r.Read(make([]byte, 1))
		require.ErrorIs(t, err, iotest.ErrTimeout)
	}
	require.ErrorIs(t, r.Err(), iotest.ErrTimeout)

	r = NewReader(t.Context(), strings.NewReader("state"))
	require.NoError(t, iotest.TestReader(r, []byte("state")))
	require.NoError(t, r.Err(), "the end is no error")
}

// cancelling ends a context with its first read or write.
type cancelling struct {
	cancel context.CancelFunc
}

func (c *cancelling) Read(p []byte) (int, error)  { c.cancel(); return len(p), nil }
func (c *cancelling) Write(p []byte) (int, error) { c.cancel(); return len(p), nil }

func TestLargeReadsAndWritesEndWithTheirContext(t *testing.T) {
	for _, use := range []func(context.Context, *cancelling, []byte) (int, error){
		func(ctx context.Context, c *cancelling, p []byte) (int, error) {
			return io.ReadFull(NewReader(ctx, c), p)
		},
		func(ctx context.Context, c *cancelling, p []byte) (int, error) { return NewWriter(ctx, c).Write(p) },
	} {
		ctx, cancel := context.WithCancel(t.Context())
		n, err := use(ctx, &cancelling{cancel: cancel}, make([]byte, 2*pieceBytes))
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, pieceBytes, n)
	}
}
