// Package core is the Raft algorithm, as a function of state, time and events. It has no goroutine, lock, clock or
// file. It decides what is safe. Package driver steps it, decides what is preferable, and has the tests of whole clusters.
//
// The thesis is in these files:
//
//   - raft.go: the state, the roles, and what is due by time (§3.3).
//   - election.go, election_timer.go, heartbeat.go: winning and keeping leadership (§3.4, §3.6.1, §9.6). decideVote lists
//     all reasons to refuse a vote.
//   - replication.go, progress.go: entries and the commit rule (§3.5, §3.6.2). Package raftlog has the log.
//   - outbox.go: what must be durable before a message leaves (§3.8).
//   - leadership_transfer.go: handing over (§3.10).
//   - configuration.go, next_configuration.go, membership.go, removal.go: the members (ch. 4). dismissal.go,
//     past_removals.go: removals that the log does not show.
//   - transfer.go, chunk_window.go, path.go, snapshot.go: how a snapshot is sent and installed (ch. 5).
//   - read_index.go, lease.go: how a leader confirms reads (§6.4).
//
// docs/internals/departures.md explains what goes beyond it:
//
//   - message_checks.go, response_checks.go: which incarnations and clusters count. classify has the verdicts on the requests of a running cluster.
//   - candidacy.go: who campaigns. lost_elections.go: why an election was not won.
//   - old_data.go, old_data_blanks.go: what earlier releases have stored.
//   - bootstrap.go, consent.go, seen_clusters.go, copy_detection.go, recovery.go: how a cluster gets and keeps its identity.
//   - failover.go: an election before the timeout, once the leader's process has ended.
//   - restore.go, divergence.go: the barriers around a restored state, and around one that differs.
//   - witness.go: what a voter without a state may forget, and how it catches up.
//   - window.go, rate_limit.go: how much a leader sends.
//
// These words are not in the thesis:
//
//   - An incarnation is a random number that names one data directory of a member. The log records it, so a member that
//     has lost its directory, and with it its promises, does not count. The released field Header.Disk holds one too.
//   - An initial member is named in entry 1. A blank there, as version 0.4.0 wrote it, stands for any incarnation that has begun with that entry.
//   - Header.Disk may also say that the sender knows only a blank (AnyInitialMember), has added the receiver before it ran
//     (AwaitedIncarnation), or asks for its incarnation (WhichIncarnation, in a VoteRequest that asks for no vote).
//   - The fingerprint is a hash of a cluster's name and initial members.
//   - Founding is a random number that tells two attempts to bootstrap a cluster apart.
//   - A node counts in a configuration that names it with its incarnation.
//   - A node is quiet while it refuses votes, because it has heard from a leader (§4.2.3).
//   - A history is a range of terms. A recovery or a copy of a cluster begins a new one.
//   - A handover is a transfer of leadership. A [Transfer] is that of a snapshot.
//
// A batch of steps sets the [Core.Conditions], and has any number of [Core.Step], [Core.ReceiveRequest] and [Core.ReceiveResponse].
// [Core.Finish], [Core.NextWrite] and [Core.Release] end it.
//
//   - conditions.go, event.go, dispatch.go: what goes in and what comes out.
//   - state.go, view.go: what others may read. invariants.go: what always holds. memory.go: what stays in memory.
package core
