package admin

import "github.com/raft/raft"

// renderFleetMetrics has no series for a single table or shard.
func renderFleetMetrics(host raft.NodeID, g FleetGauges) []byte {
	e := &exposition{node: host}
	e.gauge("raft_fleet_events", "Events that wait for delivery in the shards that this host leads.").add(g.Events)
	e.gauge("raft_fleet_event_bytes", "Size of the events that wait for delivery in the shards that this host leads.").add(g.EventBytes)
	e.gauge("raft_fleet_fullest_backlog_ratio", "Largest share of its bound for events that such a shard uses. At 1 it refuses commands that emit.").add(g.FullestBacklog)
	e.counter("raft_fleet_delivered_events_total", "Events that Deliver has taken.").add(g.Delivered)
	e.counter("raft_fleet_delivery_failures_total", "Calls of Deliver that have failed.").add(g.DeliveryFailures)
	e.counter("raft_fleet_moves_total", "Moves that this host has made as the planner.").add(g.Moves)
	e.gauge("raft_fleet_store_full", "Whether the database of this host lacks space.").add(g.StoreFull)
	e.gauge("raft_fleet_store_damaged", "Whether the database of this host is damaged.").add(g.StoreDamaged)
	e.gauge("raft_fleet_planner", "Whether this host is the planner.").add(g.Status != nil)
	if g.Status != nil {
		e.fleetStatus(*g.Status)
	}
	return e.text.Bytes()
}

func (e *exposition) fleetStatus(s FleetStatus) {
	e.gauge("raft_fleet_settled", "Whether all hosts are up or retired, all shards are healthy, and nothing is left to do.").add(s.Settled)
	e.gauge("raft_fleet_paused", "Whether an operator has paused the planner.").add(s.Paused)
	e.gauge("raft_fleet_pending_moves", "Moves that are planned or under way.").add(s.MoveCount)
	e.gauge("raft_fleet_waiting_groups", "Groups that need something which cannot be done now.").add(s.WaitCount)
	hosts, tables, shards := map[string]int{}, map[string]int{}, map[string]int{}
	for _, h := range s.Hosts {
		hosts[h.State]++
	}
	for _, t := range s.Tables {
		tables[t.State]++
		shards["healthy"] += t.Healthy
		shards["degraded"] += t.Degraded
		shards["unavailable"] += t.Unavailable
		shards["lost"] += t.Lost
	}
	e.gauge("raft_fleet_hosts", "Hosts by their state.").addStates(hosts, "up", "silent", "dead", "retiring", "retired", "unknown")
	e.gauge("raft_fleet_tables", "Tables by their state.").addStates(tables, "creating", "restoring", "active", "dropping")
	e.gauge("raft_fleet_shards", "Founded shards by their state.").addStates(shards, "healthy", "degraded", "unavailable", "lost")
}

func (e *exposition) addStates(counts map[string]int, states ...string) {
	for _, state := range states {
		e.add(counts[state], label("state", state))
	}
}
