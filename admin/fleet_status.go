package admin

import (
	"time"

	"github.com/raft/raft"
)

// FleetStatus is the state of a fleet, as its planner last saw it. The words of all reasons may change between releases.
type FleetStatus struct {
	// Planner is the host that leads the catalog. If it is empty, none has answered. Hosts and Tables then come from the
	// last copy of the catalog, and have no counts.
	Planner raft.NodeID `json:"planner"`
	Paused  bool        `json:"paused,omitempty"`

	// Settled says that all hosts are up or retired, all shards are healthy, and nothing is left to do. Otherwise Reason
	// has the most urgent cause.
	Settled bool   `json:"settled"`
	Reason  string `json:"reason,omitempty"`

	Hosts  []FleetHost  `json:"hosts"`  // sorted by ID
	Tables []FleetTable `json:"tables"` // sorted by name

	// Moves has the first 100 of the changes that are planned or under way, and Waits the first 100 of the groups that
	// need something which cannot be done now.
	Moves     []FleetNote `json:"moves,omitempty"`
	MoveCount int         `json:"move_count"`
	Waits     []FleetNote `json:"waits,omitempty"`
	WaitCount int         `json:"wait_count"`
}

// FleetHost is one host in a [FleetStatus].
type FleetHost struct {
	ID      raft.NodeID `json:"id"`
	Address string      `json:"address"`
	Zone    string      `json:"zone,omitempty"`

	// State is "up", "silent", "dead" (silent for DeadAfter), "retiring", "retired" or "unknown".
	State     string        `json:"state"`
	SilentFor time.Duration `json:"silent_for_ns,omitempty"`
	Trouble   string        `json:"trouble,omitempty"` // why it is silent, or what is wrong with its database

	Votes    bool `json:"votes,omitempty"` // in the catalog
	Replicas int  `json:"replicas"`        // of shards
	Leaders  int  `json:"leaders"`
}

// FleetTable is one table in a [FleetStatus].
type FleetTable struct {
	Name   string `json:"name"`
	State  string `json:"state"` // "creating", "restoring", "active" or "dropping"
	Shards int    `json:"shards"`

	// Created is the entry of the catalog that has created it, which tells it from other tables that have had its name.
	Created raft.Index `json:"created"`

	// The shards by their health. Those that are not founded yet are in none of these.
	Healthy     int `json:"healthy"`
	Degraded    int `json:"degraded"`    // it serves, and lacks a working replica
	Unavailable int `json:"unavailable"` // it has no leader
	Lost        int `json:"lost"`        // all hosts answer, and none has its data

	// EventBytes is the size of the events that wait for delivery.
	EventBytes uint64 `json:"event_bytes"`
}

// FleetNote says why a group moves or waits.
type FleetNote struct {
	Group  raft.GroupID `json:"group"`
	Table  string       `json:"table,omitempty"` // empty for the catalog, and for a group that the catalog does not know
	Shard  int          `json:"shard"`
	From   raft.NodeID  `json:"from,omitempty"` // of a move; empty if To is added
	To     raft.NodeID  `json:"to,omitempty"`   // of a move; empty if From is removed
	Reason string       `json:"reason"`
}

// FleetGauges is what one host of a fleet knows without asking another.
type FleetGauges struct {
	// Checks are added to those of /readyz.
	Checks raft.Readiness

	// The events that wait for delivery in the shards that this host leads. FullestBacklog is the largest share of its
	// bound that one of them uses, and at 1 that shard refuses commands that emit.
	Events, EventBytes uint64
	FullestBacklog     float64

	// Counts since the start: of events that Deliver has taken, of its failures, and of the moves that this host has made as planner.
	Delivered, DeliveryFailures, Moves uint64

	StoreFull, StoreDamaged bool

	// Status is nil unless this host is the planner.
	Status *FleetStatus
}
