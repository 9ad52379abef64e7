package raft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim/stepped"
	"github.com/raft/raft/internal/transport"
)

// The defaults and limits of a Config, and its conversion into the settings of a replica.

// clone returns a copy that shares no map and no slice with c.
func (c Config) clone() Config {
	c.Peers, c.Metadata, c.ApplyErrors = maps.Clone(c.Peers), bytes.Clone(c.Metadata), slices.Clone(c.ApplyErrors)
	return c
}

// withDefaults returns a copy in which zero fields have their defaults.
func (c Config) withDefaults() Config {
	c = c.clone()
	if c.ElectionTimeout > 0 {
		defaultTo(&c.HeartbeatInterval, min(100*time.Millisecond, max(1, c.ElectionTimeout/5)))
	}
	defaultTo(&c.HeartbeatInterval, 100*time.Millisecond)
	defaultTo(&c.ElectionTimeout, max(500*time.Millisecond, 3*c.HeartbeatInterval))
	defaultTo(&c.DiskStallLimit, 5*c.ElectionTimeout)
	defaultTo(&c.ScrubInterval, 120*c.ElectionTimeout)
	defaultTo(&c.ScrubRate, 4<<20)
	defaultTo(&c.CompareInterval, 120*c.ElectionTimeout)
	defaultTo(&c.MaxClockDrift, 0.1)
	defaultTo(&c.MaxCommandBytes, 1<<20)
	defaultTo(&c.MaxBatchBytes, 256<<10)
	defaultTo(&c.MaxInflightBytes, 16<<20)
	defaultTo(&c.MaxInflightMessages, 64)
	defaultTo(&c.MaxPendingBytes, 64<<20)
	defaultTo(&c.MaxUnappliedBytes, 64<<20)
	defaultTo(&c.SegmentBytes, 32<<20)
	if c.Storage == nil {
		defaultTo(&c.DataDir, strings.ReplaceAll(string(c.ID), ":", "@")+".raft") // Windows allows no colon
	}
	defaultTo(&c.LogCacheBytes, 8<<20)
	defaultTo(&c.SnapshotEntries, 100_000)
	defaultTo(&c.SnapshotBytes, 32<<20)
	defaultTo(&c.TrailingEntries, 10_000)
	defaultTo(&c.SnapshotRate, 32<<20)
	defaultTo(&c.MaxSessions, 4096)
	defaultTo(&c.SessionReplyBytes, 16<<20)
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	c.ForwardProposals = c.ForwardProposals || c.ForwardAll
	return c
}

