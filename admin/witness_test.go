package admin

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testhosts"
)

// withWitnesses runs a test on two sleeping groups that a leads, with c as their witness.
func withWitnesses(t *testing.T, test func(t *testing.T, a, c http.Handler, hosts *testhosts.Hosts)) {
	synctest.Test(t, func(t *testing.T) {
		hosts, options := testhosts.StartWithWitness(t, raft.Config{ForwardAll: true}), Options{AllowChanges: true, AllowRestore: true}
		a, c := HostHandler(hosts.ByID["a"], options), HostHandler(hosts.ByID["c"], options)
		hosts.Found(1, 2)
		time.Sleep(10 * time.Second) // for the witnesses to join
		require.NoError(t, hosts.ByID["b"].Drain(t.Context(), true))
		time.Sleep(5 * time.Second) // for the groups to fall asleep
		require.Equal(t, 2, hosts.ByID["a"].Status().Asleep)
		test(t, a, c, hosts)
	})
}

func TestWitnessRefusesAtOnceWhatNeedsAState(t *testing.T) {
	withWitnesses(t, func(t *testing.T, a, c http.Handler, _ *testhosts.Hosts) {
		began := time.Now()
		assert.Contains(t, expect(t, c, 409, "POST /groups/1/backup"), "a witness has no state")
		for _, h := range []http.Handler{a, c} {
			assert.Contains(t, expect(t, h, 409, "POST /groups/1/transfer?to=c"), "a witness has no state")
			assert.Contains(t, expect(t, h, 501, "POST /groups/1/restore x"), "has a witness")
		}
		assert.Less(t, time.Since(began), time.Second)
	})
}

func TestSleepingGroupsReportOneCopy(t *testing.T) {
	withWitnesses(t, func(t *testing.T, a, _ http.Handler, hosts *testhosts.Hosts) {
		expect(t, a, 200, "GET /summary")
		hosts.Network.Isolate("b")
		time.Sleep(65 * time.Second) // the time with one copy that is shown below
		expect(t, a, 200, "GET /readyz")
		assert.Contains(t, expect(t, a, 200, "GET /metrics"), `raft_host_one_copy_groups{node="a"} 2`)
		for _, prefix := range []string{"GET ", "GET /groups/1"} {
			assert.Regexp(t, `raft_one_copy_seconds\{node="a"\} 6\d\b`, expect(t, a, 200, prefix+"/metrics"))
			assert.Regexp(t, `"degraded","headline":"[^"]* has one copy","advice":"No answer from b`, expect(t, a, 200, prefix+"/summary"))
		}
		hosts.Network.Heal()
		time.Sleep(10 * time.Second)
		assert.Contains(t, expect(t, a, 200, "GET /metrics"), `raft_host_one_copy_groups{node="a"} 0`)

		expect(t, a, 200, "DELETE /groups/1/members/b")
		time.Sleep(5 * time.Second)
		assert.Regexp(t, `"degraded".*Add a second data member`, expect(t, a, 200, "GET /groups/1/summary"))
		assert.Contains(t, expect(t, a, 200, "GET /summary"), "1 of 2 groups needs attention, and the state of 1 has one copy")
	})
}

func TestMetricsOfRetainedEntries(t *testing.T) {
	withHosts(t, 2, Options{AllowChanges: true, AllowRestore: true}, func(t *testing.T, h http.Handler, hosts *testhosts.Hosts) {
		for _, path := range []string{"/metrics", "/groups/1/metrics"} {
			assert.NotRegexp(t, `(?m)^raft_\w*(witness|one_copy|retain|retention)`, expect(t, h, 200, "GET "+path))
		}
		node, _ := hosts.ByID["a"].Node(1)
		require.NoError(t, node.RetainLog(t.Context(), 2))
		assert.Regexp(t, `(?s)raft_retained_index\{node="a"\} 2\n.*raft_retention_lost\{node="a"\} 0`, expect(t, h, 200, "GET /groups/1/metrics"))
		assert.Contains(t, expect(t, h, 200, "GET /metrics"), `raft_host_retentions{node="a",state="kept"} 1`)

		require.NoError(t, node.TransferLeadership(t.Context(), "a"))
		expect(t, h, 200, "POST /groups/1/restore "+expect(t, h, 200, "POST /groups/1/backup"))
		time.Sleep(time.Second)
		assert.Contains(t, expect(t, h, 200, "GET /groups/1/metrics"), `raft_retention_lost{node="a"} 1`)
		assert.Regexp(t, `(?s)state="lost"\} 1\n.*raft_retention_lost\{node="a"\} 1`, expect(t, h, 200, "GET /metrics"))
		expect(t, h, 200, "GET /readyz")
	})
}
