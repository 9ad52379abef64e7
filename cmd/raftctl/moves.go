package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/placement"
)

// roundPause is how long a command waits before it asks the hosts again.
const roundPause = 500 * time.Millisecond

// mover is one run of retire or rebalance.
type mover struct {
	*tool
	goal placement.Goal

	survey survey           // at the start
	plan   placement.Result // likewise
}

func (t *tool) retire(ctx context.Context) error {
	m := &mover{tool: t, goal: placement.Goal{Voters: int(t.voters)}}
	for _, id := range strings.FieldsFunc(strings.Join(t.args, ","), func(r rune) bool { return r == ',' }) {
		m.goal.Retire = append(m.goal.Retire, raft.NodeID(id))
	}
	if len(m.goal.Retire) == 0 {
		return failf(exitUsage, "the arguments are %q: want raftctl %s", t.args, t.command.usage())
	}
	return m.run(ctx)
}

func (t *tool) rebalance(ctx context.Context) error {
	return (&mover{tool: t, goal: placement.Goal{Voters: int(t.voters), Balance: true}}).run(ctx)
}

func (m *mover) run(ctx context.Context) (err error) {
	if err = m.findCluster(ctx); err == nil && !m.hasFleet() { // a fleet needs no slow address
		m.survey, err = m.awaitHosts(ctx)
	}
	if err != nil {
		return err
	}
	if m.hasFleet() || m.survey.hasFleet {
		return m.onFleet(ctx, m.leaveToPlanner, "force", "dry-run", "voters", "parallel")
	}
	m.warnOfSkipped()
	m.plan = placement.Plan(m.survey.overviews, m.goal)
	if absent := slices.DeleteFunc(m.survey.absent(), m.retires); len(absent) > 0 {
		m.warnf("the hosts %v do not answer or are not in -addr. They count as down.", absent)
	}
	if err := cmp.Or(m.checkHosts(), m.checkRetiring()); err != nil {
		return err
	}
	if m.dryRun {
		return m.print(m.plan, m.describePlan()...)
	}
	if len(m.plan.Moves) > 0 || slices.ContainsFunc(m.plan.Leftovers, m.goal.Deletes) || m.hasPassingObstacle() {
		if err := m.confirm(append([]row{m.survey.describe()}, m.describePlan()...), "move the replicas"); err != nil {
			return err
		}
	}
	ctx, stop := m.untilSignal(ctx)
	defer stop()
	if err := m.drainRetiring(ctx); err != nil {
		return err
	}
	outcome, err := m.execute(ctx)
	if err != nil && !errors.Is(err, placement.ErrUnfinished) {
		return fmt.Errorf("%w; %d moves are made, and those under way go on: repeat the command", err, outcome.Moved)
	}
	return m.report(outcome, err == nil)
}

func (m *mover) leaveToPlanner(f *fleet, ctx context.Context) error {
	if m.goal.Balance {
		return f.awaitBalance(ctx)
	}
	return f.retireHosts(ctx, m.goal.Retire)
}

// checkHosts refuses a part of the hosts from which the goal would only seem to be reached.
func (m *mover) checkHosts() error {
	if len(m.survey.groups()) == 0 {
		return errors.New("the hosts that answer have no group, and nothing is changed: give -addr all hosts")
	}
	if unasked := m.survey.unasked(); m.goal.Balance && len(unasked) > 0 {
		return fmt.Errorf("the hosts %v seem to run but cannot be asked, and nothing is changed: give -addr all hosts", unasked)
	}
	return nil
}

