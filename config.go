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
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim/stepped"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/transport"
)

// Config holds the settings of a node. Zero fields mean defaults. NewNode copies the Config, checks
// it and reports every problem at once.
type Config struct {
	// ID names this node. A member is an ID together with a storage. If a member loses its storage,
	// it does not count under its ID until it has been removed and added again.
	ID NodeID

	// Address is where this node listens, in the form in which its peers reach it. It equals the
	// entry of this node in Peers.
	Address string

	// Peers are the first members of the cluster, with their addresses. Without Join they include this
	// node. They are the same on each founding node: nodes founded with different Peers refuse each other.
	// Peers determines the members only while the storage is empty. Its addresses are tried on
	// every start, after those in the log.
	Peers map[NodeID]string

	// Join makes the node join an existing cluster. It starts empty and waits until a leader adds
	// it, or until [Node.Found] lists it. With Peers, which are some members of the cluster, it asks them to admit it as a voter,
	// unless it was demoted: see Admit. So it also returns by itself if it has lost its disk.
	//
	// If Peers include the node itself, it founds a cluster with them once all of them run and none
	// knows one. So all members may have the same Peers and Join. It founds none once it has met a
	// cluster with members outside its Peers.
	//
	// Run returns ErrRemoved once a leader reports that the node was removed. Started again with Join,
	// the node waits or asks to be added again. Without Join, Run returns ErrRemoved on every later start.
	Join bool

	// Admit decides on the leader whether a node that asks may join, or come back with another
	// disk. An error says why not, and the node goes on asking. If Admit is nil, only a founder that the
	// cluster has never heard from is admitted. The leader adds the node as
	// [Node.EnsureMember] does. Once the consent is in the log, later leaders do not ask again. Set Admit
	// on every member, because each may lead. It may be called from several goroutines at once.
	Admit func(ctx context.Context, request JoinRequest) error

	// RemoveDeadAfter makes a leader remove members that have not answered it for so long, and for at least
	// an election timeout. 0 means never. A voter leaves only together with the promotion of a member that
	// is meant to vote and has caught up, so the number of voters never falls. While a voter is silent,
	// such a promotion waits for its answer or for this time. A learner that was added before it ran is
	// exempt until it has answered. The leader's setting applies, and silence counts from its election at
	// the earliest.
	RemoveDeadAfter time.Duration

	// Priority and Metadata are those of this node as a [Member]. If they are set and the log has other values,
	// the node has the leader record them at each start, and when it joins.
	Priority uint8
	Metadata []byte

	// Cluster is the name of the cluster. It is part of the cluster's fingerprint, so that nodes of
	// two clusters never take each other for peers. It may change between two starts of a node if
	// Address stays. A node that changes both is taken for a copy, and leaves its cluster.
	Cluster string

	// DataDir is the directory that keeps term, vote, log and snapshots. It is created if needed,
	// and locked while the node runs. A new Node with the same DataDir continues where the last one
	// stopped. Default "<ID>.raft" in the working directory, with @ in place of each colon.
	DataDir string

	// RequireExisting makes Run refuse to start with an empty storage. It keeps a node that lost
	// its disk, or was given the wrong one, from starting anew. Leave it unset for the first start
	// of each node.
	RequireExisting bool

	// Repair makes a node that finds its log or its newest snapshot damaged return with a new disk,
	// without a restart. It first asks the leader, which agrees if Admit does, if a majority works
	// without the node, and if its own files and state are good. Only then does the node move its files
	// to DataDir/damaged. A voter is a learner from that consent until it has caught up. Without consent
	// the node does what it does without Repair. It needs DataDir, not Storage.
	Repair bool

	// ScrubInterval is the pause before each pass that reads and checks the log and the snapshots in
	// the background, see Status.Scrub. Default 120 election timeouts, which is a minute. A negative
	// value turns scrubbing off.
	ScrubInterval time.Duration

	// ScrubRate is how many bytes such a pass reads in a second. Default 4 MiB.
	ScrubRate int

	// CompareInterval is the pause between two comparisons of the members' states, if the state
	// machine has checksums: see [ChecksumStateMachine]. The leader's setting applies. Default 120
	// election timeouts, which is a minute. With a negative value this node takes no part.
	CompareInterval time.Duration

	// ApplicationVersion names the way in which the state machine computes checksums. Members are
	// compared only with those of the same version. A node that was found to differ serves again
	// under a new version, but sends no snapshot until it agrees with a majority. Status shows the
	// version. At most 256 bytes.
	ApplicationVersion string

	// StopOnDivergence makes the node stop with [ErrDiverged] if its state differs from that of a
	// majority of the voters. The finding is on its disk by then, so it does not start again with this
	// setting and the same ApplicationVersion. Without the setting such a node runs on, but is not
	// ready, hands leadership over and sends no snapshot.
	StopOnDivergence bool

	// SegmentBytes is the largest size of the files in DataDir that hold the log. Each file is
	// twice as large as the one before, up to this size. Space is reserved and freed in whole
	// files, and one file is always in reserve. Up to two files that are not needed any more are
	// kept while the node runs, because syncs are faster where the disk was written before. Default
	// 32 MiB, at least 64 KiB, at most 1 GiB. Files are smaller on a small or nearly full volume.
	SegmentBytes int

	// Storage keeps term, vote and log in place of DataDir: NewMemoryStorage() in tests, or your
	// own implementation. The node does not close it.
	Storage Storage

	// HeartbeatInterval is the time between two heartbeats of a leader. Default 100 ms, or a fifth
	// of an ElectionTimeout below 500 ms.
	HeartbeatInterval time.Duration

	// ElectionTimeout is how long a node waits without hearing from a leader before it campaigns.
	// Each wait is drawn anew from [ElectionTimeout, 2*ElectionTimeout). With up to three voters,
	// short waits are likelier than long ones. A leader that has not heard from a majority for an
	// ElectionTimeout steps down. At least 3 heartbeats; default 500 ms.
	ElectionTimeout time.Duration

	// ApplyErrors lists errors that the state machine returns, as they are or wrapped. errors.Is finds them in
	// an [*ApplyError] also if the command was forwarded, in a session, or repeated. There, other errors keep only
	// their text. Errors travel by text, so no two may have the same one, and all members need the same
	// list. At most 1,024 errors, with texts of at most 1 KiB.
	ApplyErrors []error

	// ForwardProposals makes Propose forward the command to the leader, once, if this member does
	// not lead. Opening and closing sessions and their commands are forwarded too, and these may be
	// sent again. For other calls see ForwardAll.
	ForwardProposals bool

	// ForwardAll makes every call that needs the leader work on any member: those of
	// ForwardProposals, ProposeAsync, TransferLeadership and all that change the members. A member
	// of a release that does not know such calls refuses them with [ErrUnsupported].
	ForwardAll bool

	// LeaseReads lets a leader answer reads by its clock, without a message, for a while after a
	// majority has answered a heartbeat. Members that answered refuse votes to others for an
	// ElectionTimeout, and the leader relies on that time less MaxClockDrift. Members with a
	// shorter ElectionTimeout than the leader's do not count. If the lease is in doubt, as after a
	// pause, a read proceeds as without LeaseReads.
	//
	// Such reads are linearizable only while all clocks keep to MaxClockDrift, and if no member is
	// restarted with a shorter ElectionTimeout than before. Suspending a machine breaks this,
	// because Go's clock may stand still meanwhile. So the default is false, and reads then depend
	// on no clock. A leader with LeaseReads is replaced only after an ElectionTimeout, even if its
	// process is seen to end.
	LeaseReads bool

	// MaxClockDrift bounds how much faster the clock of one member runs than that of another, as a
	// fraction. Only LeaseReads relies on it. Default 0.1, less than 1.
	MaxClockDrift float64

	// DiskStallLimit is how long a write of a leader may take before it gives up leadership. At
	// least an ElectionTimeout; default 5 of them.
	DiskStallLimit time.Duration

	// MaxCommandBytes is the size of the largest command that Propose accepts. Default 1 MiB, at
	// most 32 MiB.
	MaxCommandBytes int

	// MaxBatchBytes bounds the entries in one AppendEntries. One entry is always sent, however
	// large. Default 256 KiB, at most 16 MiB.
	MaxBatchBytes int

	// MaxInflightBytes bounds the entries under way to one peer. At least one batch is always sent.
	// Default 16 MiB.
	MaxInflightBytes int

	// MaxInflightMessages bounds the AppendEntries under way to one peer. Default 64, at most
	// 65,536.
	MaxInflightMessages int

	// MaxPendingBytes bounds the queue of proposals that are not in the log yet. Each counts 64
	// bytes more than its size. At the bound, Propose waits for room and ProposeAsync reports
	// ErrOverloaded. Default 64 MiB.
	MaxPendingBytes int

	// MaxUnappliedBytes bounds the entries in a leader's log that are not applied yet, or not on
	// the leader's own disk, counted in the same way. Beyond it, proposals wait in their queue. So
	// a slow state machine, a slow disk or a lost majority slows down the callers. Default 64 MiB.
	MaxUnappliedBytes int

	// LogCacheBytes bounds the end of the log that stays in memory. Each batch counts 64 bytes more
	// than its entries. Unapplied entries may use four times as much, and entries that are not on
	// disk yet always stay. Older entries are read from the Storage, for followers that lag and for
	// a slow state machine. Default 8 MiB.
	LogCacheBytes int

	// SnapshotEntries and SnapshotBytes say when a snapshot is taken and the log compacted: once so
	// many entries, or so many bytes of entries, were applied since the last snapshot, and at least
	// as many bytes as that snapshot has. Default 100,000 and 32 MiB.
	SnapshotEntries, SnapshotBytes int

	// TrailingEntries is how many entries before a snapshot are kept for followers that lag a
	// little. They are kept only up to SnapshotBytes. Entries that followers in contact still lack
	// are kept beyond that, up to four times SnapshotBytes or four times the size of the snapshot,
	// whichever is more. Default 10,000.
	TrailingEntries int

	// SnapshotRate bounds how fast a follower that lags far is brought up to date, in bytes per
	// second: by a snapshot, or by entries that are not in memory any more. Such entries are sent
	// that much faster than the log grows. Default 32 MiB.
	SnapshotRate int

	// MaxSessions bounds the sessions of clients. When one more is opened, the session expires
	// whose last use is furthest back in the log. The setting of the leader that opens a session
	// applies on all members. Default 4096, at most 65,536.
	MaxSessions int

	// SessionReplyBytes bounds the replies to commands in sessions that are kept until their
	// clients have them. Each counts 64 bytes more than its size. Beyond the bound the oldest
	// replies are dropped. Replies are part of each snapshot. The setting of the leader that opens
	// a session applies on all members. Default 16 MiB, at most 256 MiB.
	SessionReplyBytes int

	// Logger receives what operators need to know. Nothing is logged per message. If Logger is nil,
	// nothing is logged.
	Logger *zap.Logger
}

