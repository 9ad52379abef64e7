package simulation

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// Clients with sessions live in other processes, and call ProposeInSession on any node. They abandon an attempt that
// takes too long, and make another elsewhere. Some commands go through Execute instead.

// checkSessions has the oracle compare the node's sessions with those of other nodes at the same entry.
func (n *node) checkSessions(event core.Event) {
	var index proto.Index
	switch e := event.(type) {
	case *state.EntriesApplied:
		index = e.Index
	case state.Restored:
		index, n.skippedTo = e.ID.Index, max(n.skippedTo, e.ID.Index)
	default:
		return
	}
	table := n.replica.Probe().Sessions().Encode()
	if n.settings.durable {
		table = withoutReplies(table)
	}
	if err := n.oracle.Sessions(n.number, uint64(index), table); err != nil {
		n.judge.Failf("the clients' view", "%v", err)
	}
}

// useSession does something with the client's session, or opens one.
func (c *client) useSession(n *node) {
	switch p := c.random.IntN(30); {
	case c.session == nil:
		c.openSession(n)
	case p == 0 && c.active == 0:
		c.closeSession(n)
	case p > 25:
		c.execute(n)
	case p == 1: // the client forgets its session
		c.session, c.active = nil, 0
		c.later()
	default:
		burst := 1 + c.random.IntN(3)
		answered := c.awaitAnswers(burst)
		for range burst {
			c.proposeInSession(n, answered)
		}
	}
}

func (c *client) openSession(n *node) {
	if c.settings.durable && c.seed%2 == 0 && c.world.Now() < c.settings.faultPhase/2 {
		c.later() // a durable machine is synced in place of a snapshot only while there is no session
		return
	}
	answered, recoveries := c.awaitAnswers(1), len(c.members.recovered)
	n.call(c.patience(), func(ctx context.Context, r *replica.Replica) {
		if s, err := r.OpenSession(ctx); err == nil {
			c.world.Count("sessions opened")
			c.session, c.active = &clientSession{session.NewClient(), s.ID, s.Name, recoveries}, 0
		}
		answered()
	})
}

func (c *client) closeSession(n *node) {
	name, answered := c.session.name, c.awaitAnswers(1)
	n.call(c.patience(), func(ctx context.Context, r *replica.Replica) {
		if r.CloseSession(ctx, name) == nil {
			c.world.Count("sessions closed")
		}
		answered()
	})
	c.session = nil
}

// execute proposes a command in the session that a node keeps for itself.
func (c *client) execute(n *node) {
	op, answered := c.oracle.Begin(c.number, n.number, c.world.Now(), c.command()), c.awaitAnswers(1)
	n.executedIn = n.process
	n.call(c.patience(), func(ctx context.Context, r *replica.Replica) {
		result, err := r.Execute(ctx, []byte(op.Command))
		c.recordInSession(op, result, err)
		answered()
	})
}

// openingBytes returns what the entry takes that opens the session of Execute. One such entry may enter a full queue.
func (n *node) openingBytes() int {
	if n.executedIn != n.process {
		return 0
	}
	const mostData = 1 + 2*9 // two numbers
	return replica.ProposalSize(mostData)
}

func mustMarshal(m interface{ Marshal() ([]byte, error) }) []byte {
	data, err := m.Marshal()
	if err != nil {
		panic(err)
	}
	return data
}

// sessionCommand is a command in a session.
type sessionCommand struct {
	*client
	session    *clientSession
	place      proto.SessionPlace
	op         *sim.Operation
	open       replica.Retries
	tries      int
	ended      func() // nil once the command has ended
	reply      *proto.Result
	recoveries int // of the cluster, before that reply
}

// clientSession is an open session of a client.
type clientSession struct {
	*session.Client
	id, name   proto.Index // for the log, and for the client
	recoveries int         // of the cluster, before it was opened
}

