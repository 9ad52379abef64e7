package main

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/raft/raft"
)

// journal is the replicated state machine: the list of all commands. Apply is
// called on each node with the same commands in the same order, so all journals
// become equal.
type journal struct {
	mu    sync.Mutex // the tour reads while raft applies
	lines []string
}

// Apply appends a command and returns the new number of commands. raft owns the command's bytes, and the
// conversion to string copies them.
func (j *journal) Apply(command []byte) ([]byte, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, string(command))
	return fmt.Appendf(nil, "%d", len(j.lines)), nil
}

// Snapshot returns all commands, one per line.
func (j *journal) Snapshot() ([]byte, error) { return []byte(strings.Join(j.all(), "\n")), nil }

// Restore replaces all commands.
func (j *journal) Restore(snapshot []byte) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = nil
	if len(snapshot) > 0 {
		j.lines = strings.Split(string(snapshot), "\n")
	}
	return nil
}

func (j *journal) all() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.lines)
}

func compare(journals map[raft.NodeID][]string, ids []raft.NodeID, acknowledged []string) error {
	first := journals[ids[0]]
	for _, id := range ids {
		if !slices.Equal(journals[id], first) {
			return fmt.Errorf("%s has applied %q, %s %q", ids[0], first, id, journals[id])
		}
	}
	times := map[string]int{}
	for _, line := range first {
		times[line]++
	}
	for _, line := range acknowledged {
		if times[line] != 1 {
			return fmt.Errorf("%q was acknowledged once and applied %d times", line, times[line])
		}
	}
	return nil
}
