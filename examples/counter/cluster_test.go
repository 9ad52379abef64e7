package main

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/raft/raft"
	"github.com/raft/raft/rafttest"
)

func open(dir string) (raft.StateMachine, error) { return new(counter), nil }

func command(r *rand.Rand) []byte { return []byte(strconv.Itoa(r.IntN(100))) }

func TestRequirements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { rafttest.TestStateMachine(t, open, command) })
}

func TestCrashAndPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 3, open)
		c.Propose([]byte("5"))

		crashed := c.Leader()
		c.Crash(crashed)
		c.Propose([]byte("6"))
		c.Restart(crashed)

		alone := c.Leader()
		c.Cut(alone, (alone+1)%3)
		c.Cut(alone, (alone+2)%3)
		if sum := c.Propose([]byte("7")).Response; string(sum) != "18" {
			t.Fatalf("the sum is %s, want 18", sum)
		}
		c.Heal()
		c.WaitEqual()
	})
}

func TestSimulatedRuns(t *testing.T) {
	rafttest.Simulate(t, open, command, rafttest.Simulation{Lives: 5, Judge: func(h rafttest.History) error {
		sum := 0
		for _, applied := range h.Log {
			n, _ := strconv.Atoi(string(applied.Data))
			if sum += n; string(applied.Response) != strconv.Itoa(sum) {
				return fmt.Errorf("entry %d: the sum is %s, want %d", applied.Index, applied.Response, sum)
			}
		}
		return nil
	}})
}
