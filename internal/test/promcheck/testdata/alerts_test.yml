# For "promtool test rules". Each series has a sample a minute. The trouble of node a ends after
# 30 minutes. Node b comes close to it, and must raise no alert.
rule_files: [../../../../admin/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="raft",node="a"}', values: 0x30 1x70}
      - {series: 'up{job="raft",node="b"}', values: 1x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftNodeDown",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_cause{job="raft",node="a",cause="stopped"}', values: 1x30 stale}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftNodeDown",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_peer_last_contact_seconds{job="raft",node="a"}', values: 6x30 0x70}
      - {series: 'raft_peer_last_contact_seconds{job="raft",node="b"}', values: 5x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftPeerSilent",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_has_leader{job="raft",node="a"}', values: 0x30 1x70}
      - {series: 'raft_has_leader{job="raft",node="b"}', values: 1x24 0 1x75}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftNoLeader",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_leader_changes_total{job="raft",node="a"}', values: 0+1x30 30x70}
      - {series: 'raft_leader_changes_total{job="raft",node="b"}', values: 1x15 4x85}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftLeaderFlapping",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_last_index{job="raft",node="a"}', values: 9x100}
      - {series: 'raft_last_index{job="raft",node="b"}', values: 9+1x100}
      - {series: 'raft_applied_index{job="raft",node="a"}', values: 5x30 9x70}
      - {series: 'raft_applied_index{job="raft",node="b"}', values: 5+1x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftNoProgress",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_peer_lag_entries{job="raft",node="a"}', values: 100001x30 0x70}
      - {series: 'raft_peer_lag_entries{job="raft",node="b"}', values: 100000x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftPeerLagging",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_wal_fsync_seconds_bucket{job="raft",node="a",le="0.131072"}', values: 0x30 10+10x69}
      - {series: 'raft_wal_fsync_seconds_bucket{job="raft",node="b",le="0.131072"}', values: 0+10x100}
      - {series: 'raft_wal_fsync_seconds_bucket{job="raft",node="a",le="0.524288"}', values: 0+10x100}
      - {series: 'raft_wal_fsync_seconds_bucket{job="raft",node="b",le="0.524288"}', values: 0+10x100}
      - {series: 'raft_wal_fsync_seconds_bucket{job="raft",node="a",le="+Inf"}', values: 0+10x100}
      - {series: 'raft_wal_fsync_seconds_bucket{job="raft",node="b",le="+Inf"}', values: 0+10x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftSlowDisk",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_disk_size_bytes{job="raft",node="a"}', values: 100x100}
      - {series: 'raft_disk_size_bytes{job="raft",node="b"}', values: 100x100}
      - {series: 'raft_disk_free_bytes{job="raft",node="a"}', values: 14x30 50x70}
      - {series: 'raft_disk_free_bytes{job="raft",node="b"}', values: 16x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftDiskFilling",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_disk_size_bytes{job="raft",node="a"}', values: 100x100}
      - {series: 'raft_disk_size_bytes{job="raft",node="b"}', values: 100x100}
      - {series: 'raft_snapshot_size_bytes{job="raft",node="a"}', values: 34x30 10x70}
      - {series: 'raft_snapshot_size_bytes{job="raft",node="b"}', values: 33x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftStateOutgrowsDisk",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_cause{job="raft",node="a",cause="disk_full"}', values: 1x30 stale}
      - {series: 'raft_cause{job="raft",node="b",cause="disk_full"}', values: _x25 1 stale}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftDiskFull",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_cause{job="raft",node="a",cause="snapshot_failed"}', values: 1x30 stale}
      - {series: 'raft_cause{job="raft",node="b",cause="snapshot_failed"}', values: _x23 1x3 stale}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftSnapshotsFail",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_oldest_entry_age_seconds{job="raft",node="a"}', values: 10x30 90x70}
      - {series: 'raft_oldest_entry_age_seconds{job="raft",node="b"}', values: 10x100}
      - {series: 'raft_is_leader{job="raft",node="a"}', values: 1x100}
      - {series: 'raft_is_leader{job="raft",node="b"}', values: 0x100}
      - {series: 'raft_first_index{job="raft",node="a"}', values: 9x100}
      - {series: 'raft_first_index{job="raft",node="b"}', values: 9x100}
      - {series: 'raft_restore_seconds{job="raft",node="a"}', values: 0x100}
      - {series: 'raft_restore_seconds{job="raft",node="b"}', values: 60x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftLogTooShort",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_scrub_failed{job="raft",node="a"}', values: 1x30 0x70}
      - {series: 'raft_scrub_failed{job="raft",node="b"}', values: 0x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftDataDamaged",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_repairs_total{job="raft",node="a"}', values: 0x10 1x90}
      - {series: 'raft_repairs_total{job="raft",node="b"}', values: 1x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftDataDamaged",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_state_diverged{job="raft",node="a"}', values: 1x30 0x70}
      - {series: 'raft_state_diverged{job="raft",node="b"}', values: 0x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftStatesDiffer",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_state_split{job="raft",node="a"}', values: 1x30 0x70}
      - {series: 'raft_state_split{job="raft",node="b"}', values: 0x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftStatesDiffer",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  # Node a repairs itself before its first scrape, so its counter never rises.
  - interval: 1m
    input_series:
      - {series: 'raft_repairs_total{job="raft",node="a"}', values: _x20 1x80}
      - {series: 'raft_last_repair_timestamp_seconds{job="raft",node="a"}', values: _x20 1190x80}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftDataDamaged",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_ready{job="raft",node="a"}', values: 0x30 1x70}
      - {series: 'raft_ready{job="raft",node="b"}', values: 1x17 0x8 1x75}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftNotReady",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_cause{job="raft",node="a",cause="apply_stalled"}', values: 1x30 stale}
      - {series: 'raft_cause{job="raft",node="b",cause="unapplied"}', values: 1x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftApplyStalled",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_other_cluster_peers{job="raft",node="a"}', values: 2x30 0x70}
      - {series: 'raft_other_cluster_peers{job="raft",node="b"}', values: 0x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftPeerOfOtherCluster",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  # In the other job, leadership moves between the scrapes of two nodes.
  - interval: 1m
    input_series:
      - {series: 'raft_is_leader{job="raft",node="a"}', values: 1x30 0x70}
      - {series: 'raft_is_leader{job="raft",node="b"}', values: 1x100}
      - {series: 'raft_is_leader{job="other",node="c"}', values: 1x25 0x75}
      - {series: 'raft_is_leader{job="other",node="d"}', values: 0x24 1x76}
    promql_expr_test:
      - expr: count by(alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftSeveralLeaders",job="raft"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  # Node c has no data yet, and belongs to no cluster.
  - interval: 1m
    input_series:
      - {series: 'raft_info{job="raft",node="a",fingerprint="aa"}', values: 1x30 stale}
      - {series: 'raft_info{job="raft",node="b",fingerprint="bb"}', values: 1x100}
      - {series: 'raft_info{job="raft",node="c"}', values: 1x100}
      - {series: 'raft_info{job="other",node="d",fingerprint="dd"}', values: 1x100}
    promql_expr_test:
      - expr: count by(alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftSeveralClusters",job="raft"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  # The same Peers were founded twice. Node c does not know its founding yet.
  - interval: 1m
    input_series:
      - {series: 'raft_info{job="raft",node="a",fingerprint="aa",founding="01"}', values: 1x30 stale}
      - {series: 'raft_info{job="raft",node="b",fingerprint="aa",founding="02"}', values: 1x100}
      - {series: 'raft_info{job="raft",node="c",fingerprint="aa"}', values: 1x100}
    promql_expr_test:
      - expr: count by(alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftSeveralClusters",job="raft"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  # A summary names the member, also if the target's label "node" names a machine.
  - interval: 1m
    input_series:
      - {series: 'raft_ready{node="machine-7",exported_node="a"}', values: 0x30}
      - {series: 'raft_ready{node="b"}', values: 0x30}
    alert_rule_test:
      - alertname: RaftNotReady
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, node: machine-7, exported_node: a}
            exp_annotations: {summary: a cannot serve. Its /readyz says why., runbook: "docs/operations/troubleshooting.md#readyz-fails"}
          - exp_labels: {severity: warning, node: b}
            exp_annotations: {summary: b cannot serve. Its /readyz says why., runbook: "docs/operations/troubleshooting.md#readyz-fails"}
  # Hosts with 100 groups. Only on b does each group see more than four leaders.
  - interval: 1m
    input_series:
      - {series: 'raft_host_replicas{node="a",state="healthy"}', values: 100x30}
      - {series: 'raft_host_replicas{node="a",state="leaderless"}', values: 0x30}
      - {series: 'raft_host_peer_absent{node="a",peer="c"}', values: 0x30}
      - {series: 'raft_leader_changes_total{node="a"}', values: 0+10x30}
      - {series: 'raft_host_replicas{node="b",state="leaderless"}', values: 1x30}
      - {series: 'raft_host_replicas{node="b",state="degraded"}', values: 99x30}
      - {series: 'raft_host_peer_absent{node="b",peer="c"}', values: 1x30}
      - {series: 'raft_leader_changes_total{node="b"}', values: 0+100x30}
      - {series: 'raft_host_leaders{node="b"}', values: 0x30}
      - {series: 'raft_cause{node="b",cause="states_differ"}', values: 1x30}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="RaftGroupsWithoutLeader",node="b"}', value: 1}
          - {labels: '{alertname="RaftGroupsDegraded",node="b"}', value: 1}
          - {labels: '{alertname="RaftHostAbsent",node="b"}', value: 1}
          - {labels: '{alertname="RaftLeaderFlapping",node="b"}', value: 1}
          - {labels: '{alertname="RaftStatesDiffer",node="b"}', value: 1}
  # The clock of a test begins at 0.
  - interval: 1m
    input_series:
      - {series: 'raft_certificate_expiry_timestamp_seconds{node="a"}', values: 518400x30}
      - {series: 'raft_certificate_expiry_timestamp_seconds{node="b"}', values: 691200x30}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftCertificateExpires",node="a"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'raft_one_copy_seconds{job="raft",node="a"}', values: 0+60x30 0x70}
      - {series: 'raft_one_copy_seconds{job="raft",node="b"}', values: 0x20 60+60x4 0x75}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftOneCopy",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'raft_retention_lost{job="raft",node="a"}', values: 1x30 0x70}
      - {series: 'raft_retention_lost{job="raft",node="b"}', values: 0x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RaftRetentionLost",node="a"}', value: 1}]
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
  # A fleet in trouble, whose planner changes from a to b, and one without a planner.
  - interval: 1m
    input_series:
      - {series: 'raft_fleet_planner{job="raft",node="a"}', values: 1x40 0x79}
      - {series: 'raft_fleet_planner{job="raft",node="b"}', values: 0x40 1x79}
      - {series: 'raft_fleet_settled{job="raft",node="a"}', values: 0x40 stale}
      - {series: 'raft_fleet_settled{job="raft",node="b"}', values: _x41 0x39 1x39}
      - {series: 'raft_fleet_paused{job="raft",node="a"}', values: 1x40 stale}
      - {series: 'raft_fleet_paused{job="raft",node="b"}', values: _x41 1x39 0x39}
      - {series: 'raft_fleet_shards{job="raft",node="b",state="lost"}', values: _x41 2x39 0x39}
      - {series: 'raft_fleet_shards{job="raft",node="b",state="unavailable"}', values: _x41 3x39 0x39}
      - {series: 'raft_fleet_shards{job="raft",node="b",state="healthy"}', values: _x41 9x79}
      - {series: 'raft_fleet_planner{job="other",node="c"}', values: 0x80 1x39}
    promql_expr_test:
      - expr: count by(alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="RaftFleetUnsettled",job="raft"}', value: 1}
          - {labels: '{alertname="RaftFleetPaused",job="raft"}', value: 1}
          - {labels: '{alertname="RaftFleetShardsLost",job="raft"}', value: 1}
          - {labels: '{alertname="RaftFleetShardsUnavailable",job="raft"}', value: 1}
          - {labels: '{alertname="RaftFleetNoPlanner",job="other"}', value: 1}
      - {expr: ALERTS, eval_time: 110m, exp_samples: []}
  # Delivery is too slow on a, and stands still on b. A shard on c is full. Host d is busy, and keeps up.
  - interval: 1m
    input_series:
      - {series: 'raft_fleet_events{node="a"}', values: 0+500x50 0x49}
      - {series: 'raft_fleet_delivered_events_total{node="a"}', values: 0+100x100}
      - {series: 'raft_fleet_events{node="b"}', values: 3x50 0x49}
      - {series: 'raft_fleet_delivered_events_total{node="b"}', values: 7x50 10x49}
      - {series: 'raft_fleet_fullest_backlog_ratio{node="c"}', values: 1x50 0x49}
      - {series: 'raft_fleet_store_full{node="c"}', values: 1x50 0x49}
      - {series: 'raft_fleet_store_damaged{node="c"}', values: 1x50 0x49}
      - {series: 'raft_fleet_events{node="d"}', values: 5000x100}
      - {series: 'raft_fleet_delivered_events_total{node="d"}', values: 0+90000x100}
      - {series: 'raft_fleet_fullest_backlog_ratio{node="d"}', values: 0.1x100}
    promql_expr_test:
      - expr: count by(alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="RaftFleetBacklogGrows",node="a"}', value: 1}
          - {labels: '{alertname="RaftFleetBacklogGrows",node="b"}', value: 1}
          - {labels: '{alertname="RaftFleetBacklogGrows",node="c"}', value: 1}
          - {labels: '{alertname="RaftFleetBacklogFull",node="c"}', value: 1}
          - {labels: '{alertname="RaftFleetStoreFull",node="c"}', value: 1}
          - {labels: '{alertname="RaftFleetStoreDamaged",node="c"}', value: 1}
      - {expr: ALERTS, eval_time: 90m, exp_samples: []}
