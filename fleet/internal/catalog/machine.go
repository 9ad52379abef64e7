package catalog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft"
)

// Copy is the last state that a host has applied. It outlasts the host's replica.
type Copy struct{ last atomic.Pointer[published] }

type published struct {
	state    *State
	replaced chan struct{}
}

// NewCopy returns an empty one.
func NewCopy() *Copy {
	c := new(Copy)
	c.publish(new(State))
	return c
}

// State returns the state, and a channel that is closed once there is another.
func (c *Copy) State() (*State, <-chan struct{}) {
	p := c.last.Load()
	return p.state, p.replaced
}

func (c *Copy) publish(s *State) {
	if old := c.last.Swap(&published{s, make(chan struct{})}); old != nil {
		close(old.replaced)
	}
}

// Machine keeps the catalog in memory.
type Machine struct {
	raft.Unimplemented
	state *State
	copy  *Copy
}

var _ interface {
	raft.TransactionalStateMachine
	raft.StreamingStateMachine
	raft.BackupChecker
} = (*Machine)(nil)

// Open returns an empty state machine, which keeps the copy up to date.
func (c *Copy) Open() *Machine { return &Machine{state: new(State), copy: c} }

// Encode returns the entry of a command.
func (c *Command) Encode() []byte { return encode(c) }

func encode[T Command | State](value *T) []byte {
	data, err := msgpack.Marshal(value)
	if err != nil {
		panic(err) // all fields have plain types
	}
	return data
}

// decode refuses the fields of a later release, because a replica that ignored them would diverge.
func decode[T Command | State](r io.Reader) (*T, error) {
	decoder, value := msgpack.NewDecoder(r), new(T)
	decoder.DisallowUnknownFields(true)
	if err := decoder.Decode(value); err != nil {
		return nil, fmt.Errorf("%w: that is not from the catalog of a fleet of this release: %w", raft.ErrUnsupported, err)
	}
	return value, nil
}

// Decode reads a snapshot.
func Decode(snapshot []byte) (*State, error) { return decode[State](bytes.NewReader(snapshot)) }

// ApplyTransaction stops the replica at a command that it cannot read.
func (m *Machine) ApplyTransaction(commands []raft.Command, results []raft.ApplyResult) error {
	state := m.state
	for i, entry := range commands {
		command, err := decode[Command](bytes.NewReader(entry.Data))
		if err != nil {
			return err
		}
		state, results[i].Err = state.Apply(entry.Index, command)
	}
	m.state = state
	m.copy.publish(state)
	return nil
}

type view struct{ *State }

// CaptureSnapshot copies nothing, because a state never changes.
func (m *Machine) CaptureSnapshot() (raft.SnapshotView, error) { return view{m.state}, nil }

func (v view) WriteTo(_ context.Context, w io.Writer) error {
	_, err := w.Write(encode(v.State))
	return err
}

func (view) Close() error { return nil }

// RestoreFrom implements raft.StreamingStateMachine.
func (m *Machine) RestoreFrom(_ context.Context, r io.Reader) error {
	snapshot, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	state, err := Decode(snapshot)
	if err == nil {
		m.state = state
		m.copy.publish(state)
	}
	return err
}

// CheckBackup refuses all. A restore into the running group stays in its history, so the numbers of groups would be used again.
func (m *Machine) CheckBackup(context.Context, io.Reader) (raft.Index, error) {
	return 0, errors.New("the catalog of a fleet is never replaced: restore its tables, with raftctl restore")
}
