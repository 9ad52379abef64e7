package main

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Only the named fields change.
func TestConfigure(t *testing.T) {
	config := raft.Config{MaxBatchBytes: 5}
	require.NoError(t, configure(&config, "{}"))
	require.NoError(t, configure(&config, `{"LogCacheBytes": 7}`))
	require.Equal(t, raft.Config{MaxBatchBytes: 5, LogCacheBytes: 7}, config)
}

func TestDelayedWritesArePipelined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		conn := newDelayedConn(near, time.Second)
		defer conn.Close()
		began, buffer := time.Now(), make([]byte, 3)
		for i := range byte(3) {
			buffer[0] = i
			_, err := conn.Write(buffer[:1])
			require.NoError(t, err)
		}
		_, err := io.ReadFull(far, buffer)
		require.NoError(t, err)
		require.Equal(t, []byte{0, 1, 2}, buffer)
		require.Equal(t, time.Second, time.Since(began))
	})
}
