package vfs

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// Scenario D13.
func TestWriteEnds(t *testing.T) {
	pieces := [][]byte{[]byte("abc"), nil, []byte("defg"), nil}
	full := errors.New("full")
	for _, test := range []struct {
		name    string
		results []any // a count, or an error
		want    int
		err     error
	}{
		{"at once", []any{7}, 7, nil},
		{"on the border of a piece", []any{3, 4}, 7, nil},
		{"within pieces", []any{1, 3, 3}, 7, nil},
		{"interrupted", []any{syscall.EINTR, 5, syscall.EINTR, 2}, 7, nil},
		{"no progress", []any{2, 0}, 2, io.ErrShortWrite},
		{"an error at once", []any{full}, 0, full},
		{"an error on the way", []any{4, full}, 4, full},
	} {
		var got bytes.Buffer
		n, err := writeAll(func(pieces [][]byte, skip int, offset int64) (int, error) {
			if offset != int64(100+got.Len()) {
				t.Errorf("%s: offset %d after %d bytes", test.name, offset, got.Len())
			}
			result := test.results[0]
			test.results = test.results[1:]
			if err, ok := result.(error); ok {
				return -1, err
			}
			got.Write(slices.Concat(pieces...)[skip:][:result.(int)])
			return result.(int), nil
		}, pieces, 100)
		if n != test.want || !errors.Is(err, test.err) || got.String() != "abcdefg"[:n] || len(test.results) != 0 {
			t.Errorf("%s: %d, %v, wrote %q", test.name, n, err, got.String())
		}
	}
}

func TestInterruptedCallIsRepeated(t *testing.T) {
	calls := 0
	err := retryOnEINTR(func() error {
		if calls++; calls < 3 {
			return syscall.EINTR
		}
		return fs.ErrClosed
	})
	if calls != 3 || err != fs.ErrClosed {
		t.Error(calls, err)
	}
}

func TestConcurrentCallsOnOneFileKeepTheirArguments(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	plain, err := os.Create(name)
	require.NoError(t, err)
	f := &osFile{File: plain}
	want := []byte("each goroutine writes one of these bytes")
	failures := make(chan error)
	for i := range want {
		go func() {
			_, err := f.writeVector([][]byte{want[i : i+1]}, 0, int64(i))
			failures <- errors.Join(err, f.syncContent())
		}()
	}
	for range want {
		require.NoError(t, <-failures)
	}
	require.NoError(t, f.Close())
	n, err := f.writeVector([][]byte{want}, 0, 1)
	require.ErrorIs(t, err, os.ErrClosed)
	require.Zero(t, n)
	require.ErrorIs(t, f.syncContent(), os.ErrClosed)
	got, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, want, got)
}
