package scrub

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// tenReads reads 1000 bytes, and finds something at the end.
func tenReads(pace vfs.Pace) error {
	for range 10 {
		if err := pace(100); err != nil {
			return err
		}
	}
	return io.ErrUnexpectedEOF
}

func TestPassesAreSlowUnlessACallerWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := New(time.Minute, 100), time.Now()
		go s.Run(t.Context(), tenReads)
		_, next := s.Last()
		<-next
		slow, _ := s.Last()
		require.Equal(t, Pass{Ended: began.Add(70 * time.Second), Bytes: 1000, Err: io.ErrUnexpectedEOF}, slow)

		time.Sleep(65500 * time.Millisecond) // into the next one
		fresh, err := s.Fresh(t.Context(), time.Hour)
		require.NoError(t, err)
		require.Equal(t, Pass{slow.Ended.Add(65500 * time.Millisecond), 1000, io.ErrUnexpectedEOF, true}, fresh)
		time.Sleep(2 * time.Second)
		again, _ := s.Fresh(t.Context(), time.Hour)
		require.Equal(t, fresh, again)
		again, _ = s.Fresh(t.Context(), time.Second)
		require.Equal(t, time.Now(), again.Ended)
	})
}

func TestNegativeIntervalMakesNoPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(-1, 100)
		go s.Run(t.Context(), tenReads)
		time.Sleep(time.Hour)
		none, _ := s.Last()
		require.Zero(t, none)
	})
}
