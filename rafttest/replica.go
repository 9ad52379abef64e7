package rafttest

import (
	"context"
	"fmt"
	"io"

	"github.com/raft/raft"
)

// replica stands between a node and a user's machine, and enters the replies into a ledger. It writes
// each view at once, so that no view is open between two calls.
type replica struct {
	*machine
	name   string
	ledger *ledger
	asked  bool          // the node has had the first AppliedIndex
	busy   chan struct{} // a lock; a wait for a mutex would stop the clock of a bubble

	applied func([]raft.Command, []raft.ApplyResult) // called under the lock after each batch; may be nil

	// interrupts says whether a restore is to end early, and after how many bytes. It may be nil.
	interrupts func(size int) (length int, ok bool)
}

func openReplica(open opener, dir string, isPartial bool, member int, l *ledger) (*replica, error) {
	m, err := openMachine(open, dir, isPartial)
	if err != nil {
		return nil, err
	}
	return &replica{machine: m, name: fmt.Sprint("member ", member), ledger: l, busy: make(chan struct{}, 1)}, nil
}

// forNode returns a state machine that is durable, and checks backups, if the user's does.
func (r *replica) forNode() raft.StateMachine {
	_, checks := r.user.(raft.BackupChecker)
	switch isDurable := r.durable() != nil; {
	case isDurable && checks:
		return struct {
			durableReplica
			backupChecker
		}{durableReplica{r}, backupChecker{r}}
	case isDurable:
		return durableReplica{r}
	case checks:
		return struct {
			*replica
			backupChecker
		}{r, backupChecker{r}}
	default:
		return r
	}
}

func (r *replica) lock() (unlock func()) {
	r.busy <- struct{}{}
	return func() { <-r.busy }
}

func (r *replica) Apply([]byte) ([]byte, error) { panic("rafttest: a node calls ApplyTransaction") }

func (r *replica) ApplyTransaction(commands []raft.Command, results []raft.ApplyResult) error {
	defer r.lock()()
	if err := r.apply(commands, results); err != nil {
		return err
	}
	for i, c := range commands {
		r.ledger.reply(r.name, c, results[i])
	}
	if r.applied != nil {
		r.applied(commands, results)
	}
	return nil
}

func (r *replica) Snapshot() ([]byte, error) {
	defer r.lock()()
	return r.snapshot()
}

func (r *replica) Restore(snapshot []byte) error {
	defer r.lock()()
	if r.interrupts != nil {
		if length, ok := r.interrupts(len(snapshot)); ok {
			r.restorePart(snapshot, length)
			return errInterrupted
		}
	}
	return r.restore(snapshot)
}

func (r *replica) Checksum() (uint64, error) {
	defer r.lock()()
	return r.checksum()
}

type backupChecker struct{ of *replica }

func (c backupChecker) CheckBackup(ctx context.Context, state io.Reader) (raft.Index, error) {
	defer c.of.lock()()
	return c.of.user.(raft.BackupChecker).CheckBackup(ctx, state)
}

type durableReplica struct{ *replica }

func (r durableReplica) AppliedIndex() (raft.Index, error) {
	defer r.lock()()
	if !r.asked {
		r.asked = true
		return r.opened, nil
	}
	return r.durable().AppliedIndex()
}

func (r durableReplica) Sync() (raft.Index, error) {
	defer r.lock()()
	return r.durable().Sync()
}
