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
	for _, b := range []batch{e.deletions(plan.Leftovers), e.moves(newPlanner(hosts, Goal{}), plan.Moves)} {
		for i, err := range e.perform(ctx, b, 0) {
			if err != nil {
				failures = append(failures, Failure{b.tasks[i].group, err})
			}
		}
	}
	return failures
}

// change is what makes a move or a deletion the same in the next plan.
type change struct {
	group      raft.GroupID
	from, to   raft.NodeID
	isDeletion bool // of the replica on from
}

// task is a change, with the host to which it falls.
type task struct {
	change
	host raft.NodeID // empty: none answers
	do   func(context.Context, Host) error
}

// batch is the tasks of one kind that can begin now.
type batch struct {
	tasks  []task
	left   int // with those that cannot
	report func(done, total int)
}

// moves leaves each later move of a group to a plan that has seen the outcome of the first. A move that is under way keeps its
// place, so that Parallel bounds the transfers too.
func (e Executor) moves(p *planner, moves []Move) batch {
	b := batch{left: len(moves), report: e.OnMove}
	for _, m := range slices.CompactFunc(slices.Clone(moves), func(a, b Move) bool { return a.Group == b.Group }) {
		b.tasks = append(b.tasks, task{change{group: m.Group, from: m.From, to: m.To.ID}, p.moverOf(m), func(ctx context.Context, h Host) error {
			for {
				if isMade, err := h.Move(ctx, m); isMade || err != nil {
					return err
				} else if err := pause(ctx); err != nil {
					return err
				}
			}
		}})
	}
	return b
}

// deletions takes leftovers for which a leader vouches.
func (e Executor) deletions(leftovers []Leftover) batch {
	b := batch{left: len(leftovers), report: e.OnDelete}
	for _, l := range leftovers {
		if l.IsRemoved {
			b.tasks = append(b.tasks, task{change{group: l.Group, from: l.Host, isDeletion: true}, l.Host, func(ctx context.Context, h Host) error {
				return h.DeleteRemoved(ctx, l.Group)
			}})
		}
	}
	return b
}

// perform returns the answer to each task. A failure holds up no other. done counts those of earlier batches.
func (e Executor) perform(ctx context.Context, b batch, done int) []error {
	answers, total := slices.Repeat([]error{errors.New("the context has ended before its turn")}, len(b.tasks)), done+b.left
	var mu sync.Mutex // guards done
	_ = recovery.Each(ctx, len(b.tasks), cmp.Or(max(0, e.Parallel), 16), nil, func(ctx context.Context, i int) error {
		if t := b.tasks[i]; t.host == "" {
			answers[i] = errors.New("no data member answers")
		} else if e.Hosts[t.host] == nil {
			answers[i] = fmt.Errorf("it falls to %s, which is not among the executor's hosts", t.host)
		} else if answers[i] = t.do(ctx, e.Hosts[t.host]); answers[i] == nil && b.report != nil {
			mu.Lock()
			defer mu.Unlock()
			done++
			b.report(done, total)
		}
		return nil
	})
	return answers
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
