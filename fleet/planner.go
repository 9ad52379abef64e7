package fleet

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/fleet/internal/plan"
)

const (
	pausePerReplica = 100 * time.Microsecond // after each step, so that surveys leave time for the work that they watch
	settledRests    = 10                     // between two surveys of a fleet that has nothing to do
)

// planner carries out the decisions of package plan, for one term of the catalog's leader. It decides nothing.
type planner struct {
	*Fleet
	node     *raft.Node
	began    time.Time
	rules    plan.Planner
	surveyor surveyor
	last     plan.Survey
	followed *catalog.State // the last one that a command has followed

	tasks        sync.WaitGroup
	round        *round      // the last one
	isRecasting  atomic.Bool // the members of the catalog are being changed
	status       atomic.Pointer[Status]
	asked        chan struct{} // holds one token while a caller waits for a step
	nextStepDone atomic.Pointer[chan struct{}]
}

func (f *Fleet) plan(ctx context.Context, node *raft.Node) {
	p := &planner{Fleet: f, node: node, began: time.Now(), asked: make(chan struct{}, 1)}
	p.rules = plan.Planner{ElectionTimeout: f.timeouts(1), DeadAfter: f.config.DeadAfter}
	p.nextStepDone.Store(new(make(chan struct{})))
	f.planner.Store(p)
	defer f.planner.CompareAndSwap(p, nil)
	defer p.tasks.Wait()
	for ctx.Err() == nil {
		select {
		case <-p.asked:
		default:
		}
		done := p.nextStepDone.Swap(new(make(chan struct{})))
		state, changed := f.catalog.State()
		isUrgent := p.step(ctx, state)
		close(*done)
		p.rest(ctx, isUrgent, changed)
	}
}

// rest waits until the next step is due. While the fleet is settled, most steps are replaced by a call that shows that all hosts answer.
func (p *planner) rest(ctx context.Context, isUrgent bool, changed <-chan struct{}) {
	replicas := 0
	state, _ := p.catalog.State()
	for _, t := range state.Tables {
		replicas += catalog.Replicas * len(t.Shards)
	}
	if p.pause(ctx, max(time.Duration(replicas)*pausePerReplica, p.timeouts(0.1)), nil) != nil || isUrgent {
		return
	}
	var roundEnded <-chan struct{}
	if p.round != nil && !p.round.isSeen {
		roundEnded = p.round.ended
	}
	hosts := slices.Collect(maps.Keys(p.last.Reports))
	for range settledRests {
		select {
		case <-time.After(p.timeouts(2)):
			if p.status.Load().Settled && p.node.Status().ConfigurationIndex == p.last.Leader.ConfigurationIndex &&
				each(hosts, len(hosts), func(id raft.NodeID) error { return p.ping(ctx, id) }) == nil {
				continue
			}
		case <-changed:
		case <-roundEnded:
		case <-p.asked:
		case <-ctx.Done():
		}
		return
	}
}

// step returns whether the next one should follow soon.
func (p *planner) step(ctx context.Context, state *catalog.State) (isUrgent bool) {
	survey := plan.Survey{Catalog: state, Leader: p.node.Status(), Failures: p.last.Failures}
	isIdle := p.round == nil || p.round.hasEnded()
	if isIdle && p.round != nil && !p.round.isSeen {
		survey.Failures, p.round.isSeen = p.round.failures, true
	}
	survey.Reports, survey.Silences = p.surveyor.askAll(ctx, p.Fleet, state, survey.Leader.Members)
	last := p.status.Load()
	if ctx.Err() != nil || last != nil && last.Settled && isSame(survey, p.last) {
		return false
	}
	d := p.rules.Step(time.Since(p.began), survey)
	p.last = survey
	p.status.Store(&d.Status)
	p.logChanges(last, &d.Status)
	if !isIdle && p.round.premise != d.Premise {
		p.round.cancel()
	}
	if now, _ := p.catalog.State(); isIdle && now == state && len(d.Round.Moves)+len(d.Round.Leftovers) > 0 {
		p.round = p.beginRound(ctx, &d, survey.Leader.Term)
	}
	if len(d.Roles)+len(d.Add) > 0 && !p.isRecasting.Swap(true) {
		p.tasks.Go(func() { p.recast(ctx, d.Roles, d.Add, survey.Leader.ConfigurationIndex) })
	}
	// A host stores that an entry is committed only with the next one. So a command follows each change, if only an empty one.
	// Otherwise a host that restarts without a leader would lack the last change, such as the one that lets a table serve.
	if d.Command.HasPlan() || state != p.followed {
		d.Command.Random, p.followed = rand.Uint64(), state
		_, _ = p.node.Propose(ctx, d.Command.Encode()) // the next step has what has failed
	}
	return d.IsUrgent
}

// isSame compares pointers, because a report that has not changed is not sent again.
func isSame(a, b plan.Survey) bool {
	return a.Catalog == b.Catalog && a.Leader.ConfigurationIndex == b.Leader.ConfigurationIndex && maps.Equal(a.Reports, b.Reports) &&
		slices.Equal(a.Leader.OtherCluster, b.Leader.OtherCluster)
}

// recast changes the members of the catalog.
func (p *planner) recast(ctx context.Context, roles []raft.MemberChange, add []raft.Member, planned raft.Index) {
	defer p.isRecasting.Store(false)
	ctx, cancel := context.WithTimeout(ctx, p.timeouts(20))
	defer cancel()
	var err error
	if len(add) > 0 {
		err = p.node.EnsureMember(ctx, add[rand.N(len(add))]) // so one that fails holds up no other
	} else {
		_, err = p.node.ChangeMembers(ctx, planned, roles...)
	}
	if err != nil && ctx.Err() == nil {
		p.warnings.Info("cannot change the members of the catalog yet", zap.String("because", err.Error()))
	}
}

// logChanges has a line for each host whose state has changed.
func (p *planner) logChanges(before, after *Status) {
	was := map[raft.NodeID]string{}
	if before != nil {
		for _, h := range before.Hosts {
			was[h.ID] = h.State
		}
	}
	for _, h := range after.Hosts {
		if h.State == was[h.ID] {
			continue
		} else if h.State == "dead" {
			p.log.Warn("replace host", zap.String("peer", string(h.ID)), zap.String("because", "it has been silent for DeadAfter: "+h.Trouble))
		} else if before != nil {
			p.log.Info("host is "+h.State, zap.String("peer", string(h.ID)))
		}
	}
}
