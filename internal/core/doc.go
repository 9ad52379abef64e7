// Package core is the Raft algorithm, as a function of state, time and events. It has no goroutine, lock, clock or
// file.
//
// Two common questions:
//
//   - Why is a vote refused? decideVote in election.go lists all reasons.
//   - What must be durable before a message leaves? See the type promise in event.go. release in driver.go
//     enforces it.
//
// A [Core] holds the rules of the thesis. It takes one event at a time, and says what to save and send.
//
//   - raft.go: the state and the roles. event.go, dispatch.go: what goes in and what comes out. invariants.go:
//     what always holds.
//   - election.go: votes. heartbeat.go, failover.go, leadership_transfer.go, successor.go: keeping, losing and
//     passing on leadership.
//   - log.go, replication.go, progress.go, rate_limit.go, snapshot.go: entries, the commit rule, and followers
//     that lag. commit_notice.go, spare_follower.go: messages that a busy leader saves.
//   - read_index.go, lease.go: how a leader confirms reads.
//   - configuration.go, next_configuration.go, membership.go, removal.go: the members, and which of them count.
//     legacy_disks.go: members of version 0.1.0.
//   - founding.go, consent.go, seen_clusters.go, copy_detection.go, recovery.go: how a cluster gets and keeps its identity.
//
// A [Driver] (driver.go, start.go) wraps a Core, and turns its effects into [Work] for a replica.
//
//   - message_checks.go, addresses.go, other_clusters.go: which messages are accepted, where peers are dialed, and
//     which of them belong to another cluster.
//   - read.go, resolve.go: callers that wait for the log.
//   - change_requests.go, disk_query.go, member_observation.go: callers that change the members.
//   - reconciler.go, catch_up.go, disk_search.go, dead_members.go, intent_wait.go: intents, which outlast a
//     leader.
//   - compaction.go, comparison.go, divergence.go: snapshots and checksums of the state.
//   - restore.go, restore_call.go, restore_support.go: a backup replaces the state of the running cluster.
//   - rescue.go: a snapshot takes the place of damaged files.
//   - peer_timeouts.go, tuning.go: settings that differ between members, or change.
//   - room.go, room_admission.go, room_budget.go, room_refusal.go: what a node takes, removes and refuses when its disk is nearly full.
//   - allowance.go, shared_connections.go: what a replica may use of its host.
//   - sleep.go, sleep_leader.go, shed.go, roll_call.go: idle groups on hosts. election_place.go, rank.go: when and where such groups elect.
//   - deferrable.go, ready_ack.go: results that need no steps of their own. memory_reuse.go, prefetch.go: cheaper steps.
//   - status.go, readiness.go, shortfall.go, view.go, membership_view.go: what other layers may see. simulation_probe.go: what the
//     simulation may see.
package core
