package admin

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

func TestAmbiguousRequestsAreRefused(t *testing.T) {
	withLeader(t, Options{AllowChanges: true}, func(t *testing.T, s servedNode) {
		for _, request := range []string{
			"POST /transfer to=a", `POST /transfer {"to":"a"}`, "POST /transfer?id=a", "POST /transfer?target=a", "POST /transfer?to=a&to=b",
			"POST /snapshot?id=b", "POST /backup?stale=perhaps", "DELETE /members/a?force=perhaps",
			"POST /transfer a", `POST /transfer "a"`, "POST /transfer?a", "POST /transfer target=a", "POST /transfer?to=a to=b", "POST /snapshot id=b",
			`POST /members?role=learner {"id":"a"}`, `POST /members {"id":"a","metadata":"zone-a"}`,
		} {
			assert.Contains(t, expect(t, s, 400, request), "want ", request)
		}
		expect(t, s, 400, "POST /transfer --x\r\nContent-Disposition: form-data; name=\"to\"\r\n\r\nb\r\n--x--\r\n", "Content-Type: multipart/form-data; boundary=x")
		expect(t, s, 200, "POST /transfer?to=a&token=x {}")
		expect(t, s, 200, "POST /members \ufeff{\"id\":\"a\"}\r\n")
		assert.Contains(t, expect(t, s, 200, "GET /readyz?noleader=0"), "leader")
		assert.Contains(t, expect(t, s, 404, "GET /nothing"), `{"error":`)
		assert.Contains(t, expect(t, s, 405, "GET /backup"), `takes POST, not GET"}`)
		assert.Contains(t, expect(t, s, 403, "POST http://localhost/snapshot", "Origin: http://localhost:81"), "reverse proxy")
	})
}

func TestHarmlessExtrasAreAccepted(t *testing.T) {
	withThreeNodes(t, func(t *testing.T, all map[raft.NodeID]servedNode) {
		for _, request := range []string{
			"POST /transfer?token=s3", "POST /transfer?to=", "POST /transfer token=s3", "POST /transfer?to=c to=c", `POST /transfer?to=b {"to":"b"}`,
			"POST /snapshot x", "POST /backup x",
		} {
			expect(t, all[all["a"].node.Status().Leader], 200, request)
			time.Sleep(time.Second)
		}
		for _, value := range []string{"y", "t", "ok"} {
			assert.NotContains(t, expect(t, all["a"], 200, "GET /readyz?noleader="+value), "leader")
		}
	})
}

func TestChangeOutlastsTheWriteTimeout(t *testing.T) {
	withLeader(t, Options{AllowChanges: true}, func(t *testing.T, s servedNode) {
		pipes, server := testenv.NewPipeNetwork(), &http.Server{Handler: s, ReadTimeout: time.Second, WriteTimeout: time.Second}
		go server.Serve(pipes.Listen("pipe:1"))
		defer server.Close()
		dial := func(ctx context.Context, _, to string) (net.Conn, error) { return pipes.Dialer("client")(ctx, to) }
		client := http.Client{Transport: &http.Transport{DialContext: dial}}
		response, err := client.Post("http://pipe:1/members", "", strings.NewReader(`{"id":"b","address":"b:1"}`))
		require.NoError(t, err)
		defer response.Body.Close()
		assert.Equal(t, http.StatusConflict, response.StatusCode)
	})
}

// checksumMachine has a fixed checksum.
type checksumMachine struct {
	megabyteMachine
	sum uint64
}

func (m checksumMachine) Checksum() (uint64, error) { return m.sum, nil }

// withThreeNodes runs a test on three nodes over TCP transports. a leads, and the state of c differs, which
// shows after a minute. Each address also answers with "alias." in front.
func withThreeNodes(t *testing.T, test func(*testing.T, map[raft.NodeID]servedNode)) {
	synctest.Test(t, func(t *testing.T) {
		pipes, all := testenv.NewPipeNetwork(), map[raft.NodeID]servedNode{}
		peers := map[raft.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}
		for id, address := range peers {
			dial := func(ctx context.Context, to string) (net.Conn, error) {
				return pipes.Dialer(address)(ctx, strings.TrimPrefix(to, "alias."))
			}
			config := raft.Config{ID: id, Address: address, Peers: peers, Storage: raft.NewMemoryStorage(), Priority: 'c' - id[0]}
			transport := raft.NewTCPTransport(peers, time.Second, raft.WithListener(pipes.Listen(address)), raft.WithDialer(dial))
			node, err := raft.NewNode(config, checksumMachine{sum: uint64(id[0] / 'c')}, transport)
			require.NoError(t, err)
			require.NoError(t, node.Start(t.Context()))
			defer node.Stop(t.Context())
			all[id] = servedNode{Handler: Handler(node, Options{AllowChanges: true}), node: node}
		}
		time.Sleep(15 * time.Second)
		test(t, all)
	})
}

func TestRunningMemberKeepsAnAddressThatWorks(t *testing.T) {
	withThreeNodes(t, func(t *testing.T, all map[raft.NodeID]servedNode) {
		for _, s := range all {
			assert.Contains(t, expect(t, s, 400, `POST /members {"id":"c","address":"c:8003"}`), "does not answer at c:8003")
			assert.Contains(t, expect(t, s, 400, `POST /members {"id":"a","address":"a:8001"}`), "is a:1")
			assert.Equal(t, "c:1", memberIn(s.node.Status(), "c").Address)
		}
		expect(t, all["b"], 200, `POST /members {"id":"c","address":"alias.c:1"}`)
		expect(t, all["b"], 200, `POST /members {"id":"a","address":"alias.a:1"}`)
		assert.Equal(t, "alias.a:1", memberIn(all["a"].node.Status(), "a").Address)
		assert.NotContains(t, expect(t, all["b"], 421, "POST /transfer"), "a:1", "no browser can use that address")
	})
}

func TestBackupsAndSummaryFollowTheClustersHealth(t *testing.T) {
	withThreeNodes(t, func(t *testing.T, all map[raft.NodeID]servedNode) {
		assert.Contains(t, expect(t, all["b"], 200, "GET /summary"), `"state":"healthy"`)
		time.Sleep(time.Minute)
		assert.Contains(t, expect(t, all["b"], 200, "GET /summary"), `"state":"degraded"`)
		expect(t, all["c"], 409, "POST /backup?stale")
		expect(t, all["c"], 200, "POST /backup?diverged&stale=false")
		require.NoError(t, all["c"].node.Stop(t.Context()))
		require.NoError(t, all["b"].node.Stop(t.Context()))
		expect(t, all["a"], 503, "POST /backup?stale=false")
		expect(t, all["a"], 200, "POST /backup")
		assert.Contains(t, expect(t, all["a"], 200, "GET /summary"), `"state":"down"`)
	})
}