// leftOut returns the hosts that could take no replica, sorted.
func (m *mover) leftOut() []raft.NodeID {
	ids := m.survey.absent()
	for _, o := range m.survey.overviews {
		if o.Status.Draining {
			ids = append(ids, o.Status.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// checkRetiring refuses a name that nothing knows, because a script would go on to wipe the host that was meant. Only a recovery
// explains such a name: it drops the lost hosts from its groups, which then lack voters.
func (m *mover) checkRetiring() error {
	const recoveredTerm = 1 << 32 // no election reaches it
	isRecovered := func(r replica) bool { return r.isMember() && r.Term >= recoveredTerm && len(r.Voters) < m.goal.Voters }
	if m.force || slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(m.survey.replicas))...), isRecovered) {
		return nil
	}
	for _, id := range m.goal.Retire {
		if _, isKnown := m.plan.Replicas[id]; !isKnown {
			return fmt.Errorf("no host answers as %q, no group has it as a member, and nothing is changed: the IDs of the hosts are %v. "+
				"If it is retired already, leave it out, or accept that with -force", id, slices.Sorted(maps.Keys(m.plan.Replicas)))
		}
	}
	return nil
}

func (m *mover) retires(id raft.NodeID) bool { return slices.Contains(m.goal.Retire, id) }

func (m *mover) hasPassingObstacle() bool {
	return slices.ContainsFunc(m.plan.Obstacles, func(f placement.Finding) bool { return f.Passes })
}

// drainRetiring keeps the hosts that retire from getting new replicas, and moves their leaders first. Each is then handed over once.
func (m *mover) drainRetiring(ctx context.Context) error {
	for _, id := range m.goal.Retire {
		host, answers := m.survey.nodes[id]
		if !answers || len(m.plan.Moves) == 0 {
			continue
		}
		err := m.call(ctx, []node{host}, post(drainPath, nil), new(object))
		if errors.Is(err, errReadOnly) { // a group that finds no successor is handed over by its move
			return err
		}
	}
	return nil
}

// execute asks the hosts that have answered so far. A host that has gone down since is left out from then on.
func (m *mover) execute(ctx context.Context) (placement.Outcome, error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	executor := placement.Executor{
		Hosts: map[raft.NodeID]placement.Host{}, Parallel: int(m.parallel), Patience: m.timeout,
		OnMove: m.progress("moves made"), OnDelete: m.progress("removed replicas deleted"),
	}
	return executor.Run(ctx, m.goal, func(ctx context.Context) ([]raft.HostOverview, error) {
		s, err := m.surveyHosts(ctx)
		if err != nil && ctx.Err() == nil {
			s, err = m.findHosts(ctx)
		}
		if s.hasFleet { // it did not answer at the start
			abort(errors.New("one of the addresses is that of a fleet, whose planner alone moves replicas"))
			return nil, context.Cause(ctx)
		}
		for id, n := range s.nodes {
			executor.Hosts[id] = remoteHost{m.tool, n.base, abort}
		}
		return s.overviews, err
	})
}

// remoteHost is a placement.Host behind an admin handler.
type remoteHost struct {
	*tool
	base  string
	abort context.CancelCauseFunc // for a refusal that every other group would get too
}

// Move takes an answer that only takes longer than -timeout for a move under way, so that a replica may have any size.
func (h remoteHost) Move(ctx context.Context, move placement.Move) (isMade bool, err error) {
	r := memberRequest(move.To, move.From)
	if move.To.ID == "" {
		r = request{method: http.MethodDelete, path: "/members/" + url.PathEscape(string(move.From))}
	}
	replica, began := fmt.Sprint(h.base, "/groups/", move.Group), time.Now()
	err = h.ask(ctx, replica, r)
	if exitCode(err) != exitUnknown || time.Since(began) < h.timeout || h.probe(ctx, replica).err != nil {
		return err == nil, err
	}
	fmt.Fprintf(h.stderr, "Progress: %s is still receiving group %d.\n", printable(string(move.To.ID)), move.Group)
	return false, nil
}

func (h remoteHost) DeleteRemoved(ctx context.Context, group raft.GroupID) error {
	return h.ask(ctx, h.base, request{method: http.MethodDelete, path: fmt.Sprint("/groups/", group, "?removed=true")})
}

func (h remoteHost) ask(ctx context.Context, base string, r request) error {
	err := h.call(ctx, []node{{base: base}}, r, new(object))
	if errors.Is(err, errReadOnly) || errors.As(err, new(deniedError)) {
		h.abort(err)
	}
	return err
}

// pause waits for d, and reports false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