// checkName requires that a member finds an open session by its name, or knows that it must catch up first.
func (n *node) checkName(s *clientSession) {
	names, commit := n.replica.SessionNames()
	switch term := n.driver.Term(); {
	case s.recoveries != len(n.members.recovered) || names.MayMisread(s.name, term, commit):
	case names.ID(s.name, term) != s.id:
		n.judge.Failf("a name means one thing", "%s takes %d for session %d, and not for %d", n.id, s.name, names.ID(s.name, term), s.id)
	case s.name != s.id:
		n.world.Count("tagged names of sessions checked")
	}
}

// proposeInSession proposes a command in the session, until its outcome is known or maxTries is reached.
func (c *client) proposeInSession(n *node, ended func()) {
	sequence, firstAwaited, ok := c.session.Begin(func(<-chan struct{}) bool { return false })
	if !ok {
		panic("the window of a session is full")
	}
	place := proto.SessionPlace{Session: c.session.id, Sequence: sequence, FirstAwaited: firstAwaited}
	op := c.oracle.Begin(c.number, n.number, c.world.Now(), c.command())
	command := &sessionCommand{client: c, session: c.session, place: place, op: op, ended: ended}
	c.active++
	command.try(n)
}

// maxTries bounds the attempts at a command.
const maxTries = 12

// data has the state machine return some responses as errors.
func (x *sessionCommand) data() string {
	if x.place.Sequence%4 == 3 {
		return x.op.Command + errorSuffix
	}
	return x.op.Command
}

// withResponse turns such an error back into the response.
func (x *sessionCommand) withResponse(result proto.Result, err error) (proto.Result, error) {
	var refusal *proto.ApplyError
	switch isRefusal, asError := errors.As(err, &refusal), x.data() != x.op.Command; {
	case isRefusal && asError && refusal.Index == result.Index:
		result.Response, err = []byte(refusal.Err.Error()), nil
		x.world.Count("errors of state machines in sessions")
	case isRefusal || asError && err == nil:
		x.judge.Failf("exact outcomes", "%q in a session ends with %+v and %v", x.data(), result, err)
	}
	return result, err
}

// try makes an attempt on a node.
func (x *sessionCommand) try(n *node) {
	x.tries++
	n.checkName(x.session)
	abandoned := false
	x.world.After(x.upTo(electionTimeout), func() {
		if !abandoned {
			abandoned = true
			x.afterAttempt(proto.Result{}, &proto.OutcomeUnknownError{Cause: errTimeout})
		}
	})
	last := n.driver.Last()
	x.send(n, func(result proto.Result, err error) {
		x.check(result, err)
		if err == nil && result.Index <= last {
			x.world.Count("retries found executed")
		}
		if !abandoned {
			abandoned = true
			x.afterAttempt(result, err)
		}
	})
	if x.random.IntN(20) == 0 {
		x.world.After(x.upTo(4*electionTimeout), x.repeat)
	}
}

// send passes an attempt to a node, which retries and forwards it.
func (x *sessionCommand) send(n *node, ended func(proto.Result, error)) {
	place, command := x.place, []byte(x.data())
	place.Session = x.session.name
	call := func(ctx context.Context, r *replica.Replica) (proto.Result, error) {
		return r.ProposeInSession(ctx, place, command)
	}
	timeout := pick(x.random, x.timeout(), x.timeout(), x.timeout(), 12*electionTimeout) // enough to give up on a leader
	entry := mustMarshal(&proto.SessionCommand{SessionPlace: x.place, Command: command})
	x.proposeAndWait(n, entry, timeout, call, func(result proto.Result, err error) { ended(x.withResponse(result, err)) })
}

func (x *sessionCommand) upTo(most time.Duration) time.Duration {
	return time.Duration(x.random.Int64N(int64(most)))
}

