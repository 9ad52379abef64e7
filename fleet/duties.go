package fleet

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/fleet/internal/store"
)

// What each host does by itself.

const parallelDuties = 64

// duties are what the catalog asks of one host.
type duties struct {
	found  []catalog.Shard
	close  []raft.GroupID // whichever replica leads does so
	delete []raft.GroupID
}

func (d duties) isEmpty() bool { return len(d.found)+len(d.close)+len(d.delete) == 0 }

// dutiesOf returns those of a state that has reached an index. held is sorted.
func (f *Fleet) dutiesOf(state *catalog.State, at raft.Index, held []raft.GroupID) (d duties) {
	for _, t := range state.Tables {
		if t.Stage == catalog.Active {
			continue
		}
		for _, shard := range t.Shards {
			_, isHeld := slices.BinarySearch(held, shard.Group)
			if m := f.store().Machine(shard.Group); t.Stage == catalog.Dropping && shard.IsActive && isHeld && m != nil && !m.Header().IsClosed {
				d.close = append(d.close, shard.Group)
			} else if t.Stage != catalog.Dropping && !isHeld && state.IsAttempt(shard, at) && slices.Contains(shard.Hosts, f.config.Host.ID) {
				d.found = append(d.found, shard)
			}
		}
	}
	d.delete = slices.DeleteFunc(held, func(group raft.GroupID) bool { return !state.IsDeleted(group) })
	return d
}

// heldGroups returns those of which the host has a log, even if they could not be opened, sorted.
func (f *Fleet) heldGroups() (groups []raft.GroupID) {
	for _, g := range f.host.Overview(raft.ReadyOptions{}).Groups {
		if g.Group != catalogGroup {
			groups = append(groups, g.Group)
		}
	}
	slices.Sort(groups)
	return groups
}

// listGroups is heldGroups without a turn of each replica, for a caller that may miss one for a while.
func (f *Fleet) listGroups() (groups []raft.GroupID) {
	count := 0
	for group := range f.host.Nodes() {
		if count++; group != catalogGroup {
			groups = append(groups, group)
		}
	}
	if count != f.host.Status().Groups { // some could not be opened
		return f.heldGroups()
	}
	return groups
}

// followCatalog acts only on a state that the leader has confirmed to this process. The copy of a host that has restarted
// or was wiped passes through old states, in which a shard that has data by now is still to be founded.
func (f *Fleet) followCatalog() {
	for {
		state, changed := f.catalog.State()
		wait := f.timeouts(20) // a leader may yet open a replica of a deleted group
		if node, ok := f.host.Node(catalogGroup); ok && !f.dutiesOf(state, node.Status().AppliedIndex, f.listGroups()).isEmpty() {
			wait = f.timeouts(1)
			if state, index, err := f.readCatalog(f.ctx); err == nil {
				f.perform(state, f.dutiesOf(state, index, f.listGroups()))
			}
		}
		if f.pause(f.ctx, f.timeouts(0.05), nil) != nil || f.pause(f.ctx, wait, changed) != nil {
			return
		}
	}
}

// perform tries each duty once.
func (f *Fleet) perform(state *catalog.State, d duties) {
	attempt := func(action string, group raft.GroupID, do func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(f.ctx, f.timeouts(60))
		defer cancel()
		if err := do(ctx); err != nil && f.ctx.Err() == nil && !errors.Is(err, raft.ErrChangeInProgress) {
			f.warnings.Warn(action, zap.Uint64("group", uint64(group)), zap.String("because", err.Error()))
		}
		return f.ctx.Err()
	}
	slices.SortFunc(d.found, func(a, b catalog.Shard) int { return cmp.Compare(a.Group, b.Group) }) // as on the other founders
	_ = each(d.found, parallelDuties, func(shard catalog.Shard) error {
		peers := map[raft.NodeID]string{}
		for _, id := range shard.Hosts {
			peers[id] = state.Hosts[id].Address
		}
		if now, _ := f.catalog.State(); now.IsDeleted(shard.Group) {
			return errors.New("the planner has begun other attempts")
		}
		return attempt("cannot found a shard", shard.Group, func(ctx context.Context) error {
			node, err := f.host.Create(ctx, shard.Group, peers)
			if err == nil {
				f.awaitFounding(ctx, shard.Group, node)
			}
			return err
		})
	})
	_ = each(d.close, parallelDuties, func(group raft.GroupID) error {
		return attempt("", group, func(ctx context.Context) error {
			f.serveShard(ctx, shardCall{kind: callCommand, group: group, Command: store.Command{Op: store.OpClose}})
			return nil
		})
	})
	_ = each(d.delete, parallelDuties, func(group raft.GroupID) error {
		f.leaders.Delete(group)
		return attempt("cannot delete a replica", group, func(ctx context.Context) error { return f.deleteReplica(ctx, group, nil) })
	})
}

// awaitFounding returns once a group has a leader, or is abandoned. Foundings that began sooner would make each other time out.
func (f *Fleet) awaitFounding(ctx context.Context, group raft.GroupID, node *raft.Node) {
	for state, _ := f.catalog.State(); ctx.Err() == nil && !state.IsDeleted(group); state, _ = f.catalog.State() {
		ctx, cancel := context.WithTimeout(ctx, f.timeouts(4))
		_, err := node.WaitForLeader(ctx)
		if cancel(); !errors.Is(err, context.DeadlineExceeded) {
			return
		}
	}
}

// tendStore also drains the host while it is full or retires, so that other hosts lead, and it gets no new replica.
func (f *Fleet) tendStore() {
	for hasDrained := false; f.pause(f.ctx, f.timeouts(1), nil) == nil; {
		if err := f.store().Tend(f.heldGroups); err != nil {
			f.warnings.Warn("cannot tidy the database", zap.String("because", err.Error()))
		}
		state, _ := f.catalog.State()
		full := f.store().Full()
		if mustDrain := full != nil || state.Hosts[f.config.Host.ID].Stage != catalog.Serving; mustDrain != hasDrained && (hasDrained || !f.host.Status().Draining) {
			if hasDrained = mustDrain; full != nil {
				f.warnings.Warn("refuse new data", zap.String("because", full.Error()))
			}
			ctx, cancel := context.WithTimeout(f.ctx, f.timeouts(1))
			_ = f.host.Drain(ctx, mustDrain) // it goes on after an error
			cancel()
		}
	}
}

var errDamaged = errors.New("its database is damaged, so its replicas are being replaced")

func (f *Fleet) storeTrouble() error {
	if err := f.store().Full(); err != nil || !f.store().IsDamaged() {
		return err
	}
	return errDamaged
}
