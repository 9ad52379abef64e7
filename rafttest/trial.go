package rafttest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"

	"github.com/raft/raft"
)

// trial is one check of one case. Its methods end it with a panic of type failure.
type trial struct {
	*checker
	commands       []string
	between, after int // the positions at which these parts begin
	want           *ledger
	machines       []*machine
	overwrites     bool // the commands after each batch
}

type failure struct{ error }

func must(what string, err error) {
	if err != nil {
		panic(failure{fmt.Errorf("%s%w", what, err)})
	}
}

func failf(format string, args ...any) { panic(failure{fmt.Errorf(format, args...)}) }

var errPanic = errors.New("panic")

// guard returns the failure or the panic that ends f.
func guard(f func()) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case failure:
			err = p.error
		default:
			err = fmt.Errorf("%w: %v\n%s", errPanic, p, debug.Stack())
		}
	}()
	f()
	return nil
}

func (c *checker) try(one Case, want *ledger, check func(*trial)) error {
	r := &trial{checker: c, commands: one.commands(), between: len(one.Before), after: len(one.Before) + len(one.Between), want: want}
	err := guard(func() { check(r) })
	if errors.Is(err, errPanic) {
		return err // Close might wait for a lock that the panic left held
	}
	for _, m := range slices.Backward(r.machines) { // a later one may have the directory of an earlier one
		err = cmp.Or(err, guard(func() { must("Close: ", m.close()) }))
		_ = os.RemoveAll(m.dir) // only to save space: the test removes what is left
	}
	return err
}

// indexAfter returns the index of the last of n commands. Indexes have gaps, as in a real log.
func indexAfter(n int) raft.Index {
	if n == 0 {
		return 0
	}
	return raft.Index(2 + n + n/4)
}

// positionAfter returns how many commands there are up to an index.
func positionAfter(index raft.Index) (n int) {
	for indexAfter(n+1) <= index {
		n++
	}
	return n
}

// commandAt returns the command for a position, with its own copy of data.
func commandAt(position int, data string) raft.Command {
	return raft.Command{Index: indexAfter(position + 1), Term: raft.Term(2 + (position+1)/4), Data: []byte(data)}
}

// subject is a machine on its way through the commands of a trial.
type subject struct {
	*machine
	trial *trial
	next  int // the position of its next command
}

func (r *trial) fresh() *subject {
	dir, err := os.MkdirTemp(r.root, "")
	must("", err)
	return r.openAt(dir, false)
}

func (r *trial) openAt(dir string, isPartial bool) *subject {
	m, err := openMachine(r.open, dir, isPartial)
	must("", err)
	r.machines = append(r.machines, m)
	return &subject{machine: m, trial: r}
}

// batch applies the next n commands in one call, compares the replies, and returns the arguments.
func (s *subject) batch(n int) ([]raft.Command, []raft.ApplyResult) {
	commands, results := make([]raft.Command, n), make([]raft.ApplyResult, n)
	for i := range commands {
		commands[i] = commandAt(s.next+i, s.trial.commands[s.next+i])
	}
	must("ApplyTransaction: ", s.apply(commands, results))
	for _, result := range results {
		s.trial.want.reply("this machine", commandAt(s.next, s.trial.commands[s.next]), result)
		s.next++
	}
	must("", s.trial.want.err())
	if s.trial.overwrites {
		for _, c := range commands {
			overwrite(c.Data)
		}
		clear(commands)
	}
	return commands, results
}

func overwrite(lent []byte) {
	for i := range lent {
		lent[i] ^= 0xa5
	}
}

func (s *subject) compare() {
	if sum, err := s.checksum(); err == nil {
		s.trial.want.checksum("this machine", indexAfter(s.next), sum)
		must("", s.trial.want.err())
	}
}

// advance applies single commands up to a position.
func (s *subject) advance(to int) *subject {
	for s.compare(); s.next < to; s.compare() {
		s.batch(1)
	}
	return s
}

func (s *subject) finish() { s.advance(len(s.trial.commands)) }

// copyTo restores a snapshot of s in another machine. It returns false if s refuses to take one.
func (s *subject) copyTo(other *subject) bool {
	state, err := s.snapshot()
	if err != nil {
		s.trial.snapshotErr = err
		return false
	}
	s.trial.snapshotted = true
	other.restoreAt(s.next, state)
	return true
}

func (s *subject) restoreAt(position int, snapshot []byte) {
	must("the restore fails: ", s.restore(snapshot))
	s.next = position
	s.compare()
}
