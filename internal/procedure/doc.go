// Package procedure holds the tasks that take several steps: bootstrapping and joining a cluster, admitting,
// adding and moving a member, forwarding a call, and repairing a disk.
//
// A [Procedure] is a value with a named state. Each step gets the result of the last [Action], and
// returns the next. Like package core, it has no goroutine, lock, clock or file.
//
//   - procedure.go: steps and actions. step_names.go: the names of the steps, for the simulation.
//   - join.go: a node asks to join a cluster. admit.go: the leader's side of that.
//   - found_attempt.go: the calls that bootstrap a cluster. bootstrap.go: an initial member makes them by itself.
//     found.go: a caller has them made. found_name.go: a member recognizes the caller's list after a rename.
//   - member_call.go: where calls about members run, and when they are retried. change_member.go, change_incarnation.go,
//     change_undo.go: these calls on the leader. forward.go: how they get there. forward_commands.go: how commands do.
//     send_outcomes.go: how large responses come back.
//     stamp.go: how the leader recognizes a request that is late.
//   - repair.go, after_repair.go: a node replaces its damaged disk. grant_repair.go: the leader's side.
//     save_record.go: what a repair must know without the log.
//
// # How a wiped member returns
//
// A member that starts with an empty directory draws a new incarnation. The configuration still names the old one,
// so the member's votes and acknowledgements do not count.
//
//  1. With Config.Join and Config.Peers, the node asks its peers to admit it (join.go).
//  2. The request reaches the leader, which calls Config.Admit if there is one (admit.go).
//  3. The leader waits until the old incarnation is silent, and asks the node for its new one. It then removes
//     the member, and leaves a vacancy for that incarnation (change_incarnation.go).
//  4. The reconciler of package membership fills the vacancy with a learner, and promotes a former voter once it
//     has caught up. The vacancy is in the log, so a later leader can continue.
//
// A call of Node.EnsureMember takes the place of the first two steps.
package procedure
