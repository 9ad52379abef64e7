// Package driver decides what is preferable, and tracks the callers that wait. A [Driver] wraps a [core.Core], which decides
// what is safe, and turns its effects into [Work] for a replica. Like the core it has no goroutine, lock, clock or file.
//
// The decisions are made by parts, each in a package below this one. A part owns its state, reads the [part.Turn] and the facts that
// it is given, and returns what it has decided. It knows no other part, no Driver, and nothing that changes the core.
//
//   - state: the applier's tasks, who has the view, and how far the log is compacted. space: the disk.
//   - leading: when a leader hands over, and to whom. readiness: how far this node lags.
//   - membership: changes of the members. standing: whether this node counts. peers: addresses, probes, and peers that do not fit.
//   - reading: reads. feed: readers of the log. catchup: followers that need a snapshot. restoring: a backup replaces the state.
//   - compare: checksums. rescue: damaged files. witness: a voter without a state.
//   - pacing: messages that a leader saves. sleep: idle groups on hosts.
//
// Packages part and fitness have the values that parts share. This package only carries values between them:
//
//   - driver.go, advance.go: a batch of steps. core_steps.go: one step. work.go: what comes out.
//   - events.go, receive.go, reports.go: what goes in. start.go: what a driver is given. host.go: what it has of a host.
//   - facts.go: what each part is told of the others. preferences.go: all that the core is told. followers.go: what a leader records.
//   - commands.go: callers that wait for their commands. applier.go, disk.go: what follows from results of the state machine and the disk.
//   - need.go: when it is advanced next, and whether it sleeps. memory.go: what it keeps in memory.
//   - status.go, view.go: what other layers may see. simulation_probe.go: what the simulation may see.
//
// The tests of this package step whole clusters, so they are also those of the core and of the parts.
package driver
