package raft

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/session"
)

// What clients need beyond Propose (thesis ch. 6): sessions, and reads that bypass the log.

// Session is a client of the cluster whose commands are executed once each, however often they are
// proposed. [Session.Propose] retries by itself when the leader changes. Make a Session with
// [Node.OpenSession]. Its methods may be called from any goroutine. Several commands may be under
// way in it at once, and are executed in any order.
//
// The members remember what was executed in each session, and the replies that its client still
// waits for, as part of the replicated state and its snapshots. Both are bounded. If
// Config.MaxSessions sessions exist and one more is opened, the session that was not used for the
// longest time expires. Later commands in it fail with [ErrSessionExpired] and are not executed. If
// all replies take more than Config.SessionReplyBytes, the oldest are dropped, see
// [ErrReplyDropped].
//
// A Session belongs to its node. While that node does not lead, commands wait until it does. With
// Config.ForwardProposals they are forwarded to the leader once there is one.
type Session struct {
	node *Node
	id   Index

	mu           sync.Mutex
	next         uint64              // the sequence number of the next command
	firstAwaited uint64              // every lower number has ended
	ended        map[uint64]struct{} // higher numbers that have ended
	moved        chan struct{}       // closed and replaced when firstAwaited grows
}

// OpenSession opens a session for a client, by an entry of the log. Call it on the leader. With
// Config.ForwardProposals any member can open one, and retries until ctx ends, even while there is
// no leader. The errors are those of [Node.Propose]. An unknown outcome may leave an unused session
// behind.
func (n *Node) OpenSession(ctx context.Context) (*Session, error) {
	data, err := n.sessionOpening()
	if err != nil {
		return nil, err
	}
	propose := n.proposeOrForward
	if n.config.ForwardProposals {
		propose = n.proposeUntilKnown
	}
	result, err := propose(ctx, EntryOpenSession, data)
	if err != nil {
		return nil, err
	}
	return newSession(n, EntryID{result.Index, result.Term}.session()), nil
}

// sessionOpening returns the data of an entry that opens a session, with this node's settings.
func (n *Node) sessionOpening() ([]byte, error) {
	opening := sessionOpening{uint64(n.config.MaxSessions), uint64(n.config.SessionReplyBytes)}
	return opening.marshal()
}

func newSession(n *Node, id Index) *Session {
	return &Session{node: n, id: id, next: 1, firstAwaited: 1, ended: map[uint64]struct{}{}, moved: make(chan struct{})}
}

// ID returns the name of the session: the index of the entry that opened it, plus 2^48 for each
// earlier [RecoverCluster]. It is never used again in the cluster.
func (s *Session) ID() Index { return s.id }

// SessionPlace is the place of a command in a session. It is for clients in other processes, which
// number their own commands and may propose one again, as the same command, on any member.
type SessionPlace struct {
	Session      Index  // as [Session.ID] returned it
	Sequence     uint64 // number of the command, unique in its session; the first is 1
	FirstAwaited uint64 // the lowest number whose reply the client still waits for, at most Sequence
}

// valid returns an error for a place that no correct client uses. Members remember what was
// executed from FirstAwaited on, so Sequence must be less than session.Window above it.
func (p SessionPlace) valid() error {
	switch {
	case p.Session == 0 || p.Sequence == 0 || p.FirstAwaited == 0:
		return fmt.Errorf("command %d of session %d with FirstAwaited %d: none of these numbers may be 0", p.Sequence, p.Session, p.FirstAwaited)
	case p.Sequence < p.FirstAwaited || p.Sequence-p.FirstAwaited >= session.Window:
		return fmt.Errorf("command %d of session %d with FirstAwaited %d: want a command number from FirstAwaited on and less than %d above it", p.Sequence, p.Session, p.FirstAwaited, session.Window)
	default:
		return nil
	}
}

// Propose is like [Node.Propose], but the command is executed at most once. Propose retries until
// ctx ends if leadership is lost or the outcome is unknown. The result is that of the one
// execution, as it was first given. An [*ApplyError] holds only the text of the state machine's
// error.
//
// If ctx ends or the node stops, the error matches either ErrNotAccepted or ErrOutcomeUnknown, as
// that of Node.Propose does. After an [*OutcomeUnknownError] the command may still be executed,
// once. Proposing it again would be another command. If the error has an Index, [Node.Resolve]
// finds the outcome: a committed command was executed, unless the session had expired.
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
	defer s.end(place.Sequence)
	return s.node.ProposeInSession(ctx, place, command)
}

