package placement

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/recovery"
)

// Executor carries plans out. It stores nothing: any leader completes a move that has begun, and the next plan has what is
// left. So after an error or a crash, call it again, in any process.
type Executor struct {
	// Hosts are those that it can reach. A move falls to one data member of its group, by preference the leader. It fails if that
	// one is not here. So hosts that each have only themselves here share the moves of one plan.
	Hosts map[raft.NodeID]Host

	// Parallel is how many groups it works on at a time. Default 16.
	Parallel int

	// Patience is how long Run waits for an obstacle that passes, while no move ends and no snapshot is sent. Default 30 s.
	Patience time.Duration

	// OnMove and OnDelete, if set, are called after each move and each deletion. The calls do not overlap.
	OnMove, OnDelete func(done, total int)
}

// Failure is a move or a deletion that is not known to be done.
type Failure struct {
	Group raft.GroupID
	Err   error
}

// Round deletes the Leftovers of a plan that are removed, and makes the first move of each group. It tries each once, and
// waits for a move as long as that is under way. hosts are the overviews from which the plan was made. Round is for a program
// that decides by itself when to plan, and what to leave out. Only the next plan shows whether a goal is reached.
func (e Executor) Round(ctx context.Context, hosts []raft.HostOverview, plan Result) (failures []Failure) {
	removed, moves := removedOf(plan.Leftovers), firstMoves(plan.Moves)
	for i, err := range e.delete(ctx, removed, 0, len(removed)) {
		failures = append(failures, Failure{removed[i].Group, err})
	}
	for i, err := range e.move(ctx, newPlanner(hosts, Goal{}), moves, 0, len(plan.Moves)) {
		failures = append(failures, Failure{moves[i].Group, err})
	}
	return slices.DeleteFunc(failures, func(f Failure) bool { return f.Err == nil })
}

// firstMoves leaves each later move of a group to a plan that has seen the outcome of the first.
func firstMoves(moves []Move) []Move {
	return slices.CompactFunc(slices.Clone(moves), func(a, b Move) bool { return a.Group == b.Group })
}

func removedOf(leftovers []Leftover) []Leftover {
	return slices.DeleteFunc(slices.Clone(leftovers), func(l Leftover) bool { return !l.IsRemoved })
}

// move returns the outcome of each move. One that is under way keeps its place, so that Parallel bounds the transfers too.
func (e Executor) move(ctx context.Context, p *planner, moves []Move, done, total int) []error {
	return e.each(ctx, len(moves), done, total, e.OnMove, func(i int) error {
		host, err := e.reach(p.moverOf(moves[i]))
		for isMade := false; err == nil && !isMade; {
			if isMade, err = host.Move(ctx, moves[i]); err == nil && !isMade {
				err = pause(ctx)
			}
		}
		return err
	})
}

// delete returns the outcome of each deletion.
func (e Executor) delete(ctx context.Context, removed []Leftover, done, total int) []error {
	return e.each(ctx, len(removed), done, total, e.OnDelete, func(i int) error {
		host, err := e.reach(removed[i].Host)
		if err != nil {
			return err
		}
		return host.DeleteRemoved(ctx, removed[i].Group)
	})
}

func (e Executor) reach(id raft.NodeID) (Host, error) {
	switch {
	case id == "":
		return nil, errors.New("no data member answers")
	case e.Hosts[id] == nil:
		return nil, fmt.Errorf("it falls to %s, which is not among the executor's hosts", id)
	default:
		return e.Hosts[id], nil
	}
}

var errNotBegun = errors.New("the context has ended before its turn")

// each returns the outcomes of do for 0 to count-1. Each success adds to done.
func (e Executor) each(ctx context.Context, count, done, total int, report func(done, total int), do func(i int) error) []error {
	outcomes := slices.Repeat([]error{errNotBegun}, count)
	var mu sync.Mutex // guards done
	_ = recovery.Each(ctx, count, cmp.Or(max(0, e.Parallel), 16), nil, func(_ context.Context, i int) error {
		if outcomes[i] = do(i); outcomes[i] == nil && report != nil {
			mu.Lock()
			defer mu.Unlock()
			done++
			report(done, total)
		}
		return nil // a failure holds up no other group
	})
	return outcomes
}

// moverOf returns the member to which a move falls, or "". One that is replaced may stop before it answers. A mere removal
// needs the leader.
func (p *planner) moverOf(move Move) (best raft.NodeID) {
	g, bestRank := p.group(move.Group), -1
	if g == nil {
		return ""
	}
	for _, h := range g.holders() {
		r := g.replicas[h]
		if !isMember(g.view, h.id) || r.Witness == h.id || r.Leader == "" || r.Term < g.view.Term {
			continue
		}
		rank := 0
		if h.id != move.From || move.To.ID == "" {
			rank += 2
		}
		if r.Leader == h.id {
			rank++
		}
		if rank > bestRank {
			best, bestRank = h.id, rank
		}
	}
	return best
}

// pause waits before something is asked again.
func pause(ctx context.Context) error {
	select {
	case <-time.After(500 * time.Millisecond):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
