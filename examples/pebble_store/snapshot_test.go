package main

import (
	"bytes"
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBackupFitsAnotherGroup(t *testing.T) {
	t.Parallel()
	s := startAlone(t, t.TempDir(), 1, 2)
	mustWrite(t, s, 1, put("colour", "blue"))
	mustWrite(t, s, 2, put("shape", "round"))

	_, err := nodeOf(t, s, 2).Restore(testContext(t), backupOf(t, s, 1))
	require.NoError(t, err)
	mustWrite(t, s, 2, put("size", "small"))
	require.Equal(t, map[string]string{"colour": "blue"}, contents(t, s.store.db, 1))
	require.Equal(t, map[string]string{"colour": "blue", "size": "small"}, contents(t, s.store.db, 2))
}

func TestViewOutlastsCommandsSyncsAndCompactions(t *testing.T) {
	t.Parallel()
	m := newMemoryStore(t).replica(1)
	apply(t, m, put("a", "1"), put("b", "2"))
	want := snapshotOf(t, m)
	v, err := m.CaptureSnapshot()
	require.NoError(t, err)
	defer v.Close()

	apply(t, m, put("a", "3"), command{opDelete, []byte("b"), nil}, put("c", "4"))
	_, err = m.Sync()
	require.NoError(t, err)
	require.NoError(t, m.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	var got bytes.Buffer
	require.NoError(t, v.WriteTo(t.Context(), &got))
	require.Equal(t, want, got.Bytes())
}

func TestViewStopsWithItsContextOrItsWriter(t *testing.T) {
	t.Parallel()
	m := newMemoryStore(t).replica(1)
	apply(t, m, largeState(1)...)
	writeTo := func(ctx context.Context, w io.Writer) error {
		v, err := m.CaptureSnapshot()
		require.NoError(t, err)
		defer v.Close()
		return v.WriteTo(ctx, w)
	}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, writeTo(cancelled, io.Discard), context.Canceled)
	r, w := io.Pipe()
	require.NoError(t, r.Close())
	require.ErrorIs(t, writeTo(t.Context(), w), io.ErrClosedPipe)
}
