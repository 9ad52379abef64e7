package main

import (
	"context"
	"net/http"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/recovery"
)

// parallelShards is how many shards are saved or restored at a time. Each mostly waits for other hosts and for syncs.
const parallelShards = 32

// backupAll writes a set with the catalog and every shard, or fails.
func (f *fleet) backupAll(ctx context.Context) error {
	var plan admin.FleetBackup
	if err := f.ask(ctx, f.request(http.MethodPost, "/backup/plan", nil), &plan); err != nil {
		return err
	}
	if err := f.confirmSmallerSet(plan.Groups); err != nil {
		return err
	}
	sender := f.keepingConnections(parallelShards)
	defer sender.client.CloseIdleConnections()
	backups, err := f.writeSet(ctx, recovery.SetWriter{
		Groups: plan.Groups, Workers: parallelShards,
		IsLeftOut: func(raft.GroupID) bool { return true }, // its table is dropped; the earlier catalog shows if the set is another fleet's
		Take: func(ctx context.Context, group raft.GroupID, file *recovery.Draft) error {
			r := f.request(http.MethodPost, "/backup/group", object{"version": plan.Version, "group": group})
			return f.onAny(func(n node) error {
				response, err := sender.send(ctx, n.base, r)
				if err != nil {
					return err
				}
				retry, err := (&receiver{tool: sender, destination: file}).receive(ctx, download{Response: response, from: n})
				if retry {
					return exitError{err, exitUnhealthy}
				}
				return err
			})
		},
	})
	if err != nil {
		return err
	}
	return f.printf(object{"backups": backups, "current": true, "complete": true},
		"The set is complete, with the catalog and %s. Each has every write that was acknowledged before the command.", count(len(backups)-1, "shard"))
}
