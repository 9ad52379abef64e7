package promcheck

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

const (
	rulesFile = "../../../admin/alerts.yml"
	timeout   = 2 * time.Minute
	poll      = 100 * time.Millisecond
)

// member keeps its port while it is dead, so that no other process can take it.
type member struct {
	config  raft.Config
	network *raft.MemoryNetwork
	server  *httptest.Server
	node    *raft.Node
	handler atomic.Pointer[http.Handler] // nil while it is dead
}

func (m *member) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	handler := m.handler.Load()
	if handler == nil {
		panic(http.ErrAbortHandler)
	}
	(*handler).ServeHTTP(w, r)
}

type stateless struct{}

func (stateless) Apply([]byte) ([]byte, error) { return nil, nil }
func (stateless) Snapshot() ([]byte, error)    { return nil, nil }
func (stateless) Restore([]byte) error         { return nil }

func (m *member) start(t *testing.T) {
	var err error
	m.node, err = raft.NewNode(m.config, stateless{}, m.network.Transport(m.config.ID))
	require.NoError(t, err)
	handler := admin.Handler(m.node, admin.Options{})
	require.NoError(t, m.node.Start(t.Context()))
	m.handler.Store(&handler)
}

func (m *member) kill(t *testing.T) {
	m.handler.Store(nil)
	m.network.Isolate(m.config.ID) // so that a leader cannot transfer leadership
	require.NoError(t, m.node.Stop(context.Background()))
	m.network.Heal()
}

func startCluster(t *testing.T, ids ...raft.NodeID) map[raft.NodeID]*member {
	network, members := raft.NewMemoryNetwork(), map[raft.NodeID]*member{}
	peers := map[raft.NodeID]string{}
	for _, id := range ids {
		peers[id] = string(id) + ":1"
	}
	for id, address := range peers {
		m := &member{network: network, config: raft.Config{ID: id, Address: address, Peers: peers, Storage: raft.NewMemoryStorage()}}
		m.start(t)
		m.server, members[id] = httptest.NewServer(m), m
		t.Cleanup(func() { m.server.Close(); m.kill(t) })
	}
	return members
}

// prometheus is the URL of a running server.
type prometheus string

// startPrometheus loads the shipped rules, with a second in place of each wait of one minute.
// Each target has a label "node" that names a machine, as is common in Kubernetes.
func startPrometheus(t *testing.T, members map[raft.NodeID]*member) (p prometheus) {
	rules, err := os.ReadFile(rulesFile)
	require.NoError(t, err)
	t.Chdir(t.TempDir())
	config := "global: {scrape_interval: 1s, evaluation_interval: 500ms}\nrule_files: [rules.yml]\nscrape_configs:\n- job_name: raft\n  static_configs:\n"
	for id, m := range members {
		config += fmt.Sprintf("  - {targets: [%q], labels: {instance: %s, node: machine}}\n", m.server.Listener.Addr(), id)
	}
	require.NoError(t, os.WriteFile("config.yml", []byte(config), 0o600))
	require.NoError(t, os.WriteFile("rules.yml", []byte(strings.ReplaceAll(string(rules), "for: 1m", "for: 1s")), 0o600))
	log, err := os.Create("log")
	require.NoError(t, err)
	defer log.Close()
	server := exec.CommandContext(t.Context(), "prometheus", "--config.file=config.yml", "--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0")
	server.Stderr = log
	require.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // the cancelled context kills it
	listening := regexp.MustCompile(`address=(127\.0\.0\.1:[1-9]\d*)\s`)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		text, _ := os.ReadFile("log")
		require.Regexp(t, listening, string(text))
		p = "http://" + prometheus(listening.FindSubmatch(text)[1])
	}, timeout, poll)
	return p
}

func get(t require.TestingT, address string) string {
	response, err := http.Get(address)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, response.StatusCode, "%s", body)
	return string(body)
}

// await waits until a query returns the given number of series.
func (p prometheus) await(t *testing.T, series int, query string) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		var answer struct{ Data struct{ Result []any } }
		require.NoError(t, json.Unmarshal([]byte(get(t, string(p)+"/api/v1/query?query="+url.QueryEscape(query))), &answer))
		require.Len(t, answer.Data.Result, series)
	}, timeout, poll, query)
}

func promtool(t *testing.T, stdin string, args ...string) string {
	command := exec.Command("promtool", args...)
	command.Stdin = strings.NewReader(stdin)
	out, err := command.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

func TestRulesAreValid(t *testing.T) {
	require.Contains(t, promtool(t, "", "check", "rules", "--lint-fatal", rulesFile), "SUCCESS")
}

func TestEveryRuleFiresAndClearsOnGivenSeries(t *testing.T) {
	const casesFile = "testdata/alerts_test.yml"
	require.Contains(t, promtool(t, "", "test", "rules", casesFile), "SUCCESS")
	rules, err := os.ReadFile(rulesFile)
	require.NoError(t, err)
	cases, err := os.ReadFile(casesFile)
	require.NoError(t, err)
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllSubmatch(rules, -1) {
		assert.Contains(t, string(cases), fmt.Sprintf("alertname=%q", alert[1]))
	}
}

func TestAlertsFireAndClear(t *testing.T) {
	members := startCluster(t, "a", "b", "c")
	p := startPrometheus(t, members)
	p.await(t, 3, `raft_ready == 1 and raft_applied_index > 1`)
	p.await(t, 2, `raft_peer_lag_entries == 0`)
	p.await(t, 0, `ALERTS{alertstate="firing"}`)
	for _, m := range members {
		require.Empty(t, promtool(t, get(t, m.server.URL+"/metrics"), "check", "metrics"))
	}

	members["a"].kill(t)
	p.await(t, 1, `ALERTS{alertstate="firing",alertname="RaftNodeDown",instance="a"}`)
	p.await(t, 1, `ALERTS{alertstate="firing",alertname="RaftPeerSilent",peer="a"}`)
	members["b"].kill(t)
	p.await(t, 1, `ALERTS{alertstate="firing",alertname="RaftNoLeader",exported_node="c"}`)
	require.Contains(t, get(t, string(p)+"/api/v1/alerts"), `"c knows no leader.`)
	p.await(t, 1, `raft_ready * on(job, instance) group_left(member) raft_info{member="c"} == 0`)

	members["a"].start(t)
	members["b"].start(t)
	p.await(t, 3, `raft_has_leader == 1`)
	p.await(t, 0, `ALERTS{alertstate="firing"}`)
	require.NotContains(t, get(t, string(p)+"/api/v1/rules"), `"health":"err"`)
}

func TestTwoClustersInOneJobRaiseAlerts(t *testing.T) {
	members := startCluster(t, "a")
	maps.Copy(members, startCluster(t, "b"))
	p := startPrometheus(t, members)
	p.await(t, 2, `ALERTS{alertstate="firing",alertname=~"RaftSeveralLeaders|RaftSeveralClusters"}`)
	members["b"].kill(t)
	p.await(t, 0, `ALERTS{alertname=~"RaftSeveralLeaders|RaftSeveralClusters"}`)
}
