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

// drawCommand uses few keys and values, so that commands meet. Some operations are unknown.
func drawCommand(r *rand.Rand) []byte {
	small := func() string { return strconv.Itoa(r.IntN(5)) }
	return command{op: op(1 + r.IntN(int(opAdd))), key: small(), value: []byte(small()), old: []byte(small())}.encode()
}

func TestStoreDoesItsDuties(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { rafttest.TestStateMachine(t, openStore, drawCommand) })
}

func TestStoreLivesThroughFaults(t *testing.T) {
	rafttest.Simulate(t, openStore, drawCommand, rafttest.Simulation{Lives: 5})
}
