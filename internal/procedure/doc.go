// Package procedure holds the tasks that take several steps: founding and joining a cluster, admitting,
// adding and moving a member, forwarding a call, and repairing a disk.
//
// A [Procedure] is a value with a named state. Each step gets the result of the last [Action], and
// returns the next. Like package core, it has no goroutine, lock, clock or file.
//
// A member that has lost its data returns through join.go on its own node, and through admit.go and
// ensure.go on the leader.
package procedure
