package rafttest

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/raft/raft"
)

// Simulation holds the settings of [Simulate]. Zero fields mean defaults.
type Simulation struct {
	// Lives is the number of runs. Default 20.
	Lives int

	// Seed is the seed of the first run. The others count up from it. Default 1.
	Seed uint64

	// Judge is called at the end of each run. An error fails the test.
	Judge func(History) error
}

// History is what happened in one run.
type History struct {
	Seed       uint64
	Log        []Applied   // every command that was applied, in log order
	Operations []Operation // what clients saw, in the order of their calls
}

// commands returns a copy of the commands of the log, which a Judge cannot change.
func (h History) commands() (commands []raft.Command) {
	for _, a := range h.Log {
		a.Data = bytes.Clone(a.Data)
		commands = append(commands, a.Command)
	}
	return commands
}

// Applied is a command with the result on which the members agreed.
type Applied struct {
	raft.Command
	raft.ApplyResult
}

// Operation is a proposal as its client saw it.
type Operation struct {
	Client       int
	Command      []byte
	Call, Return time.Duration // since the beginning of the run

	// Result and Err are those of [raft.Node.Propose]. If Err matches [raft.ErrOutcomeUnknown], the
	// command may take effect after Return, or never.
	Result raft.Result
	Err    error
}

// Simulate tests a state machine in simulated runs of a cluster of three or five nodes. Clients propose the
// commands that command generates. Meanwhile the network, processes, disks and clocks fail, restores are
// interrupted, and members are replaced. Then the faults end.
//
// The test fails if replies or checksums ever differ, if the state machine stops a node, if the members do not
// catch up, or if Simulation.Judge returns an error. It also fails if the state machine refuses every command of
// all runs, or if no command changes its state.
//
// A failure names the seed of its run. Everything happens on the calling goroutine, so with the same release of
// this library that seed gives the same run again. For that, command must depend only on its argument and on
// [Elapsed]. The state machine's own randomness is not replayed. Its replies, the sizes of its snapshots and the
// index that it has made durable must depend only on the calls that it got.
func Simulate(t testing.TB, open func(dir string) (raft.StateMachine, error), command func(*rand.Rand) []byte, s Simulation) {
	t.Helper()
	if command == nil || s.Lives < 0 {
		t.Fatalf("rafttest: want a function that draws commands, and Lives of 0 or more")
		return
	}
	c := newChecker(t, open)
	for i := range cmp.Or(s.Lives, 20) {
		seed := cmp.Or(s.Seed, 1) + uint64(i)
		r := newRun(seed, c.root, open, command)
		err := r.simulate()
		log := r.history.commands()
		if err == nil && s.Judge != nil {
			err = guard(func() { must("the Judge returns an error: ", s.Judge(r.history)) })
		}
		if err == nil {
			err = c.probe(log)
		}
		if err != nil {
			t.Fatalf("rafttest: at %v: %v\nTo replay this run, set Seed: %d in the Simulation. Its planned faults:\n%v",
				r.world.Now(), err, seed, r.plan)
			return
		}
	}
	if err := c.effect.err(); err != nil {
		t.Fatalf("rafttest: %v", err)
	}
}