func defaultTo[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// validate reports every problem of a Config whose defaults are filled in.
func (c Config) validate() error {
	if p := c.problems(); len(p) > 0 {
		return fmt.Errorf("%w of node %q: %w", ErrConfig, c.ID, errors.Join(p...))
	}
	return nil
}

// problems lists what is wrong with settings.
type problems []error

func (p *problems) check(ok bool, format string, args ...any) {
	if !ok {
		*p = append(*p, fmt.Errorf(format, args...))
	}
}

func (p *problems) checkRange(name string, value, least, most int) {
	if value < least || value > most {
		*p = append(*p, fmt.Errorf("%s is %d: want %d to %d", name, value, least, most))
	}
}

func (c Config) problems() problems {
	p := problems(proto.ApplyErrors(c.ApplyErrors).Problems())
	check, checkBytes := p.check, p.checkRange
	check(proto.IsValidID(c.ID), "ID %q: want %s", c.ID, proto.ValidIDText)
	check(c.Address != "", "Address is empty: want the address at which peers reach this node")
	check(len(c.Address) <= proto.MaxAddressBytes, "Address has %d bytes: want at most %d", len(c.Address), proto.MaxAddressBytes)
	check(c.Storage == nil || c.DataDir == "", "Storage is set, and DataDir is %q: want only one of them", c.DataDir)
	check(c.Storage == nil || !c.Repair, "Storage is set, and so is Repair: only a DataDir can be set aside")
	check(len(c.Peers) <= proto.MaxContacts, "Peers has %d members: want at most %d", len(c.Peers), proto.MaxContacts)
	check(len(c.Peers) > 0 || c.Join, "Peers is empty: want the first members, this node included, or Join")
	if address, ok := c.Peers[c.ID]; len(c.Peers) > 0 {
		check(ok || c.Join, "Peers has no entry for this node, %q", c.ID)
		check(!ok || address == c.Address, "Peers has this node at %q, Address is %q: want them equal", address, c.Address)
	}
	seen := map[string]NodeID{}
	for _, id := range proto.SortedKeys(c.Peers) {
		address := c.Peers[id]
		check(proto.IsValidID(id), "Peers: id %q: want %s", id, proto.ValidIDText)
		check(address != "", "Peers: %q has no address", id)
		check(len(address) <= proto.MaxAddressBytes, "Peers: the address of %q has %d bytes: want at most %d", id, len(address), proto.MaxAddressBytes)
		if other, ok := seen[address]; ok && address != "" {
			check(false, "Peers: %q and %q have the same address %q", other, id, address)
		}
		seen[address] = id
	}
	check(len(c.Metadata) <= proto.MaxMetadataBytes, "Metadata has %d bytes: want at most %d", len(c.Metadata), proto.MaxMetadataBytes)
	check(len(c.Cluster) <= proto.MaxNameBytes, "Cluster has %d bytes: want at most %d", len(c.Cluster), proto.MaxNameBytes)
	check(len(c.ApplicationVersion) <= proto.MaxNameBytes, "ApplicationVersion has %d bytes: want at most %d", len(c.ApplicationVersion), proto.MaxNameBytes)
	check(c.HeartbeatInterval > 0, "HeartbeatInterval is %v: want more than 0", c.HeartbeatInterval)
	check(c.ElectionTimeout >= 3*c.HeartbeatInterval, "ElectionTimeout is %v: want at least 3 heartbeats, %v", c.ElectionTimeout, 3*c.HeartbeatInterval)
	check(c.DiskStallLimit >= c.ElectionTimeout, "DiskStallLimit is %v: want at least the ElectionTimeout, %v", c.DiskStallLimit, c.ElectionTimeout)
	check(c.RemoveDeadAfter >= 0, "RemoveDeadAfter is %v: want 0 for never, or more", c.RemoveDeadAfter)
	check(c.MaxClockDrift > 0 && c.MaxClockDrift < 1, "MaxClockDrift is %v: want more than 0 and less than 1", c.MaxClockDrift)
	checkBytes("SegmentBytes", c.SegmentBytes, 64<<10, 1<<30)
	checkBytes("MaxCommandBytes", c.MaxCommandBytes, 1, 32<<20)
	checkBytes("MaxBatchBytes", c.MaxBatchBytes, 1, 16<<20)
	checkBytes("MaxInflightBytes", c.MaxInflightBytes, 1, math.MaxInt)
	checkBytes("MaxInflightMessages", c.MaxInflightMessages, 1, proto.MaxWindow)
	checkBytes("MaxPendingBytes", c.MaxPendingBytes, replica.ProposalSize(c.MaxCommandBytes), math.MaxInt)
	checkBytes("MaxUnappliedBytes", c.MaxUnappliedBytes, 1, math.MaxInt)
	checkBytes("LogCacheBytes", c.LogCacheBytes, 1, math.MaxInt)
	checkBytes("SnapshotEntries", c.SnapshotEntries, 1, math.MaxInt)
	checkBytes("SnapshotBytes", c.SnapshotBytes, 1, math.MaxInt)
	checkBytes("TrailingEntries", c.TrailingEntries, 1, math.MaxInt)
	checkBytes("SnapshotRate", c.SnapshotRate, 1, math.MaxInt)
	checkBytes("ScrubRate", c.ScrubRate, 1, math.MaxInt)
	checkBytes("MaxSessions", c.MaxSessions, 1, session.MaxSessions)
	checkBytes("SessionReplyBytes", c.SessionReplyBytes, 1, session.MaxReplyBytes)
	return p
}

// asksToJoin reports whether the node asks to be added as a voter whenever it is none.
func (c *Config) asksToJoin() bool { return c.Join && len(c.Peers) > 0 }

// lease returns how long after sending a heartbeat a leader may answer reads by its clock.
func (c Config) lease() time.Duration {
	if !c.LeaseReads {
		return 0
	}
	return replica.LeaseFor(c.ElectionTimeout, c.MaxClockDrift)
}

// replicaSettings returns the settings for a replica. Without streams, one message with entries is
// under way to a follower at a time.
func (c *Config) replicaSettings(machine replica.MachineFuncs, hasStreams bool) replica.Settings {
	s := replica.Settings{
		Core: replica.CoreSettings{
			ID: c.ID, Address: c.Address, Cluster: c.Cluster,
			Join: c.Join, AsksToJoin: c.asksToJoin(), Repairs: c.Repair,
			HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout,
			Lease: c.lease(), DiskStallLimit: c.DiskStallLimit,
			MaxBatchBytes: c.MaxBatchBytes, MaxInflightBytes: c.MaxInflightBytes, MaxInflightMessages: 1,
			SnapshotRate: c.SnapshotRate, ChunkBytes: 256 << 10,
		},
		Driver: replica.DriverSettings{
			MaxApplyBytes: 4 * c.MaxBatchBytes, MaxUnappliedBytes: c.MaxUnappliedBytes, LogCacheBytes: c.LogCacheBytes,
			SnapshotEntries: c.SnapshotEntries, SnapshotBytes: c.SnapshotBytes, TrailingEntries: c.TrailingEntries,
			Peers: c.Peers, AsksToVote: c.asksToJoin(),
			CompareInterval: c.CompareInterval, Version: c.ApplicationVersion, StopOnDivergence: c.StopOnDivergence,
			StatesAddress: transport.IsSpecific(c.Address), RemoveDeadAfter: c.RemoveDeadAfter,
		},
		Procedures: procedure.Settings{
			Self:    Member{ID: c.ID, Address: c.Address, Priority: c.Priority, Metadata: c.Metadata},
			Cluster: c.Cluster, Peers: c.Peers, Join: c.Join, ForwardsAll: c.ForwardAll, HasAdmit: c.Admit != nil,
			ApplyErrors:       c.ApplyErrors,
			HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout,
			CheckAddress: func(string, []string) error { return nil },
		},
		Founders: c.Peers, RequireExisting: c.RequireExisting,
		MaxPendingBytes: c.MaxPendingBytes, MaxBatchBytes: c.MaxBatchBytes,
	}
	if admit := c.Admit; admit != nil {
		s.Admit = func(ctx context.Context, request proto.JoinRequest) error { return admit(ctx, JoinRequest(request)) }
	}
	if hasStreams {
		s.Core.MaxInflightMessages = c.MaxInflightMessages
	}
	if c.CompareInterval > 0 {
		s.Driver.Checksums = machine.ChecksumSource()
	}
	return s
}

// Package rafttest runs replicas with the settings that a Node would give them.
func init() {
	stepped.Convert = func(config Config, sm StateMachine) stepped.Settings {
		config = config.withDefaults()
		machine := funcsOf(sm, config.ApplyErrors)
		return stepped.Settings{Replica: config.replicaSettings(machine, false), Machine: machine, SegmentBytes: int64(config.SegmentBytes)}
	}
}
