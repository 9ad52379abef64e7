package fleet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"

	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/catalog"
)

// This host's replica of the catalog.

// keepCatalog keeps the replica running, and plans while it leads.
func (f *Fleet) keepCatalog() {
	for {
		node, ok := f.host.Node(catalogGroup)
		if ok {
			_ = node.WhileLeading(f.ctx, func(ctx context.Context) { f.plan(ctx, node) }) // it ends with the replica, or with the host
		}
		if f.pause(f.ctx, f.timeouts(4), nil) != nil {
			return
		}
		state, _ := f.catalog.State()
		if node, ok = f.host.Node(catalogGroup); ok && node.Err() == nil || state.Hosts[f.config.Host.ID].Stage == catalog.Retired {
			continue // a leader has opened it again, or an operator has stopped it
		}
		peers := map[raft.NodeID]string{}
		for _, id := range f.allHosts(state) {
			peers[id] = state.Hosts[id].Address
		}
		maps.Copy(peers, f.config.Host.Peers)
		delete(peers, f.config.Host.ID) // only a start may found a fleet
		if _, err := f.host.Create(f.ctx, catalogGroup, peers); err != nil && f.ctx.Err() == nil {
			f.warnings.Warn("cannot start the catalog", zap.String("because", err.Error()))
		}
	}
}

// admit is the Config.Admit of the catalog. A new host joins as a learner, and the planner chooses the voters. The leader
// drops the answer for a member that has changed meanwhile, so it does not go on to promote this one.
func (f *Fleet) admit(ctx context.Context, request raft.JoinRequest) error {
	if state, _ := f.catalog.State(); state.Hosts[request.Member.ID].Stage == catalog.Retired {
		return fmt.Errorf("%s is retired: give the host a new id", request.Member.ID)
	}
	if admit := f.config.Host.Admit; admit != nil {
		if err := admit(ctx, request); err != nil {
			return err
		}
	}
	node, ok := f.host.Node(catalogGroup)
	if request.Current != nil || !ok {
		return nil
	}
	return node.AddLearner(ctx, request.Member)
}

// withCatalog repeats a call of the replica while that fails without an effect.
func (f *Fleet) withCatalog(ctx context.Context, call func(*raft.Node) error) error {
	for reason := "this host has no replica of it"; ; {
		if node, ok := f.host.Node(catalogGroup); ok {
			err := call(node)
			if err == nil || errors.Is(err, raft.ErrOutcomeUnknown) || errors.Is(err, raft.ErrTooLarge) || errors.As(err, new(*raft.ApplyError)) {
				return err
			}
			if reason = node.Status().Reason; reason == "" {
				reason = err.Error()
			}
		}
		if state, _ := f.catalog.State(); state.Hosts[f.config.Host.ID].Stage == catalog.Retired {
			return fmt.Errorf("%w: host %s is retired: ask another", raft.ErrStopped, f.config.Host.ID)
		}
		if err := f.pause(ctx, f.timeouts(0.2), nil); err != nil {
			return notAccepted(fmt.Errorf("%w; the catalog does not answer: %s", err, reason))
		}
	}
}

// readCatalog returns a state that has all that was committed before the call, and an index that it has reached.
func (f *Fleet) readCatalog(ctx context.Context) (state *catalog.State, index raft.Index, err error) {
	err = f.withCatalog(ctx, func(node *raft.Node) (err error) {
		index, err = node.Read(ctx, raft.ReadOptions{Level: raft.ReadConfirmed, Retry: true})
		state, _ = f.catalog.State()
		return err
	})
	return state, index, err
}

// changeCatalog returns once this host has applied a command. Its refusal matches one of catalog.Errors.
func (f *Fleet) changeCatalog(ctx context.Context, c catalog.Command) error {
	c.Random = rand.Uint64()
	err := f.withCatalog(ctx, func(node *raft.Node) error {
		_, err := node.Execute(ctx, c.Encode())
		if errors.Is(err, raft.ErrReplyDropped) {
			return unknown(err)
		}
		return err
	})
	if refusal, ok := errors.AsType[*raft.ApplyError](err); ok {
		return refusal.Err
	}
	return err
}

// awaitCatalog waits until this host's copy shows that a change is complete, which the planner goes on with in any case.
func (f *Fleet) awaitCatalog(ctx context.Context, what string, isDone func(*catalog.State) bool) error {
	for reason := ""; ; {
		state, changed := f.catalog.State()
		if isDone(state) {
			return nil
		}
		if err := f.pause(ctx, f.timeouts(1), changed); err != nil {
			return unknown(fmt.Errorf("%w; the fleet goes on %s%s", err, what, reason))
		}
		if now, _ := f.catalog.State(); now == state {
			if status := f.lastStatus(ctx, false); status.Reason != "" && ctx.Err() == nil {
				reason = ": " + status.Reason
			}
		}
	}
}
