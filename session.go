package raft

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// Execute runs a command at most once, from any member. It returns the response of the state machine once the command
// is committed and applied on this node. Until ctx ends it waits for a leader and for disk space, and retries safely.
// Concurrent commands are executed in any order. The caller may reuse command.
//
// An error says one of these things:
//
//   - [*ApplyError]: the command was executed, and the state machine refused it. See Config.ApplyErrors.
//   - [ErrReplyDropped]: the command was executed, and its response is lost.
//   - [ErrNotAccepted]: the command was not executed and never will be. Either ctx has ended, or this node cannot help:
//     see [ErrTooLarge], [ErrWitness], [ErrDiverged] and [ErrStopped].
//   - [*OutcomeUnknownError]: the command may be executed, once. Another call would count as another command.
//
// All calls on a Node share one [Session], which counts towards Config.MaxSessions even after the node has stopped.
func (n *Node) Execute(ctx context.Context, command []byte) (Result, error) {
	return resultOf(n.replica.Execute(ctx, command))
}

// Session is a client whose commands are executed once each, however often they are proposed. [Node.Execute] keeps one
// by itself. Open your own to give its ID to a client in another process. Its methods may be called from any goroutine,
// and concurrent commands are executed in any order. Config.MaxSessions and Config.SessionReplyBytes bound what the
// members remember.
type Session struct {
	session replica.Session
	_       [0]func() // a Session is not comparable
}

// OpenSession opens a [Session]. It works on any member, and retries until ctx ends. The errors are those of
// [Node.Propose]. An unknown outcome may leave an unused session behind.
func (n *Node) OpenSession(ctx context.Context) (*Session, error) {
	s, err := n.replica.OpenSession(ctx)
	if err != nil {
		return nil, err
	}
	return &Session{session: s}, nil
}

// ID returns the number of the session, which is never used again. It does not fit a float64. Another cluster almost
// certainly answers it with [ErrSessionExpired].
func (s *Session) ID() Index { return s.session.Name }

// SessionPlace is the position of a command in a session, for [Node.ProposeInSession].
type SessionPlace struct {
	Session      Index  // as [Session.ID] returned it
	Sequence     uint64 // number of the command, unique in its session; the first is 1
	FirstAwaited uint64 // the lowest number whose reply the client still waits for, at most Sequence
}

// Propose is like [Node.Execute], in this session. It retries until ctx ends, and returns the result of the single
// execution. After an [*OutcomeUnknownError] another call would count as another command. If [Node.Resolve] finds the
// entry committed, the command was executed, unless the session had expired. [ErrSessionExpired] also matches either
// [ErrNotAccepted] or [ErrOutcomeUnknown].
func (s *Session) Propose(ctx context.Context, command []byte) (Result, error) {
	return resultOf(s.session.Propose(ctx, command))
}

// ProposeInSession is [Session.Propose] for a client in another process, which numbers its commands itself. Every call
// with the same Session and Sequence returns the reply of one execution, on any member. An error describes only this
// call, and an earlier one may have had another outcome.
//
// The client must use each Sequence for one command only, and must not retry a command below FirstAwaited, which fails
// with [ErrReplyDropped]. The error matches [ErrNotAccepted] if a field of at is zero, or Sequence is 256 or more above
// FirstAwaited.
func (n *Node) ProposeInSession(ctx context.Context, at SessionPlace, command []byte) (Result, error) {
	return resultOf(n.replica.ProposeInSession(ctx, proto.SessionPlace(at), command))
}

// Close ends the session, as [Node.CloseSession] does.
func (s *Session) Close(ctx context.Context) error { return s.session.Close(ctx) }

// CloseSession ends a session, if it exists, and retries until ctx ends. A session that is never closed stays until
// Config.MaxSessions expires it.
func (n *Node) CloseSession(ctx context.Context, id Index) error {
	return n.replica.CloseSession(ctx, id)
}
