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
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim/stepped"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/transport"
)

// Config holds the settings of a node. Begin with [NewConfig]. Zero fields mean defaults. NewNode copies the
// Config, checks it and reports every problem at once.
type Config struct {
	// ID names this node. A member is an ID together with an incarnation, the random number that identifies its
	// data directory or Storage. A member that loses its data does not count under its ID until it has been
	// removed and added again.
	ID NodeID

	// Address is where this node listens, in the form in which its peers reach it. If Peers lists this node, the
	// two addresses must be equal.
	Address string

	// Peers are the initial members of the cluster, with their addresses. Without Join they must include this
	// node. All initial members need the same Peers.
	//
	// An empty node that is among its Peers bootstraps a cluster with them, once all of them run and none knows a
	// cluster. Until then Status.Reason says for whom it waits. If one cannot come, see [Node.Found]. After the
	// first start any majority is enough. A node that has met a cluster with members outside its Peers never
	// bootstraps one.
	//
	// Peers determines the members only while the storage is empty. Its addresses are tried on every start, after
	// the addresses in the log.
	Peers map[NodeID]string

	// Join lets a node join an existing cluster. With Peers, the node asks them to admit it as a voter, see Admit.
	// So it also rejoins by itself after it has lost its data. A member that was demoted stays a learner. Without
	// Peers, it waits until a leader adds it, or until a call of [Node.Found] lists it.
	//
	// Run returns ErrRemoved once a leader reports that the node was removed. If the node is started again with
	// Join, it waits or asks to be added again. Without Join, Run returns ErrRemoved on every later start, and
	// [ErrOtherDisk] on a member that has lost its data.
	Join bool

	// Witness makes the node a voter that keeps the log and no state, so that two data members survive the loss of
	// one machine. It needs Join, and nil as its state machine. List it in Peers, or add it like any member. A cluster
	// has at most one witness. Reads, commands and Backup on it fail with [ErrWitness].
	//
	// The setting belongs to the incarnation: Run fails with [ErrConfig] on a storage that was begun with the other value.
	Witness bool

	// WitnessBytes bounds the entries that a witness keeps while a data voter lacks them. Each write counts as the size of
	// its entries plus 96 bytes. Once the witness is full, commands fail with [ErrDiskFull], unless the data voter lacks
	// less than MaxUnappliedBytes. A witness is also full once it has used half of its disk space. Default 1 GiB.
	WitnessBytes int

	// Admit is called on the leader when a node asks to join, or to rejoin with a new incarnation. If Admit
	// returns nil, the leader adds the node as [Node.EnsureMember] does. Once that decision is in the log, later
	// leaders do not call Admit for it again. If Admit returns an error, the node is refused with that reason and
	// keeps asking.
	//
	// Set Admit on every member, because any of them may lead. It may be called from several goroutines at once.
	// If Admit is nil, the leader admits an id that the cluster still lists, with the role that it has there, and no
	// stranger or removed id. A member that has never run needs no Admit.
	Admit func(ctx context.Context, request JoinRequest) error

	// RemoveDeadAfter makes a leader remove members that have not answered it for this long, and for at least an
	// election timeout. 0 means never. The leader's setting applies, and silence counts from that leader's
	// election at the earliest.
	//
	// The number of voters never falls. A dead voter is removed only together with the promotion of a member that
	// is meant to vote and has caught up. While a voter is silent, such a promotion waits until the voter answers
	// or RemoveDeadAfter has passed. A learner that was added before it ran is not removed until it has answered
	// once.
	RemoveDeadAfter time.Duration

	// Priority and Metadata are this node's values for the fields of [Member]. If they are set and the log has
	// other values, the node asks the leader to record them. It does so at each start, and when it joins.
	Priority uint8
	Metadata []byte

	// Cluster is the name of the cluster. It is part of the cluster's fingerprint, so that nodes of two clusters
	// never mistake each other for peers. Cluster may change between two starts of a node if Address stays the
	// same. A node that changes both is treated as a copy of the member, and leaves its cluster.
	Cluster string

	// DataDir is the directory that keeps term, vote, log and snapshots. It is created if needed,
	// and locked while the node runs. A new Node with the same DataDir continues where the last one
	// stopped. Default "<ID>.raft" in the working directory, with @ in place of each colon.
	DataDir string

	// RequireExisting makes Run refuse to start with an empty storage. It keeps a node that lost its data, or was
	// given the wrong volume, from starting as a new node. Leave it unset for the first start of each node.
	RequireExisting bool

	// Repair lets a node recover from damage to its log or its newest snapshot, without a restart. The node sets
	// its data aside and rejoins with a new incarnation. With a Storage, damage is not repaired. With Join and
	// without Peers, Repair also has a wiped member ask the leader that contacts it to let it in again.
	//
	// The node first asks the leader. The leader consents if Admit agrees, if a majority works without the node,
	// and if the leader's own files and state are intact. Only then does the node move its files to
	// DataDir/damaged. A voter is a learner from the leader's consent until it has caught up. Without that
	// consent, the node behaves as if Repair were not set.
	Repair bool

	// ScrubInterval is the pause before each scrub: a background pass that reads and checks the log and the
	// snapshots, see Status.Scrub. It is 1 minute by default (120 election timeouts). A negative value turns
	// scrubbing off.
	ScrubInterval time.Duration

	// ScrubRate is how many bytes a scrub reads per second. Default 4 MiB.
	ScrubRate int

	// CompareInterval is the pause between two comparisons of the members' states, if the state machine has
	// checksums: see [ChecksumStateMachine]. It is 1 minute by default (120 election timeouts). The leader's
	// setting applies. With a negative value this node takes no part in comparisons.
	CompareInterval time.Duration

	// ApplicationVersion names the version of the state machine. Change it when a release computes different
	// checksums. Status shows it. At most 256 bytes.
	//
	// A member's state is compared only with those of members of the same version. [Node.Restore] needs the same
	// version on all members, and fails with [ErrUnsupported] otherwise.
	//
	// A node whose state was found to differ serves again when it starts with a new version. It sends no snapshot
	// until its state agrees with that of a majority.
	ApplicationVersion string

	// StopOnDivergence makes the node stop with [ErrDiverged] if its state differs from that of a majority of the
	// voters. The node first records the divergence on disk, so it does not start again with this setting and the
	// same ApplicationVersion. Without the setting a diverged node keeps running, but is not ready, hands
	// leadership over and sends no snapshot.
	StopOnDivergence bool

	// SegmentBytes is the largest size of the files in DataDir that hold the log. Default 32 MiB, at least 64 KiB,
	// at most 1 GiB. Each file is twice as large as the one before, up to this size. Files are smaller on a small
	// or nearly full volume.
	//
	// Disk space is reserved and freed in whole files, and one spare file is always ready. A running node also
	// keeps up to two obsolete files for reuse, because syncs are faster on blocks that were written before.
	SegmentBytes int

	// Storage keeps term, vote and log instead of DataDir: NewMemoryStorage() in tests, or your
	// own implementation. The node does not close it.
	Storage Storage

	// HeartbeatInterval is the time between two heartbeats of a leader. Default 100 ms, or a fifth of
	// ElectionTimeout if that is less.
	HeartbeatInterval time.Duration

	// ElectionTimeout is how long a node waits without hearing from a leader before it campaigns. It must be at
	// least 3 heartbeat intervals. Default 500 ms, or 3 heartbeat intervals if that is more.
	//
	// Each wait is drawn at random from [ElectionTimeout, 2*ElectionTimeout). With up to three voters, short waits
	// are likelier than long ones. A leader that has not heard from a majority for an ElectionTimeout steps down.
	ElectionTimeout time.Duration

	// ApplyErrors lists the sentinel errors that the state machine returns, as they are or wrapped. errors.Is
	// finds a listed error in an [*ApplyError] even if the command was forwarded, proposed in a session, or
	// repeated. In these cases an error that is not listed keeps only its text.
	//
	// Errors are identified by their text, so no two may have the same text, and all members need the same list.
	// At most 1,024 errors, with texts of at most 1 KiB.
	ApplyErrors []error

	// ForwardProposals makes [Node.Propose] forward the command to the leader, once, if this member does not lead.
	// [Node.Execute] and sessions work on any member without it. For other calls see ForwardAll.
	ForwardProposals bool

	// ForwardAll makes the calls that need the leader work on any member: those that ForwardProposals covers,
	// ProposeAsync, TransferLeadership and all membership changes. [Node.Restore] is not forwarded. A member whose
	// release does not know such forwarded calls refuses them with [ErrUnsupported].
	ForwardAll bool

	// LeaseReads lets a leader answer reads without sending a message, while it holds a lease. The lease comes
	// from a heartbeat that a majority has answered. These members refuse to vote for another node for an
	// ElectionTimeout, and the leader relies on that time, shortened by MaxClockDrift. Members with a shorter
	// ElectionTimeout than the leader's do not count towards the lease. If the lease is in doubt, for example
	// after a pause, a read proceeds as without LeaseReads.
	//
	// Lease reads are linearizable only while all clocks stay within MaxClockDrift, and if no member is restarted
	// with a shorter ElectionTimeout than before. Suspending a machine breaks the first condition, because Go's
	// clock may stand still meanwhile. So the default is false, and reads then depend on no clock.
	//
	// Failover is slower with LeaseReads. The leader is replaced only after an ElectionTimeout, even if its
	// followers see its process end.
	LeaseReads bool

	// MaxClockDrift bounds how much faster the clock of one member runs than that of another, as a
	// fraction. Only LeaseReads relies on it. Default 0.1, less than 1.
	MaxClockDrift float64

	// DiskStallLimit is how long a leader's write to disk may take before the leader gives up leadership. It is
	// 2.5 s by default (5 election timeouts), and at least one ElectionTimeout.
	DiskStallLimit time.Duration

	// MaxCommandBytes is the size of the largest command that Propose accepts. Default 1 MiB, at
	// most 32 MiB.
	MaxCommandBytes int

	// MaxBatchBytes bounds the entries in one AppendEntries. One entry is always sent, however
	// large. Default 256 KiB, at most 16 MiB.
	MaxBatchBytes int

	// MaxInflightBytes bounds the entries in flight to one peer. At least one batch is always sent. Default
	// 16 MiB.
	MaxInflightBytes int

	// MaxInflightMessages bounds the AppendEntries in flight to one peer. Default 64, at most 65,536.
	MaxInflightMessages int

	// MaxPendingBytes bounds the queue of proposals that are not in the log yet. Each proposal counts as its size
	// plus 64 bytes. While the queue is full, Propose waits and ProposeAsync reports ErrOverloaded. Default
	// 64 MiB.
	MaxPendingBytes int

	// MaxUnappliedBytes bounds the entries in a leader's log that are not applied yet, or not yet on the leader's
	// own disk. They are counted as for MaxPendingBytes. At the bound, proposals wait in their queue. So a slow
	// state machine, a slow disk or a lost majority slows down the callers. Default 64 MiB.
	MaxUnappliedBytes int

	// LogCacheBytes bounds the newest entries of the log that stay in memory. Older entries are read from storage
	// when a lagging follower or a slow state machine needs them. Each batch counts as the size of its entries
	// plus 64 bytes. Unapplied entries may use four times the bound, and entries that are not on disk yet always
	// stay in memory. A node keeps less while no follower lags. Default 8 MiB.
	LogCacheBytes int

	// SnapshotEntries and SnapshotBytes say when the node takes a snapshot and compacts its log. It does so once
	// it has applied SnapshotEntries entries, or SnapshotBytes bytes of entries, since the last snapshot. In
	// either case these entries must also be at least as large as the last snapshot. Default 100,000 and 32 MiB.
	SnapshotEntries, SnapshotBytes int

	// TrailingEntries is how many entries before a snapshot are kept for followers that lag a little, up to a
	// total size of SnapshotBytes. Default 10,000.
	//
	// More entries are kept if a follower that is in contact still lacks them. The limit for those is four times
	// SnapshotBytes or four times the size of the snapshot, whichever is more. The entries after a snapshot that is
	// being sent stay until the follower has caught up, as long as it is faster than the writes.
	TrailingEntries int

	// SnapshotRate bounds how fast a follower that lags far behind is brought up to date, in bytes per second. It
	// applies to snapshots, and to entries that must be read from storage. Such entries are sent at this rate plus
	// the rate at which the log grows, and a snapshot at least as fast as the log grows. It does not apply to a follower
	// that the majority needs. Default 32 MiB.
	SnapshotRate int

	// MaxSessions bounds the number of client sessions. When one more is opened, the least recently used session
	// expires, judged by the order of the log. All members apply the setting of the leader that opens a session.
	// Default 4096, at most 65,536.
	MaxSessions int

	// SessionReplyBytes bounds the replies that sessions keep until their clients have received them. Each reply
	// counts as its size plus 64 bytes. Beyond the bound the oldest replies are dropped. Kept replies are part of
	// each snapshot. All members apply the setting of the leader that opens a session. Default 16 MiB, at most
	// 256 MiB.
	SessionReplyBytes int

	// Logger receives what operators need to know. Nothing is logged per message. If Logger is nil, warnings
	// and errors go to slog.Default(). zap.NewNop() logs nothing.
	Logger *zap.Logger
}

