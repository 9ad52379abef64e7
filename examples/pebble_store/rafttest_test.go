package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/raft/raft"
	"github.com/raft/raft/rafttest"
)

// soleMachine has a database to itself, which rafttest closes through it.
type soleMachine struct {
	*machine
	store *store
}

func (m soleMachine) Close() error { return m.store.close() }

func openSole(dir string) (raft.StateMachine, error) {
	s, err := openStore(dir, vfs.Default)
	if err != nil {
		return nil, err
	}
	m, err := s.open(1, false, nil)
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return soleMachine{m.(*machine), s}, nil
}

func randomCommand(r *rand.Rand) []byte {
	key, number := fmt.Append(nil, "key", r.IntN(8)), fmt.Append(nil, r.IntN(100))
	switch r.IntN(8) {
	case 0:
		return command{opDelete, key, nil}.encode()
	case 1:
		return command{opPut, key, []byte("text")}.encode()
	case 2:
		return command{opPut, key, number}.encode()[:r.IntN(4)]
	case 3, 4:
		return command{opPut, key, number}.encode()
	default:
		return command{opAdd, key, number}.encode()
	}
}

func TestMeetsRequirements(t *testing.T) {
	t.Parallel()
	rafttest.TestStateMachine(t, openSole, randomCommand)
}

func TestSurvivesSimulatedFaults(t *testing.T) {
	t.Parallel()
	rafttest.Simulate(t, openSole, randomCommand, rafttest.Simulation{Lives: 3})
}
