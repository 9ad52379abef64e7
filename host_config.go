package raft

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
)

// GroupID names a group, by any number that is the same on all hosts. Only group 0 may also have plain nodes as
// members.
type GroupID = proto.GroupID

// HostConfig holds the settings of a [Host]. Zero fields mean defaults.
type HostConfig struct {
	// Config has the defaults of the groups. These fields belong to the host: ID, Address, Cluster, DataDir,
	// RequireExisting, SegmentBytes, HeartbeatInterval, ElectionTimeout, DiskStallLimit, ScrubInterval, ScrubRate and
	// SnapshotRate. The two rates bound all groups together. Peers optionally names further addresses to try, and hosts
	// to check for a second cluster. Join has no effect, and Storage must be nil.
	Config

	// Open returns the state machine of a replica whenever that starts: with the host, by [Host.Create], or because a
	// leader contacts this host. It may change config, except for Peers, Join and the fields of the host. An error
	// refuses the replica. Open may run concurrently for different groups, and must not wait for a method of the host
	// on the same group.
	//
	// If isNew is true, Open must durably discard any state that an earlier replica of the group has left. That state
	// may be the last copy, so a new replica is first opened with isNew false. That call returns the existing state, an
	// empty one, or [io/fs.ErrNotExist], and its state machine gets no command. The call with isNew true follows once
	// the state is proven empty or replaceable. If the replica has started by then, only Admit is taken from the second
	// config.
	Open func(group GroupID, isNew bool, config *Config) (StateMachine, error)

	// Serve answers [Host.Call], on several goroutines at once. It must return once ctx has ended, because [Host.Stop]
	// waits for it. The requests that it has not answered may take a quarter of MemoryBytes, and beyond that calls fail
	// with [ErrOverloaded]. It must not change request, nor a response that it has returned.
	Serve func(ctx context.Context, from NodeID, request []byte) ([]byte, error)

	// MemoryBytes bounds the entries that all groups keep in memory: a quarter for proposals, a quarter for unsaved
	// entries, and half for the newest entries. One replica may use up to half of each part, and may exceed its share
	// by one command or batch. Default 256 MiB, at least 1 MiB.
	MemoryBytes int

	// LogBytes bounds the entries in the logs of all groups. Each write counts 256 bytes extra. The files take up to
	// three times as much, plus eight times SegmentBytes. From three quarters on, the longest logs are compacted early.
	// A group that cannot compact may use half of what is left, and then behaves as if its disk were full. Entries for
	// a restore or a catch-up by snapshot come on top. Default 512 MiB, at least 1 MiB.
	LogBytes int

	// MaxGroups bounds the replicas of the host, stopped ones included. Default 16,384.
	MaxGroups int

	// BalanceLeaders spreads the leaders over the voters of equal Priority. Set it on all hosts. A leader hands over
	// after 5 s by default (10 election timeouts) at the earliest, which also undoes a [Node.TransferLeadership].
	BalanceLeaders bool

	// Zone names what may fail together with this host, such as its rack. Package placement keeps the majority of each
	// group out of any one zone.
	Zone string
}

// testDisk is a Storage that stands for the file system of a host. Only this module can implement it.
type testDisk interface{ FileSystem() vfs.FS }

func (c HostConfig) withDefaults() HostConfig {
	c.Config = c.Config.withDefaults()
	c.Join = true
	defaultTo(&c.MemoryBytes, 256<<20)
	defaultTo(&c.LogBytes, 512<<20)
	defaultTo(&c.MaxGroups, 16_384)
	return c
}

// validate reports every problem of a HostConfig whose defaults are filled in.
func (c HostConfig) validate() error {
	asGroup := c.Config
	asGroup.Storage = nil
	p := asGroup.problems()
	_, isTest := c.Storage.(testDisk)
	p.check(c.Storage == nil || isTest, "Storage is set: a host keeps its groups in DataDir")
	p.check(c.Open != nil, "Open is nil: want a function that returns the state machine of a group")
	p.checkRange("MemoryBytes", c.MemoryBytes, 1<<20, math.MaxInt)
	p.checkRange("LogBytes", c.LogBytes, 1<<20, math.MaxInt)
	p.checkRange("MaxGroups", c.MaxGroups, 1, math.MaxInt)
	if len(p) == 0 {
		return nil
	}
	return fmt.Errorf("%w of host %q: %w", ErrConfig, c.ID, errors.Join(p...))
}

func (c *HostConfig) hostSettings() host.Settings {
	s := host.Settings{
		ID: c.ID, Address: c.Address, Cluster: c.Cluster, Peers: c.Peers, FS: vfs.OS(), Dir: c.DataDir, Log: c.logOptions(), Repairs: c.Repair,
		HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout, DiskStallLimit: c.DiskStallLimit,
		BalanceLeaders: c.BalanceLeaders, Random: engine.RandomOdd(), SnapshotRate: c.SnapshotRate,
		MemoryBytes: c.MemoryBytes, LogBytes: c.LogBytes, MaxGroups: c.MaxGroups,
	}
	if disk, ok := c.Storage.(testDisk); ok {
		s.FS, s.Dir = disk.FileSystem(), "host"
	}
	return s
}
