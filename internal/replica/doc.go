// Package replica is one member of one cluster. A [Replica] joins a driver, a store, the procedures and a
// state machine.
//
// Callers leave their requests in its inbox. [Replica.Turn] empties the inbox, advances the driver and the
// procedures, and hands their work to an [Env]. A Node implements Env with goroutines, and the simulations
// implement it with a seeded scheduler. So a replica starts no goroutine and reads no clock.
//
//   - replica.go, start.go, turn.go, stop.go: its state and life cycle. env.go: what it needs from its owner.
//   - calls.go: how a call blocks. reads.go, propose_calls.go, session_calls.go, execute.go, requests.go: the
//     calls, which a Node and the simulation both run. leadership.go: the leader that they know, and its jobs.
//   - inbox.go, proposals.go: the way in. lease.go: reads that need no turn.
//     gate.go: how readers of the state are kept apart from its replacement.
//   - waiter.go: how a caller of Propose waits. gathering.go, crowd.go, deferral.go: when a turn is worth its cost.
//   - forwarding.go, flight.go: how commands get to another node that leads. guests.go, guest_outcomes.go: that node's side.
//     served_calls.go: how a slow call is told from a lost one. large_responses.go: those that do not travel.
//   - context_errors.go, retry.go: the errors of calls that are cancelled or retried.
//   - state_machine.go, applier.go, sessions.go, values.go: the calls of the state machine, and the answers to proposers.
//     hang.go: a call that does not return.
//   - snapshots.go, backup.go: the jobs that write, send and receive the state, and Backup. snapshot_restore.go: how the applier restores it.
//     checkpoint.go: how it makes a durable state suffice for a start.
//   - restore.go, backup_check.go: a backup replaces the state of the running cluster. old_trial.go: what version 0.4.0 has left of that.
//   - feed.go: the requests and the jobs of readers of the log.
//   - jump.go: the first start after a recovery. witness.go: the start of a voter without a state. scan.go: how the log is read back.
//   - space.go: the jobs that measure and free disk space.
//   - share.go: what it borrows from the budgets of a host. sleep.go: what that tells a sleeper.
//     prefetch.go: how it gets back into the processor's caches there. old_state.go: the state that an earlier replica has left there.
//   - procedures.go: runs the procedures, such as the one by which a wiped member returns.
//     bootstrap.go: how an initial member waits.
//   - repair.go, divergence.go: the time between a damaged disk and a new one. rescue.go: the last snapshot before that.
//   - meters.go: the counters behind raft.Metrics, and how to add one. simulation_probe.go: what the simulation may see.
package replica
