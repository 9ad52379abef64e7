// Package procedure holds the tasks that take several steps: bootstrapping and joining a cluster, admitting,
// adding and moving a member, forwarding a call, and repairing a disk.
//
// A [Procedure] is a value with a named state. Each step gets the result of the last [Action], and
// returns the next. Like package core, it has no goroutine, lock, clock or file.
//
//   - procedure.go: steps and actions. step_names.go: the names of the steps, for the simulation.
//   - join.go, join_pace.go, bootstrap.go, invite.go: a node joins or bootstraps a cluster.
//     admit.go: the leader's side of a join.
//   - found.go, found_attempt.go: waiting nodes bootstrap a cluster because a caller lists them.
//     found_name.go: a member recognizes that list after a rename.
//   - member_call.go: where calls about members run, and when they are retried. add.go, ensure.go,
//     replace.go: these calls on the leader. forward.go: how they get there. forward_commands.go: how commands do.
//     send_outcomes.go: how large responses come back.
//     stamp.go: how the leader recognizes a request that is late.
//   - repair.go, after_repair.go: a node replaces its damaged disk. grant_repair.go: the leader's side.
//
// # How a wiped member returns
//
// A member that starts with an empty directory draws a new incarnation. The configuration still names the old one,
// so the member's votes and acknowledgements do not count.
//
//  1. With Config.Join and Config.Peers, the node asks its peers to admit it (join.go).
//  2. The request reaches the leader, which calls Config.Admit (admit.go).
//  3. The leader waits until the old incarnation is silent, and asks the node for its new one. It then removes
//     the member, and leaves a vacancy for that incarnation (ensure.go).
//  4. The reconciler of package core fills the vacancy with a learner, and promotes a former voter once it
//     has caught up. The vacancy is in the log, so a later leader can continue.
//
// A call of Node.EnsureMember takes the place of the first two steps.
package procedure
