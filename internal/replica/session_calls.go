package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
)

// Session is an open session of this node's callers. Any goroutine may use it, and make the calls in this file.
type Session struct {
	ID      proto.Index // in the log
	Name    proto.Index // for clients, see [proto.SessionNames]
	replica *Replica
	client  *session.Client
}

// OpenSession opens a session, and retries until ctx ends.
func (r *Replica) OpenSession(ctx context.Context) (Session, error) {
	data, err := r.sessionOpening()
	if err != nil {
		return Session{}, err
	}
	result, err := r.proposeUntilKnown(ctx, proto.EntryOpenSession, data, session.Pending{}, Retries{})
	if err != nil {
		return Session{}, err
	}
	opened := proto.EntryID{Index: result.Index, Term: result.Term}
	name := r.sessionName(opened)
	if len(result.Response) == 8 { // another node leads, and has named it
		name = proto.Index(binary.BigEndian.Uint64(result.Response))
	}
	return Session{ID: proto.SessionID(opened), Name: name, replica: r, client: session.NewClient()}, nil
}

// Propose executes a command once, and retries until its outcome is known.
func (s *Session) Propose(ctx context.Context, command []byte) (proto.Result, error) {
	if err := s.replica.checkCommand(command); err != nil {
		return proto.Result{}, err
	}
	place, err := s.begin(ctx)
	if err != nil {
		return proto.Result{}, err
	}
	return s.proposeAt(ctx, place, command, Retries{})
}

// ProposeInSession is [Session.Propose] for a client that numbers its commands itself, and has the name of its session.
func (r *Replica) ProposeInSession(ctx context.Context, place proto.SessionPlace, command []byte) (proto.Result, error) {
	if err := place.Validate(); err != nil {
		return proto.Result{}, fmt.Errorf("%w: %w", proto.ErrNotAccepted, err)
	}
	err := r.checkCommand(command)
	if err == nil {
		place.Session, err = r.sessionID(ctx, place.Session)
	}
	if err != nil {
		return proto.Result{}, err
	}
	return r.proposeAt(ctx, place, command, session.Pending{}, Retries{})
}

// Close ends the session.
func (s *Session) Close(ctx context.Context) error { return s.replica.closeSession(ctx, s.ID) }

// CloseSession ends the session with a name.
func (r *Replica) CloseSession(ctx context.Context, name proto.Index) error {
	id, err := r.sessionID(ctx, name)
	if err != nil {
		return err
	}
	return r.closeSession(ctx, id)
}

// sessionID returns the ID under which the log knows the session with a name.
func (r *Replica) sessionID(ctx context.Context, name proto.Index) (proto.Index, error) {
	names, commit := r.SessionNames()
	if names.MayMisread(name, r.Leader().Term, commit) {
		if _, err := r.Read(ctx, proto.ReadOptions{Retry: true}); err != nil {
			return 0, fmt.Errorf("%w: %w", proto.ErrNotAccepted, err)
		}
		names, _ = r.SessionNames()
	}
	return names.ID(name, r.Leader().Term), nil
}

// sessionOpening returns the data of an entry that opens a session, with this node's settings.
func (r *Replica) sessionOpening() ([]byte, error) {
	opening := proto.SessionOpening{MaxSessions: uint64(r.settings.MaxSessions), MaxReplyBytes: uint64(r.settings.SessionReplyBytes)}
	return opening.Marshal()
}

// begin assigns the next position to a command. It waits while the session's window is full.
func (s *Session) begin(ctx context.Context) (proto.SessionPlace, error) {
	sequence, firstAwaited, ok := s.client.Begin(func(turn <-chan struct{}) bool { return arrives(ctx, s.replica.env, turn) })
	if !ok {
		return proto.SessionPlace{}, CancelledInQueue(ctx)
	}
	return proto.SessionPlace{Session: s.ID, Sequence: sequence, FirstAwaited: firstAwaited}, nil
}

// proposeAt proposes a checked command at the place that begin has returned, and frees that.
func (s *Session) proposeAt(ctx context.Context, place proto.SessionPlace, command []byte, tries Retries) (proto.Result, error) {
	pending := session.Pending{Client: s.client, Sequence: place.Sequence}
	result, err := s.replica.proposeAt(ctx, place, command, pending, tries)
	if err != nil { // a success has ended it
		pending.End()
	}
	return result, err
}

// proposeAt proposes a checked command at a valid place in a session.
func (r *Replica) proposeAt(ctx context.Context, place proto.SessionPlace, command []byte, pending session.Pending, tries Retries) (proto.Result, error) {
	buffer := sessionBuffers.Get().(*[]byte)
	defer sessionBuffers.Put(buffer)
	data := (&proto.SessionCommand{SessionPlace: place, Command: command}).Append((*buffer)[:0])
	if len(data) < LargeCommand {
		*buffer = data
	}
	return r.proposeUntilKnown(ctx, proto.EntrySessionCommand, data, pending, tries)
}

// sessionBuffers hold the entry of a command while it is proposed. Each attempt copies it.
var sessionBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (r *Replica) closeSession(ctx context.Context, id proto.Index) error {
	data, err := (&proto.SessionClosing{Session: id}).Marshal()
	if err != nil {
		return err
	}
	if _, err = r.proposeUntilKnown(ctx, proto.EntryCloseSession, data, session.Pending{}, Retries{}); errors.Is(err, proto.ErrSessionExpired) {
		return nil
	}
	return err
}

// proposeUntilKnown proposes an entry until its outcome is known. The entry must do no harm if it
// is in the log twice.
func (r *Replica) proposeUntilKnown(ctx context.Context, kind proto.EntryKind, data []byte, pending session.Pending, tries Retries) (result proto.Result, err error) {
	values := r.watchValues(kind, data)
	defer func() {
		if value := values.End(result.Index); result.Value == nil { // an earlier attempt may have executed the command
			result.Value = value
		}
	}()
	return r.retry(ctx, tries, func(timeouts int) (proto.Result, error) {
		return r.propose(ctx, kind, data, attempt{forwards: true, timeouts: timeouts, inSession: pending})
	})
}

// retry makes attempts until one ends in a way that another would not change.
func (r *Replica) retry(ctx context.Context, tries Retries, try func(timeouts int) (proto.Result, error)) (proto.Result, error) {
	for {
		tried := r.Leader()
		result, err := try(tries.Timeouts())
		if !tries.MayRetry(ctx, err) || r.BoundTerm(ctx) != 0 && !errors.Is(err, proto.ErrDiskFull) { // the term has ended
			return result, tries.Outcome(ctx, err)
		}
		if !r.awaitLeader(ctx, tried) {
			return proto.Result{}, tries.Outcome(ctx, fmt.Errorf("%w, and then: %w", err, r.StoppedWaiting(ctx)))
		}
	}
}
