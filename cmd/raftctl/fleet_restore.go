package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/recovery"
)

// slowestRestore is the rate, in bytes per second, for which a host gets time to spread a backup that it has received.
const slowestRestore = 1 << 20

// shardBackup is the backup that fills a shard.
type shardBackup struct {
	recovery.GroupBackup
	table string
	shard int
}

func (t *tool) restoreFleet(ctx context.Context) error {
	if !isSetArgument(t.args[0]) {
		return failf(exitUsage, "%s is no set of backups: want raftctl restore DIR for a fleet, or raftctl restore FILE DIR ID ADDRESS", t.args[0])
	}
	return inFleet((*fleet).restoreAll)(t, ctx)
}

// restoreAll changes nothing before it has checked the whole set.
func (f *fleet) restoreAll(ctx context.Context) error {
	catalog, plan, shards, err := f.checkSet(ctx)
	if err != nil {
		return notRestored(err)
	}
	if err := f.beginRestore(ctx, catalog, plan); err != nil {
		return err
	}
	err = recovery.Each(ctx, len(shards), parallelShards, f.progress("shards restored"), func(ctx context.Context, i int) error {
		b := shards[i]
		if err := f.upload(ctx, "/restore/shard", object{"source": plan.Source, "table": b.table, "shard": b.shard}, b.GroupBackup, new(object)); err != nil {
			return fmt.Errorf("shard %d of %q: %w", b.shard, b.table, err)
		}
		return nil
	})
	if err == nil {
		err = f.persist(ctx, f.request(http.MethodPost, "/restore/end", object{"source": plan.Source, "tables": len(plan.Tables)}))
	}
	if err != nil {
		return fmt.Errorf("%w. The tables serve only once the restore is complete: repeat the command", err)
	}
	tables := slices.Sorted(maps.Keys(plan.Tables))
	return f.printf(object{"tables": append([]string{}, tables...), "shards": len(shards)}, "Restored %s, with %s. They serve.", count(len(tables), "table"), count(len(shards), "shard"))
}

// checkSet reads all backups, and returns those that the catalog among them needs.
func (f *fleet) checkSet(ctx context.Context) (catalog recovery.GroupBackup, plan admin.FleetRestore, shards []shardBackup, err error) {
	backups, err := f.readSet(f.args[0])
	if err == nil {
		err = f.checkBackups(ctx, backups, recovery.CheckGroupBackup)
	}
	if err != nil {
		return catalog, plan, nil, err
	}
	byGroup := map[raft.GroupID]recovery.GroupBackup{}
	for _, b := range backups {
		byGroup[b.Group] = b
	}
	catalog, hasCatalog := byGroup[admin.FleetCatalog]
	if !hasCatalog {
		return catalog, plan, nil, fmt.Errorf("the set in %s has no catalog, so it is not that of a fleet", f.args[0])
	}
	if err := f.upload(ctx, "/restore/inspect", nil, catalog, &plan); err != nil {
		return catalog, plan, nil, err
	}
	for _, table := range slices.Sorted(maps.Keys(plan.Tables)) {
		for shard, group := range plan.Tables[table] {
			b, isFound := byGroup[group]
			if !isFound {
				return catalog, plan, nil, failf(exitDamaged, "the set lacks group %d, which is shard %d of %q", group, shard, table)
			}
			shards = append(shards, shardBackup{b, table, shard})
		}
	}
	return catalog, plan, shards, nil
}

// beginRestore drops the tables that are in the way, with -force. Only the fleet knows whether one that is being restored is.
func (f *fleet) beginRestore(ctx context.Context, catalog recovery.GroupBackup, plan admin.FleetRestore) error {
	begin := func() error {
		return f.whileGettingOn(ctx, func() error { return f.upload(ctx, "/restore/begin", nil, catalog, new(admin.FleetRestore)) })
	}
	var existing []string
	mayContinue := true
	for _, t := range f.status.Tables {
		if _, isInSet := plan.Tables[t.Name]; isInSet {
			existing, mayContinue = append(existing, t.Name), mayContinue && t.State == "restoring"
		}
	}
	if mayContinue {
		if err := begin(); len(existing) == 0 || !errors.Is(err, raft.ErrInvalidChange) {
			return err
		}
	}
	if !f.force {
		return notRestored(fmt.Errorf("the fleet has the tables %q already: to drop them with their data first, use -force", existing))
	}
	if err := f.dropTables(ctx, existing); err != nil {
		return err
	}
	if err := begin(); err != nil {
		return fmt.Errorf("%w. The tables %q are dropped: repeat the command", err, existing)
	}
	return nil
}

// upload sends a backup to any host, and decodes the answer into result.
func (f *fleet) upload(ctx context.Context, path string, parameters object, b recovery.GroupBackup, result any) error {
	r := fleetRequest(http.MethodPost, path, f.timeout+time.Duration(b.Info.StateBytes/slowestRestore)*time.Second, parameters)
	return f.onAny(func(n node) error {
		file, err := recovery.OpenGroupBackup(b)
		if err != nil {
			return err
		}
		defer file.Close()
		body := newUpload(file)
		defer body.end()
		return f.callWithUpload(ctx, n, r, body, result)
	})
}
