package rafttest

import (
	"bytes"
	"cmp"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

const (
	faultyTime    = 8 * time.Second
	clientTimeout = time.Second
	lookInterval  = 100 * time.Millisecond // of the operator
)

// life is a cluster in a simulated world. Its methods end it with a panic of type failure.
type life struct {
	open    opener
	command func() []byte
	root    string

	world   *sim.World
	network *sim.Network
	random  *rand.Rand
	plan    sim.Plan
	hosts   []*host
	idle    bool // the clients have ended

	replacing     *host      // from the loss of its disk until it votes again
	configuration raft.Index // the last one that the operator saw committed

	ledger  *ledger
	history History
}

func newLife(seed uint64, root string, open opener, command func(*rand.Rand) []byte) *life {
	w := sim.NewWorld(seed)
	commands := w.Random("commands")
	l := &life{
		open: open, command: func() []byte { return bytes.Clone(command(commands)) }, root: root,
		world: w, random: w.Random("hosts"), ledger: newLedger(), history: History{Seed: seed},
	}
	members := []int{3, 3, 5}[l.random.IntN(3)]
	l.network = w.NewNetwork(members, sim.Quality{Delay: 50 * time.Microsecond, Jitter: time.Millisecond})
	l.plan = slices.DeleteFunc(sim.DrawPlan(w.Random("plan"), members, faultyTime), func(f sim.Fault) bool {
		return !slices.Contains(faultKinds, f.Kind)
	})
	// A long absence makes a running machine restore a snapshot, which drawn plans rarely do.
	l.plan = append(l.plan, sim.Fault{Kind: sim.Isolate, Node: l.random.IntN(members), At: time.Second + l.upTo(faultyTime/2), For: 3 * time.Second})
	slices.SortStableFunc(l.plan, func(a, b sim.Fault) int { return cmp.Compare(a.At, b.At) })
	for i := range l.plan {
		f := &l.plan[i]
		f.Number, f.For = i+1, min(f.For, faultyTime-f.At)
	}
	for i := range members {
		l.hosts = append(l.hosts, &host{life: l, number: i, clock: w.NewClock(0, 1)})
	}
	return l
}

func (l *life) run() error {
	err := guard(func() {
		for _, h := range l.hosts {
			h.newDisk()
			h.start()
		}
		for client := range 2 + l.random.IntN(4) {
			l.propose(client, l.anyHost())
		}
		l.operate()
		l.world.Inflict(l.plan, l.network, faults{life: l})
		l.pass(faultyTime)
		l.heal()
	})
	for _, h := range l.hosts {
		if h.process != nil && !errors.Is(err, errPanic) {
			err = cmp.Or(err, h.process.replica.close())
		}
		_ = os.RemoveAll(h.dir) // only to save space: the test removes what is left
	}
	return err
}

func (l *life) pass(d time.Duration) {
	l.world.RunUntil(l.world.Now()+d, func() bool { return l.ledger.err() != nil })
	must("", l.ledger.err())
}

// heal lets the clients work a little after the last fault, and waits until the members are equal.
func (l *life) heal() {
	for _, h := range l.hosts {
		h.inWrite = nil
		h.disk.Inject(nil)
	}
	l.awaitAll(func(_, _ proto.Status) bool { return true })
	l.pass(clientTimeout)
	l.idle = true
	l.pass(clientTimeout)
	l.awaitAll(func(leader, s proto.Status) bool { return s.AppliedIndex == leader.LastIndex })
	sums := newLedger()
	for _, h := range l.hosts {
		if sum, err := h.process.replica.Checksum(); err == nil {
			sums.checksum(h.process.replica.name, h.process.node.Status().AppliedIndex, sum)
		}
	}
	must("", sums.err())
}

// awaitAll waits until there is a leader, all members run, and a condition holds for each.
func (l *life) awaitAll(holds func(leader, member proto.Status) bool) {
	for end := l.world.Now() + waitLimit; ; l.pass(lookInterval) {
		leader, status := l.leader()
		all, states := leader != nil && l.replacing == nil, ""
		for _, h := range l.hosts {
			if h.start(); h.process != nil {
				s := h.process.node.Status()
				all, states = all && holds(status, s), states+"\n"+describe(raft.Status(s))
			}
		}
		if all {
			return
		}
		if l.world.Now() > end {
			failf("the members have not caught up within %v without faults:%s", waitLimit, states)
		}
	}
}

// leader returns the leader of the highest term, or nil.
func (l *life) leader() (leader *host, status proto.Status) {
	for _, h := range l.hosts {
		if h.process == nil {
			continue
		}
		if s := h.process.node.Status(); s.Role == raft.Leader && s.Term > status.Term {
			leader, status = h, s
		}
	}
	return leader, status
}

func (l *life) anyHost() *host { return l.hosts[l.random.IntN(len(l.hosts))] }

func (l *life) upTo(d time.Duration) time.Duration { return time.Duration(l.random.Int64N(int64(d))) }

// propose is a client. It stays with a member as long as that applies its commands.
func (l *life) propose(client int, h *host) {
	next := func(h *host) { l.world.After(l.upTo(150*time.Millisecond), func() { l.propose(client, h) }) }
	if l.idle {
		return
	}
	if h.process == nil {
		next(l.anyHost())
		return
	}
	at, command := len(l.history.Operations), l.command()
	l.history.Operations = append(l.history.Operations, Operation{Client: client, Command: command, Call: l.world.Now()})
	unknown := &raft.OutcomeUnknownError{Cause: errTimeout}
	h.process.node.Propose(command, orTimeout(l.world, clientTimeout, unknown, func(result proto.Result, err error) {
		op := &l.history.Operations[at]
		op.Return, op.Result, op.Err = l.world.Now(), raft.Result(result), err
		if result.Index == 0 {
			h = l.anyHost()
		}
		next(h)
	}))
}

var errTimeout = errors.New("no answer in time")

// orTimeout returns a function whose first call goes to done. Without one in time, done gets late.
func orTimeout[T any](w *sim.World, timeout time.Duration, late error, done func(T, error)) func(T, error) {
	var timer *sim.Event
	end := func(value T, err error) {
		if timer != nil {
			timer.Cancel()
			timer = nil
			done(value, err)
		}
	}
	timer = w.After(timeout, func() { end(*new(T), late) })
	return end
}

// record compares the checksum after a batch, and adds commands to the history that are new.
func (l *life) record(r *replica, commands []raft.Command, results []raft.ApplyResult) {
	if sum, err := r.checksum(); err == nil {
		l.ledger.checksum(r.name, commands[len(commands)-1].Index, sum)
	}
	for i, c := range commands {
		if log := l.history.Log; len(log) == 0 || log[len(log)-1].Index < c.Index {
			c.Data = bytes.Clone(c.Data)
			l.history.Log = append(log, Applied{c, results[i]})
		}
	}
}

// operate is an operator, who asks for snapshots and replaces a member that has lost its disk.
func (l *life) operate() {
	l.world.After(lookInterval, l.operate)
	if p := l.anyHost().process; p != nil && l.random.IntN(2) == 0 {
		p.node.TakeSnapshot()
	}
	h := l.replacing
	leader, s := l.leader()
	if h == nil || leader == nil || s.ConfigurationIndex < l.configuration || s.ConfigurationIndex > s.CommitIndex {
		return
	}
	l.configuration = s.ConfigurationIndex
	change := raft.MemberChange{Member: raft.Member{ID: idOf(h.number), Address: addressOf(h.number), Role: raft.Voter}, Force: true}
	switch {
	case len(s.Members) < len(l.hosts):
		h.lost = false
		h.start()
		change.Kind, change.Member.Role = raft.ChangeAdd, raft.Learner
	case h.lost:
		change.Kind = raft.ChangeRemove
	case !isVoter(raft.Status(s), change.Member.ID):
		change.Kind = raft.ChangeUpdate
	default:
		l.replacing = nil
		l.world.Count("members replaced")
		return
	}
	leader.process.node.ChangeMembers(s.ConfigurationIndex, change)
}
