package rafttest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/raft/raft"
)

type opener = func(dir string) (raft.StateMachine, error)

// machine is a user's state machine in its directory. It chooses among the optional interfaces as a
// node does.
type machine struct {
	user   raft.StateMachine
	dir    string
	opened raft.Index // the AppliedIndex of a durable machine at its start
	closed bool
}

// openMachine opens a machine. With isPartial its last restore was interrupted, so it need not know its index.
func openMachine(open opener, dir string, isPartial bool) (*machine, error) {
	if open == nil {
		return nil, errors.New("open is nil")
	}
	user, err := open(dir)
	if err != nil {
		return nil, fmt.Errorf("open: %w", err)
	}
	if user == nil {
		return nil, errors.New("open returned neither a state machine nor an error")
	}
	m := &machine{user: user, dir: dir}
	if d := m.durable(); d != nil { // a node asks first, so a machine may load its state then
		switch m.opened, err = d.AppliedIndex(); {
		case err != nil && isPartial:
			m.opened = raft.PartialState
		case err != nil:
			return nil, errors.Join(fmt.Errorf("AppliedIndex: %w", err), m.close())
		}
	}
	if err := m.checkExtensions(); err != nil {
		return nil, errors.Join(err, m.close())
	}
	return m, nil
}

// durable returns nil unless the machine keeps its own state.
func (m *machine) durable() raft.DurableStateMachine {
	d, _ := m.user.(raft.DurableStateMachine)
	return d
}

func (m *machine) takesBatches() bool {
	switch m.user.(type) {
	case raft.TransactionalStateMachine, raft.BatchStateMachine:
		return true
	}
	return false
}

func (m *machine) apply(commands []raft.Command, results []raft.ApplyResult) error {
	switch user := m.user.(type) {
	case raft.TransactionalStateMachine:
		return user.ApplyTransaction(commands, results)
	case raft.BatchStateMachine:
		user.ApplyBatch(commands, results)
	default:
		for i, c := range commands {
			results[i].Response, results[i].Err = user.Apply(c.Data)
		}
	}
	return nil
}

// capture begins a snapshot. Unless it fails, write must be called once.
func (m *machine) capture() (write func() ([]byte, error), err error) {
	streaming, ok := m.user.(raft.StreamingStateMachine)
	if !ok {
		state, err := m.user.Snapshot()
		return func() ([]byte, error) { return bytes.Clone(state), nil }, err
	}
	view, err := streaming.CaptureSnapshot()
	return func() (_ []byte, err error) {
		defer func() { err = errors.Join(err, view.Close()) }()
		var state bytes.Buffer
		err = view.WriteTo(context.Background(), &state)
		return state.Bytes(), err
	}, err
}

func (m *machine) snapshot() ([]byte, error) {
	write, err := m.capture()
	if err != nil {
		return nil, err
	}
	return write()
}

func (m *machine) restore(snapshot []byte) error {
	if streaming, ok := m.user.(raft.StreamingStateMachine); ok {
		return streaming.RestoreFrom(context.Background(), bytes.NewReader(snapshot))
	}
	return m.user.Restore(snapshot)
}

var errInterrupted = errors.New("the restore was interrupted")

// restorePart is restore for a node that stops after so many bytes of the snapshot. Only a streaming machine
// notices that. Like a node, it ignores what the machine returns.
func (m *machine) restorePart(snapshot []byte, length int) {
	streaming, ok := m.user.(raft.StreamingStateMachine)
	if !ok {
		_ = m.user.Restore(snapshot)
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	_ = streaming.RestoreFrom(ctx, io.MultiReader(bytes.NewReader(snapshot[:length]), interruption(stop)))
}

// interruption is a reader that ends a context, and fails.
type interruption context.CancelFunc

func (stop interruption) Read([]byte) (int, error) {
	stop()
	return 0, errInterrupted
}

var errNoChecksum = errors.New("the state machine has no checksum")

// checksum must not be called while a view is open.
func (m *machine) checksum() (sum uint64, err error) {
	switch user := m.user.(type) {
	case raft.ChecksumStateMachine:
		return user.Checksum()
	case raft.StreamingStateMachine:
		view, failed := user.CaptureSnapshot()
		if failed != nil {
			return 0, failed
		}
		if view == nil {
			return 0, errors.New("CaptureSnapshot returned neither a view nor an error")
		}
		defer func() { err = errors.Join(err, view.Close()) }()
		if summed, ok := view.(raft.ChecksumView); ok {
			return summed.Checksum(context.Background())
		}
	}
	return 0, errNoChecksum
}

func (m *machine) close() error {
	closer, ok := m.user.(io.Closer)
	if !ok || m.closed {
		return nil
	}
	m.closed = true
	return closer.Close()
}

// crash ends the machine, and returns a directory that lacks what Close has written.
func (m *machine) crash() (dir string, err error) {
	dir, err = copyDir(m.dir)
	err = errors.Join(err, m.close())
	_ = os.RemoveAll(m.dir) // only to save space: the test removes what is left
	return dir, err
}

// replyOf returns a result as text, which is equal for equal results.
func replyOf(r raft.ApplyResult) string {
	if r.Err != nil {
		return fmt.Sprintf("%q with the error %q", r.Response, r.Err)
	}
	return fmt.Sprintf("%q", r.Response)
}
