package simulation

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/test/testenv"
)

// failure is a run that broke an invariant.
type failure struct {
	variant
	err    error
	events int
	at     time.Duration
}

func failureOf(v variant, s *simulation, err error) failure {
	v.plan = s.plan
	return failure{v, err, s.world.Events(), s.world.Now()}
}

// try runs the variant after prepare has changed it.
func (v variant) try(prepare func(*simulation)) (f failure, failed bool) {
	s := v.newSimulation()
	prepare(s)
	err := s.runGuarded()
	return failureOf(v, s, err), err != nil
}

// size returns the numbers that a reduction minimizes.
func (f failure) size() [3]int { return [3]int{len(f.plan), f.clients, f.events} }

// invariant returns the name of the broken invariant.
func (f failure) invariant() string {
	name, _, _ := strings.Cut(f.err.Error(), ": ")
	return name
}

// Bounds of a reduction.
const (
	reduceTries = 200
	reduceTime  = 20 * time.Second
	reduceStep  = 50 * time.Millisecond // of the time when faults end
)

// explain returns the error, and the command that replays it.
func (f failure) explain() string {
	return fmt.Sprintf("seed %d: %v\nsee it with: %s", f.seed, f.err, f.command())
}

// explainSmaller is explain for the result of reduce.
func (f failure) explainSmaller(smallest failure, tries int) string {
	if smallest.size() == f.size() {
		return fmt.Sprintf("none of %d smaller runs fails the same way", tries)
	}
	what, _, _ := strings.Cut(smallest.err.Error(), "\n") // without the stack of a panic
	return fmt.Sprintf("of %d smaller runs, the smallest that fails the same way has %d of %d faults, %d of %d clients, "+
		"%d events instead of %d:\n%v%s\nsee it with: %s",
		tries, len(smallest.plan), len(f.plan), smallest.clients, f.clients, smallest.events, f.events, smallest.plan, what, smallest.command())
}

// reduce looks for a smaller run that breaks the same invariant, not much later. Fewer faults matter more than
// fewer events, because a cluster with fewer faults may do more work. prepare must be the function that changed
// the failed run.
func (f failure) reduce(prepare func(*simulation)) (smallest failure, tries int) {
	smallest = f
	deadline := time.Now().Add(reduceTime)
	fails := func(v variant, events int) bool {
		if tries == reduceTries || time.Now().After(deadline) {
			return false
		}
		tries++
		got, failed := v.try(func(s *simulation) {
			prepare(s)
			s.world.After(2*f.at, func() { s.judge.Failf("in time", "it breaks much later, if at all") })
		})
		if !failed || got.invariant() != f.invariant() || got.events > events {
			return false
		}
		smallest = got
		return true
	}
	for before := [3]int{}; before != smallest.size(); {
		before = smallest.size()
		v := smallest.variant
		sim.Least(0, v.clients, 1, func(clients int) bool { // first, because runs with fewer clients are faster
			v.clients = clients
			return fails(v, smallest.events)
		})
		v = smallest.variant
		sim.Reduce(v.plan, reduceTries, func(plan sim.Plan) bool {
			v.plan = plan
			return fails(v, math.MaxInt)
		})
		v = smallest.variant
		sim.Least(0, min(v.until, smallest.at), reduceStep, func(until time.Duration) bool {
			v.until = until.Round(time.Millisecond)
			return fails(v, smallest.events)
		})
	}
	return smallest, tries
}

// A run with lying disks is reduced to a smaller one that breaks the same invariant, and that its flags reproduce.
func TestReductionKeepsTheFailure(t *testing.T) {
	t.Parallel()
	lie := func(s *simulation) { s.lies = func(n *node) bool { return n.random.IntN(50) == 0 } }
	reduced := 0
	for seed := uint64(1); reduced < testenv.Size(1, 5); seed++ {
		f, failed := plainNodes.fullVariant(seed).try(lie)
		if !failed || len(f.plan) == 0 { // it has a scenario in place of a plan
			continue
		}
		reduced++
		smallest, tries := f.reduce(lie)
		require.LessOrEqual(t, tries, reduceTries)
		require.Equal(t, f.invariant(), smallest.invariant())
		require.NotEqual(t, f.size(), smallest.size())
		require.LessOrEqual(t, len(smallest.plan), len(f.plan))
		require.LessOrEqual(t, smallest.at, 2*f.at)
		again, err := plainNodes.parseVariant(seed, smallest.faults(), smallest.until, smallest.clients)
		require.NoError(t, err)
		same, failed := again.try(lie)
		require.True(t, failed)
		require.Equal(t, smallest.err, same.err)
		require.Equal(t, smallest.events, same.events)
	}
}

// If a failure needs a power cut and a hung disk, a run with many faults is reduced to these two.
func TestReductionKeepsOnlyNeededFaults(t *testing.T) {
	needs := []sim.FaultKind{sim.PowerCut, sim.HungDisk}
	prepare := func(s *simulation) {
		s.world.OnLine = func(time.Duration, sim.Line) {
			if counts := s.world.Counts(); counts[needs[0].String()] > 0 && counts[needs[1].String()] > 0 {
				s.judge.Failf("a planted invariant", "both have happened")
			}
		}
	}
	v := plainNodes.fullVariant(1)
	early := func(kind sim.FaultKind) bool {
		return slices.ContainsFunc(v.plan, func(f sim.Fault) bool { return f.Kind == kind && f.At < 2*time.Second })
	}
	for len(v.plan) < 8 || !early(needs[0]) || !early(needs[1]) {
		v = plainNodes.fullVariant(v.seed + 1)
	}
	f, failed := v.try(prepare)
	require.True(t, failed)
	smallest, tries := f.reduce(prepare)
	require.Len(t, smallest.plan, 2)
	for _, fault := range smallest.plan {
		require.Contains(t, needs, fault.Kind)
	}
	require.Equal(t, 1, smallest.clients)
	require.Contains(t, f.explain(), f.command())
	require.Contains(t, f.explainSmaller(smallest, tries), smallest.command())
	require.Contains(t, smallest.command(), "-sim.faults="+smallest.faults()+" ")
	t.Log(f.explain() + "\n" + f.explainSmaller(smallest, tries))
}
