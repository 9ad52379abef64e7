# For "promtool test rules". Each series has a sample a minute. The trouble of node a ends after
# 30 minutes. Node b comes close to it, and must raise no alert.
rule_files: [../../../admin/alerts.yml]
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
