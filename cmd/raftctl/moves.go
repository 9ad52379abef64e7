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
	"sync"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/placement"
)

// retire and rebalance keep no state. Each round asks the hosts, plans, and makes the moves. So a command that is repeated goes on
// where the last one ended, and a move that was under way is completed by its group's leader.

const (
	roundPause = 500 * time.Millisecond // after a round that has moved nothing

	// maxFailedRounds is how many rounds in a row may only fail.
	maxFailedRounds = 3

	// removalTimeout is how long a removed replica gets to find that out.
	removalTimeout = 5 * time.Second
)

// mover is one run of retire or rebalance.
type mover struct {
	*tool
	goal placement.Goal

	fleet fleet            // of the last round
	plan  placement.Result // likewise

	mu       sync.Mutex // guards what follows
	moved    int
	deleted  int
	failures findings // of the last round

	openedWitnesses map[raft.NodeID]bool // hosts that were refused for that, which later plans avoid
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
	if m.fleet, err = m.findHosts(ctx); err != nil {
		return err
	}
	m.warnOfSkipped()
	m.plan = placement.Plan(m.fleet.overviews, m.goal)
	if absent := slices.DeleteFunc(m.fleet.absent(), m.retires); len(absent) > 0 {
		m.warnf("the hosts %v do not answer or are not in -addr. They count as down.", absent)
	}
	if err := m.checkRetiring(); err != nil {
		return err
	}
	if m.dryRun {
		return m.print(m.plan, m.describePlan()...)
	}
	if len(m.plan.Moves)+len(m.leftovers()) > 0 || m.hasPassingObstacle() {
		if err := m.confirm(append([]row{m.fleet.describe()}, m.describePlan()...), "move the replicas"); err != nil {
			return err
		}
	}
	ctx, stop := m.untilSignal(ctx)
	defer stop()
	if err := m.drainRetiring(ctx); err != nil {
		return err
	}
	if err := m.moveAll(ctx); err != nil {
		return fmt.Errorf("%w; %d moves are made, and those under way go on: repeat the command", err, m.moved)
	}
	if err := m.deleteLeftovers(ctx); err != nil {
		return err
	}
	return m.report()
}

// checkRetiring refuses a name that nothing knows, because a script would go on to wipe the host that was meant. Only a recovery
// explains such a name: it drops the lost hosts from its groups, which then lack voters.
func (m *mover) checkRetiring() error {
	const recoveredTerm = 1 << 32 // no election reaches it
	isRecovered := func(r replica) bool { return r.isMember() && r.Term >= recoveredTerm && len(r.Voters) < m.goal.Voters }
	if m.force || slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(m.fleet.replicas))...), isRecovered) {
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
		host, answers := m.fleet.nodes[id]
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

// survey asks the hosts that have answered so far. A host that has gone down since is left out from then on.
func (m *mover) survey(ctx context.Context) (err error) {
	if m.fleet, err = m.askFleet(ctx); err != nil && ctx.Err() == nil {
		m.fleet, err = m.findHosts(ctx)
	}
	m.plan = placement.Plan(m.fleet.overviews, m.goal)
	return err
}

// moveAll makes rounds until no move is left, or nothing gets further. It leaves the last plan.
func (m *mover) moveAll(ctx context.Context) error {
	progress := m.progress("moves made")
	for failedRounds, patientUntil := 0, time.Now().Add(m.timeout); ; {
		before, total := m.moved, m.moved+len(m.plan.Moves)
		if err := m.moveOnce(ctx, func() { progress(m.moved, total) }); err != nil {
			return err
		}
		switch {
		case m.moved > before || m.hasTransfers():
			failedRounds, patientUntil = 0, time.Now().Add(m.timeout)
		case len(m.plan.Moves) > 0:
			failedRounds++
		}
		if len(m.plan.Moves) == 0 && (!m.hasPassingObstacle() || time.Now().After(patientUntil)) || failedRounds == maxFailedRounds {
			return nil
		}
		if m.moved == before && !pause(ctx, roundPause) {
			return context.Cause(ctx)
		}
		if err := m.survey(ctx); err != nil {
			return err
		}
	}
}

// hasTransfers reports whether a group that the plan waits for is sending a snapshot.
func (m *mover) hasTransfers() bool {
	return len(m.plan.Moves) == 0 && slices.ContainsFunc(m.plan.Obstacles, func(f placement.Finding) bool {
		return f.Passes && slices.ContainsFunc(m.fleet.replicas[f.Group], func(r replica) bool { return len(r.Transfers) > 0 })
	})
}

// moveOnce makes the moves of the plan, those of each group in their order. It calls moved under mu.
func (m *mover) moveOnce(ctx context.Context, moved func()) error {
	var byGroup [][]placement.Move
	for i, move := range m.plan.Moves {
		if i == 0 || move.Group != m.plan.Moves[i-1].Group {
			byGroup = append(byGroup, nil)
		}
		byGroup[len(byGroup)-1] = append(byGroup[len(byGroup)-1], move)
	}
	m.failures = findings{}
	return recovery.Each(ctx, len(byGroup), int(m.parallel), nil, func(ctx context.Context, i int) error {
		for _, move := range byGroup[i] {
			err := m.makeMove(ctx, move)
			if ctx.Err() != nil || errors.Is(err, errReadOnly) || errors.As(err, new(deniedError)) {
				return cmp.Or(context.Cause(ctx), err)
			}
			if !m.record(move, err, moved) {
				break
			}
		}
		return nil
	})
}

func (m *mover) record(move placement.Move, err error, moved func()) (hasMoved bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.failures.add(move.Group, err.Error())
		m.noteWitness(move.To.ID, err)
		return false
	}
	m.moved++
	moved()
	return true
}

