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
	"github.com/raft/raft/internal/ops/hooks"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

const (
	faultyTime    = 8 * time.Second
	clientTimeout = time.Second
	pollInterval  = 100 * time.Millisecond // of the operator
)

// run is one simulated run of a cluster. Its methods end it with a panic of type failure.
type run struct {
	open    opener
	command func() []byte
	root    string

	world   *sim.World
	network *sim.Network
	random  *rand.Rand
	plan    sim.Plan
	hosts   []*host
	idle    bool // the clients have ended

	replacing     *host      // from the loss of its data until it votes again
	configuration raft.Index // the last one that the operator saw committed

	ledger  *ledger
	history History
}

func newRun(seed uint64, root string, open opener, command func(*rand.Rand) []byte) *run {
	w := sim.NewWorld(seed)
	commands := w.Random("commands")
	r := &run{
		open: open, command: func() []byte { return bytes.Clone(drawAt(w.Now(), command, commands)) }, root: root,
		world: w, random: w.Random("hosts"), ledger: newLedger(), history: History{Seed: seed},
	}
	members := []int{3, 3, 5}[r.random.IntN(3)]
	r.network = w.NewNetwork(members, sim.Quality{Delay: 50 * time.Microsecond, Jitter: time.Millisecond})
	r.plan = slices.DeleteFunc(sim.DrawPlan(w.Random("plan"), members, faultyTime), func(f sim.Fault) bool {
		return !slices.Contains(faultKinds, f.Kind)
	})
	// A long absence makes a running machine restore a snapshot, which drawn plans rarely do.
	r.plan = append(r.plan, sim.Fault{Kind: sim.Isolate, Node: r.random.IntN(members), At: time.Second + r.upTo(faultyTime/2), For: 3 * time.Second})
	slices.SortStableFunc(r.plan, func(a, b sim.Fault) int { return cmp.Compare(a.At, b.At) })
	for i := range r.plan {
		f := &r.plan[i]
		f.Number, f.For = i+1, min(f.For, faultyTime-f.At)
	}
	for i := range members {
		r.hosts = append(r.hosts, &host{run: r, number: i, clock: w.NewClock(0, 1)})
	}
	return r
}

func (r *run) simulate() error {
	err := guard(func() {
		for _, h := range r.hosts {
			h.newDisk()
			h.start()
		}
		for client := range 2 + r.random.IntN(4) {
			r.propose(client, r.anyHost())
		}
		r.operate()
		r.world.Inject(r.plan, r.network, faults{run: r})
		r.pass(faultyTime)
		r.heal()
	})
	for _, h := range r.hosts {
		if p := h.process; p != nil && !errors.Is(err, errPanic) {
			if p.node != nil { // it has started
				err = cmp.Or(err, p.node.End())
			}
			err = cmp.Or(err, p.replica.close())
		}
		_ = os.RemoveAll(h.dir) // only to save space: the test removes what is left
	}
	return err
}

func (r *run) pass(d time.Duration) {
	r.world.RunUntil(r.world.Now()+d, func() bool { return r.ledger.err() != nil })
	must("", r.ledger.err())
}

// heal lets the clients work a little after the last fault, and waits until the members are equal.
func (r *run) heal() {
	for _, h := range r.hosts {
		h.inWrite = nil
		h.disk.Inject(nil)
	}
	r.awaitAll(func(_, _ proto.Status) bool { return true })
	r.pass(clientTimeout)
	r.idle = true
	r.pass(clientTimeout)
	r.awaitAll(func(leader, s proto.Status) bool { return s.AppliedIndex == leader.LastIndex })
	sums := newLedger()
	for _, h := range r.hosts {
		if sum, err := h.process.replica.Checksum(); err == nil {
			sums.checksum(h.process.replica.name, h.process.node.Status().AppliedIndex, sum)
		}
	}
	must("", sums.err())
}

