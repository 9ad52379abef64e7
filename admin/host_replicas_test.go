package admin

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
	"github.com/raft/raft/internal/test/testhosts"
)

func TestReplicaIsStoppedStartedAndDeleted(t *testing.T) {
	withHosts(t, 1, Options{AllowChanges: true, AllowDelete: true}, func(t *testing.T, h http.Handler, hosts *testhosts.Hosts) {
		for _, step := range [][2]string{
			{"POST /groups/1/stop", `"state":"stopped"`}, {"POST /groups/1/start", `"state":"healthy"`}, {"DELETE /groups/1", `"groups":0`},
		} {
			expect(t, h, 200, step[0])
			expect(t, h, 200, step[0])
			time.Sleep(5 * time.Second)
			assert.Contains(t, expect(t, h, 200, "GET /groups"), step[1])
		}
		for _, request := range []string{"POST /groups/1/start", "POST /groups/1/stop", "DELETE /groups/01"} {
			expect(t, h, 404, request)
		}
		require.Zero(t, hosts.ByID["a"].Status().Groups, "start has created a replica")
	})
}

func TestDeletionNeedsItsOptionOrARemoval(t *testing.T) {
	withHosts(t, 1, Options{AllowChanges: true}, func(t *testing.T, h http.Handler, hosts *testhosts.Hosts) {
		all := HostHandler(hosts.ByID["a"], Options{AllowChanges: true, AllowDelete: true})
		expect(t, all, 409, "DELETE /groups/1?removed=true")
		expect(t, all, 403, "DELETE /groups/1", "Sec-Fetch-Site: cross-site")
		for _, request := range []string{"DELETE /groups/1", "POST /groups/1/stop", "POST /groups/1/start"} {
			expect(t, HostHandler(hosts.ByID["a"], Options{AllowDelete: true}), 403, request)
		}
		assert.Contains(t, expect(t, h, 403, "DELETE /groups/1"), "AllowDelete")
		expect(t, h, 200, "GET /readyz")

		node, _ := hosts.ByID["b"].Node(1)
		require.NoError(t, node.RemoveMember(t.Context(), "a"))
		time.Sleep(5 * time.Second)
		expect(t, h, 200, "DELETE /groups/1?removed=true")
		require.Zero(t, hosts.ByID["a"].Status().Groups)
	})
}

func TestBackupOfAnotherGroupNeedsAParameter(t *testing.T) {
	withHosts(t, 2, Options{AllowChanges: true, AllowRestore: true}, func(t *testing.T, h http.Handler, hosts *testhosts.Hosts) {
		node, _ := hosts.ByID["a"].Node(2)
		require.NoError(t, node.TransferLeadership(t.Context(), "a"))
		backup := expect(t, h, 200, "POST /groups/1/backup")
		before := node.Status().LastIndex
		assert.Contains(t, expectCode(t, h, errcode.Foreign, "POST /groups/2/restore "+backup).Words, "of group 1, and not of group 2")
		require.Equal(t, before, node.Status().LastIndex)
		expect(t, h, 200, "POST /groups/2/restore?foreign=true "+backup)
	})
}

func TestSecondClusterShowsInTheMetricsOfAHost(t *testing.T) {
	withHosts(t, 1, Options{}, func(t *testing.T, h http.Handler, hosts *testhosts.Hosts) {
		assert.Contains(t, expect(t, h, 200, "GET /metrics"), `raft_other_cluster_peers{node="a"} 0`)
		for id, host := range hosts.ByID {
			_, err := host.Create(t.Context(), 2, map[raft.NodeID]string{id: string(id) + ":1"})
			require.NoError(t, err)
		}
		time.Sleep(5 * time.Second)
		text := expect(t, h, 200, "GET /metrics")
		assert.Contains(t, text, `raft_other_cluster_peers{node="a"} 2`)
		assert.Equal(t, 1, strings.Count(text, `cause="other_cluster"} 1`))
	})
}

func TestApplicationDeletesItsOwnData(t *testing.T) {
	withHosts(t, 1, Options{}, func(t *testing.T, _ http.Handler, hosts *testhosts.Hosts) {
		host, dropped := hosts.ByID["a"], []raft.GroupID{}
		h := HostHandler(host, Options{AllowChanges: true, AllowDelete: true, Delete: func(ctx context.Context, group raft.GroupID) error {
			dropped = append(dropped, group)
			return host.Delete(ctx, group)
		}})
		expect(t, h, 409, "DELETE /groups/1?removed=true")
		expect(t, h, 200, "DELETE /groups/1")
		require.Equal(t, []raft.GroupID{1}, dropped)
	})
}
