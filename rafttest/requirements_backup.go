package rafttest

import (
	"bytes"
	"context"

	"github.com/raft/raft"
)

// checkBackups finds a CheckBackup that changes the state, or judges a backup otherwise than a restore does.
func checkBackups(r *trial) {
	s := r.fresh()
	checker, ok := s.user.(raft.BackupChecker)
	if !ok {
		return
	}
	state, err := r.fresh().advance(r.between).snapshot()
	if err != nil {
		return
	}
	s.advance(r.after)
	check := func(state []byte) (index raft.Index, refusal error) {
		if panicked := guard(func() { index, refusal = checker.CheckBackup(context.Background(), bytes.NewReader(state)) }); panicked != nil {
			refusal = panicked // a node takes it for one
		}
		s.compare()
		return index, refusal
	}
	index, refusal := check(state)
	must("CheckBackup refuses a snapshot: ", refusal)
	if want := indexAfter(r.between); s.durable() != nil && index < want {
		failf("CheckBackup returns the index %d, and the last command in the snapshot had index %d", index, want)
	}
	for _, length := range []int{0, len(state) / 2} {
		if _, refusal := check(state[:length]); refusal == nil {
			other := r.fresh()
			must("CheckBackup accepts the beginning of a snapshot, whose restore fails: ", other.restore(bytes.Clone(state[:length])))
		}
	}
	s.finish()
}
