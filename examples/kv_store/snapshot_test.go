package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// capture returns a view of s.
func capture(t *testing.T, s *store) raft.SnapshotView {
	t.Helper()
	v, err := s.CaptureSnapshot()
	require.NoError(t, err)
	return v
}

// restored returns the values of a store that is restored from snapshot.
func restored(t *testing.T, snapshot io.Reader) map[string][]byte {
	t.Helper()
	s := newStore()
	require.NoError(t, s.RestoreFrom(t.Context(), snapshot))
	return s.values
}

// viewContents returns the values in a view, and closes it.
func viewContents(t *testing.T, v raft.SnapshotView) map[string][]byte {
	t.Helper()
	var b bytes.Buffer
	require.NoError(t, v.WriteTo(t.Context(), &b))
	require.NoError(t, v.Close())
	return restored(t, &b)
}

func TestOneViewAtATime(t *testing.T) {
	s := newStore()
	v := capture(t, s)
	_, err := s.CaptureSnapshot()
	require.ErrorContains(t, err, "another view")
	require.NoError(t, v.Close())
	capture(t, s)
}

func TestViewOutlivesARestore(t *testing.T) {
	s := newStore()
	apply(t, s, set("x", "1"))
	v := capture(t, s)
	apply(t, s, set("x", "2"), set("y", "2"))
	require.NoError(t, s.RestoreFrom(t.Context(), bytes.NewReader([]byte{0x81, 0xa1, 'z', 0xa1, '3'})))
	apply(t, s, set("z", "4"))
	require.Equal(t, map[string][]byte{"x": []byte("1")}, viewContents(t, v))
	require.Equal(t, []string{"absent", "absent", "done 4"}, apply(t, s, get("x"), get("y"), get("z")))
}

func TestRestoreOfABrokenSnapshotChangesNothing(t *testing.T) {
	from := newStore()
	apply(t, from, set("x", "1"), set("y", "2"))
	whole, err := from.Snapshot()
	require.NoError(t, err)
	bad := map[string][]byte{
		"one byte more":            append(bytes.Clone(whole), 0),
		"no map":                   {0x07},
		"huge count":               {0xdf, 0xff, 0xff, 0xff, 0xff},
		"huge key":                 {0x81, 0xc6, 0xff, 0xff, 0xff, 0xff, 'x'},
		"huge value":               {0x81, 0xa1, 'x', 0xc6, 0x7f, 0xff, 0xff, 0xff, '1'},
		"nil":                      {0xc0},
		"an array":                 {0x92, 0xa1, 'x', 0xa1, '1'},
		"a key twice":              {0x82, 0xa1, 'x', 0xa1, '1', 0xa1, 'x', 0xa1, '2'},
		"a value that is a number": {0x81, 0xa1, 'x', 0x01},
	}
	for i := range whole {
		bad[fmt.Sprintf("first %d bytes", i)] = whole[:i]
	}
	for name, snapshot := range bad {
		t.Run(name, func(t *testing.T) {
			s := newStore()
			apply(t, s, set("k", "v"))
			require.ErrorContains(t, s.Restore(snapshot), "snapshot: ")
			require.Equal(t, []string{"done v"}, apply(t, s, get("k")))
		})
	}
}

func TestRestoreFromPassesErrorsOn(t *testing.T) {
	from := newStore()
	apply(t, from, set("x", "1"), set("y", "2"))
	whole, err := from.Snapshot()
	require.NoError(t, err)
	damaged := errors.New("damaged")
	s := newStore()
	for i := range len(whole) + 1 { // also after the last byte, because only io.EOF completes a snapshot
		r := io.MultiReader(bytes.NewReader(whole[:i]), iotest.ErrReader(damaged))
		require.ErrorIs(t, s.RestoreFrom(t.Context(), r), damaged, "after %d bytes", i)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, s.RestoreFrom(ended, bytes.NewReader(whole)), context.Canceled)
	require.Empty(t, s.values)
}

func TestWriteToPassesErrorsOn(t *testing.T) {
	s := newStore()
	apply(t, s, set("x", "1"))
	v := capture(t, s)
	r, w := io.Pipe()
	full := errors.New("full")
	r.CloseWithError(full)
	require.ErrorIs(t, v.WriteTo(t.Context(), w), full)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, v.WriteTo(ended, io.Discard), context.Canceled)
}