// afterAttempt ends the command, or schedules a retry.
func (x *sessionCommand) afterAttempt(result proto.Result, err error) {
	if x.ended == nil || x.faultsOver {
		return
	}
	retry := x.open.MayRetry(context.Background(), err) || errors.Is(err, proto.ErrNotAccepted)
	if !retry || errors.Is(err, proto.ErrSessionExpired) || x.tries == maxTries {
		x.end(result, x.open.Outcome(context.Background(), err))
		return
	}
	x.world.After(x.upTo(electionTimeout/2), x.retry)
}

// retry makes another attempt, as soon as a node is up.
func (x *sessionCommand) retry() {
	switch n := x.pickNode(); {
	case x.ended == nil || x.faultsOver:
	case n == nil:
		x.world.After(x.upTo(electionTimeout/2), x.retry)
	default:
		x.world.Count("retries in sessions")
		x.try(n)
	}
}

// repeat delivers a late duplicate of an attempt, if the command is done.
func (x *sessionCommand) repeat() {
	n := x.pickNode()
	if x.ended != nil || x.op.Outcome != sim.Done || x.faultsOver || n == nil {
		return
	}
	x.send(n, func(result proto.Result, err error) {
		x.check(result, err)
		if err == nil || errors.Is(err, proto.ErrReplyDropped) {
			x.world.Count("late copies of commands in sessions")
		}
	})
}

// check compares the result of an attempt with those of earlier attempts.
func (x *sessionCommand) check(result proto.Result, err error) {
	switch {
	case err != nil:
	case x.reply == nil || x.recoveries != len(x.members.recovered): // a recovery may have lost the earlier result
		x.reply, x.recoveries = &result, len(x.members.recovered)
	case x.reply.Index != result.Index || x.reply.Term != result.Term || string(x.reply.Response) != string(result.Response):
		x.judge.Failf("one reply to a command in a session", "%q has %+v, and had %+v", x.op.Command, result, *x.reply)
	}
}

// end records the outcome of the command, and returns it to the client.
func (x *sessionCommand) end(result proto.Result, err error) {
	x.session.End(x.place.Sequence)
	x.recordInSession(x.op, result, err)
	if x.session == x.client.session {
		x.active--
		if errors.Is(err, proto.ErrSessionExpired) {
			x.world.Count("sessions expired")
			x.client.session = nil
		}
	}
	x.ended()
	x.ended = nil
}

func (c *client) recordInSession(op *sim.Operation, result proto.Result, err error) {
	op.Return = c.world.Now()
	switch {
	case err == nil:
		op.Outcome, op.Index, op.Response = sim.Done, uint64(result.Index), string(result.Response)
		c.wrote = max(c.wrote, result.Index)
	case errors.Is(err, proto.ErrNotAccepted):
		op.Outcome = sim.Refused
	default:
		op.Outcome = sim.Unknown
	}
	if errors.Is(err, proto.ErrReplyDropped) {
		op.Executed = true
		c.world.Count("replies dropped")
	}
	c.world.Count("commands in sessions " + string(op.Outcome))
}

// sessionTable is the encoding of the sessions in a snapshot.
type sessionTable struct {
	Latest, MaxBytes uint64
	Sessions         []struct {
		ID       proto.Index
		Acked    uint64
		Executed []struct {
			Sequence, Index, Term, Kind uint64
			Reply                       []byte
		}
	}
}

// withoutReplies returns the part of a session table on which all members agree. A durable machine does not apply
// commands again, so it loses their replies.
func withoutReplies(table []byte) []byte {
	if len(table) == 0 {
		return nil
	}
	var content sessionTable
	err := msgpack.Unmarshal(table, &content)
	for _, s := range content.Sessions {
		for i := range s.Executed {
			s.Executed[i].Kind, s.Executed[i].Reply = 0, nil
		}
	}
	var data bytes.Buffer
	encoder := msgpack.NewEncoder(&data)
	encoder.UseArrayEncodedStructs(true)
	if err = errors.Join(err, encoder.Encode(&content)); err != nil {
		panic(err)
	}
	return data.Bytes()
}
