package wal

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCallersShareTheMeasurementThatBeginsAfterThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var releases []bool
		g := Gauge{Measure: func(release bool) Room {
			releases = append(releases, release)
			time.Sleep(time.Second)
			return Room{Files: int64(len(releases))}
		}}
		began := time.Now()
		var callers sync.WaitGroup
		for i := range 100 {
			callers.Go(func() { assert.EqualValues(t, min(i+1, 2), g.Read(i == 50).Files) })
			synctest.Wait()
		}
		callers.Wait()
		require.Equal(t, 2*time.Second, time.Since(began))
		require.EqualValues(t, 3, g.Read(false).Files)
		require.Equal(t, []bool{false, true, false}, releases)
	})
}
