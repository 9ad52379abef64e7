package hosts_test

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/sim"
)

// history is what the clients of one group have seen, and what its state machines have applied.
type history struct {
	began time.Time

	mu         sync.Mutex
	operations []*sim.Operation         // in the order of their calls
	reads      map[int][]*sim.Operation // those that are done, by the number of commands before them

	applied []sim.Applied // by position; filled once all processes have ended
}

func newHistory() *history { return &history{began: time.Now(), reads: map[int][]*sim.Operation{}} }

// record makes a call, and returns its outcome. After an error that is unknown.
func (h *history) record(client, node int, request Request, call func(*Reply) error) sim.Outcome {
	h.mu.Lock()
	op := &sim.Operation{Client: client, Node: node, Call: time.Since(h.began), Command: request.Command, Outcome: sim.Pending}
	h.operations = append(h.operations, op)
	h.mu.Unlock()
	var reply Reply
	if call(&reply) != nil {
		return sim.Pending
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	op.Return, op.Outcome, op.Index, op.Response = time.Since(h.began), reply.Outcome, reply.Index, reply.Response
	if request.isRead() && op.Outcome == sim.Done {
		h.reads[reply.Commands] = append(h.reads[reply.Commands], op)
	}
	return op.Outcome
}

// addApplied requires that all state machines have the same command at a position, in all their runs.
func (h *history) addApplied(position int, a sim.Applied) error {
	for len(h.applied) <= position {
		h.applied = append(h.applied, sim.Applied{})
	}
	if before := h.applied[position]; before != (sim.Applied{}) && before != a {
		return fmt.Errorf("state machine safety: command %d is %v, and was %v", position, a, before)
	}
	h.applied[position] = a
	return nil
}

// readTrace adds what a process has applied to the histories of the groups.
func readTrace(name string, histories []*history) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	for lines := json.NewDecoder(bufio.NewReader(file)); ; {
		var line traced
		if err := lines.Decode(&line); err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF) { // a kill may cut the last line
			return nil
		} else if err != nil {
			return err
		}
		if err := histories[line.Group].addApplied(line.Position, line.Applied); err != nil {
			return fmt.Errorf("group %d in %s: %w", line.Group, name, err)
		}
	}
}

// check returns an error unless the history is linearizable. The oracle gets each read as a command at the place where
// it was served, so it checks the values and the real-time order of reads and writes alike.
func (h *history) check() error {
	var order []sim.Applied
	for position := range len(h.applied) + 1 {
		slices.SortFunc(h.reads[position], func(a, b *sim.Operation) int { return cmp.Compare(a.Call, b.Call) })
		for _, read := range h.reads[position] {
			order = append(order, sim.Applied{Command: read.Command})
		}
		if position < len(h.applied) {
			order = append(order, h.applied[position])
		}
	}
	oracle := h.oracle()
	for n, a := range order {
		if err := oracle.Apply(0, n, a); err != nil {
			return err
		}
	}
	return oracle.Check()
}

func (h *history) oracle() *sim.Oracle {
	oracle := sim.NewOracle()
	oracle.Operations = h.operations
	return oracle
}

func TestHistoryCheckFindsViolations(t *testing.T) {
	t.Parallel()
	put := sim.Applied{Index: 2, Command: "1 put k v"}
	for want, c := range map[string]struct {
		applied []sim.Applied
		read    Reply
	}{
		"":                {[]sim.Applied{put}, Reply{Response: "v", Commands: 1}},
		"durability":      {nil, Reply{Response: "-"}},
		"real-time order": {[]sim.Applied{put}, Reply{Response: "-"}},
		"exact outcomes":  {[]sim.Applied{put}, Reply{Response: "w", Commands: 1}},
	} {
		h := newHistory()
		h.applied, c.read.Outcome = c.applied, sim.Done
		h.record(0, 0, Request{Command: put.Command}, func(r *Reply) error {
			*r = Reply{Outcome: sim.Done, Index: put.Index, Response: "-"}
			return nil
		})
		h.began = h.began.Add(-time.Second)
		h.record(0, 0, Request{Command: "2 get k"}, func(r *Reply) error { *r = c.read; return nil })
		if want == "" {
			require.NoError(t, h.check())
			require.ErrorContains(t, h.addApplied(0, sim.Applied{Index: 2, Command: "3 put k w"}), "state machine safety")
		} else {
			require.ErrorContains(t, h.check(), want)
		}
	}
}
