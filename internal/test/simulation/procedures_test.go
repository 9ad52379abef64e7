package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// procedureCall is a procedure that a process runs for a caller.
type procedureCall struct {
	node    *node
	process int
	what    string
	ended   bool

	isForwarded bool
}

func (c *procedureCall) isLost() bool { return c.node.process != c.process || c.node.replica == nil }

// beginCall records a call, which must end.
func (n *node) beginCall(what string) *procedureCall {
	call := &procedureCall{node: n, process: n.process, what: what}
	n.calls = append(slices.DeleteFunc(n.calls, func(c *procedureCall) bool { return c.ended || c.isLost() }), call)
	return call
}

func (c *procedureCall) end(err error) {
	if c.ended {
		c.node.judge.Failf("every call ends once", "%s on %s ends again, with %v", c.what, c.node.id, err)
	}
	c.ended = true
}

// runProcedure has the process run a procedure. The caller stops waiting after timeout, or never if that is 0.
func (n *node) runProcedure(p procedure.Procedure, timeout time.Duration, done func(proto.Result, error)) *procedureCall {
	call := n.beginCall(fmt.Sprintf("%T", p))
	n.call(timeout, func(ctx context.Context, r *replica.Replica) {
		result, err := r.RunProcedure(ctx, p)
		call.end(err)
		done(result, err)
	})
	return call
}

// awaitCalls requires that every call ends. A member that answers and receives nothing takes longest.
func (s *simulation) awaitCalls(stop func() bool) error {
	calls := slices.Clone(s.calls) // a node that is kept away makes new ones for ever
	for began := s.world.Now(); !stop(); s.world.RunUntil(s.world.Now()+electionTimeout, stop) {
		i := slices.IndexFunc(calls, func(c *procedureCall) bool { return !c.ended && !c.isLost() })
		if i < 0 {
			break
		}
		if s.world.Now() > began+120*electionTimeout {
			return fmt.Errorf("every call ends: %s on %s does not: %s", calls[i].what, calls[i].node.id, s)
		}
	}
	return nil
}

// admit is Config.Admit. It refuses at random during the faults, and in some runs it refuses every non-member.
func (n *node) admit(_ context.Context, r proto.JoinRequest) error {
	joiner := n.nodes[n.numberOf(r.Member.ID)]
	if !n.faultsOver && n.random.IntN(5) == 0 || r.Current == nil && n.settings.onlyMembers || n.world.Now() < joiner.refusedUntil {
		n.world.Count("requests that Admit refused")
		return errors.New("not in the inventory")
	}
	if r.Current == nil {
		n.members.permit(r.Member.ID, n.world.Now(), proto.ErrRemoved)
	}
	joiner.wasAdmitted = true
	n.world.Count("requests that Admit granted")
	return nil
}
