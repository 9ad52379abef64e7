# Example alerts for Prometheus. They expect the nodes in a job named "raft".
groups:
  - name: raft
    rules:
      - alert: RaftNodeDown
        expr: up{job="raft"} == 0 or raft_cause{cause="stopped"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer, or its node has stopped."
      - alert: RaftPeerSilent
        expr: raft_peer_last_contact_seconds > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader {{ $labels.node }} does not hear from {{ $labels.peer }}."
      - alert: RaftNoLeader
        expr: raft_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} knows no leader. raftctl status says why."
      - alert: RaftLeaderFlapping
        expr: increase(raft_leader_changes_total[15m]) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} keeps seeing new leaders. Look at disks and the network."
      - alert: RaftNoProgress
        expr: raft_last_index > raft_applied_index and changes(raft_applied_index[2m]) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} has entries and applies none. raftctl status says why."
      - alert: RaftPeerLagging
        expr: raft_peer_lag_entries > 100000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} stays far behind the leader."
      - alert: RaftSlowDisk
        expr: histogram_quantile(0.99, rate(raft_wal_fsync_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs on {{ $labels.node }} take more than 250 ms."
      - alert: RaftSnapshotsFail
        expr: raft_cause{cause="snapshot_failed"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Snapshots fail on {{ $labels.node }}. Its disk may be full."
      - alert: RaftLogTooShort
        expr: (raft_oldest_entry_age_seconds and raft_is_leader == 1 and raft_first_index > 1) < on(job) group_left max by(job) (raft_restore_seconds)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.node }} covers less time than a restore takes. Raise TrailingEntries."
      - alert: RaftDataDamaged
        expr: raft_scrub_failed == 1 or increase(raft_repairs_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} has found damaged data. Look at its hardware."
      - alert: RaftStatesDiffer
        expr: raft_state_diverged == 1 or raft_state_split == 1
        labels: {severity: critical}
        annotations:
          summary: "The state of {{ $labels.node }} differs from that of other members."
