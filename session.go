package raft

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/replica"
)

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
	node   *Node
	id     Index // in the log
	name   Index // for clients, see [proto.SessionNames]
	client *session.Client
	_      [0]func() // a Session is not comparable
}

// OpenSession opens a session for a client, by appending an entry to the log. It works on any member, and retries
// until ctx ends, even while there is no leader. The errors are those of [Node.Propose]. An unknown outcome may
// leave an unused session behind.
func (n *Node) OpenSession(ctx context.Context) (*Session, error) {
	data, err := n.sessionOpening()
	if err != nil {
		return nil, err
	}
	result, err := n.proposeUntilKnown(ctx, EntryOpenSession, data, session.Pending{}, replica.Retries{})
	if err != nil {
		return nil, err
	}
	opened := EntryID{Index: result.Index, Term: result.Term}
	name := n.replica.SessionName(opened)
	if len(result.Response) == 8 { // another node leads, and has named it
		name = Index(binary.BigEndian.Uint64(result.Response))
	}
	return &Session{node: n, id: proto.SessionID(opened), name: name, client: session.NewClient()}, nil
}

// sessionID returns the ID under which the log knows the session with a name.
func (n *Node) sessionID(ctx context.Context, name Index) (Index, error) {
	names, commit := n.replica.SessionNames()
	if names.MayMisread(name, n.Leader().Term, commit) {
		if _, err := n.Read(ctx, ReadOptions{Retry: true}); err != nil {
			return 0, fmt.Errorf("%w: %w", ErrNotAccepted, err)
		}
		names, _ = n.replica.SessionNames()
	}
	return names.ID(name, n.Leader().Term), nil
}

// sessionOpening returns the data of an entry that opens a session, with this node's settings.
func (n *Node) sessionOpening() ([]byte, error) {
	opening := proto.SessionOpening{MaxSessions: uint64(n.config.MaxSessions), MaxReplyBytes: uint64(n.config.SessionReplyBytes)}
	return opening.Marshal()
}

// ID returns the number that identifies the session. The cluster never uses the same ID again, and another group or cluster
// answers it with [ErrSessionExpired]. The ID is the index of the entry that opened the session, plus a multiple of 2^48, so it
// does not fit a float64. Each cluster draws that multiple from 16,384 numbers. It rises by a random amount with each
// [RecoverCluster] and [RestoreBackup], and by one step with each [Node.Restore].
func (s *Session) ID() Index { return s.name }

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
	if err := s.node.checkCommand(command); err != nil {
		return Result{}, err
	}
	place, err := s.begin(ctx)
	if err != nil {
		return Result{}, err
	}
	return s.proposeAt(ctx, place, command, replica.Retries{})
}

// begin assigns the next position to a command. It waits while the session's window is full.
func (s *Session) begin(ctx context.Context) (proto.SessionPlace, error) {
	sequence, firstAwaited, ok := s.client.Begin(ctx.Done())
	if !ok {
		return proto.SessionPlace{}, replica.CancelledInQueue(ctx)
	}
	return proto.SessionPlace{Session: s.id, Sequence: sequence, FirstAwaited: firstAwaited}, nil
}

// proposeAt proposes a checked command at the place that begin has returned, and frees that.
func (s *Session) proposeAt(ctx context.Context, place proto.SessionPlace, command []byte, tries replica.Retries) (Result, error) {
	pending := session.Pending{Client: s.client, Sequence: place.Sequence}
	result, err := s.node.proposeAt(ctx, place, command, pending, tries)
	if err != nil { // a success has ended it
		pending.End()
	}
	return result, err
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
	place := proto.SessionPlace(at)
	if err := place.Validate(); err != nil {
		return Result{}, fmt.Errorf("%w: %w", ErrNotAccepted, err)
	}
	err := n.checkCommand(command)
	if err == nil {
		place.Session, err = n.sessionID(ctx, at.Session)
	}
	if err != nil {
		return Result{}, err
	}
	return n.proposeAt(ctx, place, command, session.Pending{}, replica.Retries{})
}

