package placement

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/raft/raft"
)

const (
	maxIdleRounds = 3               // in a row that try something, and end nothing
	removalWait   = 5 * time.Second // for a replica and its leader to confirm a removal
)

// ErrUnfinished means that [Executor.Run] gets no further. Its [Outcome] says why.
var ErrUnfinished = errors.New("placement: the goal is not reached")

// Outcome is how far [Executor.Run] has come.
type Outcome struct {
	Moved, Deleted int

	// Left is the last plan. Its Leftovers are the replicas that are kept although the goal deletes them, including those for
	// whose removal no leader vouches.
	Left Result

	// FailedMoves and FailedDeletions have the last error of each, sorted by group. Another move may have taken a failed one's place.
	FailedMoves, FailedDeletions []Failure

	// Unseen lists hosts that do not answer, if they may have all replicas of a group of which a retiring one is a member.
	Unseen []raft.NodeID
}

// Run plans and moves in rounds until the goal is reached, and then deletes the replicas that [Goal.Deletes] names. survey
// returns the present overviews of all hosts that answer. Run calls it between the rounds, so it may change Hosts.
//
// Run returns nil only if a survey shows the goal. A move that has failed, or whose outcome is unknown, is tried again if
// the next plan has it. The error matches [ErrUnfinished] after three rounds without progress, for an obstacle that
// stays, for Unseen hosts, and for a deletion that fails. A replica without proof of its removal is kept, which is no error.
// Any other error is that of survey or ctx. Moves that have begun then go on.
func (e Executor) Run(ctx context.Context, goal Goal, survey func(context.Context) ([]raft.HostOverview, error)) (Outcome, error) {
	var o Outcome
	var err error
	o.Moved, o.FailedMoves, err = e.pursue(ctx, goal, survey, cmp.Or(e.Patience, 30*time.Second), func(p *planner) (batch, bool) {
		o.Left, o.Unseen = p.plan(), p.unseen()
		return e.moves(p, o.Left.Moves), slices.ContainsFunc(o.Left.Obstacles, func(f Finding) bool { return f.Passes })
	})
	if err != nil {
		return o, err
	}
	// No plan follows the deletions, because a leftover may be all that shows that its host opens witnesses.
	o.Deleted, o.FailedDeletions, err = e.pursue(ctx, goal, survey, removalWait, func(p *planner) (batch, bool) {
		all, vouchedFor := p.unwanted()
		b := e.deletions(vouchedFor)
		o.Left.Leftovers, b.left = all, len(all)
		return b, len(all) > 0
	})
	return o, cmp.Or(err, o.firstProblem())
}

// pursue makes rounds until next has no task and nothing to wait for, or nothing gets further. It counts a task once a survey
// shows it, whatever its answer was. Only if no survey can follow does it go by the answer.
func (e Executor) pursue(ctx context.Context, goal Goal, survey func(context.Context) ([]raft.HostOverview, error), patience time.Duration,
	next func(*planner) (_ batch, waits bool),
) (done int, failures []Failure, err error) {
	open := map[change]error{} // the answers to the tasks that no survey has shown yet
	for idleRounds, progressAt := 0, time.Now(); err == nil; {
		var hosts []raft.HostOverview
		if hosts, err = survey(ctx); err != nil || len(hosts) == 0 {
			err = cmp.Or(err, errors.New("placement: no host answers"))
			break
		}
		p := newPlanner(hosts, goal)
		b, waits := next(p)
		if shown := p.confirm(open); shown > 0 || len(b.tasks) == 0 && p.awaitsTransfer() {
			done, idleRounds, progressAt = done+shown, 0, time.Now()
		}
		if len(b.tasks) == 0 && (!waits || time.Since(progressAt) > patience) || len(b.tasks) > 0 && idleRounds == maxIdleRounds {
			break
		}
		answers := e.perform(ctx, b, done)
		for i, t := range b.tasks {
			open[t.change] = answers[i]
		}
		if idleRounds += min(1, len(b.tasks)); idleRounds > 1 || !slices.Contains(answers, nil) || ctx.Err() != nil {
			err = pause(ctx)
		}
	}
	for _, c := range slices.SortedFunc(maps.Keys(open), func(a, b change) int { return cmp.Compare(a.group, b.group) }) {
		if open[c] == nil {
			done++
		} else {
			failures = append(failures, Failure{c.group, open[c]})
		}
	}
	return done, failures, err
}

// firstProblem returns nil if the goal is reached.
func (o Outcome) firstProblem() error {
	failures := o.FailedDeletions
	if len(o.Left.Moves) > 0 {
		failures = slices.Concat(o.FailedMoves, []Failure{{o.Left.Moves[0].Group, errors.New("it has yet to move")}})
	}
	switch {
	case len(o.Left.Obstacles) > 0:
		return fmt.Errorf("%w: group %d cannot move: %s", ErrUnfinished, o.Left.Obstacles[0].Group, o.Left.Obstacles[0].Reason)
	case len(o.Unseen) > 0:
		return fmt.Errorf("%w: the hosts %v do not answer, and may have groups that no other host has", ErrUnfinished, o.Unseen)
	case len(failures) > 0:
		return fmt.Errorf("%w: group %d: %v", ErrUnfinished, failures[0].Group, failures[0].Err)
	default:
		return nil
	}
}