// noteWitness matches the error's text, because HTTP loses the type.
func (m *mover) noteWitness(host raft.NodeID, err error) {
	if text := err.Error(); strings.Contains(text, string(host)+" is a witness") || strings.Contains(text, " are witnesses") {
		if m.openedWitnesses == nil {
			m.openedWitnesses = map[raft.NodeID]bool{}
		}
		m.openedWitnesses[host] = true
	}
}

// makeMove repeats its request while that only takes longer than -timeout, so that a replica may have any size.
func (m *mover) makeMove(ctx context.Context, move placement.Move) error {
	r := memberRequest(move.To, move.From)
	if move.To.ID == "" {
		r = request{method: http.MethodDelete, path: "/members/" + url.PathEscape(string(move.From))}
	}
	members := m.fleet.dataMembersOf(move.Group)
	if len(members) == 0 {
		return errors.New("no data member answers")
	}
	isOld := func(n node) bool { return strings.HasPrefix(n.base, m.fleet.nodes[move.From].base+"/groups/") }
	if move.To.ID != "" { // the old member may stop before it answers
		slices.SortStableFunc(members, func(a, b node) int { return falseFirst(isOld(a), isOld(b)) })
	}
	for {
		began := time.Now()
		err := m.call(ctx, members, r, new(object))
		if exitCode(err) != exitUnknown || time.Since(began) < m.timeout || m.probe(ctx, members[0].base).err != nil {
			return err
		}
		fmt.Fprintf(m.stderr, "Progress: %s is still receiving group %d.\n", printable(string(move.To.ID)), move.Group)
	}
}

// leftovers returns those that this command is responsible for.
func (m *mover) leftovers() []placement.Leftover {
	return slices.DeleteFunc(slices.Clone(m.plan.Leftovers), func(l placement.Leftover) bool { return !m.goal.Balance && !m.retires(l.Host) })
}

// deleteLeftovers deletes a replica once both its group's leader and the replica itself know of its removal.
func (m *mover) deleteLeftovers(ctx context.Context) error {
	for end := time.Now().Add(removalTimeout); ; {
		all := m.leftovers()
		removed := slices.DeleteFunc(slices.Clone(all), func(l placement.Leftover) bool { return !l.IsRemoved })
		before := m.deleted
		err := recovery.Each(ctx, len(removed), int(m.parallel), m.progress("removed replicas deleted"), func(ctx context.Context, i int) error {
			r := request{method: http.MethodDelete, path: fmt.Sprint("/groups/", removed[i].Group, "?removed=true")}
			if m.call(ctx, []node{m.fleet.nodes[removed[i].Host]}, r, new(object)) == nil { // otherwise the last survey shows it
				m.mu.Lock()
				defer m.mu.Unlock()
				m.deleted++
			}
			return nil
		})
		if err != nil || len(all) == 0 || m.deleted == before && time.Now().After(end) {
			return err
		}
		if m.deleted-before < len(all) && !pause(ctx, roundPause) {
			return context.Cause(ctx)
		}
		if err := m.survey(ctx); err != nil {
			return err
		}
	}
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