// proposeAt proposes a checked command at a valid place in a session.
func (n *Node) proposeAt(ctx context.Context, place proto.SessionPlace, command []byte, pending session.Pending, tries replica.Retries) (Result, error) {
	buffer := sessionBuffers.Get().(*[]byte)
	defer sessionBuffers.Put(buffer)
	data := (&proto.SessionCommand{SessionPlace: place, Command: command}).Append((*buffer)[:0])
	if len(data) < replica.LargeCommand {
		*buffer = data
	}
	return n.proposeUntilKnown(ctx, EntrySessionCommand, data, pending, tries)
}

// sessionBuffers hold the entry of a command while it is proposed. Each attempt copies it.
var sessionBuffers = sync.Pool{New: func() any { return new([]byte) }}

// Close ends the session, as [Node.CloseSession] does.
func (s *Session) Close(ctx context.Context) error { return s.node.closeSession(ctx, s.id) }

// CloseSession ends a session: no further command is executed in it. CloseSession retries until ctx ends. If the
// session does not exist, it does nothing. A session that is never closed, for example because its client crashed,
// stays until a new session needs its slot, see Config.MaxSessions.
func (n *Node) CloseSession(ctx context.Context, id Index) error {
	id, err := n.sessionID(ctx, id)
	if err != nil {
		return err
	}
	return n.closeSession(ctx, id)
}

func (n *Node) closeSession(ctx context.Context, id Index) error {
	data, err := (&proto.SessionClosing{Session: id}).Marshal()
	if err != nil {
		return err
	}
	if _, err = n.proposeUntilKnown(ctx, EntryCloseSession, data, session.Pending{}, replica.Retries{}); errors.Is(err, ErrSessionExpired) {
		return nil
	}
	return err
}

// proposeUntilKnown proposes an entry until its outcome is known. The entry must do no harm if it
// is in the log twice.
func (n *Node) proposeUntilKnown(ctx context.Context, kind EntryKind, data []byte, pending session.Pending, tries replica.Retries) (result Result, err error) {
	values := n.replica.WatchValues(kind, data)
	defer func() {
		if value := values.End(result.Index); result.Value == nil { // an earlier attempt may have executed the command
			result.Value = value
		}
	}()
	return n.retry(ctx, tries, func(timeouts int) (Result, error) {
		return n.propose(ctx, kind, data, attempt{forwards: true, timeouts: timeouts, inSession: pending})
	})
}

// retry makes attempts until one ends in a way that another would not change.
func (n *Node) retry(ctx context.Context, tries replica.Retries, try func(timeouts int) (Result, error)) (Result, error) {
	for {
		tried := n.Leader()
		result, err := try(tries.Timeouts())
		if !tries.MayRetry(ctx, err) || n.engine.BoundTerm(ctx) != 0 && !errors.Is(err, ErrDiskFull) { // the term has ended
			return result, tries.Outcome(ctx, err)
		}
		if !n.awaitLeader(ctx, tried) {
			return Result{}, tries.Outcome(ctx, fmt.Errorf("%w, and then: %w", err, n.replica.StoppedWaiting(ctx)))
		}
	}
}

// awaitLeader waits until it makes sense to propose again, because this node knows a leader. The leader that was just
// tried gets its next attempt after a pause. awaitLeader returns false if ctx ends or the node stops first.
func (n *Node) awaitLeader(ctx context.Context, tried Leadership) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	leaders := n.WatchLeader(ctx)
	var paused <-chan time.Time
	for {
		select {
		case present, open := <-leaders:
			switch {
			case !open:
				return false
			case present.Leader == "":
			case present != tried:
				return true
			default:
				paused = time.After(n.config.HeartbeatInterval)
			}
		case <-paused:
			return true
		case <-n.replica.Inbox.Ended: // Run may return much later, for example if the disk hangs
			return false
		}
	}
}
