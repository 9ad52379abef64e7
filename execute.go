package raft

import (
	"context"
)

// Execute runs a command at most once, from any member. It opens and renews its own session, and retries what may
// still succeed. If the session expires while the outcome is unknown, it returns that, and never sends the command
// again.
//
// Execute returns once the command is committed and applied on this node, with the response of the state machine.
// Until ctx ends it waits for a leader and for disk space, and repeats a command whose answer is lost. Commands of
// concurrent calls are executed in any order. The caller may reuse command after the call.
//
// An error says one of these things:
//
//   - [*ApplyError]: the command was executed, and the state machine refused it. See Config.ApplyErrors.
//   - [ErrReplyDropped]: the command was executed, and its response is lost.
//   - [ErrNotAccepted]: the command was not executed and never will be. Either ctx has ended, or this node cannot
//     help: see [ErrTooLarge], [ErrWitness], [ErrDiverged] and [ErrStopped].
//   - [*OutcomeUnknownError]: the command may be executed, once. Another call would count as another command.
//
// The first call opens the session, which all calls on this Node share. It counts towards Config.MaxSessions, also
// after the node has stopped, until a newer session needs its slot.
func (n *Node) Execute(ctx context.Context, command []byte) (Result, error) {
	return resultOf(n.replica.Execute(ctx, command))
}
