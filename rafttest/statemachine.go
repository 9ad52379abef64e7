package rafttest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/sim"
)

const (
	rounds     = 24 // of all requirements, each with other commands
	longRound  = rounds / 2
	searchTime = 4 * time.Second // after which no further round begins
	shrinkTime = 3 * time.Second
	reportTime = 8 * time.Second // from the start, after which shrinking ends
	replayTime = time.Second
	replays    = 2000
)

// TestStateMachine checks these requirements on a state machine, with the commands that command generates:
//
//   - equal replicas
//   - no dependence on time, order or chance
//   - nothing kept without a copy
//   - batches equal single commands
//   - snapshot and restore at any point
//   - a snapshot does not change
//   - restore replaces everything
//   - the index of a durable machine survives crashes
//   - an interrupted restore can be repeated
//   - a partial state says that it is one
//   - a check of a backup is exact and changes nothing
//
// A failure names the requirement, and prints the shortest failing sequence that was found, as a test that you can
// paste. The commands are the same in every run. A slow state machine gets fewer commands, because no new round
// begins after four seconds. The test also fails if the state machine refuses every command, or if no command
// changes its state.
//
// If the state machine applies batches, its Apply must give the same results as the batches, although no node
// calls Apply. Apply is exempt if it panics, if it does nothing, or if the difference comes from indexes or terms.
//
// To expose a dependence on the clock, the test pauses twice for a second. In a testing/synctest bubble it pauses
// for up to 32 days of virtual time instead, which also exposes a dependence on dates and on slow expiry.
func TestStateMachine(t testing.TB, open func(dir string) (raft.StateMachine, error), command func(*rand.Rand) []byte) {
	t.Helper()
	newChecker(t, open).test(t, command)
}

func (c *checker) test(t testing.TB, command func(*rand.Rand) []byte) {
	t.Helper()
	if command == nil {
		t.Fatalf("rafttest: command is nil")
		return
	}
	if err := c.try(Case{}, nil, func(r *trial) { r.fresh() }); err != nil {
		t.Fatalf("rafttest: %v", err)
		return
	}
	if failing, err := c.search(command); err != nil {
		failing, err = c.shrink(failing, err)
		t.Fatalf("%s\n\nThe shortest failing sequence found, as a test:\n\n%s", failing.explain(err), failing.source())
	} else if !c.snapshotted {
		t.Fatalf("%s", Case{Duty: snapshotAnywhere}.explain(fmt.Errorf("every snapshot failed: %w", c.snapshotErr)))
	} else if err := c.effect.err(); err != nil {
		t.Fatalf("rafttest: %v", err)
	}
}

// Case is a sequence of commands on which one requirement is checked. Duty is the name of that requirement.
// [TestStateMachine] prints the case, and says what happens between its three parts.
type Case struct {
	Duty                   string
	Before, Between, After []string
}

// Replay checks one [Case]. It repeats the check up to 2,000 times within a second, because a dependence on
// randomness or on the order of a map does not show every time.
func Replay(t testing.TB, open func(dir string) (raft.StateMachine, error), c Case) {
	t.Helper()
	if c.requirement().check == nil {
		t.Fatalf("rafttest: unknown requirement %q: want one that TestStateMachine names", c.Duty)
	} else if err := newChecker(t, open).repeat(c, replays, replayTime); err != nil {
		t.Fatalf("%s", c.explain(err))
	}
}

func (c Case) requirement() requirement {
	for _, d := range requirements {
		if d.name == c.Duty {
			return d
		}
	}
	return requirement{}
}

func (c *Case) parts() []*[]string { return []*[]string{&c.Before, &c.Between, &c.After} }

// slice returns the case with only the commands from one position up to another.
func (c Case) slice(from, to int) Case {
	for _, part := range c.parts() {
		n := len(*part)
		*part = (*part)[min(n, max(0, from)):min(n, max(0, to))]
		from, to = from-n, to-n
	}
	return c
}

func (c Case) explain(err error) string {
	return fmt.Sprintf("rafttest: broken requirement: %s\n%v\n%s", c.Duty, err, c.requirement().description)
}

func (c Case) source() string {
	var b strings.Builder
	fmt.Fprintf(&b, "rafttest.Replay(t, open, rafttest.Case{\n\tDuty: %q,\n", c.Duty)
	for i, name := range []string{"Before", "Between", "After"} {
		if part := *c.parts()[i]; len(part) > 0 {
			fmt.Fprintf(&b, "\t%s: %#v,\n", name, part)
		}
	}
	indent := func(code string) string { return "\t" + strings.ReplaceAll(code, "\n", "\n\t") + "\n" }
	call := b.String() + "})"
	if c.Duty == noClock && inBubble() {
		call = "synctest.Test(t, func(t *testing.T) {\n" + indent(call) + "})"
	}
	return "func TestReplay(t *testing.T) {\n" + indent(call) + "}"
}

