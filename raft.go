// Package raft replicates a state machine over a cluster of nodes with the Raft consensus
// algorithm. While a majority of the nodes works, the cluster accepts commands. Every node applies
// them in the same order, and no acknowledged command is lost.
//
// # Usage
//
// Implement a [StateMachine], connect the nodes by a [Transport], and run a [Node] in each process:
//
//	// start is what each of the three processes does, under its own id.
//	func start(ctx context.Context, id raft.NodeID) (*raft.Node, error) {
//		config := raft.NewConfig(id, peers[id], peers) // data in <id>.raft, see DataDir
//		transport := raft.NewTCPTransport(peers, 500*time.Millisecond)
//		node, err := raft.NewNode(config, new(counter), transport)
//		if err != nil {
//			return nil, err
//		}
//		go func() {
//			if err := node.Run(ctx); err != nil { // nil after ctx or node.Stop
//				log.Print(err)
//			}
//		}()
//		return node, nil
//	}
//
// A first program needs ten names:
//
//  1. [StateMachine] is your state, and how a command changes it.
//  2. [NewConfig] names this node and the first members.
//  3. [NewTCPTransport] connects them.
//  4. [NewNode] makes a node from these three.
//  5. [Node.Start] runs it in the background. [Node.Run] does the same and blocks.
//  6. [Node.WaitForLeader] waits for the first election, which even a cluster of one needs.
//  7. [Node.Propose] replicates a command, and returns the response of the state machine.
//  8. [NotLeaderError] names the leader if another node leads. With Config.ForwardProposals the
//     command is forwarded instead.
//  9. [Node.ReadIndex] comes before a read of your state that must not be stale.
//  10. [Node.Stop] hands leadership over and stops the node.
//
// # Guarantees
//
//   - Every member applies the same commands in the same order, each of them once. If
//     [Node.Propose] returned no error, or an [*ApplyError], its command stays in that order.
//   - An error that matches [ErrNotAccepted] means that the command is not in the log and never
//     will be. One that matches [ErrOutcomeUnknown] means that this node does not know the outcome:
//     call [Node.Resolve], or use a [Session], which retries a command and executes it once. No
//     error matches both.
//   - After [Node.ReadIndex] a read of the local state machine sees everything that was committed
//     before the call.
//   - Every call ends: with its context, with the loss of leadership, or with the node.
//   - A node that cannot keep its promises stops. The first failed write ends [Node.Run] with that
//     error. Damaged data is refused with a [*CorruptError] and not changed, unless Config.Repair
//     lets the cluster replace it. A running node first saves the state of its state machine in a
//     snapshot, and goes on with that if it may have the last copy.
//
// This holds if nodes fail only by stopping, and if a node returns with everything that its disk
// has synced. Never start a node with less. Safety does not depend on clocks, except for reads with
// Config.LeaseReads. Progress needs a majority that answers well within Config.ElectionTimeout.
//
// # Beyond the first program
//
// These are for special needs:
//
//   - large or stored states: [StreamingStateMachine], [DurableStateMachine], [BatchStateMachine]
//   - retries that execute once: [Node.OpenSession], [Session], [Node.ProposeInSession]
//   - reads that cost less: [Node.Read], [ReadOptions], [ReadLevel]
//   - results and leaders' work: Config.ApplyErrors, Result.Value, [Node.WhileLeading]
//   - members: [Node.Found], [Node.EnsureMember], [Node.AddVoter], [Node.ChangeMembers], [Node.TransferLeadership], [Member]
//   - many groups in one process: [Host], [HostConfig]
//   - operation: [Node.Status], [Node.Metrics], [Node.Events], [Node.WatchLeader], [Node.Tune], and package admin
//   - data: [Node.TakeSnapshot], [Node.Backup], [RestoreBackup], Config.Repair, [ChecksumStateMachine]
//   - the loss of a majority: [InspectSurvivor], [RecoverCluster]
//   - tests: package rafttest, [MemoryNetwork], [MemoryStorage]
//
// To write a Transport, see [Transport], [Handler], [AppendStreamer], [Local], [Header], [CodeOf],
// [RemoteError], and the messages: [VoteRequest], [Heartbeat], [AppendEntries], [InstallSnapshot],
// [TimeoutNow], [ForwardRequest] and their responses.
//
// To write a Storage, see [Storage], [CheckStorage], [SaveBatch], [StorageState], [HardState],
// [Entries], [LogEntry], [SnapshotStore] and [ErrCompacted].
//
// example_test.go has an example of each use. The directory docs of the repository has a page for
// each topic, with tables of errors and settings, the design, and the departures from the thesis
// that comments cite as §3.4: Diego Ongaro, "Consensus: Bridging Theory and Practice" (2014).
package raft

import (
	"context"
	"log/slog"
	"maps"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/engine/logging"
	proto "github.com/raft/raft/internal/proto"
)

// NodeID names a member of a cluster: 1 to 128 letters, digits or characters of ._-:[], not starting
// with a dot. An address may be an ID.
type NodeID = proto.NodeID

// Term is a logical time with at most one leader (thesis §3.3).
type Term = proto.Term

// Index is a position in the log. The first entry stands at index 1.
type Index = proto.Index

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

// NewSlogLogger returns a logger for [Config.Logger] that writes to logger, or to slog.Default() if
// that is nil. Levels, fields and callers arrive as slog has them, and namespaces as groups.
func NewSlogLogger(logger *slog.Logger) *zap.Logger {
	if logger == nil {
		logger = slog.Default()
	}
	return zap.New(logging.NewSlogCore(logger.Handler()), zap.AddCaller())
}
