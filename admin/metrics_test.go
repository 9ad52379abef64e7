package admin

import (
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestMetricsMeasureLagAgainstTheLeader(t *testing.T) {
	s := raft.Status{ID: "a", Leader: "b", AppliedIndex: 10, CommitIndex: 10, LeaderCommitIndex: 30}
	text := string(renderMetrics(s, raft.Metrics{}, raft.ReadyOptions{MaxLag: 19}))
	assert.Contains(t, text, `raft_leader_commit_index{node="a"} 30`)
	assert.Contains(t, text, `raft_ready{node="a"} 0`)
	assert.Contains(t, string(renderMetrics(s, raft.Metrics{}, raft.ReadyOptions{MaxLag: 20})), `raft_ready{node="a"} 1`)
}

func TestMetricsIdentifyTheCluster(t *testing.T) {
	s := raft.Status{ID: "a", Fingerprint: "f1", Founding: "02", OtherCluster: []raft.NodeID{"b", "c"}, Causes: []raft.Cause{raft.CauseOtherCluster}}
	text := string(renderMetrics(s, raft.Metrics{}, raft.ReadyOptions{}))
	assert.Regexp(t, `raft_info\{node="a",member="a",fingerprint="f1",founding="02",version=".+"\} 1`, text)
	assert.Contains(t, text, `raft_other_cluster_peers{node="a"} 2`)
	assert.Contains(t, text, `raft_cause{node="a",cause="other_cluster"} 1`)
}

func TestMetricsHaveTheTimeOfTheLastRepair(t *testing.T) {
	s := raft.Status{ID: "a"}
	assert.NotContains(t, string(renderMetrics(s, raft.Metrics{}, raft.ReadyOptions{})), "raft_last_repair_timestamp_seconds{")
	s.LastRepair = time.Unix(1_800_000_000, 0)
	assert.Contains(t, string(renderMetrics(s, raft.Metrics{}, raft.ReadyOptions{})), `raft_last_repair_timestamp_seconds{node="a"} 1800000000`)
}

func TestMetricsHaveTheFreeSpaceIfItIsKnown(t *testing.T) {
	s := raft.Status{ID: "a"}
	assert.NotContains(t, string(renderMetrics(s, raft.Metrics{}, raft.ReadyOptions{})), "raft_disk_free_bytes{")
	s.DiskBytes = 100
	text := string(renderMetrics(s, raft.Metrics{}, raft.ReadyOptions{}))
	assert.Contains(t, text, `raft_disk_free_bytes{node="a"} 0`)
	assert.Contains(t, text, `raft_disk_size_bytes{node="a"} 100`)
}

func TestScrapeDoesNotWaitForTheDisk(t *testing.T) {
	withLeader(t, Options{}, func(t *testing.T, s servedNode) {
		assert.Contains(t, expect(t, s, 200, "GET /readyz"), "[+]leader ok\n")
		assert.NotContains(t, expect(t, s, 200, "GET /readyz?noleader"), "leader")
		assert.Contains(t, expect(t, s, 200, "GET /readyz?noleader=false"), "leader")
		s.storage.slow.Store(true)
		s.node.ProposeAsync([]byte("x"), func(raft.Result, error) {})
		time.Sleep(time.Second)
		began := time.Now()
		text := expect(t, s, 200, "GET /metrics")
		assert.Zero(t, time.Since(began))
		assert.Contains(t, text, `raft_cause{node="a",cause="disk_stalled"} 1`)
		assert.Contains(t, text, `raft_proposal_stage_seconds_bucket{node="a",stage="disk",le="+Inf"} 1`)
		assert.Contains(t, expect(t, s, 503, "GET /readyz"), "[-]disk failed")
		expect(t, s, 200, "GET /healthz")
		s.storage.slow.Store(false)
		time.Sleep(time.Minute)
	})
}

func TestLabelsAreEscaped(t *testing.T) {
	peer := raft.PeerStatus{ID: "b", Match: 2, Snapshot: &raft.SnapshotTransfer{Peer: "b", Done: 3, BytesPerSecond: 2}}
	text := string(renderMetrics(raft.Status{ID: "\"\\\n", LastIndex: 9, Peers: []raft.PeerStatus{peer}}, raft.Metrics{}, raft.ReadyOptions{}))
	assert.Contains(t, text, `raft_peer_lag_entries{node="\"\\\n",peer="b"} 7`)
	assert.Contains(t, text, `raft_snapshot_transfer_bytes_per_second{node="\"\\\n",direction="send",peer="b"} 2`)
	assert.Contains(t, text, `raft_snapshot_transfer_bytes{node="\"\\\n",direction="send",peer="b"} 3`)
}

func TestManualAndAlertsNameTheMetrics(t *testing.T) {
	names := regexp.MustCompile(`\braft_\w+`)
	namesIn := func(file string) []string {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		return names.FindAllString(string(text), -1)
	}
	text := string(renderMetrics(raft.Status{}, raft.Metrics{}, raft.ReadyOptions{})) + string(renderHostMetrics(raft.HostOverview{}, raft.Metrics{})) +
		string(renderFleetMetrics("", FleetGauges{Status: &FleetStatus{}}))
	manual := namesIn("../docs/reference/metrics.md")
	for _, named := range [][]string{manual, namesIn("alerts.yml"), namesIn("../docs/operations/troubleshooting.md")} {
		assert.Subset(t, names.FindAllString(text, -1), named)
	}
	for _, family := range regexp.MustCompile(`# TYPE (\w+)`).FindAllStringSubmatch(text, -1) {
		assert.Contains(t, manual, family[1])
	}
}
