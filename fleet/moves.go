package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/plan"
	"github.com/raft/raft/placement"
)

const (
	roundTimeouts = 60  // after which a round ends, so that slow moves hold up no other; those go on by themselves
	parallelMoves = 256 // in the whole fleet
)

// round is the moves and deletions of one decision, which a placement.Executor makes in the background.
type round struct {
	premise  string
	cancel   context.CancelFunc
	ended    chan struct{}
	failures []placement.Failure // set before ended is closed
	isSeen   bool                // a step has begun since it ended
}

func (r *round) hasEnded() bool {
	select {
	case <-r.ended:
		return true
	default:
		return false
	}
}

func (p *planner) beginRound(ctx context.Context, d *plan.Decision, term raft.Term) *round {
	ctx, cancel := context.WithTimeout(ctx, p.timeouts(roundTimeouts))
	r := &round{premise: d.Premise, cancel: cancel, ended: make(chan struct{})}
	slots := map[raft.NodeID]chan nothing{}
	executor := placement.Executor{Hosts: map[raft.NodeID]placement.Host{}, Parallel: parallelMoves, OnMove: func(int, int) { p.moves.Add(1) }}
	for _, o := range d.Overviews {
		id := o.Status.ID
		executor.Hosts[id], slots[id] = mover{p.Fleet, id, term, d.Views, slots}, make(chan nothing, max(0, d.Slots[id]))
	}
	p.tasks.Go(func() {
		defer close(r.ended)
		defer cancel()
		if _, err := p.node.Read(ctx, raft.ReadOptions{Level: raft.ReadConfirmed}); err != nil { // another planner may have taken over
			return
		}
		before := p.moves.Load()
		failures := executor.Round(ctx, d.Overviews, d.Round)
		if len(d.Round.Moves) > 0 {
			p.warnings.Info("move replicas", zap.Uint64("made", p.moves.Load()-before), zap.Int("planned", len(d.Round.Moves)), zap.String("because", d.Round.Moves[0].Reason))
		}
		if ctx.Err() == nil && len(failures) > 0 {
			r.failures = failures
			_ = p.pause(ctx, p.timeouts(1), nil) // before they are tried again
		}
	})
	return r
}

// mover is a placement.Host behind raft.Host.Call.
type mover struct {
	*Fleet
	id    raft.NodeID
	term  raft.Term
	views map[raft.GroupID]*raft.GroupStatus
	slots map[raft.NodeID]chan nothing // one token for each replica that a host is receiving
}

// moveOrder is fenced twice: by the term of its planner, and by the members for which it was planned.
type moveOrder struct {
	Move             placement.Move
	Term             raft.Term
	Voters, Learners []raft.NodeID
}

var errPaused = errors.New("the fleet is paused")

func (m mover) Move(ctx context.Context, move placement.Move) (isMade bool, err error) {
	view := m.views[move.Group]
	if slots := m.slots[move.To.ID]; move.To.ID != "" && move.To.ID != view.Promoting {
		if cap(slots) == 0 {
			return false, fmt.Errorf("%s is receiving as many replicas as it may", move.To.ID)
		}
		select {
		case slots <- nothing{}:
			defer func() { <-slots }()
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	if state, _ := m.catalog.State(); state.Paused {
		return false, errPaused
	}
	_, err = ask[nothing](ctx, m.Fleet, m.id, roundTimeouts, callMove, moveOrder{move, m.term, view.Voters, view.Learners})
	return err == nil, err
}

func (f *Fleet) serveMove(ctx context.Context, order moveOrder) (nothing, error) {
	if node, ok := f.host.Node(catalogGroup); ok && node.Leader().Term > order.Term {
		return nothing{}, errors.New("the catalog has a later leader than the one that has planned the move")
	}
	if node, ok := f.host.Node(order.Move.Group); ok {
		if voters, learners := rolesOf(node.Status().Members); !slices.Equal(voters, order.Voters) || !slices.Equal(learners, order.Learners) {
			return nothing{}, errors.New("its members have changed since the move was planned")
		}
	}
	isMade, err := placement.Local{Host: f.host}.Move(ctx, order.Move)
	if err == nil && !isMade {
		err = errors.New("it is still under way")
	}
	return nothing{}, err
}

func rolesOf(members []raft.Member) (voters, learners []raft.NodeID) {
	for _, m := range members {
		if m.Role == raft.Learner {
			learners = append(learners, m.ID)
		} else {
			voters = append(voters, m.ID)
		}
	}
	return voters, learners
}

func (m mover) DeleteRemoved(ctx context.Context, group raft.GroupID) error {
	_, err := ask[nothing](ctx, m.Fleet, m.id, roundTimeouts, callDelete, deletionOrder{group, m.views[group].Leader})
	return err
}
