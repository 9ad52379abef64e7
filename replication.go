package raft

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
)

// How commands enter the log, and the messages that replicate them. The rules are in
// internal/core/replication.go, and internal/engine/sender.go has the goroutines that send.

// Propose is a single attempt of [Node.Execute], without a session. Call it on the leader. It returns once the command
// is applied on this node, and waits while the queue is full. The caller may reuse command.
//
// After [ErrNotAccepted] the command is not in the log and never will be. The error then also matches
// [*NotLeaderError], [ErrTooLarge], [ErrDiskFull], [ErrDiverged], [ErrStopped] or the error of ctx. After an
// [*OutcomeUnknownError] it may be applied, see [Node.Resolve]. An [*ApplyError] means that the state machine refused
// it.
//
// With Config.ForwardProposals any member forwards the command, and may also fail with [ErrUnreachable] or
// [ErrOverloaded]. It waits while the leader leads and works on the command. If ctx has no deadline, a call that is lost
// has an unknown outcome after about 5 s by default (10 election timeouts). A response above 64 KiB comes from this member's
// own state machine. A member whose disk is full returns the leader's result without having applied the command.
func (n *Node) Propose(ctx context.Context, command []byte) (Result, error) {
	return resultOf(n.replica.Propose(ctx, command))
}

func resultOf(result proto.Result, err error) (Result, error) { return Result(result), err }

// ProposeAsync is [Node.Propose] without waiting, for callers that keep many commands in flight. It copies command. The
// node calls done exactly once, never from inside ProposeAsync, with the outcome or with [ErrOverloaded] if the queue
// is full. Successes arrive in log order, unless Config.ForwardAll forwards them. done may be nil.
//
// done must not wait, and may propose at most one command. If it panics, or exits its goroutine for an applied command
// as t.FailNow does, the node stops. While more than 16,384 callbacks with errors are pending, ProposeAsync blocks for
// up to 10 ms, except in a callback.
func (n *Node) ProposeAsync(command []byte, done func(Result, error)) {
	if done == nil {
		done = func(Result, error) {}
	}
	n.engine.AwaitCallbacks()
	n.replica.ProposeAsync(command, callback(done))
}

// callback is the function of a ProposeAsync. It fits into an interface without an allocation.
type callback func(Result, error)

func (f callback) Complete(result proto.Result, err error) { f(Result(result), err) }

// Resolve finds the outcome of an [*OutcomeUnknownError] from its Index and Term, which must not be 0. It returns true
// if the entry is committed. It returns false if the entry never will be, or was lost in a recovery or a restore, so
// that a retry cannot apply the command twice. It works on any member, and waits until that knows.
//
// The error matches [ErrCompacted] if the log cannot show the outcome any more, [ErrOverloaded] beyond 4096 waiting
// callers, or [ErrStopped]. None of these says anything about the entry.
func (n *Node) Resolve(ctx context.Context, index Index, term Term) (committed bool, err error) {
	return n.replica.Resolve(ctx, EntryID{Index: index, Term: term})
}

// AppendEntries is a message for transports. It replicates entries (thesis §3.5).
type AppendEntries = proto.AppendEntries

// AppendResponse is a message for transports. It answers an [AppendEntries].
type AppendResponse = proto.AppendResponse
