package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/test/testhosts"
)

// fakeFleet has the groups of real hosts, and records the changes that it is asked for. Its backups have the table "t/1", whose
// shards are the groups 2 and 3.
type fakeFleet struct {
	hosts *testhosts.Hosts

	mu      sync.Mutex // guards what follows
	status  admin.FleetStatus
	groups  []raft.GroupID // of a backup
	changes []string
	dropped raft.Index                                   // the latest table that a drop has named
	before  func(ctx context.Context, call string) error // may be nil
}

var allowAll = admin.Options{AllowChanges: true, AllowDelete: true, AllowRestore: true}

// withFleet runs a test with the address of one host of a fleet.
func withFleet(t *testing.T, test func(*testing.T, *shell, *fakeFleet)) {
	inBubble(t, func(t *testing.T, s *shell) {
		f := &fakeFleet{hosts: testhosts.Start(t, raft.Config{}), groups: []raft.GroupID{1, 2, 3}}
		f.status = admin.FleetStatus{Planner: "a", Settled: true, Hosts: []admin.FleetHost{{ID: "a", State: "up"}, {ID: "b", State: "up"}, {ID: "c", State: "up"}}}
		s.serve(f.handler("a", f))
		f.hosts.Found(1, 3)
		time.Sleep(5 * time.Second)
		test(t, s, f)
	})
}

func (f *fakeFleet) handler(id raft.NodeID, as admin.Fleet) http.HandlerFunc {
	return admin.FleetHandler(f.hosts.ByID[id], as, allowAll).ServeHTTP
}

func (f *fakeFleet) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fakeFleet) intercept(before func(ctx context.Context, call string) error) {
	f.set(func() { f.before = before })
}

func (f *fakeFleet) allow(ctx context.Context, call string) error {
	var before func(context.Context, string) error
	f.set(func() { before = f.before })
	if before == nil {
		return nil
	}
	return before(ctx, call)
}

func (f *fakeFleet) change(ctx context.Context, format string, args ...any) error {
	call := fmt.Sprintf(format, args...)
	if err := f.allow(ctx, call); err != nil {
		return err
	}
	f.set(func() { f.changes = append(f.changes, call) })
	return nil
}

// expect checks the changes since its last call.
func (f *fakeFleet) expect(t *testing.T, changes ...string) {
	t.Helper()
	f.set(func() {
		require.ElementsMatch(t, changes, f.changes)
		f.changes = nil
	})
}

func (f *fakeFleet) Status(context.Context) (s admin.FleetStatus) {
	f.set(func() {
		s = f.status
		s.Hosts = slices.Clone(s.Hosts)
	})
	return s
}

func (f *fakeFleet) Gauges() admin.FleetGauges { return admin.FleetGauges{} }

func (f *fakeFleet) CreateTable(ctx context.Context, name string, shards int) error {
	return f.change(ctx, "create %s %d", name, shards)
}

func (f *fakeFleet) DropTable(ctx context.Context, name string, created raft.Index) error {
	f.set(func() { f.dropped = max(f.dropped, created) })
	return f.change(ctx, "drop %s", name)
}

func (f *fakeFleet) Retire(ctx context.Context, host raft.NodeID) error {
	return f.change(ctx, "retire %s", host)
}

func (f *fakeFleet) Pause(ctx context.Context, on bool) error { return f.change(ctx, "pause %v", on) }

func (f *fakeFleet) PlanBackup(context.Context) (plan admin.FleetBackup, err error) {
	f.set(func() { plan = admin.FleetBackup{Version: 1 << 60, Groups: f.groups} })
	return plan, nil
}

func (f *fakeFleet) BackupGroup(ctx context.Context, version uint64, group raft.GroupID, w io.Writer) error {
	if version != 1<<60 {
		return raft.ErrInvalidChange
	}
	if err := f.allow(ctx, fmt.Sprint("backup ", group)); err != nil {
		return err
	}
	node, _ := f.hosts.ByID["a"].Node(group)
	_, err := node.Backup(ctx, w)
	return err
}

func (f *fakeFleet) InspectBackup(catalog io.Reader) (admin.FleetRestore, error) {
	_, err := recovery.CheckBackup(catalog)
	return admin.FleetRestore{Source: "s&1", Tables: map[string][]raft.GroupID{"t/1": {2, 3}}}, err
}

func (f *fakeFleet) BeginRestore(ctx context.Context, catalog io.Reader) (admin.FleetRestore, error) {
	plan, err := f.InspectBackup(catalog)
	if err != nil {
		return plan, err
	}
	return plan, f.change(ctx, "begin")
}

func (f *fakeFleet) RestoreShard(ctx context.Context, source, table string, shard int, backup io.Reader) error {
	info, err := recovery.CheckBackup(backup)
	if err != nil {
		return err
	}
	return f.change(ctx, "fill %s %s %d from %d", source, table, shard, *info.Group)
}

func (f *fakeFleet) EndRestore(ctx context.Context, source string, _ int) error {
	return f.change(ctx, "end %s", source)
}

// cutOff is the fleet as a host sees it that reaches no other.
type cutOff struct{ admin.Fleet }

func (cutOff) Gauges() admin.FleetGauges { return admin.FleetGauges{} }

func (cutOff) Status(context.Context) admin.FleetStatus {
	return admin.FleetStatus{Reason: "the catalog has no leader", Hosts: []admin.FleetHost{{ID: "b", State: "unknown"}}}
}

// stall waits as a fleet does whose call cannot be done.
func stall(ctx context.Context, call string) error {
	<-ctx.Done()
	if strings.HasPrefix(call, "backup") {
		return fmt.Errorf("waited for a majority: %w", raft.ErrNotAccepted)
	}
	return &raft.OutcomeUnknownError{Cause: errors.New("waited for a majority")}
}
