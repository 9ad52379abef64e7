package admin

import (
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestReadyGaugeAgreesWithTheProbe(t *testing.T) {
	withLeader(t, Options{}, func(t *testing.T, s servedNode) {
		expect(t, s, 200, "GET /readyz")
		assert.Contains(t, expect(t, s, 200, "GET /metrics"), `raft_ready{node="a"} 1`)
		require.NoError(t, s.node.Stop(t.Context()))
		expect(t, s, 503, "GET /readyz")
		assert.Contains(t, expect(t, s, 200, "GET /metrics"), `raft_ready{node="a"} 0`)
	})
}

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

func TestVersionIsThatOfTheCodeInTheProgram(t *testing.T) {
	build := &debug.BuildInfo{Main: debug.Module{Path: "main", Version: "v9.0.0"}, Deps: []*debug.Module{
		{Path: "required", Version: "v0.2.0"},
		{Path: "forked", Version: "v0.2.0", Replace: &debug.Module{Path: "fork", Version: "v0.2.1"}},
		{Path: "local", Version: "v0.2.0", Replace: &debug.Module{Path: "../local"}},
	}}
	for path, want := range map[string]string{"main": "v9.0.0", "required": "v0.2.0", "forked": "v0.2.1", "local": "(devel)", "absent": "unknown"} {
		assert.Equal(t, want, moduleVersion(build, path), path)
	}
}
