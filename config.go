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

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/engine/logging"
	"github.com/raft/raft/internal/ops/hooks"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/transport"
)

// Config holds the settings of a node. Begin with [NewConfig]. Zero fields mean defaults.
type Config struct {
	// ID names this node.
	ID NodeID

	// Address is where this node listens, as its peers reach it. If Peers lists this node, the two must be equal.
	Address string

	// Peers are the initial members with their addresses, the same on all of them. Without Join they must include this
	// node. Empty nodes bootstrap the cluster once all of Peers run and none knows a cluster. If one cannot come, see
	// [Node.Found]. After that any majority is enough, and Peers only supplies further addresses to try.
	Peers map[NodeID]string

	// Join lets the node join an existing cluster. With Peers, it asks them to admit it as a voter, see Admit, and so
	// rejoins after it has lost its data. A demoted member stays a learner. Without Peers, it waits to be added, or for
	// [Node.Found]. Without Join, a removed member always fails with [ErrRemoved], and one that lost its data with
	// [ErrOtherDisk].
	Join bool

	// Witness makes the node a voter that keeps the log and no state, so that two data members survive the loss of one
	// machine. It needs Join, and nil as its state machine. A cluster has at most one witness. The setting cannot
	// change on the same storage: the start fails with [ErrConfig].
	Witness bool

	// WitnessBytes bounds the entries that a witness keeps while a data voter lacks them. At this bound, or at half of
	// the witness's disk space, commands fail with [ErrDiskFull], unless the data voter lacks less than
	// MaxUnappliedBytes. Each write counts 96 bytes extra. Default 1 GiB.
	WitnessBytes int

	// Admit is called on the leader, possibly concurrently, when a node asks to join or to rejoin with a new
	// incarnation. If it returns nil, the node is added as by [Node.EnsureMember]. A refused node keeps asking. Set
	// Admit on every member. If it is nil, the leader admits only IDs that the cluster still lists, in their listed
	// roles.
	Admit func(ctx context.Context, request JoinRequest) error

	// RemoveDeadAfter makes a leader remove members that have not answered it for this long, and at least an election
	// timeout. 0 means never, and you call [Node.ReplaceMember] or [Node.RemoveMember] yourself. A dead voter is removed
	// only in return for a promotion: together with it, or afterwards if that has made the number of voters even. So the
	// number never falls below what it was before that promotion. While a voter is silent, promotions wait for up to
	// this time. A learner that has never answered stays.
	RemoveDeadAfter time.Duration

	// Priority and Metadata are this node's values for the fields of [Member]. If they are set, the node has the leader
	// record them at each start.
	Priority uint8
	Metadata []byte

	// Cluster names the cluster, so that nodes of two clusters never mistake each other for peers. It may change
	// between two starts if Address stays the same. A node that changes both counts as a copy of the member, and leaves
	// its cluster.
	Cluster string

	// DataDir is the directory that keeps term, vote, log and snapshots. It is created if needed, and locked while the
	// node runs. Default "<ID>.raft" in the working directory, with @ in place of each colon.
	DataDir string

	// RequireExisting makes a start with an empty storage fail with [ErrNoData], as after mounting the wrong volume.
	// Leave it unset for the first start.
	RequireExisting bool

	// Repair lets a node recover from damage to its log or newest snapshot in DataDir. It moves its files to
	// DataDir/damaged, and rejoins with a new incarnation, as a learner until it has caught up. That needs the leader's
	// consent: Admit must agree, a majority must work without the node, and the leader's own data must be intact. With
	// Join and without Peers, Repair also lets a wiped member rejoin.
	Repair bool

	// ScrubInterval is the pause before each scrub, a background check of the log and the snapshots. Default 1 minute
	// (120 election timeouts). A negative value turns scrubbing off.
	ScrubInterval time.Duration

	// ScrubRate is how many bytes a scrub reads per second. Default 4 MiB.
	ScrubRate int

	// CompareInterval is the pause between two comparisons of states, see [ChecksumStateMachine]. The leader's setting
	// applies. Default 1 minute (120 election timeouts). With a negative value this node takes no part.
	CompareInterval time.Duration

	// ApplicationVersion names the version of the state machine, in at most 256 bytes. Change it when a release
	// computes different checksums, because only states of the same version are compared. A diverged node serves again
	// only once it agrees with a majority of its version.
	ApplicationVersion string

	// StopOnDivergence makes the node stop with [ErrDiverged] if its state differs from the majority's, and refuse to
	// start again with the same ApplicationVersion. Otherwise a diverged node keeps running, but answers no read or
	// command, hands leadership over and sends no snapshot.
	StopOnDivergence bool

	// SegmentBytes is the largest size of a log file. Disk space is reserved and freed in whole files, and a node keeps
	// up to three spare ones. Default 32 MiB, at least 64 KiB, at most 1 GiB.
	SegmentBytes int

	// Storage replaces DataDir, for example with a [MemoryStorage] in tests. The node does not close it.
	Storage Storage

	// HeartbeatInterval is the time between a leader's heartbeats. Default 100 ms, or a fifth of ElectionTimeout if
	// that is less.
	HeartbeatInterval time.Duration

	// ElectionTimeout is how long a node waits for a leader before it campaigns. Each wait is random, from once to
	// twice this time. A leader that hears from no majority for this time steps down. At least 3 heartbeat intervals.
	// Default 500 ms, or that minimum if it is more.
	ElectionTimeout time.Duration

	// ApplyErrors lists the sentinel errors of the state machine, so that errors.Is finds them in an [*ApplyError]. Any
	// other error keeps only its text after [Node.Execute], a session or forwarding. The texts must differ, and all
	// members need the same list. At most 1,024 errors, with texts of at most 1 KiB.
	ApplyErrors []error

	// ForwardProposals makes [Node.Propose] forward its command to the leader, once. [Node.Execute] and sessions do not
	// need it.
	ForwardProposals bool

	// ForwardAll makes Propose, ProposeAsync, TransferLeadership and all membership changes work on any member.
	// [Node.Restore] is not forwarded.
	ForwardAll bool

	// LeaseReads lets a leader answer reads without a message, for a while after a majority has answered a heartbeat.
	// Such reads are linearizable only if all clocks stay within MaxClockDrift, and no machine is suspended. Failover
	// then always takes an ElectionTimeout. Without LeaseReads, reads depend on no clock.
	LeaseReads bool

	// MaxClockDrift bounds how much faster one member's clock runs than another's, as a fraction, for LeaseReads.
	// Default 0.1, less than 1.
	MaxClockDrift float64

	// DiskStallLimit is how long a write to disk may take before a leader gives up leadership. Default 2.5 s (5
	// election timeouts), at least ElectionTimeout.
	DiskStallLimit time.Duration

	// MaxCommandBytes is the size of the largest command. Default 1 MiB, at most 32 MiB.
	MaxCommandBytes int

	// MaxBatchBytes bounds the entries in one message, which always takes one entry. Default 256 KiB, at most 16 MiB.
	MaxBatchBytes int

	// MaxInflightBytes bounds the entries in flight to one peer, which always gets one batch. Default 16 MiB.
	MaxInflightBytes int

	// MaxInflightMessages bounds the batches in flight to one peer. Default 64, at most 65,536.
	MaxInflightMessages int

	// MaxPendingBytes bounds the queue of commands that are not in the log yet. Each counts 64 bytes extra. At the
	// bound callers wait, and ProposeAsync reports [ErrOverloaded]. Default 64 MiB, at least the largest command.
	MaxPendingBytes int

	// MaxUnappliedBytes bounds the entries that a leader has not yet applied or saved, counted as for MaxPendingBytes.
	// At the bound, commands wait in their queue. Default 64 MiB.
	MaxUnappliedBytes int

	// LogCacheBytes bounds the newest entries that stay in memory. Unapplied entries may use four times as much, and
	// unsaved ones always stay. Default 8 MiB.
	LogCacheBytes int

	// SnapshotEntries and SnapshotBytes say when the node takes a snapshot and compacts its log: after that many
	// applied entries or bytes of entries, whichever comes first. The entries must also be at least as large as the
	// last snapshot. Members take turns, so some are up to a quarter later. Default 100,000 and 32 MiB.
	SnapshotEntries, SnapshotBytes int

	// TrailingEntries is how many entries before a snapshot are kept for lagging followers, up to SnapshotBytes.
	// Default 10,000. For a follower in contact the node keeps more, up to four times the larger of SnapshotBytes and
	// the snapshot. Entries after a snapshot that is being sent stay while the follower gains on the log.
	TrailingEntries int

	// SnapshotRate bounds the bytes per second with which a follower that is far behind catches up, from a snapshot or
	// from stored entries. The rate rises with the growth of the log, and does not apply to a follower that the
	// majority needs. Default 32 MiB.
	SnapshotRate int

	// MaxSessions bounds the sessions, see [Session]. One more expires the least recently used. The setting of the
	// leader that opens a session applies. Default 4096, at most 65,536.
	MaxSessions int

	// SessionReplyBytes bounds the replies that sessions keep, also in snapshots. Each counts 64 bytes extra. Beyond
	// the bound the oldest are dropped, see [ErrReplyDropped]. It applies like MaxSessions. Default 16 MiB, at most 256
	// MiB.
	SessionReplyBytes int

	// Logger receives rare events for operators. If it is nil, warnings and errors go to slog.Default().
	Logger *zap.Logger
}

