package boltmachine

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/raft/raft/rafttest"
)

func command(r *rand.Rand) []byte {
	if r.IntN(4) == 0 {
		return fmt.Append(nil, r.IntN(10))
	}
	return fmt.Appendf(nil, "%d=%d", r.IntN(10), r.Uint64())
}

func TestMeetsRequirements(t *testing.T) { rafttest.TestStateMachine(t, Open, command) }

func TestSurvivesSimulatedFaults(t *testing.T) {
	rafttest.Simulate(t, Open, command, rafttest.Simulation{Lives: 3})
}

func TestMembersReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 3, Open)
		for i, end := range []func(int){c.Stop, c.Crash, c.Wipe} {
			end(i)
			c.Propose(fmt.Append(nil, "key=", i))
			c.Restart(i)
			c.WaitEqual()
		}
	})
}
