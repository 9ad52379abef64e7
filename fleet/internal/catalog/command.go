package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/raft/raft"
)

// Replicas is how many each shard has, and so the number of hosts that must stay when one retires.
const Replicas = 3

// Command is an entry in the log of the catalog. It takes effect as a whole, or not at all.
type Command struct {
	Random uint64

	// Of operators.
	Create  []NewTable  `msgpack:",omitempty"`
	Filled  []Placement `msgpack:",omitempty"` // the first shard of each table that a restore has filled
	Drop    string      `msgpack:",omitempty"`
	Created raft.Index  `msgpack:",omitempty"` // of the table to drop; 0: any
	Retire  raft.NodeID `msgpack:",omitempty"`
	Pause   *bool       `msgpack:",omitempty"`

	// Of the planner.
	Addresses map[raft.NodeID]string `msgpack:",omitempty"` // of hosts that are new, or have moved
	Attempts  []Placement            `msgpack:",omitempty"` // each abandons Group, and has Hosts found a new one
	Seen      []Placement            `msgpack:",omitempty"` // each activates Group, whose voters are Hosts
	Dropped   []Placement            `msgpack:",omitempty"` // the first shard of each table that has ended
	Retired   []raft.NodeID          `msgpack:",omitempty"`
}

// NewTable is a table to create. One that is restored has a Source, and the group From which each shard is filled.
type NewTable struct {
	Name   string
	Shards int
	Source string
	From   []raft.GroupID
}

// Placement is about a shard. It counts only while that has this Group.
type Placement struct {
	Place
	Group raft.GroupID
	Hosts []raft.NodeID
}

// HasPlan reports whether a command of the planner would change anything.
func (c *Command) HasPlan() bool {
	return len(c.Addresses)+len(c.Attempts)+len(c.Seen)+len(c.Dropped)+len(c.Retired) > 0
}

func (c *Command) isEmpty() bool {
	return !c.HasPlan() && len(c.Create)+len(c.Filled) == 0 && c.Drop == "" && c.Retire == "" && c.Pause == nil
}

// The refusals of commands.
var (
	ErrNoTable  = errors.New("no such table")
	ErrExists   = errors.New("the table exists")
	ErrDropping = errors.New("the table is being dropped")
	ErrNoHost   = errors.New("no such host")
	ErrTooFew   = errors.New("too few hosts would be left")

	Errors = []error{ErrNoTable, ErrExists, ErrDropping, ErrNoHost, ErrTooFew}
)

// change is the state that a command is making.
type change struct {
	*State
	*Command
	index raft.Index
	own   map[string]bool // the tables that it has copied
}

// Apply returns the state after a command. The error is one of Errors.
func (s *State) Apply(index raft.Index, command *Command) (*State, error) {
	if command.isEmpty() {
		return s, nil
	}
	next := &State{Fleet: s.Fleet, Version: s.Version, Paused: s.Paused, Hosts: map[raft.NodeID]Host{}, Tables: map[string]*Table{}, Ranges: slices.Clone(s.Ranges)}
	maps.Copy(next.Hosts, s.Hosts)
	maps.Copy(next.Tables, s.Tables)
	if next.Fleet == 0 {
		next.Fleet = command.Random | 1
	}
	if command.Pause != nil {
		next.Paused = *command.Pause
	}
	c := change{next, command, index, map[string]bool{}}
	if err := cmp.Or(c.create(), c.endRestore(), c.drop(), c.changeHosts()); err != nil {
		return s, err
	}
	c.place()
	return next, nil
}

// edit returns a table that the command may change.
func (c change) edit(name string) *Table {
	if !c.own[name] {
		t := *c.Tables[name]
		t.Shards = slices.Clone(t.Shards)
		c.Tables[name], c.own[name] = &t, true
	}
	return c.Tables[name]
}

func (c change) setStage(name string, stage Stage) {
	c.edit(name).Stage = stage
	c.Version++
}

