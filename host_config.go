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

// GroupID names one of the groups of a [Host]. A group has the same GroupID on all hosts, and any number will do.
// Only group 0 may also have members that are plain nodes, without a host.
type GroupID = proto.GroupID

// HostConfig holds the settings of a [Host]. Zero fields mean defaults.
type HostConfig struct {
	// Config has the settings of the host, and the defaults of its groups. These fields belong to the host: ID,
	// Address, Cluster, DataDir, RequireExisting, SegmentBytes, HeartbeatInterval, ElectionTimeout,
	// DiskStallLimit, ScrubInterval, ScrubRate and SnapshotRate. The two rates bound all groups together. Peers is
	// optional. It names further addresses to try, and hosts that may have a second cluster under the number of a
	// group. Join has no effect, and Storage must be nil.
	Config

	// Open returns the state machine of a replica. It is called whenever the replica starts: with the host, by
	// [Host.Create], or because the group's leader contacts this host. Open may change config, except for Peers,
	// Join and the fields that belong to the host. An error refuses the replica, and is returned to the caller or
	// leader that asked for it.
	//
	// If isNew is true, the replica begins empty. Open must then durably discard any state that an earlier replica
	// of the group has left.
	//
	// That earlier state may be the last copy, for example if the host was started without its directory. So Open
	// is called twice for a new replica: first with isNew false, and then with isNew true. The second call comes
	// once there is proof that the state is empty, or that the group has its commands.
	//
	//   - The state machine of the first call gets no command.
	//   - If there is no state to open, the first call returns an empty state machine, or an error that matches
	//     [io/fs.ErrNotExist]. Any other error, and a panic, refuses the replica and keeps the state.
	//   - The second call may come after the replica has started. The replica then keeps the config of the first
	//     call. Only Admit is replaced.
	//
	// Open may be called from several goroutines at once, for different groups. It must not wait for a method of
	// the host that concerns the same group.
	Open func(group GroupID, isNew bool, config *Config) (StateMachine, error)

	// MemoryBytes bounds the entries that all groups together keep in memory. A quarter is for proposals, a
	// quarter for received entries that are not on disk yet, and half for the newest entries of the logs. Of each
	// part, one replica may use up to half, and less while others use some. A quarter of the part is divided
	// equally, so that each replica keeps a floor. So that no replica is stuck, each may exceed a part by one
	// command or batch, and the first part by one forwarded call too. Default 256 MiB, at least 1 MiB.
	MemoryBytes int

	// LogBytes bounds the entries that the logs of all groups keep. Each write counts as the size of its entries
	// plus 256 bytes. The files on disk take up to three times as much, plus eight times SegmentBytes. Default
	// 512 MiB, at least 1 MiB.
	//
	// Once three quarters of LogBytes are in use, the longest logs are compacted early. A group that cannot
	// compact its log may use half of what the other groups have left free, and then behaves as if its disk were
	// full. The entries that a catch-up by snapshot needs do not count, up to about twice the size of that snapshot.
	// Neither do the pieces of a restore.
	LogBytes int

	// MaxGroups bounds the replicas of the host, stopped ones included. Default 16,384.
	MaxGroups int

	// BalanceLeaders spreads the leaders over the hosts. Set it on all hosts. Each group ranks its voters of equal
	// Priority by a hash. A leader on this host hands over to a voter that ranks higher and is fit to lead. It
	// first leads for at least 5 s by default (10 election timeouts). So balancing also undoes a
	// [Node.TransferLeadership].
	BalanceLeaders bool

	// Zone names the rack, the data centre or whatever else may fail together with this host. The host only reports it.
	// Package placement then keeps the majority of each group out of any one zone.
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
