// Package simulation tests whole clusters of real replicas, and whole hosts, in the simulated world of package sim. One seed
// decides all faults, clients and operators of a run. docs/internals/testing.md says how to run it.
//
// The package has only tests. Each file has one subject, with its faults and its checks. Without the suffix _test.go they are:
//
//   - The run: simulation and variant have the flags, settings has what a seed draws, and reduce shrinks a failure.
//   - What a sweep must meet: checks lists the promises, excuses their exceptions, and required_events the rare cases.
//   - Clients: proposals, sessions, jobs, reads, lease, feed and retention.
//   - Operators: members, intents, backup, shelf, restore, recovery, founding and found.
//   - Faults: faults, step_faults, dependency_faults, disk_loss, full_disk, repair, divergence, partial_state and unmounted.
//   - Witnesses: witness, witness_checks and full_witness.
//   - Only a fault may destroy the last good copy of a write: last_copy.
//   - Progress after the faults: liveness. Progress beside members that stay sick: ward and illness.
//   - Hosts: the files that begin with host_. Each group also has the clients and checks of a plain cluster.
//
// The goroutines and connections of a host are not simulated. The acceptance tests cover them.
package simulation