func (c change) create() error {
	for _, n := range c.Create {
		switch t := c.Tables[n.Name]; {
		case t == nil:
			t = &Table{Name: n.Name, Created: c.index, Shards: make([]Shard, n.Shards), Source: n.Source}
			if n.Source != "" {
				t.Stage = Restoring
			}
			for i, group := range n.From {
				t.Shards[i].From = group
			}
			c.Tables[n.Name] = t
		case t.Stage == Dropping:
			return fmt.Errorf("%w: %q", ErrDropping, n.Name)
		case len(t.Shards) != n.Shards:
			return fmt.Errorf("%w: %q has %d shards, not %d", ErrExists, n.Name, len(t.Shards), n.Shards)
		case n.Source != "" && (t.Stage != Restoring || t.Source != n.Source):
			return fmt.Errorf("%w: drop %q before it is restored", ErrExists, n.Name)
		}
	}
	return nil
}

func (c change) endRestore() error {
	for _, p := range c.Filled {
		if c.shardAt(p) == nil || c.Tables[p.Table].Stage == Dropping {
			return ErrNoTable
		} else if c.Tables[p.Table].Stage == Restoring {
			c.setStage(p.Table, Active)
		}
	}
	return nil
}

func (c change) drop() error {
	switch {
	case c.Drop == "":
	case c.Tables[c.Drop] == nil || c.Created != 0 && c.Created != c.Tables[c.Drop].Created:
		return ErrNoTable
	default:
		c.setStage(c.Drop, Dropping)
	}
	return nil
}

func (c change) changeHosts() error {
	for id, address := range c.Addresses {
		c.Hosts[id] = Host{address, c.Hosts[id].Stage}
	}
	for _, id := range c.Retired {
		if h := c.Hosts[id]; h.Stage == Retiring {
			c.Hosts[id] = Host{h.Address, Retired}
		}
	}
	switch h, isKnown := c.Hosts[c.Retire]; {
	case c.Retire == "" || h.Stage != Serving:
	case !isKnown:
		return ErrNoHost
	case c.Staying() <= Replicas:
		return fmt.Errorf("%w: add a host, so that %d stay", ErrTooFew, Replicas)
	default:
		c.Hosts[c.Retire] = Host{h.Address, Retiring}
	}
	return nil
}

// shardAt returns the shard of a placement, or nil if that has come too late.
func (c change) shardAt(p Placement) *Shard {
	if t := c.Tables[p.Table]; t == nil || p.Shard >= len(t.Shards) || t.Shards[p.Shard].Group != p.Group {
		return nil
	}
	return &c.edit(p.Table).Shards[p.Shard]
}

// place lets only the first of an activation and an abandonment count, because the second names a group that is active or gone.
func (c change) place() {
	for _, p := range c.Attempts {
		if s := c.shardAt(p); s != nil && c.IsAttempt(*s, c.index) && c.Tables[p.Table].Stage != Dropping {
			s.Group, s.Hosts = c.newGroup(), p.Hosts
		}
	}
	for _, p := range c.Seen {
		if s := c.shardAt(p); s != nil && s.Group != 0 {
			s.IsActive, s.Hosts = true, p.Hosts
		}
	}
	for name := range c.own {
		if t := c.Tables[name]; t.Stage == Creating && t.IsFounded() {
			c.setStage(name, Active)
		}
	}
	for _, p := range c.Dropped {
		if c.shardAt(p) != nil && c.Tables[p.Table].Stage == Dropping {
			delete(c.Tables, p.Table)
		}
	}
}

// newGroup returns a number below 2^53, which JavaScript can hold.
func (c change) newGroup() raft.GroupID {
	if history := HistoryOf(c.index); len(c.Ranges) == 0 || c.Ranges[len(c.Ranges)-1].History != history {
		first := raft.GroupID(1+c.Random%9e9) * 1e6
		c.Ranges = append(c.Ranges, Range{history, first, first})
	}
	r := &c.Ranges[len(c.Ranges)-1]
	r.Next++
	return r.Next - 1
}
