package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/reading"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// commitTime records when an index was first seen committed.
type commitTime struct {
	index proto.Index
	shown []time.Duration // by the clock of each machine
}

// recordCommit records the time if the commit index has advanced, and reports whether it has.
func (s *simulation) recordCommit() bool {
	index := proto.Index(s.judge.Committed())
	if index <= s.committed() {
		return false
	}
	commit := commitTime{index: index}
	for _, n := range s.nodes {
		commit.shown = append(commit.shown, n.clock.Now())
	}
	s.commits = append(s.commits, commit)
	return true
}

// committed returns the highest index that was seen committed on any node.
func (s *simulation) committed() proto.Index {
	if len(s.commits) == 0 {
		return 0
	}
	return s.commits[len(s.commits)-1].index
}

// committedBefore returns what was committed before the clock of the machine showed a time.
func (n *node) committedBefore(shown time.Duration) proto.Index {
	at, _ := slices.BinarySearchFunc(n.commits, shown, func(c commitTime, shown time.Duration) int { return int(c.shown[n.number] - shown) })
	if at == 0 {
		return 0
	}
	return n.commits[at-1].index
}

// view calls read as a View, whose goroutine may run late between its steps.
func (c *caller) view(options proto.ReadOptions, read func()) (proto.Index, error) {
	n := c.node
	machine, state := n.machine, n.machine.store
	since, _ := c.replica.Gate.Epoch()
	if !n.faultsOver && n.random.IntN(4) == 0 {
		c.runsFrom = n.world.Now() + n.upTo(reading.Delay)
	}
	return c.replica.ViewState(c.ctx, options, func(context.Context) error {
		if epoch, _ := c.replica.Gate.Epoch(); machine.store != state && epoch == since || machine.isPartial {
			n.judge.Failf("a view sees no other state than its read", "that of %s was replaced", n.id)
		}
		read()
		return nil
	})
}

// readRegister has a client read a register, and calls back when that has ended.
func (n *node) readRegister(client int, command string, options proto.ReadOptions, timeout time.Duration, ended func()) {
	r := pendingRead{node: n, options: options, core: n.driver, round: n.driver.Round(), sees: n.mustSee(options)}
	op := n.oracle.BeginRead(client, n.number, n.world.Now(), command, r.isWeak())
	isWitness, c := n.isWitness, n.newReader(timeout)
	c.lost = func() {
		op.Return, op.Outcome = n.world.Now(), sim.Refused
		ended()
	}
	c.run(func(ctx context.Context, of *replica.Replica) {
		var index proto.Index
		var err error
		look := func() { op.Response = n.machine.store.Apply(command) }
		if n.random.IntN(2) == 0 {
			index, err = c.view(options, look)
		} else if index, err = of.Read(ctx, options); err == nil {
			look()
		}
		n.checkServed(isWitness, "a read", err)
		n.checkAnswered(op, err)
		op.Return, op.Outcome = n.world.Now(), sim.Refused
		switch {
		case err == nil:
			op.Outcome, op.Index = sim.Done, uint64(index)
			r.check(op, index)
			if c.waits == 0 {
				n.world.Count("reads without a turn")
			}
		case errors.Is(err, errTimeout):
			n.world.Count("reads given up")
		case errors.Is(err, proto.ErrNotAccepted):
			n.world.Count("reads refused")
			n.countRefusal(err, "reads refused for lack of room")
		default:
			n.simulation.judge.Failf("documented errors", "a read ends with %v", err)
		}
		ended()
	})
	if c.replica.Probe().SharesRead() {
		n.world.Count("reads that shared a group")
	}
}

// mustSee returns the index that a read which begins now must cover.
func (n *node) mustSee(o proto.ReadOptions) proto.Index {
	switch {
	case o.Level == proto.ReadLocal:
		return o.MinIndex
	case o.MaxStaleness > 0:
		return max(o.MinIndex, n.committedBefore(n.clock.Now()-o.MaxStaleness))
	default:
		return max(o.MinIndex, n.committed())
	}
}

// pendingRead is a read under way.
type pendingRead struct {
	*node
	options proto.ReadOptions
	core    *driver.Probe // which outlasts a node that stops in the turn that ends the read
	round   uint64        // of the node's heartbeats, when it began
	sees    proto.Index   // the index that it must cover
}

func (r pendingRead) mayUseLease() bool {
	return r.options.Level == proto.ReadLinearizable && r.settings.leases
}

func (r pendingRead) isWeak() bool {
	return r.options.Level == proto.ReadLocal || r.options.MaxStaleness > 0
}

// check checks a read that has returned an index against the current state machine.
func (r pendingRead) check(op *sim.Operation, index proto.Index) {
	r.machine.checkUsable("answers a read")
	missing, misses := r.oracle.Misses(r.machine.n, uint64(r.sees))
	switch {
	case !misses && index >= r.sees:
	case r.excusesStaleness():
		op.Weak = true
	default:
		r.simulation.judge.Failf("reads see what was committed",
			"%q with %+v on node %s sees what is applied at %d, and must see all up to %d; it misses %v",
			op.Command, r.options, r.id, index, r.sees, missing)
	}
	r.count()
}

// count counts a successful read by its kind.
func (r pendingRead) count() {
	c, o := r.core, r.options
	r.world.Count([]string{"reads, linearizable", "reads, confirmed", "reads, local"}[o.Level])
	if o.MinIndex > 0 {
		r.world.Count("reads of what was written")
	}
	switch m, _ := c.Configuration().Member(r.id); {
	case o.Level == proto.ReadLocal:
	case o.MaxStaleness > 0:
		r.world.Count("reads of bounded staleness")
	case m.Role == proto.Learner:
		r.world.Count("reads on learners")
	case c.Role() != proto.Leader:
		r.world.Count("reads on followers")
	case o.Level == proto.ReadLinearizable && r.settings.leases && c.Round() == r.round && len(c.Configuration().Incoming) > 1:
		r.world.Count("reads by a lease")
		if !r.settings.exceedsDrift {
			r.world.Count("reads by a lease on sound clocks")
		}
	default:
		r.world.Count("reads on leaders")
	}
}

// readAll requires that every healthy data member answers a read.
func (s *simulation) readAll(stop func() bool) error {
	deadline := s.world.Now() + 10*electionTimeout
	answered := map[proto.NodeID]bool{}
	lacks := func(n *node) bool { return !answered[n.id] }
	for s.world.Now() < deadline && !stop() && slices.ContainsFunc(s.healthyDataMembers(), lacks) {
		for _, n := range s.healthyDataMembers() {
			if lacks(n) && n.driver != nil {
				command := fmt.Sprintf("%s.%d get k0", n.id, s.world.Events())
				n.readRegister(-1, command, proto.ReadOptions{Level: proto.ReadConfirmed}, clientTimeout, func() { answered[n.id] = true })
			}
		}
		s.world.RunUntil(s.world.Now()+electionTimeout, stop)
	}
	if !stop() && slices.ContainsFunc(s.healthyDataMembers(), lacks) {
		return fmt.Errorf("liveness: not all members answer reads: %v, %s", answered, s)
	}
	return s.judge.Err()
}
