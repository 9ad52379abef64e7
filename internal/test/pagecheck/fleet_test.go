package pagecheck

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testhosts"
)

// shownFleet has what a page calls.
type shownFleet struct {
	admin.Fleet
	mu     sync.Mutex // guards status
	status admin.FleetStatus
}

func (f *shownFleet) change(do func(*admin.FleetStatus)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.status.Hosts = slices.Clone(f.status.Hosts) // an answer may still refer to them
	do(&f.status)
}

func (f *shownFleet) Gauges() admin.FleetGauges { return admin.FleetGauges{} }

func (f *shownFleet) Status(context.Context) (now admin.FleetStatus) {
	f.change(func(s *admin.FleetStatus) { now = *s })
	return now
}

func (f *shownFleet) Pause(_ context.Context, on bool) error {
	f.change(func(s *admin.FleetStatus) { s.Paused = on })
	return nil
}

// Retire begins, and never ends.
func (f *shownFleet) Retire(ctx context.Context, id raft.NodeID) error {
	f.change(func(s *admin.FleetStatus) {
		s.Hosts[slices.IndexFunc(s.Hosts, func(h admin.FleetHost) bool { return h.ID == id })].State = "retiring"
	})
	<-ctx.Done()
	return ctx.Err()
}

func TestPageOfAFleet(t *testing.T) {
	t.Parallel()
	const shard = 1<<53 - 20
	hosts := testhosts.Start(t, raft.Config{ElectionTimeout: 2 * time.Second})
	hosts.Found(admin.FleetCatalog, 1)
	hosts.Found(shard, 12)
	f := &shownFleet{status: admin.FleetStatus{
		Planner: "b", Reason: "c&d is dead",
		Hosts: []admin.FleetHost{
			{ID: "a", Address: "10.0.0.1:7000", Zone: "east", State: "up", Votes: true, Replicas: 1200, Leaders: 600},
			{ID: "b", Address: "10.0.0.2:7000", Zone: markup, State: "up", Votes: true, Replicas: 1200, Leaders: 600},
			{ID: "c&d", Address: "10.0.0.3:7000", State: "dead", SilentFor: 7 * time.Minute, Trouble: "connection refused", Replicas: 1100},
			{ID: "old", Address: "10.0.0.4:7000", State: "retired"},
		},
		Tables: []admin.FleetTable{
			{Name: markup, State: "creating", Shards: 200},
			{Name: "accounts", State: "active", Shards: 1000, Healthy: 100, Degraded: 900, EventBytes: 3 << 20},
		},
		Moves: []admin.FleetNote{{Group: shard + 1, Table: "accounts", Shard: 1, From: "c&d", To: "e", Reason: "its host is dead"}}, MoveCount: 900,
		Waits: []admin.FleetNote{{Group: admin.FleetCatalog, Reason: markup}}, WaitCount: 1,
	}}
	b := open(t, serve(t, admin.FleetHandler(hosts.ByID["a"], f, admin.Options{AllowChanges: true}).ServeHTTP))
	b.awaitText("#verdict", "Not settled: c&d is dead")
	b.awaitText("#fleet-hosts", shownMarkup)
	b.awaitText("#fleet-tables", shownMarkup+"creating")
	b.awaitText("#fleet-moves", "1 of 900 movesaccounts, shard 1 · from c&d to e · its host is deadgroup 9007199254740973")
	b.awaitText("#fleet-waits", "1 waitthe catalog · "+shownMarkup)
	b.awaitHeadline("Healthy", "13 of 13")
	b.checkLayouts("fleet")
	require.Empty(t, b.eval(`$("img") || $("[aria-label='retire old']")`))

	b.click(button("pause"))
	b.awaitText("#verdict", "Paused")
	b.click(button("resume"))
	b.awaitText("#verdict", "Not settled")
	b.clickAndAnswer(button("retire", "a"), false)
	b.awaitCancelled("retire a")
	b.expectFailedRequests()
	require.Contains(t, b.clickAndAnswer(button("retire", "c&d"), true), "Retire c&d?")
	b.awaitText("#notice.done", "retire c&d: has begun")
	require.Equal(t, "up", f.Status(t.Context()).Hosts[0].State)

	f.change(func(s *admin.FleetStatus) { *s = admin.FleetStatus{Reason: "the catalog has no leader"} })
	b.awaitText("#verdict", "No planner: the catalog has no leader")
	b.await(`$("#fleet-moves").hidden && !$("#fleet-hosts tr")`)
}