// awaitAll waits until there is a leader, all members run, and a condition holds for each.
func (r *run) awaitAll(holds func(leader, member proto.Status) bool) {
	for end := r.world.Now() + waitLimit; ; r.pass(pollInterval) {
		leader, status := r.leader()
		all, states := leader != nil && r.replacing == nil, ""
		for _, h := range r.hosts {
			h.start()
			if h.process != nil {
				s := h.process.node.Status()
				all, states = all && holds(status, s), states+"\n"+describe(publicStatus(s))
			}
		}
		if all {
			return
		}
		if r.world.Now() > end {
			failf("the members have not caught up within %v without faults:%s", waitLimit, states)
		}
	}
}

// leader returns the leader of the highest term, or nil.
func (r *run) leader() (leader *host, status proto.Status) {
	for _, h := range r.hosts {
		if h.process == nil {
			continue
		}
		if s := h.process.node.Status(); s.Role == raft.Leader && s.Term > status.Term {
			leader, status = h, s
		}
	}
	return leader, status
}

func (r *run) anyHost() *host { return r.hosts[r.random.IntN(len(r.hosts))] }

func (r *run) upTo(d time.Duration) time.Duration { return time.Duration(r.random.Int64N(int64(d))) }

// propose is a client. It stays with a member as long as that applies its commands.
func (r *run) propose(client int, h *host) {
	next := func(h *host) { r.world.After(r.upTo(commandPause), func() { r.propose(client, h) }) }
	if r.idle {
		return
	}
	if h.process == nil {
		next(r.anyHost())
		return
	}
	at, command := len(r.history.Operations), r.command()
	r.history.Operations = append(r.history.Operations, Operation{Client: client, Command: command, Call: r.world.Now()})
	unknown := &raft.OutcomeUnknownError{Cause: errTimeout}
	h.process.node.Propose(command, orTimeout(r.world, clientTimeout, unknown, func(result proto.Result, err error) {
		op := &r.history.Operations[at]
		op.Return, op.Result, op.Err = r.world.Now(), raft.Result(result), err
		if result.Index == 0 {
			h = r.anyHost()
		}
		next(h)
	}))
}

var errTimeout = errors.New("no answer in time")

// orTimeout returns a function that passes its first call on to done. If none comes in time, done gets the error
// late.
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
func (r *run) record(member *replica, commands []raft.Command, results []raft.ApplyResult) {
	if sum, err := member.checksum(); err == nil {
		r.ledger.checksum(member.name, commands[len(commands)-1].Index, sum)
	}
	for i, c := range commands {
		if log := r.history.Log; len(log) == 0 || log[len(log)-1].Index < c.Index {
			c.Data = bytes.Clone(c.Data)
			r.history.Log = append(log, Applied{c, results[i]})
		}
	}
}

// operate is the operator. It asks for snapshots, and replaces a member that has lost its data.
func (r *run) operate() {
	r.world.After(pollInterval, r.operate)
	if p := r.anyHost().process; p != nil && r.random.IntN(2) == 0 {
		p.node.TakeSnapshot()
	}
	h := r.replacing
	leader, s := r.leader()
	if h == nil || leader == nil || s.ConfigurationIndex < r.configuration || s.ConfigurationIndex > s.CommitIndex {
		return
	}
	r.configuration = s.ConfigurationIndex
	change := proto.MemberChange{Member: proto.Member{ID: idOf(h.number), Address: addressOf(h.number), Role: raft.Voter}, Force: true}
	switch {
	case len(s.Members) < len(r.hosts):
		h.lost = false
		h.start()
		change.Kind, change.Member.Role = raft.ChangeAdd, raft.Learner
	case h.lost:
		change.Kind = raft.ChangeRemove
	case !isVoter(publicStatus(s), change.Member.ID):
		change.Kind = raft.ChangeUpdate
	default:
		r.replacing = nil
		r.world.Count("members replaced")
		return
	}
	leader.process.node.ChangeMembers(s.ConfigurationIndex, change)
}

func publicStatus(s proto.Status) raft.Status { return hooks.PublicStatus(s).(raft.Status) }