// ProposeInSession is [Session.Propose] for a client in another process, which keeps the numbers
// itself. However often the client asks, and whichever members, a command with the same place is
// executed once, and every call returns the same reply.
//
// The client must use each place for one command only. FirstAwaited must not exceed the number of
// any command that the client may propose again: commands below it are not executed any more, and
// their error matches [ErrReplyDropped], with an empty Result.
//
// A place with a zero, or with a Sequence 256 or more above FirstAwaited, is refused with
// [ErrNotAccepted]. Errors are about this call. An earlier call with the same place may have had
// another outcome.
func (n *Node) ProposeInSession(ctx context.Context, at SessionPlace, command []byte) (Result, error) {
	if err := at.valid(); err != nil {
		return Result{}, fmt.Errorf("%w: %w", ErrNotAccepted, err)
	}
	if err := n.checkCommand(command); err != nil {
		return Result{}, err
	}
	data, err := (&sessionCommand{at, command}).marshal()
	if err != nil {
		return Result{}, err
	}
	return n.proposeUntilKnown(ctx, EntrySessionCommand, data)
}

// Close ends the session, as [Node.CloseSession] does.
func (s *Session) Close(ctx context.Context) error { return s.node.CloseSession(ctx, s.id) }

// CloseSession ends a session: no further command is executed in it. A session that is never
// closed, because its client crashed, stays until its place is needed for another one. CloseSession
// retries until ctx ends. If the session does not exist, it does nothing.
func (n *Node) CloseSession(ctx context.Context, id Index) error {
	data, err := (&sessionClosing{id}).marshal()
	if err != nil {
		return err
	}
	if _, err = n.proposeUntilKnown(ctx, EntryCloseSession, data); errors.Is(err, ErrSessionExpired) {
		return nil
	}
	return err
}

// proposeUntilKnown proposes an entry until its outcome is known. The entry must do no harm if it
// is in the log twice.
func (n *Node) proposeUntilKnown(ctx context.Context, kind EntryKind, data []byte) (Result, error) {
	var tries attempts
	for {
		tried := n.identity.Load().To
		result, err := n.proposeOrForward(ctx, kind, data)
		if !tries.mayRetry(ctx, err) {
			return result, tries.outcome(ctx, err)
		}
		if !n.awaitLeader(ctx, tried) {
			return Result{}, tries.outcome(ctx, fmt.Errorf("%w, and then: %w", err, n.stoppedWaiting(ctx)))
		}
	}
}

// begin assigns the next place to a command. While the first command under way is session.Window
// numbers back, which is as far as members remember, begin waits.
func (s *Session) begin(ctx context.Context) (SessionPlace, error) {
	for {
		s.mu.Lock()
		place, moved := SessionPlace{s.id, s.next, s.firstAwaited}, s.moved
		room := place.valid() == nil
		if room {
			s.next++
		}
		s.mu.Unlock()
		if room {
			return place, nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return SessionPlace{}, leftQueue(ctx)
		}
	}
}

// end records that no caller waits for a command any more.
func (s *Session) end(sequence uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended[sequence] = struct{}{}
	if sequence != s.firstAwaited {
		return
	}
	for range len(s.ended) {
		if _, ok := s.ended[s.firstAwaited]; !ok {
			break
		}
		delete(s.ended, s.firstAwaited)
		s.firstAwaited++
	}
	close(s.moved)
	s.moved = make(chan struct{})
}

// attempts counts the attempts to propose one command whose outcome is unknown.
type attempts struct {
	count int
	last  *OutcomeUnknownError
}

// mayRetry records how an attempt ended, and reports whether another one makes sense.
func (a *attempts) mayRetry(ctx context.Context, err error) bool {
	var unknown *OutcomeUnknownError
	switch {
	case errors.As(err, &unknown):
		a.count, a.last = a.count+1, unknown
		return ctx.Err() == nil
	case errors.Is(err, ErrNotLeader), errors.Is(err, ErrUnreachable), isTemporary(err):
		return ctx.Err() == nil
	default:
		return false
	}
}

// isTemporary reports whether a leader refused what it, or the next leader, may accept later.
func isTemporary(err error) bool {
	_, ok := refusalIn(err)
	return ok && (errors.Is(err, ErrStopped) || errors.Is(err, ErrOverloaded))
}

// outcome returns the error of all attempts together, given that of the last. Even if the last was
// refused, an earlier one may have been accepted. The place of the command is known only if one
// attempt had an unknown outcome. It is left out if the session has expired, because the entry may
// be there without having been executed.
func (a *attempts) outcome(ctx context.Context, err error) error {
	var refused *ApplyError
	switch {
	case err == nil, errors.As(err, &refused), errors.Is(err, ErrReplyDropped):
		return err
	case a.count == 0 && errors.Is(err, ErrSessionExpired):
		return fmt.Errorf("%w: %w", ErrNotAccepted, err)
	case a.count == 0:
		return err
	}
	unknown := &OutcomeUnknownError{Cause: err}
	if a.count == 1 && !errors.Is(err, ErrSessionExpired) {
		unknown.Index, unknown.Term = a.last.Index, a.last.Term
	}
	if ctx.Err() != nil && !errors.Is(err, ErrSessionExpired) {
		unknown.Cause = contextError(ctx)
	}
	return unknown
}

