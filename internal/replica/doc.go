// Package replica is one member of one cluster. A [Replica] joins a driver, a store, the procedures and a
// state machine.
//
// Callers leave their requests in its inbox. [Replica.Turn] empties the inbox, advances the driver and the
// procedures, and hands their work to an [Env]. A Node implements Env with goroutines, and the simulations
// implement it with a seeded scheduler. So a replica starts no goroutine and reads no clock.
//
//   - start.go, turn.go, stop.go: its life cycle. repair.go: the time between a damaged disk and a new one.
//   - inbox.go, proposals.go, reads.go, requests.go: the way in.
//   - applier.go, sessions.go: the calls of the state machine, and the answers to proposers.
//   - meters.go: the counters behind raft.Metrics.
package replica
