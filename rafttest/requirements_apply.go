package rafttest

import (
	"fmt"
	"slices"

	"github.com/raft/raft"
)

// checkApply compares the Apply of a machine that takes batches with its batches. No node calls that Apply, so it
// may be a placeholder, and it knows neither indexes nor terms.
func checkApply(r *trial) {
	single, ok := r.trace(func(s *subject, c raft.Command) (result raft.ApplyResult) {
		result.Response, result.Err = s.user.Apply(c.Data)
		return result
	})
	if !ok || !single.acts {
		return
	}
	batched, ok := r.traceBatches(func(_ int, c raft.Command) raft.Command { return c })
	for kind, name := range []string{"reply", "checksum"} {
		got, want := single.columns[kind], batched.columns[kind]
		if !ok || slices.Equal(got, want) || slices.Contains(got, "") || slices.Contains(want, "") {
			continue
		}
		if r.usesIndexes(kind, want) {
			continue
		}
		for i := range got {
			if got[i] != want[i] {
				failf("after %.200q the %s is %.400s with Apply, and %.400s with batches", r.commands[i], name, got[i], want[i])
			}
		}
	}
}

// usesIndexes reports whether a column changes with the numbers that an Apply could make up for its
// batch: none, or its own count.
func (r *trial) usesIndexes(kind int, want []string) bool {
	return slices.ContainsFunc([]int{1, 0}, func(step int) bool {
		other, ok := r.traceBatches(func(position int, c raft.Command) raft.Command {
			return raft.Command{Index: raft.Index(step * (position + 1)), Data: c.Data}
		})
		return !ok || !slices.Equal(other.columns[kind], want)
	})
}

// trace is what a new machine showed after each command.
type trace struct {
	columns [2][]string // replies and checksums; a checksum that failed is empty
	acts    bool        // its responses or its checksums vary
}

// trace returns false if the machine panics or fails.
func (r *trial) trace(apply func(*subject, raft.Command) raft.ApplyResult) (t trace, ok bool) {
	s, responses, sums := r.fresh(), map[string]bool{}, map[uint64]bool{}
	err := guard(func() {
		for ; s.next < len(r.commands); s.next++ {
			result, text := apply(s, commandAt(s.next, r.commands[s.next])), ""
			if response := string(result.Response); response != r.commands[s.next] { // not an echo
				responses[response] = true
			}
			if sum, err := s.checksum(); err == nil {
				text, sums[sum] = fmt.Sprintf("%#x", sum), true
			}
			t.columns = [2][]string{append(t.columns[0], replyOf(result)), append(t.columns[1], text)}
		}
	})
	t.acts = len(responses) > 1 || len(sums) > 1
	return t, err == nil
}

func (r *trial) traceBatches(number func(position int, c raft.Command) raft.Command) (trace, bool) {
	return r.trace(func(s *subject, c raft.Command) raft.ApplyResult {
		results := make([]raft.ApplyResult, 1)
		must("", s.apply([]raft.Command{number(s.next, c)}, results))
		return results[0]
	})
}
