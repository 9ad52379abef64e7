package raft

import (
	"errors"
	"fmt"
	"math"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
)

// GroupID names one of the groups of a [Host], on all hosts that have a replica of it. Any number will do. Group 0 may
// also have members that are plain nodes.
type GroupID = proto.GroupID

// HostConfig holds the settings of a [Host]. Zero fields mean defaults.
type HostConfig struct {
	// Config has the settings of the host, and the defaults of its groups. The host's own are ID, Address, Cluster, DataDir,
	// RequireExisting, SegmentBytes, HeartbeatInterval, ElectionTimeout, DiskStallLimit, ScrubInterval, ScrubRate and
	// SnapshotRate. Both rates hold for all groups together. Peers is optional, and only names further addresses to
	// try. Join has no effect, and Storage must be nil.
	Config

	// Open returns the state machine of a replica whenever that starts: with the host, by [Host.Create], or because the
	// leader of its group calls. It may change config, except for Peers, Join and the host's own settings. An error
	// refuses the replica, and reaches whoever asked for it.
	//
	// With isNew the replica begins empty. Open must then durably discard any state that an earlier replica of the group
	// has left. The group may still count on that state, as when the host was started without its directory. So a new
	// replica may first be opened without isNew, and a second time once the group has admitted it. The first state
	// machine gets no command, and the replica keeps the config of the call before its start, except that a later
	// Admit replaces an earlier one. If there is no state to open, Open may return an empty state machine, or an error.
	// The call with isNew follows an error at once, unless that is a timeout, or one of the operating system that does
	// not match [io/fs.ErrNotExist].
	//
	// Open may be called from several goroutines at once, for different groups.
	// It must not wait for a method of the host that concerns the same group.
	Open func(group GroupID, isNew bool, config *Config) (StateMachine, error)

	// MemoryBytes bounds the entries in memory, of all groups together: a quarter for proposals, a quarter for
	// received entries that are not on the disk yet, and half for the ends of the logs. A replica may use half of what the
	// others have left of each part, and one command or batch in any case. Default 256 MiB, at least 1 MiB.
	MemoryBytes int

	// LogBytes bounds the entries that the logs of all groups keep. From three quarters of it on, the longest logs are
	// compacted early. A group that cannot compact its log may use half of what the others have left, and then
	// behaves as on a full disk. Each write counts 256 bytes more than its entries. The files take up to three times as
	// much, and eight times SegmentBytes. Default 512 MiB, at least 1 MiB.
	LogBytes int

	// MaxGroups bounds the replicas of the host, stopped ones included. Default 16,384.
	MaxGroups int

	// BalanceLeaders spreads the leaders over the hosts. Each group ranks its voters of equal Priority by a hash, and a leader on
	// this host hands over to a fit voter that comes before it, 10 election timeouts after its election at the earliest. So it also
	// undoes a [Node.TransferLeadership]. Set it on all hosts.
	BalanceLeaders bool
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
		ID: c.ID, Address: c.Address, Cluster: c.Cluster, Peers: c.Peers, FS: vfs.OS(), Dir: c.DataDir, Log: c.logOptions(),
		HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout, DiskStallLimit: c.DiskStallLimit,
		BalanceLeaders: c.BalanceLeaders, Random: engine.RandomOdd(), SnapshotRate: c.SnapshotRate,
		MemoryBytes: c.MemoryBytes, LogBytes: c.LogBytes, MaxGroups: c.MaxGroups,
	}
	if disk, ok := c.Storage.(testDisk); ok {
		s.FS, s.Dir = disk.FileSystem(), "host"
	}
	return s
}
