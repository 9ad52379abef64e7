package fleet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/fleet/internal/store"
)

// A restore creates the tables of a backup as any others, fills their shards by commands, and then lets all of them serve.

// maxCatalogBytes is more than the catalog of the largest fleet has.
const maxCatalogBytes = 256 << 20

func (f operated) InspectBackup(r io.Reader) (admin.FleetRestore, error) {
	var snapshot bytes.Buffer
	info, err := raft.ReadBackup(io.LimitReader(r, maxCatalogBytes), &snapshot)
	if err != nil {
		return admin.FleetRestore{}, err
	}
	state, err := catalog.Decode(snapshot.Bytes())
	if err != nil || info.Group == nil || *info.Group != catalogGroup {
		return admin.FleetRestore{}, fmt.Errorf("%w: the backup is not that of a fleet's catalog", ErrInvalid)
	}
	restore := admin.FleetRestore{Source: fmt.Sprintf("%x-%d-%d-%d", state.Fleet, info.Term, info.Index, info.Time.UnixNano()), Tables: map[string][]raft.GroupID{}}
	for name, t := range state.Tables {
		for _, shard := range t.Shards {
			if t.Stage == catalog.Active {
				restore.Tables[name] = append(restore.Tables[name], shard.Group)
			}
		}
	}
	return restore, nil
}

func (f operated) BeginRestore(ctx context.Context, r io.Reader) (admin.FleetRestore, error) {
	restore, err := f.InspectBackup(r)
	if err != nil {
		return restore, err
	}
	var tables []catalog.NewTable
	for _, name := range slices.Sorted(maps.Keys(restore.Tables)) {
		tables = append(tables, catalog.NewTable{Name: name, Shards: len(restore.Tables[name]), Source: restore.Source, From: restore.Tables[name]})
	}
	if err := f.createTables(ctx, tables...); err != nil {
		return restore, err
	}
	return restore, f.awaitCatalog(ctx, "creating the tables", func(s *catalog.State) bool {
		return !slices.ContainsFunc(restoring(s, restore.Source), func(t *catalog.Table) bool { return !t.IsFounded() })
	})
}

// restoring returns the tables that are being restored from a backup.
func restoring(state *catalog.State, source string) (tables []*catalog.Table) {
	for _, t := range state.Tables {
		if t.Stage == catalog.Restoring && t.Source == source {
			tables = append(tables, t)
		}
	}
	return tables
}

func (f operated) RestoreShard(ctx context.Context, source, table string, shard int, backup io.Reader) (err error) {
	state, _ := f.catalog.State()
	isReady := func(t *catalog.Table) bool {
		return t != nil && t.Stage == catalog.Restoring && t.Source == source && shard >= 0 && shard < len(t.Shards) && t.Shards[shard].IsActive
	}
	if !isReady(state.Tables[table]) {
		if state, _, err = f.readCatalog(ctx); err != nil {
			return err
		} else if !isReady(state.Tables[table]) {
			return fmt.Errorf("%w: table %.255q has no shard %d that is being restored from this backup", ErrInvalid, table, shard)
		}
	}
	t, c := state.Tables[table], shardCall{kind: callCommand, Command: store.Command{ID: drawID(), Table: table}}
	send := func(op store.Op, data []byte) error {
		c.Op, c.Data = op, data
		reply, err := f.callShard(ctx, &c, t, shard)
		if c.Number++; err == nil && reply.Code != store.Done {
			err = fmt.Errorf("%w: %s", raft.ErrChangeInProgress, reply.Text)
		}
		return err
	}
	var header store.Header
	var last []byte
	r, w := io.Pipe()
	loaded := make(chan error)
	go func() {
		var err error
		header, last, err = store.ReadSnapshot(ctx, r, func(chunk []byte) error { return send(store.OpLoad, chunk) })
		r.CloseWithError(err)
		loaded <- err
	}()
	info, err := raft.ReadBackup(backup, w)
	w.CloseWithError(err)
	switch failure := <-loaded; {
	case failure != nil:
		return failure
	case err != nil:
		return err
	case info.Group == nil || *info.Group != t.Shards[shard].From:
		return fmt.Errorf("%w: shard %d of table %q needs the backup of group %d", ErrInvalid, shard, table, t.Shards[shard].From)
	default:
		return send(store.OpSeal, header.Seal(last))
	}
}

var errDroppedInRestore = fmt.Errorf("%w: one was dropped while it was being restored", ErrNoTable)

func (f operated) EndRestore(ctx context.Context, source string, tables int) error {
	state, _, err := f.readCatalog(ctx)
	if err != nil {
		return err
	}
	var filled []catalog.Placement
	for _, t := range state.Tables {
		if t.Source == source && t.Stage != catalog.Dropping {
			filled = append(filled, catalog.Placement{Place: catalog.Place{Table: t.Name}, Group: t.Shards[0].Group})
		}
	}
	if len(filled) != tables {
		return errDroppedInRestore
	}
	for _, t := range restoring(state, source) {
		shards := make([]int, len(t.Shards))
		for i := range shards {
			shards[i] = i
		}
		err := each(shards, queryWindow, func(shard int) (err error) {
			var reply store.Reply
			for _, level := range []raft.ReadLevel{raft.ReadLocal, raft.ReadConfirmed} { // the first wakes no group, and its yes is final
				c := shardCall{kind: callIsFilled, options: raft.ReadOptions{Level: level}, Command: store.Command{Op: store.OpLoad, Table: t.Name}}
				if t.Shards[shard].IsActive && err == nil && reply.Code != store.Done {
					reply, err = f.callShard(ctx, &c, t, shard)
				}
			}
			if err == nil && reply.Code != store.Done {
				err = fmt.Errorf("%w: shard %d of table %q is not restored yet", ErrInvalid, shard, t.Name)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	err = f.changeCatalog(ctx, catalog.Command{Filled: filled})
	if errors.Is(err, catalog.ErrNoTable) {
		return errDroppedInRestore
	}
	return err
}
