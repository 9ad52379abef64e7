// Package core is the Raft algorithm, as a function of state, time and events. It has no goroutine,
// lock, clock or file.
//
// A [Core] holds the rules of the thesis. It takes one event at a time, and says what to save and send.
//
//   - raft.go: the state and the roles. event.go, dispatch.go: what goes in and what comes out.
//   - election.go: votes, and why one is refused. heartbeat.go, failover.go, transfer.go, successor.go:
//     keeping, losing and passing on leadership.
//   - log.go, replication.go, progress.go, snapshot.go: entries, the commit rule, and followers that lag.
//   - configuration.go, membership.go, founding.go: the members, and which of them count.
//
// A [Driver] wraps a Core, and turns its effects into [Work] for a replica. It holds each message back
// until what the message promises is durable: see release in driver.go.
//
//   - admission.go, addresses.go: which peers are heard, and where they are dialed.
//   - read.go, lease.go, resolve.go: callers that wait for the log.
//   - change.go, reconciler.go: changes of the members, and the intents that outlast a leader.
//   - compaction.go, comparison.go, divergence.go: snapshots and checksums of the state.
//   - status.go, readiness.go, view.go: what other layers may see. probe.go: what the simulation may see.
package core
