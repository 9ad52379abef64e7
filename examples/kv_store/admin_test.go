package main

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAdminHandlerIsServedAndDoesNotDelayAStop(t *testing.T) {
	t.Parallel()
	o, err := parseFlags([]string{"-peers", freePeers(t), "-data", t.TempDir()}, io.Discard)
	require.NoError(t, err)
	_, stop := serveInBackground(t, o)
	curl, address := client(t), o.members[0].http
	require.Contains(t, do(t, curl, address, "POST", "/raft/snapshot", "").body, `"id":"a"`)

	events, err := curl.Get("http://" + address + "/raft/events")
	require.NoError(t, err)
	defer events.Body.Close()
	stop()
	_, err = io.Copy(io.Discard, events.Body)
	require.NoError(t, err, "the stream was cut off, and did not end")
}
