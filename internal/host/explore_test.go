package host_test

import (
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// The exploration of identity runs real hosts with real replicas of one group, on disks in memory. Left alone, a world
// delivers its messages in order and lets time pass. The exploration tries every sequence of a few steps that
// interfere with that, see [stepKind]. A step is taken when the world is at rest. A hasty step may also come after any
// change of the world, and before any message that is the first of its class. After the last step the world runs
// until it is at rest.
//
// A host cannot be copied, so each sequence is replayed from the beginning. A sequence ends early at a world that was
// seen before. Since the hash omits timers, and each world has one order of its timeouts, this is no proof.

var (
	moreSteps = flag.Int("steps", 0, "how many more steps each scope of the exploration takes")
	moreHasty = flag.Int("hasty", 0, "how many more of them may be hasty")
)

// scope is a beginning, and the bounds of what follows.
type scope struct {
	name     string
	hosts    int
	founders map[proto.NodeID]string
	admits   bool
	sleeps   bool // the hosts send pulses
	leases   bool
	begin    func(*world)
	kinds    stepKind
	budget
	reaches outcomes // at least
}

// budget is how many steps are left, and how many of them may be hasty.
type budget struct{ steps, hasty int }

func founders(ids ...proto.NodeID) map[proto.NodeID]string {
	all := map[proto.NodeID]string{}
	for _, id := range ids {
		all[id] = addressOf(id)
	}
	return all
}

// created begins with a call of Create on each founder.
func created(w *world) {
	for _, id := range proto.SortedKeys(w.scope.founders) {
		w.machine(id).create(w.scope.founders)
	}
}

// createdLater is created on hosts that have listened for the group already.
func createdLater(w *world) {
	for _, m := range w.machines {
		if _, err := m.host.Create(group+1, nil); err != nil {
			w.judge.failf("%v", err)
		}
		m.opening.SetMembers(proto.SortedKeys(w.scope.founders), "", proto.Configuration{})
		m.opening = nil // it only gives the host its peers
	}
	w.now += 4 * electionTimeout
	created(w)
}

// founded begins once all founders have committed an entry.
func founded(w *world) {
	created(w)
	w.advanceUntil(func() bool { return w.haveCommitted(len(w.scope.founders)) })
}

// moving begins with a call that adds a second host.
func moving(w *world) {
	founded(w)
	w.take(step{kind: addVoter, machine: 1})
}

// compacted begins with replicas that need their snapshots.
func compacted(w *world) {
	founded(w)
	w.settle()
	for _, m := range w.machines {
		m.run.replica.Post(state.SnapshotRequested{Done: func(proto.Index, error) {}})
	}
	w.work()
}

// calledFound begins with replicas without peers, and a call of Node.Found.
func calledFound(w *world) {
	for _, id := range proto.SortedKeys(w.scope.founders) {
		w.machine(id).create(nil)
	}
	w.advanceUntil(func() bool { return w.now >= 2*electionTimeout })
	w.machine("b").found()
	w.work()
}

// leftBehind begins when two founders have committed an entry, and the third has only consented.
func leftBehind(w *world) {
	created(w)
	w.advanceUntil(func() bool { d, runs := w.machine("a").driver(); return runs && d.Last() > 0 })
	w.machine("c").isIsolated = true
	w.advanceUntil(func() bool { return w.haveCommitted(2) })
}

func (w *world) haveCommitted(replicas int) bool {
	for _, m := range w.machines {
		if d, runs := m.driver(); runs && d.Commit() > 1 {
			replicas--
		}
	}
	return replicas <= 0
}

func size[T any](brief, full T) T {
	if !testenv.Full() {
		return brief
	}
	return full
}

func scopes() []scope {
	a, ab, abc := founders("a"), founders("a", "b"), founders("a", "b", "c")
	const ofIdentity = create | remove | recreate | recreateWaiting | crash | wipeAndCreate | lose | replay
	return []scope{
		{name: "one founder and a spare host", hosts: 2, founders: a, admits: true, begin: founded, kinds: identitySteps,
			budget: size(budget{2, 0}, budget{3, 0}), reaches: openedByQuestion | openedByHeartbeat | foundedAgainAllWiped | size(0, foundedAgainBesideReplica)},
		{name: "one founder moves", hosts: 2, founders: a, admits: true, begin: moving, kinds: ofIdentity | stop | removeMember,
			budget: size(budget{1, 0}, budget{2, 1}), reaches: openedByQuestion},
		{name: "two founders", hosts: 2, founders: ab, admits: true, begin: created, kinds: identitySteps,
			budget: size(budget{1, 0}, budget{1, 1}), reaches: openedByHeartbeat},
		{name: "two founders twice", hosts: 2, founders: ab, begin: created, kinds: ofIdentity,
			budget: size(budget{2, 0}, budget{2, 1}), reaches: foundedAgainAllWiped},
		{name: "two founders invite", hosts: 2, founders: ab, begin: createdLater, kinds: ofIdentity,
			budget: size(budget{1, 0}, budget{2, 1})},
		{name: "three founders invite", hosts: 3, founders: abc, admits: true, begin: createdLater, kinds: ofIdentity,
			budget: size(budget{0, 0}, budget{1, 1})},
		{name: "two call Found", hosts: 2, founders: ab, begin: calledFound, kinds: ofIdentity | createWaiting | found,
			budget: size(budget{2, 0}, budget{2, 1})},
		{name: "two have snapshots", hosts: 2, founders: ab, begin: compacted, kinds: identitySteps,
			budget: size(budget{1, 0}, budget{2, 0})},
		{name: "three founders", hosts: 3, founders: abc, admits: true, begin: created, kinds: identitySteps,
			budget: size(budget{0, 0}, budget{1, 1})},
		{name: "three at rest", hosts: 3, founders: abc, admits: true, begin: founded, kinds: identitySteps,
			budget: size(budget{1, 0}, budget{2, 0}), reaches: openedByHeartbeat | laterReplicaIsVoter},
		{name: "one of three is left behind", hosts: 3, founders: abc, begin: leftBehind, kinds: recreate | wipeAndCreate | isolate,
			budget: size(budget{1, 0}, budget{3, 0}), reaches: size(0, foundedAgainMostWiped)},
	}
}

// W7: a replica that is deleted or wiped, and created again, neither votes twice nor founds its group again.
//
// Scenario W7.
func TestExplorationOfIdentity(t *testing.T) { exploreAll(t, scopes()) }

func exploreAll(t *testing.T, scopes []scope) {
	percent := debug.SetGCPercent(800)
	t.Cleanup(func() { debug.SetGCPercent(percent) })
	for _, s := range scopes {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			s.steps, s.hasty = s.steps+*moreSteps, s.hasty+*moreHasty
			x := explorer{t: t, scope: &s, seen: map[uint64]budget{}}
			x.explore()
			t.Logf("%d steps, %d of them hasty: %d sequences, %d worlds", s.steps, s.hasty, x.sequences, len(x.seen))
			require.Equal(t, s.reaches, x.reached&s.reaches, "the scope is too small for what it is meant to show")
		})
	}
}

