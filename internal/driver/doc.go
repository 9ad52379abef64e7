// Package driver decides what is preferable, and tracks the callers that wait. A [Driver] wraps a [core.Core], which decides
// what is safe, and turns its effects into [Work] for a replica. Like the core it has no goroutine, lock, clock or file.
//
//   - driver.go: a batch of steps. events.go, receive.go: what goes in. start.go, tuning.go: what a driver is given.
//   - preferences.go: all that it tells the core. followers.go, reports.go: what members say about themselves.
//   - need.go: when it is advanced next, and whether it is idle.
//   - handover.go: the table of reasons to give up leadership. successor.go, rank.go: who follows. readiness.go,
//     disk_stall.go: how fit this node is. transfer_requests.go: callers that want another leader.
//   - lateness.go: whether another voter would serve faster. probes.go: which members this node can call.
//   - read.go, resolve.go: callers that wait for the log. feed.go, retention.go: readers of the applied commands.
//   - change_requests.go, incarnation_query.go, member_observation.go: callers that change the members.
//   - reconciler.go, catch_up.go, incarnation_search.go, dead_members.go, intent_wait.go: intents, which outlast a leader.
//     dismissal.go: members that have missed their removal.
//   - transfers.go, stream.go, held_log.go, pin.go, follower_state.go, shortcut.go: the catch-up of a follower by a snapshot.
//   - compaction.go, durable_state.go, comparison.go, divergence.go: snapshots and checksums of the state. rescue.go: a snapshot takes the
//     place of damaged files. old_state.go: when the state of an earlier replica may go.
//   - restore_call.go, restore_support.go, rebuild.go: a backup replaces the state of the running cluster.
//   - witness.go, witness_leader.go: a voter without a state, and what its leader does for it.
//   - space.go, space_admission.go, space_budget.go, space_refusal.go: what a node does when its disk is nearly full.
//   - addresses.go, refusals.go, other_clusters.go, peer_timeouts.go: peers that have moved, or do not fit.
//   - allowance.go, shared_connections.go, election_slot.go: what a replica may use of its host. sleep.go, roll_call.go:
//     idle groups there.
//   - commit_notice.go, spare_follower.go, deferrable.go, ready_ack.go, memory_reuse.go: messages and steps that it saves.
//   - status.go, shortfall.go, view.go, membership_view.go: what other layers may see. simulation_probe.go: what the
//     simulation may see.
//
// Seven policies own their state in packages below this one: space, fitness, sleep, compare, witness, feed and addresses. They take plain
// values, and know neither a Driver nor a Core.
//
// The tests of this package step whole clusters, so they are also those of the core.
package driver
