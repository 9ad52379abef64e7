package main

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyALargeCellIsFollowedByAPause(t *testing.T) {
	for peakMiB, want := range map[float64]time.Duration{100: 0, 1023: 3 * time.Second, 2500: 6 * time.Second} {
		dir := filepath.Join(t.TempDir(), "cell")
		require.NoError(t, os.MkdirAll(dir, 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "log"), make([]byte, 1<<20), 0o644))
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			cleanUp(t.Context(), dir, samples{peakMemory: {peakMiB * mib}})
			require.Equal(t, want, time.Since(began), peakMiB)
		})
		require.NoDirExists(t, dir)
	}
}
