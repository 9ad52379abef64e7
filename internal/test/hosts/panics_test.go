package hosts_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// requireStopsAlone requires that a panic with the text "a bug" stops a node, and that group 2 goes on.
func (f *fleet) requireStopsAlone(n *raft.Node) {
	f.t.Helper()
	testenv.Await(f.t, n.Done(), "the stop")
	require.ErrorContains(f.t, n.Err(), "panicked: a bug")
	f.propose(2, "still")
}

func TestPanicInAdmitStopsOnlyItsReplica(t *testing.T) {
	t.Parallel()
	o := options{configure: func(c *raft.HostConfig) {
		c.Admit = func(context.Context, raft.JoinRequest) error { panic("a bug") }
	}}
	inBubble(t, 2, o, func(t *testing.T, f *fleet) {
		f.foundAlone(2)
		f.create("b", 1, "a", "b")
		f.requireStopsAlone(f.node("a", 1))
		require.Len(t, f.create("a", 1).Status().Members, 1, "a panic is no consent")
	})
}

func TestPanicInTheCallbackOfAnAppliedCommandStopsOnlyItsReplica(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, options{}, func(t *testing.T, f *fleet) {
		f.foundAlone(2)
		n, called := f.node("a", 1), make(chan struct{}, 8)
		for i := range cap(called) {
			n.ProposeAsync(nil, func(raft.Result, error) {
				called <- struct{}{}
				if i > 0 { // the first is applied alone
					panic("a bug")
				}
			})
		}
		f.requireStopsAlone(n)
		for range cap(called) {
			testenv.Await(t, called, "each callback")
		}
	})
}

// brokenDatabase is a durable state machine that panics when it is first read.
type brokenDatabase struct{ fixture.Counter }

func (*brokenDatabase) AppliedIndex() (raft.Index, error)             { panic("a damaged page") }
func (*brokenDatabase) Sync() (raft.Index, error)                     { return 0, nil }
func (*brokenDatabase) ApplyBatch([]raft.Command, []raft.ApplyResult) {}

func TestPanicInAppliedIndexStopsOnlyItsReplica(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, options{}, func(t *testing.T, f *fleet) {
		f.foundAlone(2)
		f.stop("a")
		f.options.open = func(_ raft.NodeID, group raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
			if group == 1 {
				return new(brokenDatabase), nil
			}
			return r, nil
		}
		f.start("a")
		require.ErrorContains(t, f.node("a", 1).Err(), "a damaged page")
		f.propose(2, "still")
	})
}
