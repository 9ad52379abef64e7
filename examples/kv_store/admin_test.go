package main

import (
	"io"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAdminHandlerIsServedAndDoesNotDelayAStop(t *testing.T) {
	t.Parallel()
	o := localOptions(t)
	_, stop := serveInBackground(t, o)
	curl, address := client(t), o.members[0].http
	require.Contains(t, do(t, curl, address, "POST", "/raft/snapshot", "").body, `"id":"a"`)
	refusal := do(t, curl, address, "POST", "/raft/restore", "")
	require.Equal(t, 403, refusal.code, "a restore needs -allow-restore")
	require.Contains(t, refusal.body, "AllowRestore")

	events, err := curl.Get("http://" + address + "/raft/events")
	require.NoError(t, err)
	defer events.Body.Close()
	stop()
	_, err = io.Copy(io.Discard, events.Body)
	require.NoError(t, err, "the stream was cut off, and did not end")
}

func TestFollowerServesThePageAndItsChanges(t *testing.T) {
	t.Parallel()
	o := localOptions(t)
	out, _ := serveInBackground(t, o)
	_, followers := awaitLeader(t, o.members)
	curl, address := client(t), followers[0].http
	require.Contains(t, out.String(), "http://"+o.members[0].http+"/raft/")
	for _, path := range []string{"/", "/raft"} {
		require.Contains(t, do(t, curl, address, "GET", path, "").body, "<title>")
	}
	await(t, "readiness", func() bool { return isReady(followers[0]) })
	require.Contains(t, do(t, curl, address, "GET", "/readyz", "").body, "[+]voter ok")
	for _, path := range []string{"/transfer", "/kv/k?add=1", "/raft/transfer"} {
		require.Equal(t, 403, do(t, curl, address, "POST", path, "", http.Header{"Sec-Fetch-Site": {"cross-site"}}).code)
	}
	require.Equal(t, 400, do(t, curl, address, "POST", "/transfer", "to=a").code)
	require.Equal(t, 200, do(t, curl, address, "DELETE", "/raft/members/"+string(followers[1].id), "").code)
}
