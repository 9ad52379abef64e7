package fleet

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/fleet/internal/plan"
)

// Status is the state of a fleet: its hosts and tables, and the reason for each move and each wait.
type Status = admin.FleetStatus

// Status asks the planner, which asks all hosts. It returns within a few seconds, and does not retry. If no planner answers,
// the result has no Planner, and says why. It is Settled only if that was seen after the call began.
func (f *Fleet) Status(ctx context.Context) Status { return f.lastStatus(ctx, true) }

func (f *Fleet) lastStatus(ctx context.Context, mustBeNew bool) Status {
	reason := "this host has no replica of the catalog"
	if node, ok := f.host.Node(catalogGroup); ok {
		if leader := node.Leader().Leader; leader == "" {
			reason = "the catalog has no leader: " + node.Status().Reason
		} else if status, err := ask[Status](ctx, f, leader, 8, callStatus, mustBeNew); err != nil {
			reason = "the planner gives no status: " + err.Error()
		} else {
			status.Hosts, status.Tables = append([]admin.FleetHost{}, status.Hosts...), append([]admin.FleetTable{}, status.Tables...)
			return status
		}
	}
	state, _ := f.catalog.State()
	if state.Hosts[f.config.Host.ID].Stage == catalog.Retired {
		reason = "this host is retired: ask another"
	}
	status := plan.Outline(state)
	status.Reason = reason
	return status
}

func (f *Fleet) serveStatus(ctx context.Context, mustBeNew bool) (Status, error) {
	p, isNew := f.planner.Load(), false
	if p == nil {
		return Status{}, errors.New("it has not taken office yet, or has left it")
	}
	if done := *p.nextStepDone.Load(); mustBeNew {
		select {
		case p.asked <- struct{}{}:
		default:
		}
		_ = f.pause(ctx, f.timeouts(5), done)
		select {
		case <-done:
			isNew = f.planner.Load() == p && p.node.Leader().IsSelf
		default:
		}
	}
	status := p.status.Load()
	switch {
	case status == nil:
		return Status{}, errors.New("it is asking the hosts for the first time")
	case status.Settled && !isNew:
		old := *status
		old.Settled, old.Reason = false, "the planner is waiting for the answers of the hosts"
		return old, nil
	default:
		return *status, nil
	}
}

// Handler serves the live page, the probes, the metrics and raftctl, for this host and for the whole fleet. See
// [admin.HostHandler], and [admin.Options] for what it allows. It sets options.Delete itself.
func (f *Fleet) Handler(options admin.Options) http.Handler {
	options.Delete = func(ctx context.Context, group raft.GroupID) error {
		if !f.enter() {
			return f.ended(ctx)
		}
		defer f.work.Done()
		return f.deleteReplica(ctx, group, nil)
	}
	return admin.FleetHandler(f.host, operated{f}, options)
}

// operated is a Fleet with the methods that only the admin handler calls.
type operated struct{ *Fleet }

func (f operated) Gauges() admin.FleetGauges {
	g := admin.FleetGauges{
		Checks:    raft.Readiness{{Name: "store"}},
		Delivered: f.delivery.delivered.Load(), DeliveryFailures: f.delivery.failures.Load(), Moves: f.moves.Load(),
		StoreFull: f.store().Full() != nil, StoreDamaged: f.store().IsDamaged(),
	}
	if g.StoreDamaged { // a full host still serves, and all hosts fill up together
		g.Checks[0].Failure = errDamaged.Error()
	}
	if p := f.planner.Load(); p != nil {
		g.Status = p.status.Load()
	}
	f.delivery.mu.Lock()
	groups := slices.Collect(maps.Keys(f.delivery.pending))
	f.delivery.mu.Unlock()
	for _, group := range groups {
		if node, ok := f.host.Node(group); ok && node.Leader().IsSelf {
			if m := f.store().Machine(group); m != nil {
				h := m.Header()
				g.Events, g.EventBytes, g.FullestBacklog = g.Events+h.Events, g.EventBytes+h.EventBytes, max(g.FullestBacklog, f.store().BacklogShare(h))
			}
		}
	}
	return g
}
