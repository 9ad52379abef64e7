// Package plan decides what the leader of a fleet's catalog does. A step is a function of the earlier ones, the time, and what
// the hosts report. It has no goroutine, lock, clock or random number, and the order of a map never shows in a result.
//
//   - survey.go: what the reports show of each host and each shard.
//   - tables.go: founding and dropping. moves.go: replacing, mending and deleting replicas.
//   - hosts.go: who votes in the catalog, and when a host has retired. status.go: what operators are told.
package plan

import (
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/placement"
)

// Report is what one host says of itself.
type Report struct {
	Overview raft.HostOverview
	Replicas map[raft.GroupID]Replica // those that are not the zero value
	Trouble  string                   // of its database
}

// Replica is what a host's store knows of one.
type Replica struct {
	IsDamaged  bool   // its database is
	HasEnded   bool   // it is closed, and has delivered its events
	EventBytes uint64 // only on a leader, and on a replica that knows none
	Table      string // empty until it has had a request
}

// Survey is the input of a step.
type Survey struct {
	Catalog *catalog.State
	Leader  raft.Status // of the replica that leads the catalog

	Reports  map[raft.NodeID]*Report // of the hosts that answer, made after the catalog was read
	Silences map[raft.NodeID]string  // why the others do not
	Failures []placement.Failure     // of the last moves and deletions
}

// Decision is the result of a step.
type Decision struct {
	Command catalog.Command

	// For the members of the catalog.
	Roles []raft.MemberChange
	Add   []raft.Member

	// Round is for a placement.Executor, with the Overviews from which it was planned. It holds while later steps have the same Premise.
	Round     placement.Result
	Overviews []raft.HostOverview
	Views     map[raft.GroupID]*raft.GroupStatus // for each group in Round: the report of its leader
	Slots     map[raft.NodeID]int                // how many further replicas each host may receive at once
	Premise   string

	IsUrgent bool // a caller waits for the next step
	Status   admin.FleetStatus
}

// Planner belongs to one term of the catalog's leader. So silence counts from its election.
type Planner struct {
	ElectionTimeout, DeadAfter time.Duration

	since     map[condition]time.Duration // those of the last step, with the first step that had each
	steppedAt time.Duration               // the time of the last step
	foundedAt time.Duration               // when a shard was last activated
}

// condition is something that counts only once it has lasted.
type condition struct {
	what  string
	group raft.GroupID
	host  raft.NodeID
}

// In election timeouts.
const (
	founderTimeouts = 4  // of silence, after which a shard is founded without that host
	attemptTimeouts = 60 // without any new shard, after which the remaining attempts begin anew
	mendTimeouts    = 20 // for which a group may mend a replica by itself
)

// step is one call of Step.
type step struct {
	*Planner
	Survey
	Decision
	now     time.Duration
	earlier map[condition]time.Duration

	hosts   []*host // sorted
	byID    map[raft.NodeID]*host
	shards  []*shard // sorted by table and number
	unknown []stray  // sorted
	isStorm bool

	spareAttempts int // how many more shards may get their first
}

// Step decides. now never falls.
func (p *Planner) Step(now time.Duration, survey Survey) Decision {
	s := &step{Planner: p, Survey: survey, now: now, earlier: p.since, byID: map[raft.NodeID]*host{}}
	p.since = map[condition]time.Duration{}
	s.survey()
	s.recordHosts()
	s.planTables()
	s.planMoves()
	s.planRoles()
	s.planRetirements()
	s.describe()
	p.steppedAt = now
	return s.Decision
}

// lasted returns for how long each step has asked about a condition.
func (s *step) lasted(what string, group raft.GroupID, host raft.NodeID) time.Duration {
	c := condition{what, group, host}
	since, isOld := s.earlier[c]
	if !isOld {
		since = s.now
	}
	s.since[c] = since
	return s.now - since
}