// NewConfig returns a Config with default settings for one of the founding members of a cluster.
func NewConfig(id NodeID, address string, peers map[NodeID]string) Config {
	return Config{ID: id, Address: address, Peers: maps.Clone(peers)}
}

// JoinRequest is what [Config.Admit] decides about.
type JoinRequest struct {
	Member  Member  // the node as it is to be added
	Current *Member // the member with its ID, also while its disk is being replaced; nil if there is none
	NewDisk bool    // the node has another disk than that member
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

// asksToJoin reports whether the node asks to be added as a voter whenever it is none.
func (c *Config) asksToJoin() bool { return c.Join && len(c.Peers) > 0 }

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
func (c *Config) replicaSettings(machine replica.MachineFuncs, hasStreams bool) replica.Settings {
	s := replica.Settings{
		Core: replica.CoreSettings{
			ID: c.ID, Address: c.Address, Cluster: c.Cluster,
			Join: c.Join, AsksToJoin: c.asksToJoin(), Repairs: c.Repair,
			HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout,
			Lease:         c.lease(),
			MaxBatchBytes: c.MaxBatchBytes, MaxInflightBytes: c.MaxInflightBytes, MaxInflightMessages: 1,
			ChunkBytes: 256 << 10,
		},
		Driver: replica.DriverSettings{
			MaxApplyBytes: 4 * c.MaxBatchBytes, MaxUnappliedBytes: c.MaxUnappliedBytes, LogCacheBytes: c.LogCacheBytes,
			SnapshotEntries: c.SnapshotEntries, SnapshotBytes: c.SnapshotBytes, TrailingEntries: c.TrailingEntries,
			Peers: c.Peers, AsksToVote: c.asksToJoin(),
			CompareInterval: c.CompareInterval, Version: c.ApplicationVersion, StopOnDivergence: c.StopOnDivergence,
			StatesAddress: transport.IsSpecific(c.Address), RemoveDeadAfter: c.RemoveDeadAfter,
			DiskStallLimit: c.DiskStallLimit, SnapshotRate: c.SnapshotRate,
		},
		Procedures: procedure.Settings{
			Self:    Member{ID: c.ID, Address: c.Address, Priority: c.Priority, Metadata: c.Metadata},
			Cluster: c.Cluster, Peers: c.Peers, Join: c.Join, ForwardsAll: c.ForwardAll, HasAdmit: c.Admit != nil,
			ApplyErrors:       c.ApplyErrors,
			HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout,
			CheckAddress: func(string, []string) error { return nil },
		},
		InitialMembers: c.Peers, RequireExisting: c.RequireExisting,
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
