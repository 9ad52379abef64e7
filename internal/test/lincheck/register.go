package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"
)

// register holds the operations on one register, in porcupine's form.
type register struct {
	key   string
	calls []porcupine.Operation
}

// never is after the last moment of every history.
const never = math.MaxInt64

// anything is the answer to a call that got none.
const anything = ""

// registersOf groups the operations of a history by register. Refused operations are left out, because they must
// have no visible effect.
//
// An operation of unknown outcome may have any response, and may happen at any time after its call. Never
// happening needs no special case, because it equals happening after everything else. A read of unknown outcome
// has no effect, so it is left out too.
func registersOf(operations []operation) []register {
	calls := map[string][]porcupine.Operation{}
	for _, op := range operations {
		c := op.command
		if op.Outcome == refused || op.Outcome != done && c.verb == "get" {
			continue
		}
		call := porcupine.Operation{Input: c, Call: int64(op.Call), Output: op.Response, Return: int64(op.Return), Metadata: op}
		if op.Outcome != done {
			call.Output, call.Return = anything, never
		}
		calls[c.key] = append(calls[c.key], call)
	}
	var registers []register
	for _, key := range slices.Sorted(maps.Keys(calls)) {
		registers = append(registers, register{key, withoutImpliedReads(withoutUnseenWrites(calls[key]))})
	}
	return registers
}

// withoutUnseenWrites leaves out each write of unknown outcome whose value no answer shows and no command compares with. It may
// never have happened, so it decides nothing, and the search would try each subset of such writes.
func withoutUnseenWrites(calls []porcupine.Operation) []porcupine.Operation {
	isSeen := map[string]bool{}
	for _, call := range calls {
		isSeen[call.Output.(string)], isSeen[call.Input.(command).old] = true, true
	}
	return slices.DeleteFunc(calls, func(call porcupine.Operation) bool {
		return call.Return == never && !isSeen[call.Input.(command).value]
	})
}

// withoutImpliedReads leaves out each read during which another one begins and ends with the same answer. It can happen right
// after that one, so it decides nothing, and the search would try each subset of such reads.
func withoutImpliedReads(calls []porcupine.Operation) (kept []porcupine.Operation) {
	slices.SortStableFunc(calls, func(a, b porcupine.Operation) int {
		return cmp.Or(cmp.Compare(b.Call, a.Call), cmp.Compare(a.Return, b.Return))
	})
	firstEnd := map[string]int64{} // by answer, of the reads that begin no earlier
	for _, call := range calls {
		if answer := call.Output.(string); call.Input.(command).verb == "get" {
			if end, ok := firstEnd[answer]; ok && end <= call.Return {
				continue
			}
			firstEnd[answer] = call.Return
		}
		kept = append(kept, call)
	}
	slices.Reverse(kept)
	return kept
}

// model is a register. Its state is the value, "-" before the first one. Every
// command is answered with the value before.
var model = porcupine.Model{
	Init: func() any { return "-" },
	Step: func(state, input, output any) (bool, any) {
		c := input.(command)
		switch {
		case output != anything && output != state:
			return false, state
		case c.verb == "put", c.verb == "cas" && state == c.old:
			return true, c.value
		default:
			return true, state
		}
	},
	DescribeOperation: func(input, output any) string {
		if output == anything {
			output = "?"
		}
		switch c := input.(command); c.verb {
		case "put":
			return fmt.Sprintf("put %s, was %s", c.value, output)
		case "cas":
			return fmt.Sprintf("cas %s %s, was %s", c.old, c.value, output)
		default:
			return fmt.Sprintf("get, was %s", output)
		}
	},
	DescribeOperationMetadata: func(metadata any) string {
		op := metadata.(operation)
		return fmt.Sprintf("command %s of client %d at node %d, %s, index %d", op.command.id, op.Client, op.Node, op.Outcome, op.Index)
	},
}

// inRows gives each call a row on the page, so that none hides another: a client
// may call many times at once, and a call of unknown outcome never ends.
func inRows(calls []porcupine.Operation) []porcupine.Operation {
	calls = slices.SortedStableFunc(slices.Values(calls), func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	var ends []int64 // of the last call of each row
	for i := range calls {
		row := slices.IndexFunc(ends, func(end int64) bool { return end < calls[i].Call })
		if row < 0 {
			row = len(ends)
			ends = append(ends, 0)
		}
		calls[i].ClientId, ends[row] = row, calls[i].Return
	}
	return calls
}
