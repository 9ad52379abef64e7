package admin

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testhosts"
)

// withHosts runs a test on three hosts, with the handler of host a. Their groups sleep.
func withHosts(t *testing.T, groups int, options Options, test func(*testing.T, http.Handler, *testhosts.Hosts)) {
	synctest.Test(t, func(t *testing.T) {
		hosts := testhosts.Start(t, raft.Config{ForwardAll: true})
		handler := HostHandler(hosts.ByID["a"], options)
		hosts.Found(1, groups)
		time.Sleep(5 * time.Second)
		test(t, handler, hosts)
	})
}

func TestSeriesOfAHostDoNotGrowWithItsGroupsAndLookingWakesNone(t *testing.T) {
	withHosts(t, 1, Options{}, func(t *testing.T, h http.Handler, hosts *testhosts.Hosts) {
		lines := strings.Count(expect(t, h, 200, "GET /metrics"), "\n")
		hosts.Found(2, 19)
		time.Sleep(5 * time.Second)
		for path := range strings.FieldsSeq("/ /status /summary /readyz /healthz /metrics /metrics.json /options /events?follow=false") {
			expect(t, h, 200, "GET "+path)
			expect(t, h, 200, "GET /groups/7"+path)
			synctest.Wait()
			for _, host := range hosts.ByID {
				require.Equal(t, 20, host.Status().Asleep, path)
			}
		}
		text := expect(t, h, 200, "GET /metrics")
		assert.Equal(t, lines, strings.Count(text, "\n"))
		assert.Contains(t, text, `raft_host_replicas{node="a",state="healthy"} 20`)
		assert.Contains(t, text, `raft_host_sleepers{node="a"} 20`)
	})
}

func TestHostFromHealthyToDown(t *testing.T) {
	withHosts(t, 3, Options{}, func(t *testing.T, h http.Handler, hosts *testhosts.Hosts) {
		assert.Contains(t, expect(t, h, 200, "GET /summary"), `"state":"healthy","headline":"3 of 3 groups are ready"`)
		hosts.Network.Isolate("c")
		time.Sleep(5 * time.Second)
		expect(t, h, 200, "GET /readyz")
		assert.Contains(t, expect(t, h, 200, "GET /summary"), `"degraded","headline":"3 of 3 groups need attention","advice":"No answer from c:`)
		assert.Contains(t, expect(t, h, 200, "GET /metrics"), `raft_host_peer_absent{node="a",peer="c"} 1`)

		hosts.Network.Isolate("a")
		time.Sleep(5 * time.Second)
		assert.Contains(t, expect(t, h, 503, "GET /readyz"), `[-]leader failed: "3 groups`)
		expect(t, h, 200, "GET /readyz?noleader")
		assert.Contains(t, expect(t, h, 200, "GET /summary"), `"down","headline":"3 of 3 groups have no leader"`)
		assert.Regexp(t, `(?s)raft_ready{node="a"} 0.*cause="no_leader"} 1`, expect(t, h, 200, "GET /metrics"))

		node, _ := hosts.ByID["a"].Node(2)
		require.NoError(t, node.Stop(t.Context()))
		expect(t, h, 200, "GET /healthz")
		assert.Contains(t, expect(t, h, 200, "GET /groups"), `"groups":[{"group":2,"state":"stopped"`)
		assert.NotContains(t, expect(t, h, 200, "GET /summary?only=leaderless"), `"group":"2"`)
		require.NoError(t, hosts.ByID["a"].Stop(t.Context()))
		expect(t, h, 503, "GET /healthz")
		assert.Contains(t, expect(t, h, 200, "GET /summary"), "a does not run")
	})
}

