package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/rafttest"
)

func openTable(string) (raft.StateMachine, error) { return newTable(), nil }

func encode(c command) []byte {
	data, _ := json.Marshal(c)
	return data
}

func randomCommand(r *rand.Rand) []byte {
	name, owner := fmt.Sprint("lock", r.IntN(3)), fmt.Sprint("owner", r.IntN(3))
	switch r.IntN(3) {
	case 0:
		return encode(command{Op: "tick", Now: rafttest.Elapsed(r)})
	case 1:
		return encode(command{Op: "release", Name: name, Token: raft.Index(r.IntN(12))})
	default:
		return encode(command{Op: "acquire", Name: name, Owner: owner, TTL: time.Duration(r.IntN(5)) * tickInterval})
	}
}

func TestTableMeetsRequirements(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { rafttest.TestStateMachine(t, openTable, randomCommand) })
}

func TestLocksExcludeEachOtherUnderFaults(t *testing.T) {
	t.Parallel()
	rafttest.Simulate(t, openTable, randomCommand, rafttest.Simulation{Lives: 3, Judge: judge})
}

// judge checks that a lock gets a new holder only after its release or its time, and then a higher token.
func judge(h rafttest.History) error {
	var now time.Duration
	tokens, ends, expiries := map[string]raft.Index{}, map[string]time.Duration{}, 0
	for _, applied := range h.Log {
		var c command
		var l lock
		if err := errors.Join(json.Unmarshal(applied.Data, &c), json.Unmarshal(applied.Response, &l)); err != nil {
			return err
		}
		end, held := ends[c.Name]
		switch {
		case applied.Err != nil:
		case c.Op == "tick":
			now = max(now, c.Now)
		case c.Op == "release":
			delete(ends, c.Name)
		case l.Token < tokens[c.Name] || l.Token > tokens[c.Name] && now < end:
			return fmt.Errorf("entry %d grants %+v at %v, but token %d lasts until %v", applied.Index, l, now, tokens[c.Name], end)
		default:
			if held && l.Token > tokens[c.Name] {
				expiries++
			}
			tokens[c.Name], ends[c.Name] = l.Token, max(end, now+c.TTL)
		}
	}
	if expiries == 0 {
		return errors.New("no lock expired")
	}
	return nil
}

func TestRulesOfTheTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 1, openTable)
		tick := func(now time.Duration) { c.Propose(encode(command{Op: "tick", Now: now})) }
		acquire := func(owner string, ttl time.Duration) error {
			_, err := c.TryPropose(encode(command{Op: "acquire", Name: "door", Owner: owner, TTL: ttl}))
			return err
		}
		tick(50)
		require.NoError(t, acquire("alice", 10))
		tick(1)
		tick(100)
		require.ErrorIs(t, acquire("bob", 10), errHeld, "neither an old tick nor the first new one counts")
		require.NoError(t, acquire("alice", 1))
		tick(101)
		tick(109)
		require.ErrorIs(t, acquire("bob", 10), errHeld, "an extension does not shorten the lock")
		tick(110)
		require.NoError(t, acquire("bob", 10))

		for _, err := range []error{acquire("", 1), acquire("bob", 0), acquire("bob", 25*time.Hour)} {
			require.ErrorIs(t, err, errInvalid)
		}
		_, err := c.TryPropose([]byte("no JSON"))
		require.ErrorIs(t, err, errInvalid)
	})
}
