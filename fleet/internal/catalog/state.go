// Package catalog is the state machine of the group that all hosts of a fleet share: its hosts, its tables, and where their
// shards were last seen. It decides which groups exist. Only a shard's own group says where it is.
package catalog

import (
	"slices"
	"sync"

	"github.com/raft/raft"
)

// State is the catalog at one index. It never changes, so any goroutine may keep it.
type State struct {
	Fleet   uint64 // a random number that tells this fleet from another with the same name; 0 before the first command
	Version uint64 // counts the changes to the set of active tables
	Paused  bool
	Hosts   map[raft.NodeID]Host
	Tables  map[string]*Table

	// Ranges has the numbers of all groups that were ever founded. So one that no table has any more is deleted for good.
	Ranges []Range

	indexing sync.Once
	places   map[raft.GroupID]Place
}

// Range is the numbers from First to Next-1. Each history begins a range at a random place, so a catalog that is recovered
// from an old copy, or is that of another fleet, takes no group of which it knows nothing for one of its own.
type Range struct {
	History     uint64
	First, Next raft.GroupID
}

// HistoryOf returns a number that each recovery and each restore into a new cluster raises, because these jump 2^40 indexes ahead.
func HistoryOf(index raft.Index) uint64 { return uint64(index) >> 40 }

// Host is one that has joined.
type Host struct {
	Address string
	Stage   HostStage
}

// HostStage only rises. Its numbers are stored.
type HostStage uint8

// The stages of a host.
const (
	Serving HostStage = iota
	Retiring
	Retired
)

// Table has a fixed number of shards.
type Table struct {
	Name    string
	Created raft.Index // which tells it from other tables that have had its name
	Stage   Stage
	Shards  []Shard
	Source  string // the backup from which it is restored
}

// Stage says what a table does. Its numbers are stored.
type Stage uint8

// The stages of a table.
const (
	Creating  Stage = iota // until all its shards are active
	Restoring              // until all are filled too
	Active
	Dropping // until all are closed, and have delivered their events
)

func (s Stage) String() string { return [...]string{"creating", "restoring", "active", "dropping"}[s] }

// Shard is a group, or an attempt to found one.
type Shard struct {
	Group    raft.GroupID  // 0 before the first attempt
	IsActive bool          // its group is founded, and is never replaced
	Hosts    []raft.NodeID // the founders, and later the voters as the planner has last seen them
	From     raft.GroupID  // the group in the backup of a table that is being restored
}

// IsFounded reports whether all shards are active.
func (t *Table) IsFounded() bool {
	return !slices.ContainsFunc(t.Shards, func(s Shard) bool { return !s.IsActive })
}

// Place is a shard of a table.
type Place struct {
	Table string
	Shard int
}

// PlaceOf returns the shard that a group is, or is to become.
func (s *State) PlaceOf(group raft.GroupID) (Place, bool) {
	s.indexing.Do(func() {
		s.places = map[raft.GroupID]Place{}
		for name, t := range s.Tables {
			for i, shard := range t.Shards {
				if shard.Group != 0 {
					s.places[shard.Group] = Place{name, i}
				}
			}
		}
	})
	place, ok := s.places[group]
	return place, ok
}

func (s *State) rangeOf(group raft.GroupID) (Range, bool) {
	for _, r := range s.Ranges {
		if r.First <= group && group < r.Next {
			return r, true
		}
	}
	return Range{}, false
}

// IsDeleted reports whether a group is of a dropped table, or is an abandoned attempt.
func (s *State) IsDeleted(group raft.GroupID) bool {
	_, isOurs := s.rangeOf(group)
	_, isInUse := s.PlaceOf(group)
	return isOurs && !isInUse
}

// IsAttempt reports whether a shard is known to have had no command by an index, so that its group may be founded or
// abandoned. After a recovery that is not known, because the entry that has activated it may be lost.
func (s *State) IsAttempt(shard Shard, at raft.Index) bool {
	r, _ := s.rangeOf(shard.Group)
	return !shard.IsActive && (shard.Group == 0 || r.History == HistoryOf(at))
}

// Staying counts the hosts that do not retire.
func (s *State) Staying() (count int) {
	for _, h := range s.Hosts {
		if h.Stage == Serving {
			count++
		}
	}
	return count
}