func TestGroupsOfAHostAreGuardedAndHaveOnePath(t *testing.T) {
	withHosts(t, 1, Options{}, func(t *testing.T, h http.Handler, hosts *testhosts.Hosts) {
		for path := range strings.FieldsSeq("/drain /groups/1/backup /groups/1/restore /groups/1/actions/restore /groups/1/snapshot") {
			expect(t, h, 403, "POST "+path)
		}
		for name := range strings.FieldsSeq("2 01 +1 %31 1%2Fx -1 x 18446744073709551616") {
			expect(t, h, 404, "GET /groups/"+name+"/status")
		}
		expect(t, h, 307, "GET /groups/1")
		expect(t, h, 405, "GET /groups/1/backup")

		action := Action{Name: "act", Do: func(context.Context, raft.NodeID) error { return nil }}
		changing := http.StripPrefix("/raft", HostHandler(hosts.ByID["a"], Options{AllowChanges: true, Actions: []Action{action}}))
		expect(t, changing, 403, "POST /raft/drain", "Origin: http://elsewhere.example")
		expect(t, changing, 400, "POST /raft/drain?id=b")
		expect(t, changing, 200, "POST /raft/actions/act")
		expect(t, changing, 404, "POST /raft/groups/1/actions/act")
		expect(t, changing, 200, "POST /raft/groups/1/transfer?to=a")
		backup := expect(t, changing, 200, "POST /raft/groups/1/backup")
		expect(t, changing, 403, "POST /raft/groups/1/restore "+backup)
		expect(t, HostHandler(hosts.ByID["a"], Options{AllowRestore: true}), 200, "POST /groups/1/restore "+backup)
	})
}

func TestHandlerKeepsTheEventsOfTheGroupsLastOpened(t *testing.T) {
	withHosts(t, 2, Options{AllowChanges: true}, func(t *testing.T, h http.Handler, hosts *testhosts.Hosts) {
		eventsOf := func(group int) string {
			return expect(t, h, 200, fmt.Sprintf("GET /groups/%d/events?follow=false", group))
		}
		first, second := eventsOf(1), eventsOf(2)
		assert.Contains(t, first, `"group":"1"`)
		assert.NotContains(t, first, `"group":"2"`)
		expect(t, h, 200, "POST /groups/1/snapshot")
		hosts.Found(3, maxHistories-1)
		assert.Contains(t, strings.TrimPrefix(eventsOf(1), first), "snapshot")
		for group := 3; group <= maxHistories+1; group++ {
			eventsOf(group)
		}
		assert.Contains(t, eventsOf(1), first)
		assert.NotContains(t, eventsOf(2), second, "a new history has other ids")
	})
}

func TestStreamedTransferShowsInTheSummaryAndTheMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		moves := testhosts.StartMoves(t, raft.Config{}, 1)
		a, b := HostHandler(moves.ByID["a"], Options{}), HostHandler(moves.ByID["b"], Options{})
		await := func(h http.Handler, path, pattern string) {
			t.Helper()
			matches := regexp.MustCompile(pattern).MatchString
			require.Eventually(t, func() bool { return matches(expect(t, h, 200, "GET "+path)) }, time.Minute, 100*time.Millisecond, pattern)
		}
		moves.Add(1, "b")
		await(a, "/summary", `"transfers":\[{"peer":"b","index":\d+,"done":[1-9]\d+,"total":0,.*"waits_for":"state","group":"1"}\],"transfer_count":1`)
		await(b, "/groups", `"transfers":\[{"peer":"a",.*"direction":"receive"}\]`)
		await(a, "/metrics", `(?s)transfers{node="a",direction="send"} 1.*transfers_waiting{node="a",waits_for="state"} 1`)
		for _, line := range []string{
			`transfer_bytes{node="a",direction="send",peer="b"} [1-9]`,
			`transfer_size_bytes{node="a",direction="send",peer="b"} 0`,
			`transferred_bytes_total{node="a",direction="send"} [1-9]`,
			`transfer_waiting{node="a",peer="b",waits_for="state"} 1`,
		} {
			await(a, "/groups/1/metrics", "raft_snapshot_"+line)
		}

		close(moves.Streams)
		await(b, "/groups/1/metrics", `(?s)raft_restoring_bytes{node="b"} 1048576.*raft_restoring_size_bytes{node="b"} 2097152`)
		await(b, "/metrics", `transfers{node="b",direction="restore"} 1`)
		await(a, "/metrics", `(?s)transfers{node="a",direction="send"} 0.*waits_for="restore"} 1`)

		close(moves.Restores)
		await(a, "/metrics", `waits_for="restore"} 0`)
		assert.NotContains(t, expect(t, a, 200, "GET /summary"), "transfer")
	})
}