// awaitLeader waits until it makes sense to propose again: this node leads, or knows a leader that
// it may forward to. The leader that was just tried gets its next attempt after a pause. awaitLeader
// returns false if ctx ends or the node stops first.
func (n *Node) awaitLeader(ctx context.Context, tried NodeID) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	leaders := n.WatchLeader(ctx)
	var paused <-chan time.Time
	for {
		select {
		case present, open := <-leaders:
			mayForward := n.config.ForwardProposals && present.Leader != ""
			switch {
			case !open:
				return false
			case present.IsSelf, mayForward && present.Leader != tried:
				return true
			case mayForward:
				paused = time.After(n.config.HeartbeatInterval)
			}
		case <-paused:
			return true
		case <-n.inbox.ended: // Run may return much later, for example if the disk hangs
			return false
		}
	}
}

// pause waits for d. It returns false if ctx ends or the node stops first.
func (n *Node) pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-n.inbox.ended:
	}
	return false
}

// stoppedWaiting returns the reason why a wait for a leader has ended.
func (n *Node) stoppedWaiting(ctx context.Context) error {
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	return stoppedBy(n.config.ID, n.Err())
}

// ReadLevel says what a read may miss and what it relies on.
type ReadLevel uint8

// The levels of reads. docs/reads.md has a table of what each guarantees and costs.
const (
	ReadLinearizable ReadLevel = 0 // sees everything committed when it began; relies on the leader's clock if that has Config.LeaseReads
	ReadConfirmed    ReadLevel = 1 // the same, without relying on any clock
	ReadLocal        ReadLevel = 2 // sees what this member has applied, without a message
)

// ReadOptions are the options of [Node.Read]. With the zero value it does the same as
// [Node.ReadIndex].
type ReadOptions struct {
	Level ReadLevel

	// MinIndex makes the read wait until this member has applied this entry. With the Index of a
	// Result, a client reads its own writes at any level.
	MinIndex Index

	// MaxStaleness lets the read miss what was committed less than this long before it began. If
	// this member has confirmed a read within that time, it asks no other member. Only the clock of
	// this member counts. ReadLocal ignores MaxStaleness.
	MaxStaleness time.Duration
}

// ReadIndex returns once this node has applied everything that was committed when the call began. A
// read of the local state machine after it is linearizable. ReadIndex works on any member, and
// returns an index up to which the state machine has applied the log. It writes nothing.
//
// The leader confirms that it still leads by a round of heartbeats, which all reads share that came
// before the round began (thesis §6.4). It first asks a majority, the members that answer soonest,
// and then the others if these take long. With Config.LeaseReads it may rely on its lease instead.
// Another member asks the leader, with one question for all reads that came before the question was
// sent. If the two are a majority, no round is needed.
//
// All errors except that of ctx match [ErrNotAccepted], so reading again is safe. The error is a
// [*NotLeaderError] if no leader is known or the leader changes meanwhile, and [ErrOverloaded] if
// 65,536 reads are already waiting. ReadIndex may notice the end of ctx up to 10 ms late.
func (n *Node) ReadIndex(ctx context.Context) (Index, error) {
	return n.Read(ctx, ReadOptions{})
}

// Read is [Node.ReadIndex] with options: for reads that may miss something, or must not rely on a
// clock.
func (n *Node) Read(ctx context.Context, options ReadOptions) (Index, error) {
	if ctx.Err() != nil {
		return 0, contextError(ctx)
	}
	if index, ok := n.lease.read(options); ok {
		n.meters.leased.Increment()
		return index, nil
	}
	if options.Level < ReadLocal && options.MinIndex == 0 && options.MaxStaleness <= 0 {
		return n.readTogether(ctx, options.Level)
	}
	return n.readAlone(ctx, &readWait{options: options})
}

// readAlone waits for a read whose options keep it from sharing a group.
func (n *Node) readAlone(ctx context.Context, w *readWait) (Index, error) {
	type end struct {
		index Index
		err   error
	}
	ended := make(chan end, 1)
	w.done = func(index Index, err error) { ended <- end{index, err} }
	if err := n.inbox.enqueueRead(w); err != nil {
		return 0, err
	}
	select {
	case e := <-ended:
		return e.index, e.err
	case <-ctx.Done():
		if !n.inbox.cancelRead(w) {
			n.inbox.post(readCancelled{w})
		}
		return 0, contextError(ctx)
	}
}

