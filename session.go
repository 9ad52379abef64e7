package raft

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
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

// Session is a client of the cluster whose commands are executed once each, however often they are proposed.
// [Node.Execute] keeps one by itself. Make your own with [Node.OpenSession], for example to give its ID to a client
// in another process. Its methods may be called from any goroutine. Several commands of a session may be under way
// at once, and are executed in any order.
//
// The members remember which commands each session has executed, and the replies that its client still waits for.
// Both are part of the replicated state and its snapshots, and both are bounded. If Config.MaxSessions sessions
// exist and one more is opened, the least recently used session expires. Later commands of that session fail with
// [ErrSessionExpired] and are not executed. If the replies of all sessions exceed Config.SessionReplyBytes, the
// oldest are dropped, see [ErrReplyDropped]. [Node.Restore] ends all sessions.
//
// A Session belongs to the node that opened it. While that node does not lead, it forwards commands to the leader.
type Session struct {
	session replica.Session
	_       [0]func() // a Session is not comparable
}

// OpenSession opens a session for a client, by appending an entry to the log. It works on any member, and retries
// until ctx ends, even while there is no leader. The errors are those of [Node.Propose]. An unknown outcome may
// leave an unused session behind.
func (n *Node) OpenSession(ctx context.Context) (*Session, error) {
	s, err := n.replica.OpenSession(ctx)
	if err != nil {
		return nil, err
	}
	return &Session{session: s}, nil
}

// ID returns the number that identifies the session. The cluster never uses the same ID again, and another group or cluster
// answers it with [ErrSessionExpired]. The ID is the index of the entry that opened the session, plus a multiple of 2^48, so it
// does not fit a float64. Each cluster draws that multiple from 16,384 numbers. It rises by a random amount with each
// [RecoverCluster] and [RestoreBackup], and by one step with each [Node.Restore].
func (s *Session) ID() Index { return s.session.Name }

// SessionPlace is the position of a command in a session. It is for clients in other processes, which number their
// own commands. Such a client may repeat a command on any member, with the same position.
type SessionPlace struct {
	Session      Index  // as [Session.ID] returned it
	Sequence     uint64 // number of the command, unique in its session; the first is 1
	FirstAwaited uint64 // the lowest number whose reply the client still waits for, at most Sequence
}

// Propose is like [Node.Propose], but the command is executed at most once. If leadership is lost or the outcome
// is unknown, Propose retries until ctx ends. It also retries a forwarded command that gets no answer for 5 s by
// default (10 election timeouts). The result is always that of the single execution. An [*ApplyError] holds the
// text of the state machine's error. It matches the same errors in Config.ApplyErrors as the original error.
//
// If ctx ends or the node stops, the error matches either ErrNotAccepted or ErrOutcomeUnknown, as for
// Node.Propose. After an [*OutcomeUnknownError] the command may still be executed, once. A second call of Propose
// would count as a different command. If the error has an Index, [Node.Resolve] finds the outcome: a committed
// command was executed, unless the session had expired.
//
// [ErrSessionExpired] means that the session does not exist any more. The error also matches
// [ErrNotAccepted] if the command was not executed and never will be, and otherwise
// [ErrOutcomeUnknown].
func (s *Session) Propose(ctx context.Context, command []byte) (Result, error) {
	return resultOf(s.session.Propose(ctx, command))
}

// ProposeInSession is [Session.Propose] for a client in another process, which numbers its commands itself. A
// command with a given Session and Sequence is executed once, and every call for it returns the same reply. That
// holds however often the client asks, and whichever members it asks.
//
// The client must use each Sequence for one command only. FirstAwaited must not exceed the number of any command
// that the client may propose again. A command below FirstAwaited is not executed any more: its error matches
// [ErrReplyDropped], and its Result is empty.
//
// The call is refused with [ErrNotAccepted] if a field of at is zero, or if Sequence is 256 or more above
// FirstAwaited. An error describes only this call. An earlier call for the same command may have had another
// outcome.
func (n *Node) ProposeInSession(ctx context.Context, at SessionPlace, command []byte) (Result, error) {
	return resultOf(n.replica.ProposeInSession(ctx, proto.SessionPlace(at), command))
}

// Close ends the session, as [Node.CloseSession] does.
func (s *Session) Close(ctx context.Context) error { return s.session.Close(ctx) }

// CloseSession ends a session: no further command is executed in it. CloseSession retries until ctx ends. If the
// session does not exist, it does nothing. A session that is never closed, for example because its client crashed,
// stays until a new session needs its slot, see Config.MaxSessions.
func (n *Node) CloseSession(ctx context.Context, id Index) error {
	return n.replica.CloseSession(ctx, id)
}
