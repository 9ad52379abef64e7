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
	maxIdleRounds = 3               // in a row that try moves, and end none
	removalWait   = 5 * time.Second // for a replica and its leader to confirm a removal
)

// ErrUnfinished means that [Executor.Run] gets no further. Its [Outcome] says why.
var ErrUnfinished = errors.New("placement: the goal is not reached")

var errUnconfirmed = errors.New("a host has reported it as done, and no overview shows that")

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
	r := &run{Executor: e, goal: goal, survey: survey, open: map[change]error{}}
	err := r.moveAll(ctx)
	r.closeMoves()
	if err == nil {
		err = r.deleteAll(ctx)
	}
	if err == nil && len(r.Left.Moves)+len(r.Left.Obstacles)+len(r.FailedDeletions)+len(r.Unseen) > 0 {
		err = fmt.Errorf("%w: %s", ErrUnfinished, r.firstProblem())
	}
	return r.Outcome, err
}

// run is one call of Run.
type run struct {
	Executor
	Outcome
	goal   Goal
	survey func(context.Context) ([]raft.HostOverview, error)

	seen *planner         // the last survey
	open map[change]error // the answers to the moves that no survey has shown yet
}

// change is what makes a move the same in the next plan.
type change struct {
	group    raft.GroupID
	from, to raft.NodeID
}

func (r *run) look(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	hosts, err := r.survey(ctx)
	if err == nil && len(hosts) == 0 {
		err = errors.New("placement: no host answers")
	}
	r.seen = newPlanner(hosts, r.goal)
	return err
}

func (r *run) moveAll(ctx context.Context) error {
	idleRounds, progressAt := 0, time.Now()
	for {
		if err := r.look(ctx); err != nil {
			return err
		}
		r.Left, r.Unseen = r.seen.plan(), r.seen.unseen()
		if r.confirm() || len(r.Left.Moves) == 0 && slices.ContainsFunc(r.Left.Obstacles, r.seen.awaitsTransfer) {
			idleRounds, progressAt = 0, time.Now()
		}
		isPatient := slices.ContainsFunc(r.Left.Obstacles, func(f Finding) bool { return f.Passes }) &&
			time.Since(progressAt) <= cmp.Or(r.Patience, 30*time.Second)
		if len(r.Left.Moves) == 0 && !isPatient || idleRounds == maxIdleRounds {
			return nil
		}
		moves := firstMoves(r.Left.Moves)
		answers := r.move(ctx, r.seen, moves, r.Moved, r.Moved+len(r.Left.Moves))
		for i, m := range moves {
			r.open[change{m.Group, m.From, m.To.ID}] = answers[i]
		}
		idleRounds += min(1, len(moves))
		if idleRounds > 1 || !slices.Contains(answers, nil) {
			_ = pause(ctx) // look returns its error
		}
	}
}

// confirm counts the moves that the survey shows, whatever their answers were, and reports whether there are any.
func (r *run) confirm() bool {
	before := r.Moved
	for c, answer := range r.open {
		if r.seen.shows(c) {
			r.Moved++
			delete(r.open, c)
		} else if answer == nil {
			r.open[c] = errUnconfirmed
		}
	}
	return r.Moved > before
}

// closeMoves goes by the answers, for the moves after which no survey was possible.
func (r *run) closeMoves() {
	byGroup := func(a, b change) int {
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to))
	}
	for _, c := range slices.SortedFunc(maps.Keys(r.open), byGroup) {
		if err := r.open[c]; err != nil {
			r.FailedMoves = append(r.FailedMoves, Failure{c.group, err})
		} else {
			r.Moved++
		}
	}
}

// deleteAll follows the moves, and does not plan again. A leftover may be all that shows that its host opens witnesses.
func (r *run) deleteAll(ctx context.Context) error {
	open := map[Leftover]error{} // the answers to the deletions that no survey has shown yet
	for progressAt := time.Now(); ; {
		kept, proven := r.seen.deletions()
		r.Left.Leftovers = kept
		for l := range open {
			switch state, isKnown := r.seen.stateOf(l); {
			case isKnown && state == "":
				r.Deleted, progressAt = r.Deleted+1, time.Now()
				delete(open, l)
			case isKnown && state != raft.GroupRemoved: // its group has added it again
				delete(open, l)
			}
		}
		if len(kept)+len(open) == 0 || time.Since(progressAt) > removalWait {
			break
		}
		for i, err := range r.delete(ctx, proven, r.Deleted, r.Deleted+len(kept)) {
			open[proven[i]] = cmp.Or(err, errUnconfirmed)
		}
		_ = pause(ctx) // look returns its error
		if err := r.look(ctx); err != nil {
			return err
		}
	}
	for l, err := range open {
		r.FailedDeletions = append(r.FailedDeletions, Failure{l.Group, fmt.Errorf("on %s: %w", l.Host, err)})
	}
	slices.SortFunc(r.FailedDeletions, func(a, b Failure) int { return cmp.Compare(a.Group, b.Group) })
	return nil
}

func (r *run) firstProblem() string {
	switch failures := slices.Concat(r.FailedMoves, r.FailedDeletions); {
	case len(r.Left.Obstacles) > 0:
		return fmt.Sprintf("group %d cannot move: %s", r.Left.Obstacles[0].Group, r.Left.Obstacles[0].Reason)
	case len(r.Unseen) > 0:
		return fmt.Sprintf("the hosts %v do not answer, and may have groups that no other host has", r.Unseen)
	case len(failures) > 0:
		return fmt.Sprintf("group %d: %v", failures[0].Group, failures[0].Err)
	default:
		return "moves are left"
	}
}