type explorer struct {
	t         *testing.T
	scope     *scope
	seen      map[uint64]budget // the most that was left at each world
	longer    []sequence        // for the next round
	sequences int
	reached   outcomes
}

type sequence struct {
	steps []step
	left  budget
}

// explore tries the shorter sequences first, so that a violation has a short explanation.
func (x *explorer) explore() {
	for x.longer = []sequence{{left: x.scope.budget}}; len(x.longer) > 0; {
		round := x.longer
		x.longer = nil
		slices.SortStableFunc(round, func(a, b sequence) int { return b.left.hasty - a.left.hasty })
		for _, q := range round {
			for next := x.try(q); next > 0; next = x.try(q) {
				q.steps = slices.Clone(q.steps)
				q.steps[len(q.steps)-1].variant = next
			}
		}
	}
}

// try replays a sequence, and lists its continuations. It returns the next variant of its last step, or 0.
func (x *explorer) try(q sequence) (next int) {
	defer func() {
		if p := recover(); p != nil {
			x.t.Fatalf("%v, after %v:\n%s", p, q.steps, x.explain(q))
		}
	}()
	x.sequences++
	w, next := x.replay(q, nil)
	defer func() { x.reached |= w.judge.reached }()
	var steps []step // that can follow the last change
	for key := range w.changes() {
		if q.left.hasty > 0 {
			x.extend(q, steps, q.left.hasty-1)
		}
		if left, ok := x.seen[key]; ok && left.steps >= q.left.steps && left.hasty >= q.left.hasty {
			return next
		}
		x.seen[key] = q.left
		if q.left.steps > 0 {
			steps = w.steps(x.scope.kinds)
		}
	}
	w.judge.checkRest()
	x.extend(q, steps, q.left.hasty)
	return next
}

func (x *explorer) extend(q sequence, steps []step, hasty int) {
	for _, s := range steps {
		x.longer = append(x.longer, sequence{append(slices.Clip(q.steps), s), budget{q.left.steps - 1, min(hasty, q.left.steps-1)}})
	}
}

func (x *explorer) replay(q sequence, trace func(string, ...any)) (w *world, next int) {
	w = newWorld(x.scope, trace)
	for _, s := range q.steps {
		for w.events < s.after {
			w.advance()
		}
		next = w.take(s)
	}
	return w, next
}

// explain repeats a sequence that has failed, and returns what happens in it.
func (x *explorer) explain(q sequence) (text string) {
	var lines strings.Builder
	defer func() {
		if p := recover(); p != nil {
			if _, isViolation := p.(violation); !isViolation {
				lines.Write(debug.Stack())
			}
		}
		text = lines.String()
	}()
	w, _ := x.replay(q, func(format string, args ...any) { fmt.Fprintf(&lines, format+"\n", args...) })
	w.settle()
	w.judge.checkRest()
	return ""
}
