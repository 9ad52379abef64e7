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

// Only the named fields change, and an unknown name is an error.
func TestConfigure(t *testing.T) {
	config := raft.Config{MaxBatchBytes: 5}
	require.NoError(t, configure(&config, ""))
	require.NoError(t, configure(&config, `{"LogCacheBytes": 7}`))
	require.Equal(t, raft.Config{MaxBatchBytes: 5, LogCacheBytes: 7}, config)
	require.ErrorContains(t, configure(&config, `{"LogCacheByte": 7}`), "LogCacheByte")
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

// A gap that ended before the reset does not count. One that is open counts in full.
func TestOpenGapCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &balancer{last: time.Now().Add(-time.Hour)}
		b.acknowledge()
		time.Sleep(time.Second)
		b.resetGap()
		time.AfterFunc(time.Second, b.acknowledge)
		gap, err := b.awaitGap(t.Context())
		require.NoError(t, err)
		require.Equal(t, 2*time.Second, gap)
	})
}

func TestFailoverAwaitsLatestLeaderAndCatchingUp(t *testing.T) {
	output := make(chan nodeLine, 5)
	output <- nodeLine{node: 0, what: lineServes}
	output <- nodeLine{node: 1, what: lineLeads}
	output <- nodeLine{node: 2, what: lineCaughtUp}
	output <- nodeLine{node: 0, what: lineServes}
	output <- nodeLine{node: 1, what: lineServes}
	leader, err := awaitService(t.Context(), output, 1)
	require.NoError(t, err)
	require.Equal(t, 1, leader)
}
