package simulation

import (
	"context"
	"errors"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/session"
	"github.com/raft/raft/internal/sim"
)

// Clients with sessions in a simulation. They are what [Session.Propose] is, on any node: an
// attempt that takes too long is left alone, and another one made elsewhere.

// noteSessions has the oracle compare the sessions that the node knows with those that
// others knew at the same entry.
func (n *simNode) noteSessions(event core.Event) {
	var index proto.Index
	switch e := event.(type) {
	case core.EntriesApplied:
		index = e.Index
	case core.SnapshotRestored:
		index = e.ID.Index
	default:
		return
	}
	table := n.replica.Probe().Sessions().Encode()
	if n.settings.durable {
		table = withoutReplies(table)
	}
	if err := n.oracle.Sessions(n.number, uint64(index), table); err != nil {
		n.judge.Accuse("the clients' view", "%v", err)
	}
}

// useSession does something with the client's session, or opens one.
func (c *simClient) useSession(n *simNode) {
	switch p := c.random.IntN(30); {
	case c.session == nil:
		c.openSession(n)
	case p == 0 && c.active == 0:
		c.closeSession(n)
	case p == 1: // it has forgotten its session
		c.session, c.active = nil, 0
		c.later()
	default:
		burst := 1 + c.random.IntN(3)
		answered := c.waiting(burst)
		for range burst {
			c.inSession(n, answered)
		}
	}
}

// openSession opens a session. Members have settings of their own.
func (c *simClient) openSession(n *simNode) {
	opening := proto.SessionOpening{MaxSessions: uint64(c.settings.maxSessions + n.number%2), MaxReplyBytes: uint64(c.settings.sessionBytes)}
	answered := c.waiting(1)
	n.enqueue(proto.EntryOpenSession, mustMarshal(&opening), func(result proto.Result, err error) {
		if err == nil {
			c.world.Count("sessions opened")
			c.session, c.active = &simSession{session.NewClient(), proto.SessionID(proto.EntryID{Index: result.Index, Term: result.Term})}, 0
		}
		answered()
	})
}

func (c *simClient) closeSession(n *simNode) {
	closing := proto.SessionClosing{Session: c.session.id}
	answered := c.waiting(1)
	n.enqueue(proto.EntryCloseSession, mustMarshal(&closing), func(_ proto.Result, err error) {
		if err == nil {
			c.world.Count("sessions closed")
		}
		answered()
	})
	c.session = nil
}

func mustMarshal(m interface{ Marshal() ([]byte, error) }) []byte {
	data, err := m.Marshal()
	if err != nil {
		panic(err)
	}
	return data
}

// simCommand is a command in a session.
type simCommand struct {
	*simClient
	session *simSession
	place   proto.SessionPlace
	op      *sim.Operation
	open    replica.Retries
	tries   int
	ended   func() // nil: it has
	reply   *proto.Result
	lives   int // recoveries of the cluster before that
}

// simSession is an open session of a client.
type simSession struct {
	*session.Client
	id proto.Index
}

// inSession proposes a command in the session, until its outcome is known or patience is
// lost.
func (c *simClient) inSession(n *simNode, ended func()) {
	sequence, firstAwaited, full := c.session.Begin()
	if full != nil {
		panic("the window of a session is full")
	}
	place := proto.SessionPlace{Session: c.session.id, Sequence: sequence, FirstAwaited: firstAwaited}
	op := c.oracle.Begin(c.number, n.number, c.world.Now(), c.command())
	command := &simCommand{simClient: c, session: c.session, place: place, op: op, ended: ended}
	c.active++
	command.try(n)
}

// simTries bounds the attempts at a command.
const simTries = 12

// try makes an attempt on a node.
func (x *simCommand) try(n *simNode) {
	x.tries++
	data, err := (&proto.SessionCommand{SessionPlace: x.place, Command: []byte(x.op.Command)}).Marshal()
	if err != nil {
		panic(err)
	}
	left := false
	x.world.After(x.draws(simElectionTimeout), func() {
		if !left {
			left = true
			x.goOn(proto.Result{}, &proto.OutcomeUnknownError{Cause: errSimTimeout})
		}
	})
	last := n.driver.Last()
	n.enqueue(proto.EntrySessionCommand, data, func(result proto.Result, err error) {
		x.check(result, err)
		if err == nil && result.Index <= last {
			x.world.Count("retries found executed")
		}
		if !left {
			left = true
			x.goOn(result, err)
		}
	})
	if x.random.IntN(20) == 0 {
		x.world.After(x.draws(4*simElectionTimeout), func() { x.repeat(data) })
	}
}

func (x *simCommand) draws(most time.Duration) time.Duration {
	return time.Duration(x.random.Int64N(int64(most)))
}

// goOn ends the command, or tries again, after an attempt.
func (x *simCommand) goOn(result proto.Result, err error) {
	if x.ended == nil || x.over {
		return
	}
	retry := x.open.MayRetry(context.Background(), err) || errors.Is(err, proto.ErrNotAccepted)
	if !retry || x.tries == simTries {
		x.end(result, x.open.Outcome(context.Background(), err))
		return
	}
	x.world.After(x.draws(simElectionTimeout/2), x.anew)
}

// anew makes another attempt, as soon as a node is up.
func (x *simCommand) anew() {
	switch n := x.someone(); {
	case x.ended == nil || x.over:
	case n == nil:
		x.world.After(x.draws(simElectionTimeout/2), x.anew)
	default:
		x.world.Count("retries in sessions")
		x.try(n)
	}
}

// repeat has an attempt arrive once more, late, if the command is done.
func (x *simCommand) repeat(data []byte) {
	n := x.someone()
	if x.ended != nil || x.op.Outcome != sim.Done || x.over || n == nil {
		return
	}
	n.enqueue(proto.EntrySessionCommand, data, func(result proto.Result, err error) {
		x.check(result, err)
		if err == nil || errors.Is(err, proto.ErrReplyDropped) {
			x.world.Count("late copies of commands in sessions")
		}
	})
}

// check compares what an attempt has led to with what others at the command have.
func (x *simCommand) check(result proto.Result, err error) {
	switch {
	case err != nil:
	case x.reply == nil || x.lives != len(x.members.recovered): // what it had may be lost
		x.reply, x.lives = &result, len(x.members.recovered)
	case x.reply.Index != result.Index || x.reply.Term != result.Term || string(x.reply.Response) != string(result.Response):
		x.judge.Accuse("one reply to a command in a session", "%q has %+v, and had %+v", x.op.Command, result, *x.reply)
	}
}

// end tells the client what has become of the command.
func (x *simCommand) end(result proto.Result, err error) {
	x.session.End(x.place.Sequence)
	x.op.Return = x.world.Now()
	switch {
	case err == nil:
		x.op.Outcome, x.op.Index, x.op.Response = sim.Done, uint64(result.Index), string(result.Response)
		x.wrote = max(x.wrote, result.Index)
	case errors.Is(err, proto.ErrNotAccepted):
		x.op.Outcome = sim.Refused
	default:
		x.op.Outcome = sim.Unknown
	}
	if errors.Is(err, proto.ErrReplyDropped) {
		x.op.Executed = true
		x.world.Count("replies dropped")
	}
	x.world.Count("commands in sessions " + string(x.op.Outcome))
	if x.session == x.simClient.session {
		x.active--
		if errors.Is(err, proto.ErrSessionExpired) {
			x.world.Count("sessions expired")
			x.simClient.session = nil
		}
	}
	x.ended()
	x.ended = nil
}
