//go:build unix

package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// The search for an order grows exponentially with the calls of unknown outcome. So clients go on to a new counter.
const (
	callsPerCounter   = 300
	unknownPerCounter = 5
)

// counter is a key to which clients add. A lost or repeated addition shows in every later answer.
type counter struct {
	group raft.GroupID
	key   string

	// Guarded by the mu of the history.
	calls   []porcupine.Operation // the input is the amount, which is 0 for a read
	unknown int
}

// history is what the clients have seen.
type history struct {
	began time.Time

	mu       sync.Mutex // guards what follows
	counters []*counter
	current  map[raft.GroupID]*counter
}

func newHistory() *history {
	return &history{began: time.Now(), current: map[raft.GroupID]*counter{}}
}

func (h *history) now() int64 { return int64(time.Since(h.began)) }

func (h *history) counterOf(group raft.GroupID) *counter {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.current[group]; c == nil || len(c.calls) >= callsPerCounter || c.unknown >= unknownPerCounter {
		h.current[group] = &counter{group: group, key: fmt.Sprint("counter", len(h.counters))}
		h.counters = append(h.counters, h.current[group])
	}
	return h.current[group]
}

// record adds a call that has just returned the value of the counter.
func (h *history) record(c *counter, called, amount int64, value []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c.calls = append(c.calls, porcupine.Operation{Input: amount, Call: called, Output: string(value), Return: h.now()})
}

// recordUnknown adds a call that may take effect at any later time. Never is the same as after all others.
func (h *history) recordUnknown(c *counter, called, amount int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c.calls = append(c.calls, porcupine.Operation{Input: amount, Call: called, Return: math.MaxInt64})
	c.unknown++
}

var counterModel = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(state, amount, answer any) (bool, any) {
		sum, value := state.(int64)+amount.(int64), ""
		if sum != 0 { // amounts are positive, so 0 is a missing key
			value = strconv.FormatInt(sum, 10)
		}
		return answer == nil || answer == value, sum
	},
}

// check needs the clients to have ended.
func (h *history) check(t *testing.T) {
	calls, unknown := 0, 0
	for _, c := range h.counters {
		if result := porcupine.CheckOperationsTimeout(counterModel, c.calls, waitLimit); result != porcupine.Ok {
			var text strings.Builder
			for _, call := range c.calls {
				fmt.Fprintf(&text, "%v to %v: add %v, answer %v\n", time.Duration(call.Call), time.Duration(call.Return), call.Input, call.Output)
			}
			t.Fatalf("the check of %s in group %d for linearizability says %s:\n%s", c.key, c.group, result, &text)
		}
		calls, unknown = calls+len(c.calls), unknown+c.unknown
	}
	t.Logf("%d calls on %d counters are linearizable, %d of them of unknown outcome", calls, len(h.counters), unknown)
}

func TestModelNoticesLostAndRepeatedAdditions(t *testing.T) {
	t.Parallel()
	for read, isLegal := range map[string]bool{"5": true, "12": true, "": false, "7": false, "10": false, "19": false} {
		calls := []porcupine.Operation{
			{Input: int64(5), Call: 1, Output: "5", Return: 2},
			{Input: int64(7), Call: 3, Return: math.MaxInt64},
			{Input: int64(0), Call: 4, Output: read, Return: 5},
		}
		require.Equal(t, isLegal, porcupine.CheckOperations(counterModel, calls), "a read of %q", read)
	}
}
