package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

var increment = command{opAdd, []byte("n"), []byte("1")}

func TestWriteReplacesAnExpiredSession(t *testing.T) {
	t.Parallel()
	s := startAlone(t, t.TempDir(), 1)
	require.Equal(t, "1", mustWrite(t, s, 1, increment))
	for range 2 { // MaxSessions
		_, err := nodeOf(t, s, 1).OpenSession(testContext(t))
		require.NoError(t, err)
	}
	require.Equal(t, "2", mustWrite(t, s, 1, increment))
}

func TestWritesContinueAfterRestarts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := startAlone(t, dir, 1)
	require.Equal(t, "1", mustWrite(t, s, 1, increment))

	require.NoError(t, nodeOf(t, s, 1).Stop(testContext(t)))
	_, err := s.host.Create(testContext(t), 1, nil)
	require.NoError(t, err)
	require.Equal(t, "2", mustWrite(t, s, 1, increment))

	require.NoError(t, s.stop())
	require.Equal(t, "3", mustWrite(t, startAlone(t, dir), 1, increment))
}

func TestWriterGetsTheRefusal(t *testing.T) {
	t.Parallel()
	s := startAlone(t, t.TempDir(), 1)
	mustWrite(t, s, 1, put("n", "text"))
	_, err := s.write(testContext(t), 1, increment)
	require.ErrorIs(t, err, errNotNumber)
	_, err = s.write(testContext(t), 1, command{})
	require.ErrorIs(t, err, errMalformed)
	_, err = s.write(testContext(t), 2, increment)
	require.ErrorIs(t, err, errNoReplica)
}