// readTogether waits for a read as one of a group. Most reads end so soon that selecting on ctx,
// which many callers share, would be a large part of their cost. So the callers wait for the group
// alone, and look at ctx only once it is woken because the read is slow.
func (n *Node) readTogether(ctx context.Context, level ReadLevel) (Index, error) {
	g, soon, err := n.inbox.joinRead(level)
	if err != nil {
		return 0, err
	}
	if soon {
		<-g.woken
	} else {
		select {
		case <-g.woken:
		case <-ctx.Done():
			return n.cancelGroupRead(ctx, g)
		}
	}
	if g.ended == nil {
		return g.index, g.err
	}
	select {
	case <-g.ended:
		return g.index, g.err
	case <-ctx.Done():
		return n.cancelGroupRead(ctx, g)
	}
}

// cancelGroupRead ends a read of a group because its ctx has ended.
func (n *Node) cancelGroupRead(ctx context.Context, g *readGroup) (Index, error) {
	if !n.inbox.cancelGroupRead(g) {
		n.inbox.post(readCancelled{&g.readWait})
	}
	return 0, contextError(ctx)
}

// readGroup is a group of readers of one level that wait for the same event. The loop handles it as
// one read.
type readGroup struct {
	readWait
	woken chan struct{} // closed when the read has ended or is slow
	ended chan struct{} // set before woken is closed: nil if the read has ended, otherwise closed when it ends
	index Index         // set before the read ends, like err
	err   error
	// notified reports that the readers look at their ctx, so none needs to be woken for that. It
	// is owned by the loop once it has the group, before that guarded by the inbox's mu.
	notified bool
	members  int // readers that wait, until the loop has the group; guarded by the inbox's mu
}

// readGroups holds one group per level.
type readGroups [ReadLocal]*readGroup

func newReadGroup(level ReadLevel) *readGroup {
	g := &readGroup{woken: make(chan struct{})}
	g.options.Level, g.done, g.notify = level, g.end, g.wake
	return g
}

func (g *readGroup) end(index Index, err error) {
	g.index, g.err = index, err
	if g.ended != nil {
		close(g.ended)
		return
	}
	close(g.woken)
}

// wake notifies the readers that the read is slow, so that they look at their ctx.
func (g *readGroup) wake() {
	if g.markNotified() {
		close(g.woken)
	}
}

// markNotified records that the readers are notified. It returns false if they already were.
func (g *readGroup) markNotified() bool {
	if g.notified {
		return false
	}
	g.notified = true
	g.ended = make(chan struct{})
	return true
}

// leaseView shows this node's lease to the goroutines of readers, so that they can read without the
// loop. The loop updates it after every step, before any message or result of that step leaves.
// That makes reading it as safe as asking the core:
//
//   - An entry may be known as committed, or its effect seen, only after the view showed the entry
//     or showed no lease, because a lease is shown only while everything committed is applied. The
//     reader loads the end of the lease first and then the index, which only grows. So the index
//     covers everything that was committed when the read began.
//   - When the reader loads an end that is not 0, nothing has been sent that voids the lease early:
//     no TimeoutNow, and no entry of another configuration. The reader looks at its clock after
//     that. If the clock is not at the end yet, no other node could have been elected, or have
//     committed anything, when the read began.
//
// However long the reader pauses between these steps, its answer is correct for the moment when it
// began.
type leaseView struct {
	start   time.Time // start of the driver's clock; set before the first end
	end     atomic.Int64
	applied atomic.Uint64
}

// now returns the time on the driver's clock, which stands at 0 until the first event loop begins.
func (v *leaseView) now() time.Duration {
	if v.start.IsZero() {
		return 0
	}
	return time.Since(v.start)
}

// show publishes the lease. Only the loop calls it. An end of 0 means that there is no lease.
func (v *leaseView) show(end time.Duration, applied Index) {
	if v.applied.Load() != uint64(applied) { // avoid a store that would invalidate the readers' caches
		v.applied.Store(uint64(applied))
	}
	if v.end.Load() != int64(end) {
		v.end.Store(int64(end))
	}
}

// read returns the applied index if the lease is enough to answer the read.
func (v *leaseView) read(o ReadOptions) (Index, bool) {
	end := time.Duration(v.end.Load())
	if end == 0 || o.Level != ReadLinearizable || time.Since(v.start) >= end {
		return 0, false
	}
	index := Index(v.applied.Load())
	return index, index >= o.MinIndex
}
