package raft

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
)

// How commands enter the log, and the messages that replicate them. The rules are in
// internal/core/replication.go, and internal/engine/sender.go has the goroutines that send.

// Propose replicates a command. It returns once the command is committed and applied on this node, with the
// response of the state machine. While the queue of proposals is full, Propose waits until the queue has capacity
// or ctx ends. The caller may reuse command after the call. Propose tries once, unlike [Node.Execute].
//
// Errors that match [ErrNotAccepted] mean that the command is not in the log and never will be:
// [*NotLeaderError], [ErrTooLarge], [ErrDiskFull], [ErrStopped], or the error of ctx if it ended before
// the command was in the log. An [*OutcomeUnknownError] means that the command may or may not be
// applied. An [*ApplyError] means that the command was applied and the state machine refused it.
//
// With Config.ForwardProposals, a member that does not lead forwards the command to the leader, once. The same
// errors apply, with these differences:
//
//   - The error of the state machine arrives as text, see Config.ApplyErrors.
//   - Commands that are forwarded at the same time share a call of the transport, whose context has none of the values of ctx.
//   - [ErrUnreachable] and [ErrOverloaded] also mean that the command is not in the log. A leader returns
//     ErrOverloaded while it serves too many forwarded commands.
//   - If ctx has no deadline, the leader has 5 s by default (10 election timeouts) to answer. After the answer,
//     this member waits until it has applied the entry. If it still lacks the entry and has no leader for the same
//     time, the outcome is unknown.
//   - A member whose disk is full returns the leader's result without having applied the command.
func (n *Node) Propose(ctx context.Context, command []byte) (Result, error) {
	return resultOf(n.replica.Propose(ctx, command))
}

func resultOf(result proto.Result, err error) (Result, error) { return Result(result), err }

// ProposeAsync replicates a copy of command and does not wait for the outcome. The node calls done exactly once,
// on one of its goroutines and never from inside ProposeAsync. done gets what Propose would have returned, or
// [ErrOverloaded] if the queue of proposals is full. Successes arrive in log order, and failures may overtake
// them. With Config.ForwardAll, a member that does not lead forwards the command, and successes arrive in any
// order.
//
// done must not wait for anything. It may call ProposeAsync. A nil done ignores the outcome. If done panics, the
// node stops with an error that says so. The node also stops if the callback of an applied command exits its
// goroutine, as runtime.Goexit and t.FailNow do.
//
// While more than 16,384 callbacks with errors are pending, ProposeAsync blocks for up to 10 ms, unless it is
// called from a callback. A callback should propose at most one command. If each callback proposes several
// commands that are refused, the number of pending callbacks keeps growing.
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

// Resolve finds the outcome of a command from the Index and Term of an [*OutcomeUnknownError]. It returns true if
// the entry is committed, and thus is or will be applied. It returns false if the entry is not committed and never
// will be: proposing the command again then cannot apply it twice. An error whose Index is 0 cannot be resolved.
//
// Resolve works on any member. It waits until the member knows the outcome, or until ctx ends. The member learns
// the outcome only from a leader that commits entries. Resolve returns false for an entry that was lost in a
// recovery or a restore, and for an entry that belongs to another recovery or restore of the same log.
//
// The error matches [ErrCompacted] if the entry was compacted and the rest of the log does not show the outcome.
// It matches [ErrStopped] if the node stops, and [ErrOverloaded] if 4096 callers are already waiting. These last
// two errors say nothing about the entry.
func (n *Node) Resolve(ctx context.Context, index Index, term Term) (committed bool, err error) {
	return n.replica.Resolve(ctx, EntryID{Index: index, Term: term})
}

// AppendEntries replicates log entries (thesis §3.5). The leader is Header.From.
//
// Its fields are:
//
//	Header                // the cluster, the leader and the receiver
//	Term          Term    // the leader's term
//	PrevLogIndex  Index   // the index of the entry just before Entries
//	PrevLogTerm   Term    // the term of that entry
//	Entries       Entries // consecutive entries, starting at PrevLogIndex+1; may be empty
//	LeaderCommit  Index   // the leader's commit index
//	LeaderAddress string  // where the leader listens
type AppendEntries = proto.AppendEntries

// AppendResponse answers an AppendEntries.
//
// Its fields are:
//
//	Term          Term   // the responder's current term
//	Success       bool   // the responder's log agrees with the leader's up to Match
//	Match         Index  // with Success: the last index that the request verified and the responder has on disk
//	PrevLogIndex  Index  // without Success: the PrevLogIndex of the request
//	ConflictIndex Index  // without Success: the last index at which the two logs may agree
//	ConflictTerm  Term   // without Success: the term of the responder's entry at ConflictIndex
//	Incarnation   uint64 // the responder's incarnation
//	DiskFull      bool   // with Success: the responder has no disk space for the entries after Match
type AppendResponse = proto.AppendResponse