// NewConfig returns the Config for production, with Join and Repair. Give all members the same peers, at every start.
// A member then bootstraps the cluster at its first start, continues after a restart, and heals by itself after its data was
// lost or damaged. A node that is not among peers, or was removed, waits to be added.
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
			Join: c.Join, AsksToJoin: c.asksToJoin(), Repairs: c.Repair && c.Storage == nil,
			HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout,
			Lease:         c.lease(),
			MaxBatchBytes: c.MaxBatchBytes, MaxInflightBytes: c.MaxInflightBytes, MaxInflightMessages: 1,
			ChunkBytes: 256 << 10,
		},
		Driver: replica.DriverSettings{
			MaxApplyBytes: 4 * c.MaxBatchBytes, MaxUnappliedBytes: c.MaxUnappliedBytes, LogCacheBytes: c.LogCacheBytes,
			SnapshotEntries: c.SnapshotEntries, SnapshotBytes: c.SnapshotBytes, TrailingEntries: c.TrailingEntries,
			WitnessBytes: c.WitnessBytes, Peers: c.Peers, AsksToVote: c.asksToJoin(),
			CompareInterval: c.CompareInterval, Version: c.ApplicationVersion, StopOnDivergence: c.StopOnDivergence,
			StatesAddress: transport.IsSpecific(c.Address), RemoveDeadAfter: c.RemoveDeadAfter,
			DiskStallLimit: c.DiskStallLimit, SnapshotRate: c.SnapshotRate,
		},
		Procedures: procedure.Settings{
			Self:    proto.Member{ID: c.ID, Address: c.Address, Priority: c.Priority, Metadata: c.Metadata, Witness: c.Witness},
			Cluster: c.Cluster, Peers: c.Peers, Join: c.Join, ForwardsAll: c.ForwardAll, HasAdmit: c.Admit != nil,
			MayHaveLostDisk:   c.Join && c.Repair && len(c.Peers) == 0,
			ApplyErrors:       c.ApplyErrors,
			HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout,
			CheckAddress: func(string, []string) error { return nil },
		},
		MaxCommandBytes: c.MaxCommandBytes, MaxSessions: c.MaxSessions, SessionReplyBytes: c.SessionReplyBytes,
		ForwardProposals: c.ForwardProposals, RequireExisting: c.RequireExisting, Witness: c.Witness,
		MaxPendingBytes: c.MaxPendingBytes, MaxBatchBytes: c.MaxBatchBytes,
	}
	if admit := c.Admit; admit != nil {
		s.Admit = func(ctx context.Context, request proto.JoinRequest) error {
			return admit(ctx, publicJoinRequest(request))
		}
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
