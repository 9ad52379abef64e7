package main

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/raft/raft"
	"github.com/raft/raft/rafttest"
)

func openStore(string) (raft.StateMachine, error) { return newStore(), nil }

// randomCommand uses few keys and values, so that commands conflict. Some operations are unknown.
func randomCommand(r *rand.Rand) []byte {
	small := func() string { return strconv.Itoa(r.IntN(5)) }
	return command{op: op(1 + r.IntN(int(opAdd))), key: small(), value: []byte(small()), old: []byte(small())}.encode()
}

func TestStoreMeetsRequirements(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { rafttest.TestStateMachine(t, openStore, randomCommand) })
}

func TestStoreSurvivesSimulatedFaults(t *testing.T) {
	t.Parallel()
	rafttest.Simulate(t, openStore, randomCommand, rafttest.Simulation{Lives: 5})
}
