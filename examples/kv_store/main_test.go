package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft"
)

func TestPortsInUse(t *testing.T) {
	var addresses []any
	for range 2 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer l.Close()
		addresses = append(addresses, l.Addr())
	}
	var stderr bytes.Buffer
	require.Equal(t, 1, run([]string{"-peers", fmt.Sprintf("a=%s=%s", addresses...)}, io.Discard, &stderr))
	require.Contains(t, stderr.String(), "node a, raft: listen tcp "+fmt.Sprint(addresses[0]))
	require.Contains(t, stderr.String(), "node a, http: listen tcp "+fmt.Sprint(addresses[1]))
	require.Contains(t, stderr.String(), "choose others with -peers")
}

// The errors about a data directory tell the operator what to do.
func TestDataThatANodeRefuses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func(id string) string {
		args := []string{"-id", id, "-data", dir, "-peers", freePeers(t), "-repair=false"}
		var stderr bytes.Buffer
		require.Equal(t, 1, run(args, io.Discard, &stderr))
		require.Contains(t, stderr.String(), "kv_store: node "+id+", data in "+dir+": ")
		return stderr.String()
	}
	o, err := parseFlags([]string{"-id", "a", "-data", dir, "-peers", freePeers(t)}, io.Discard)
	require.NoError(t, err)
	_, stop := serveInBackground(t, o)
	output := start("a")
	require.Contains(t, output, "data directory is in use")
	require.Contains(t, output, "end that one, or name another directory with -data")
	stop()

	require.Contains(t, start("b"), "was given the storage of node a")

	segments, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	require.NoError(t, err)
	require.NotEmpty(t, segments)
	whole, err := os.ReadFile(segments[0])
	require.NoError(t, err)
	damaged := bytes.Clone(whole)
	damaged[20] ^= 1
	require.NoError(t, os.WriteFile(segments[0], damaged, 0o666))
	output = start("a")
	require.Contains(t, output, segments[0])
	require.Contains(t, output, "nothing was changed there")
	after, err := os.ReadFile(segments[0])
	require.NoError(t, err)
	require.Equal(t, damaged, after)
}

// pipeListener accepts the connections that are sent to it. Unlike a socket, it works in virtual time.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error {
	close(l)
	return nil
}

func (pipeListener) Addr() net.Addr { return new(net.TCPAddr) }

// A request that never ends is cut off after stopTimeout, and the stop still succeeds.
func TestStopWithARequestThatDoesNotEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		config := raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a"})
		config.Storage, config.Logger = raft.NewMemoryStorage(), zap.NewNop()
		r, err := newReplica(config, nil, raft.NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		listener, ended := make(pipeListener), make(chan error, 1)
		go func() { ended <- r.run(ctx, listener) }()
		_, err = r.node.WaitForLeader(ctx)
		require.NoError(t, err)

		connection, accepted := net.Pipe()
		defer connection.Close()
		listener <- accepted
		_, err = io.WriteString(connection, "PUT /kv/k HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\n1")
		require.NoError(t, err)
		synctest.Wait()
		began := time.Now()
		cancel()
		require.NoError(t, <-ended)
		require.Equal(t, stopTimeout, time.Since(began).Truncate(time.Second))
		_, err = io.ReadAll(connection)
		require.NoError(t, err, "the connection is closed")
		time.Sleep(time.Second) // net/http keeps a connection for half a second if it has not read the whole request
	})
}

func isFullRun() bool { return os.Getenv("RAFT_TEST_FULL") == "1" }

// size returns full in the full run, and small otherwise.
func size(small, full int) int {
	if isFullRun() {
		return full
	}
	return small
}

func TestMain(m *testing.M) {
	flag.Parse()
	if parallel := flag.Lookup("test.parallel"); parallel.Value.String() == parallel.DefValue {
		flag.Set("test.parallel", "12") // the tests wait most of their time
	}
	os.Exit(m.Run())
}