// checker looks for a case that a state machine fails.
type checker struct {
	open opener
	root string

	now   func() time.Time // for budgets, which are real time in a bubble too
	began time.Time

	snapshotted bool  // at least once
	snapshotErr error // the last one; a machine may refuse some snapshots
	effect      effect
}

func newChecker(t testing.TB, open opener) *checker {
	return &checker{open: open, root: t.TempDir(), now: realNow, began: realNow()}
}

func drawCase(round int, command func(*rand.Rand) []byte) (c Case) {
	random := rand.New(rand.NewPCG(uint64(round), 0))
	pauses, now := rand.New(rand.NewPCG(uint64(round), 1)), time.Duration(0)
	for i, part := range c.parts() {
		n := 1 + random.IntN(24)
		switch {
		case round == 0:
			n = 32
		case round == 1 && i == 0:
			n = 0
		case round == longRound:
			n = 400
		}
		for range n {
			*part = append(*part, string(drawAt(now, command, random)))
			now += time.Duration(pauses.Int64N(int64(commandPause)))
		}
	}
	return c
}

func (c *checker) search(command func(*rand.Rand) []byte) (Case, error) {
	for round := 0; round < rounds && (round < 2 || c.hasTime(c.began, searchTime)); round++ {
		drawn, want := drawCase(round, command), newLedger()
		for _, d := range requirements {
			if d.name == noClock && round != 0 && round != longRound {
				continue
			}
			drawn.Duty = d.name
			if err := c.try(drawn, want, d.check); err != nil {
				return c.blame(drawn, err)
			}
			if round >= 2 && !c.hasTime(c.began, searchTime) {
				break
			}
		}
		var log []raft.Command
		for position, data := range drawn.commands() {
			log = append(log, commandAt(position, data))
		}
		if err := c.probe(log); err != nil {
			return c.blame(drawn, err)
		}
	}
	return Case{}, nil
}

// hasTime reports whether a time budget is not used up.
func (c *checker) hasTime(began time.Time, budget time.Duration) bool {
	return c.now().Sub(began) < budget
}

// blame finds the requirement that is really broken. Randomness, or a clock that happens to tick, can fail any
// check once.
func (c *checker) blame(failing Case, err error) (Case, error) {
	plain, paused := failing, failing
	plain.Duty, paused.Duty = equalReplicas, noClock
	for _, suspect := range []Case{plain, failing, paused} {
		if !c.hasTime(c.began, reportTime-replayTime) {
			return failing, err
		}
		if found := c.confirm(suspect); found != nil {
			return suspect, found
		}
	}
	if rare := c.repeat(plain, replays, replayTime); rare != nil {
		return plain, rare
	}
	return failing, err
}

// confirm returns the error of a case that fails so often that Replay will see it.
func (c *checker) confirm(one Case) (err error) {
	failures, tries := 2, 1
	switch {
	case one.Duty == equalReplicas:
		failures, tries = 3, 20
	case one.Duty == noClock && !inBubble():
		failures = 1 // each takes a second
	}
	for range failures {
		if err = c.repeat(one, tries, replayTime/50); err == nil {
			break
		}
	}
	return err
}

// repeat checks a case until it fails, at least once.
func (c *checker) repeat(one Case, times int, budget time.Duration) (err error) {
	for began := c.now(); err == nil && times > 0; times-- {
		err = c.try(one, newLedger(), func(r *trial) {
			r.fresh().finish()
			for _, d := range requirements {
				if d.name == one.Duty {
					d.check(r)
				}
			}
		})
		if !c.hasTime(began, budget) || one.Duty == noClock {
			break
		}
	}
	return err
}

// shrink removes commands as long as the case fails.
func (c *checker) shrink(best Case, err error) (Case, error) {
	began := c.now()
	fails := func(shorter Case) bool {
		if !c.hasTime(began, shrinkTime) || !c.hasTime(c.began, reportTime) {
			return false
		}
		found := c.confirm(shorter)
		if found != nil {
			best, err = shorter, found
		}
		return found != nil
	}
	if d := (*difference)(nil); errors.As(err, &d) {
		if end := positionAfter(d.index); !fails(best.slice(end-1, end)) {
			fails(best.slice(0, end))
		}
	}
	for size := -1; size != len(best.commands()); {
		size = len(best.commands())
		for i, part := range best.parts() {
			sim.Reduce(*part, 1000, func(commands []string) bool {
				shorter := best
				*shorter.parts()[i] = commands
				return fails(shorter)
			})
		}
	}
	return best, err
}

func (c Case) commands() []string { return slices.Concat(c.Before, c.Between, c.After) }
