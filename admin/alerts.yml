# Example alerts for Prometheus. They expect the nodes or hosts of one cluster in a job named "raft".
# Each runbook is a page of the manual, in the repository of the library.
# If a target has a label "node" of its own, Prometheus renames the member's to "exported_node".
groups:
  - name: raft
    rules:
      - alert: RaftNodeDown
        expr: up{job="raft"} == 0 or raft_cause{cause="stopped"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer, or its node has stopped."
          runbook: docs/operations/troubleshooting.md#a-node-stops
      - alert: RaftPeerSilent
        expr: raft_peer_last_contact_seconds > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader {{ or $labels.exported_node $labels.node }} does not hear from {{ $labels.peer }}."
          runbook: docs/operations/troubleshooting.md#a-member-is-cut-off
      - alert: RaftNoLeader
        expr: raft_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} knows no leader. raftctl status says why."
          runbook: docs/operations/troubleshooting.md#no-leader
      - alert: RaftNotReady
        expr: raft_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} cannot serve. Its /readyz says why."
          runbook: docs/operations/troubleshooting.md#readyz-fails
      - alert: RaftSeveralLeaders
        expr: sum by(job) (raft_is_leader) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes of the job {{ $labels.job }} lead. Run raftctl members with all addresses."
          runbook: docs/operations/troubleshooting.md#two-clusters
      - alert: RaftSeveralClusters
        expr: >
          count by(job) (count by(job, fingerprint) (raft_info{fingerprint!=""})) > 1
          or count by(job) (count by(job, founding) (raft_info{founding!=""})) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The nodes of the job {{ $labels.job }} belong to different clusters. Run raftctl members with all addresses."
          runbook: docs/operations/troubleshooting.md#two-clusters
      - alert: RaftPeerOfOtherCluster
        expr: raft_other_cluster_peers > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Peers of {{ or $labels.exported_node $labels.node }} belong to another cluster. raftctl status names them, and on hosts raftctl groups."
          runbook: docs/operations/troubleshooting.md#two-clusters
      - alert: RaftLeaderFlapping
        expr: increase(raft_leader_changes_total[15m]) > 4 unless increase(raft_leader_changes_total[15m]) <= 4 * sum without(state) (raft_host_replicas)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} keeps seeing new leaders. Look at disks and the network."
          runbook: docs/operations/troubleshooting.md#the-leader-changes-often
      - alert: RaftNoProgress
        expr: raft_last_index > raft_applied_index and changes(raft_applied_index[2m]) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} has entries and applies none. raftctl status says why."
          runbook: docs/operations/troubleshooting.md#writes-are-slow
      - alert: RaftApplyStalled
        expr: raft_cause{cause="apply_stalled"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The state machine of {{ or $labels.exported_node $labels.node }} makes no progress. A goroutine dump shows where it waits."
          runbook: docs/operations/troubleshooting.md#a-command-hangs
      - alert: RaftPeerLagging
        expr: raft_peer_lag_entries > 100000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} stays far behind the leader."
          runbook: docs/operations/troubleshooting.md#writes-are-slow
      - alert: RaftSlowDisk
        expr: histogram_quantile(0.99, rate(raft_wal_fsync_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs on {{ or $labels.exported_node $labels.node }} take more than 250 ms."
          runbook: docs/operations/troubleshooting.md#writes-are-slow
      - alert: RaftDiskFilling
        expr: raft_disk_free_bytes < 0.15 * raft_disk_size_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Less than 15 % of the disk of {{ or $labels.exported_node $labels.node }} is free."
          runbook: docs/operations/failures.md#full-disk
      - alert: RaftStateOutgrowsDisk
        expr: raft_snapshot_size_bytes > raft_disk_size_bytes / 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The state of {{ or $labels.exported_node $labels.node }} takes a third of its disk. Commands are refused before it takes half."
          runbook: docs/operations/failures.md#full-disk
      - alert: RaftDiskFull
        expr: raft_cause{cause="disk_full"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} has no disk space for commands. Free space, or enlarge the volume."
          runbook: docs/operations/failures.md#full-disk
      - alert: RaftSnapshotsFail
        expr: raft_cause{cause="snapshot_failed"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Snapshots fail on {{ or $labels.exported_node $labels.node }}. Its disk may be full."
          runbook: docs/operations/troubleshooting.md#the-log-keeps-growing
      - alert: RaftLogTooShort
        expr: (raft_oldest_entry_age_seconds and raft_is_leader == 1 and raft_first_index > 1) < on(job) group_left max by(job) (raft_restore_seconds)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ or $labels.exported_node $labels.node }} covers less time than a restore takes. Raise TrailingEntries and SnapshotBytes."
          runbook: docs/reference/files.md#snapshots
      - alert: RaftDataDamaged
        # A repair before the first scrape shows only in the timestamp. Version 0.2.0 has only the counter.
        expr: raft_scrub_failed == 1 or time() - raft_last_repair_timestamp_seconds < 3600 or increase(raft_repairs_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} has found damaged data. Look at its hardware."
          runbook: docs/operations/failures.md#damaged-files
      - alert: RaftStatesDiffer
        expr: raft_state_diverged == 1 or raft_state_split == 1 or (raft_cause{cause="states_differ"} and ignoring(cause) raft_host_leaders)
        labels: {severity: critical}
        annotations:
          summary: "The state of {{ or $labels.exported_node $labels.node }} differs from that of other members."
          runbook: docs/operations/failures.md#diverged-state
      - alert: RaftOneCopy
        expr: raft_one_copy_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} sees only one data member beside the witness. Bring the other back, or add one."
          runbook: docs/operations/members.md#a-witness
      - alert: RaftRetentionLost
        expr: raft_retention_lost == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} has dropped entries that a reader of its commands needs."
          runbook: docs/guide/feed.md#start-over
      - alert: RaftGroupsWithoutLeader
        expr: raft_host_replicas{state="leaderless"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} groups on {{ or $labels.exported_node $labels.node }} know no leader. raftctl groups says why."
          runbook: docs/operations/hosts.md#look-at-all-groups
      - alert: RaftGroupsDegraded
        expr: raft_host_replicas{state="degraded"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} groups on {{ or $labels.exported_node $labels.node }} need attention. raftctl groups says why."
          runbook: docs/operations/hosts.md#look-at-all-groups
      - alert: RaftHostAbsent
        expr: raft_host_peer_absent == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.exported_node $labels.node }} does not hear from the host {{ $labels.peer }}."
          runbook: docs/operations/troubleshooting.md#a-node-stops
      - alert: RaftCertificateExpires
        expr: raft_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ or $labels.exported_node $labels.node }} expires within a week. Renew it."
          runbook: SECURITY.md#your-own-certificates
      # The planner's series are taken by job, so that a new planner does not begin the wait anew.
      - alert: RaftFleetNoPlanner
        expr: max by(job) (raft_fleet_planner) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The catalog of the fleet {{ $labels.job }} has no leader, so no dead host is replaced. raftctl fleet says why."
          runbook: docs/reference/metrics.md#alerts-of-a-fleet
      - alert: RaftFleetShardsLost
        expr: max by(job) (raft_fleet_shards{state="lost"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No host of the fleet {{ $labels.job }} has the data of {{ $value }} shards. raftctl fleet names them."
          runbook: docs/reference/metrics.md#alerts-of-a-fleet
      - alert: RaftFleetShardsUnavailable
        expr: max by(job) (raft_fleet_shards{state="unavailable"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards of the fleet {{ $labels.job }} have no leader. raftctl fleet says why."
          runbook: docs/reference/metrics.md#alerts-of-a-fleet
      - alert: RaftFleetUnsettled
        expr: min by(job) (raft_fleet_settled) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The fleet {{ $labels.job }} has not settled for an hour. raftctl fleet says why."
          runbook: docs/reference/metrics.md#alerts-of-a-fleet
      - alert: RaftFleetPaused
        expr: max by(job) (raft_fleet_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The fleet {{ $labels.job }} has been paused for an hour, and replaces no dead host. Run raftctl resume."
          runbook: docs/reference/metrics.md#alerts-of-a-fleet
      - alert: RaftFleetBacklogGrows
        # The smallest backlog of ten minutes rises only if delivery does not catch up in between.
        expr: >
          min_over_time(raft_fleet_events[10m]) > min_over_time(raft_fleet_events[10m] offset 10m) + 1000
          or raft_fleet_events > 0 and increase(raft_fleet_delivered_events_total[10m]) == 0
          or raft_fleet_fullest_backlog_ratio > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Events pile up on {{ or $labels.exported_node $labels.node }}. Look at the system that Deliver calls."
          runbook: docs/reference/metrics.md#alerts-of-a-fleet
      - alert: RaftFleetBacklogFull
        expr: raft_fleet_fullest_backlog_ratio >= 0.99
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A shard on {{ or $labels.exported_node $labels.node }} has no room for events, and refuses commands that emit."
          runbook: docs/reference/metrics.md#alerts-of-a-fleet
      - alert: RaftFleetStoreFull
        expr: raft_fleet_store_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The database of {{ or $labels.exported_node $labels.node }} lacks space. Free space, or enlarge the volume."
          runbook: docs/reference/metrics.md#alerts-of-a-fleet
      - alert: RaftFleetStoreDamaged
        expr: raft_fleet_store_damaged == 1
        labels: {severity: critical}
        annotations:
          summary: "The database of {{ or $labels.exported_node $labels.node }} is damaged. Look at its hardware."
          runbook: docs/reference/metrics.md#alerts-of-a-fleet