// NewConfig returns the Config for production, with Join and Repair. Give all members the same peers, at every start. A
// member then bootstraps the cluster at its first start, continues after a restart, and heals by itself after its data
// was lost or damaged. A node that is not among peers, or was removed, waits to be added.
func NewConfig(id NodeID, address string, peers map[NodeID]string) Config {
	return Config{ID: id, Address: address, Peers: maps.Clone(peers), Join: true, Repair: true}
}

// JoinRequest is a node's request to join the cluster, as [Config.Admit] gets it.
type JoinRequest struct {
	Member  Member  // the node as it is to be added
	Current *Member // the existing member with that ID, even while it is being replaced; nil if there is none
	NewDisk bool    // the node's incarnation differs from that of Current
}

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
	defaultTo(&c.WitnessBytes, 1<<30)
	defaultTo(&c.LogCacheBytes, 8<<20)
	defaultTo(&c.SnapshotEntries, 100_000)
	defaultTo(&c.SnapshotBytes, 32<<20)
	defaultTo(&c.TrailingEntries, 10_000)
	defaultTo(&c.SnapshotRate, 32<<20)
	defaultTo(&c.MaxSessions, 4096)
	defaultTo(&c.SessionReplyBytes, 16<<20)
	if c.Logger == nil {
		c.Logger = zap.New(logging.NewSlogCore(logging.DefaultHandler{}, zap.WarnLevel))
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
	check(len(c.Peers) <= proto.MaxContacts, "Peers has %d members: want at most %d", len(c.Peers), proto.MaxContacts)
	check(len(c.Peers) > 0 || c.Join, "Peers is empty: want the initial members, this node included, or Join")
	check(!c.Witness || c.Join, "Witness is set, and Join is not: a witness joins a cluster of data members")
	check(!c.Witness || len(c.Peers) != 1 || c.Peers[c.ID] == "", "Witness is set, and Peers has no other node: want the data members, or no Peers")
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
	checkBytes("WitnessBytes", c.WitnessBytes, 1, math.MaxInt)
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

// resolve checks the addresses of a valid Config with a transport, and makes DataDir independent of the working directory.
func (c *Config) resolve(transport *transport.Transport) (err error) {
	if err := c.checkAddresses(transport); err != nil || c.Storage != nil {
		return err
	}
	if c.DataDir, err = vfs.Resolve(c.DataDir); err != nil {
		return fmt.Errorf("%w of node %q: DataDir cannot be resolved: %w", ErrConfig, c.ID, err)
	}
	return nil
}

func (c *Config) checkAddresses(transport *transport.Transport) error {
	peers := slices.Sorted(maps.Values(c.Peers))
	for _, address := range append([]string{c.Address}, peers...) {
		if err := transport.CheckAddress(address, peers); err != nil {
			return fmt.Errorf("%w of node %q: %w", ErrConfig, c.ID, err)
		}
	}
	return nil
}

// logOptions returns the options of a log in DataDir.
func (c *Config) logOptions() wal.Options {
	return wal.Options{SegmentBytes: int64(c.SegmentBytes), MustExist: c.RequireExisting, Prewrite: true, KeepsReserve: true}
}

// lease returns how long after sending a heartbeat a leader may answer reads by its clock.
func (c Config) lease() time.Duration {
	if !c.LeaseReads {
		return 0
	}
	return replica.LeaseFor(c.ElectionTimeout, c.MaxClockDrift)
}

func (c *Config) engineSettings() engine.Settings {
	return engine.Settings{
		ID: c.ID, Address: c.Address, Cluster: c.Cluster, Peers: c.Peers, Join: c.Join,
		HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout, ScrubInterval: c.ScrubInterval, ScrubRate: c.ScrubRate,
		Storage: c.Storage, DataDir: c.DataDir, Log: c.logOptions(), Logger: c.Logger,
	}
}

// replicaSettings returns the settings for a replica. Without streams, one message with entries is
// under way to a follower at a time.
func (c *Config) replicaSettings(machine replica.MachineFuncs, t *transport.Transport) replica.Settings {
	s := replica.Settings{
		Core: replica.CoreSettings{
			ID: c.ID, Address: c.Address, Cluster: c.Cluster,
			Repairs:           c.Repair && c.Storage == nil,
			HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout,
			Lease:         c.lease(),
			MaxBatchBytes: c.MaxBatchBytes, MaxInflightBytes: c.MaxInflightBytes, MaxInflightMessages: 1,
			ChunkBytes: 256 << 10,
		},
		Driver: replica.DriverSettings{
			MaxApplyBytes: 4 * c.MaxBatchBytes, MaxUnappliedBytes: c.MaxUnappliedBytes, LogCacheBytes: c.LogCacheBytes,
			SnapshotEntries: c.SnapshotEntries, SnapshotBytes: c.SnapshotBytes, TrailingEntries: c.TrailingEntries,
			WitnessBytes: c.WitnessBytes, Peers: c.Peers,
			CompareInterval: c.CompareInterval, Version: c.ApplicationVersion, StopOnDivergence: c.StopOnDivergence,
			StatesAddress: transport.IsSpecific(c.Address), RemoveDeadAfter: c.RemoveDeadAfter,
			DiskStallLimit: c.DiskStallLimit, SnapshotRate: c.SnapshotRate,
		},
		Procedures: procedure.Settings{
			Self:    proto.Member{ID: c.ID, Address: c.Address, Priority: c.Priority, Metadata: c.Metadata, Witness: c.Witness},
			Cluster: c.Cluster, Peers: c.Peers, ForwardsAll: c.ForwardAll, HasAdmit: c.Admit != nil,
			MayHaveLostDisk:   c.Join && c.Repair && len(c.Peers) == 0,
			ApplyErrors:       c.ApplyErrors,
			HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout,
			CheckAddress: func(string, []string) error { return nil },
		},
		MaxCommandBytes: c.MaxCommandBytes, MaxSessions: c.MaxSessions, SessionReplyBytes: c.SessionReplyBytes,
		ForwardProposals: c.ForwardProposals, RequireExisting: c.RequireExisting, Witness: c.Witness,
		MaxPendingBytes: c.MaxPendingBytes, MaxBatchBytes: c.MaxBatchBytes,
	}
	s.Begin(proto.BeginningOf(c.Join, len(c.Peers) > 0))
	if admit := c.Admit; admit != nil {
		s.Admit = func(ctx context.Context, request proto.JoinRequest) error {
			return admit(ctx, publicJoinRequest(request))
		}
	}
	s.TransportReportsLosses = t.ReportsLosses()
	if t.HasStreams() {
		s.Core.MaxInflightMessages = c.MaxInflightMessages
	}
	if c.CompareInterval > 0 {
		s.Driver.Checksums = machine.ChecksumSource()
	}
	return s
}

// Package rafttest runs replicas with the settings that a Node would give them.
func init() {
	hooks.ReplicaOf = func(config Config, sm StateMachine) (s replica.Settings, machine replica.MachineFuncs, segmentBytes int64) {
		config = config.withDefaults()
		machine = funcsOf(sm, config.ApplyErrors)
		return config.replicaSettings(machine, transport.New(transport.Parts{})), machine, int64(config.SegmentBytes)
	}
}
