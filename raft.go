// Package raft replicates a state machine over a cluster of nodes with the Raft consensus algorithm. While a majority
// of the nodes works, the cluster accepts commands. Every node applies them in the same order, and no acknowledged
// command is lost.
//
// # Usage
//
// Implement a [StateMachine], and make a [Node] in each process:
//
//	config := raft.NewConfig(id, peers[id], peers) // data in <id>.raft, see DataDir
//	transport := raft.NewTCPTransport(peers, 500*time.Millisecond)
//	node, err := raft.NewNode(config, new(counter), transport)
//
// [Node.Run] runs it, and [Node.Stop] stops it. On any member, [Node.Execute] runs a command and [Node.View] reads
// the state. [Node.EnsureMember], [Node.ReplaceMember] and [Node.RemoveMember] change the members. Beyond loopback,
// [NewTCPTransport] needs [WithKey].
//
// The manual is in docs/README.md. A citation such as §3.4 refers to Diego Ongaro's thesis, "Consensus: Bridging Theory
// and Practice" (2014).
//
// # Guarantees
//
//   - Every member applies the same commands in the same order. [Node.Execute] adds its command at most once, and for
//     good if it returns no error or an [*ApplyError].
//   - [ErrNotAccepted] means that a command was not executed and never will be. [ErrOutcomeUnknown] means that this
//     node does not know. No error matches both.
//   - By default, [Node.View] sees everything that was committed before the call.
//   - A call that waits ends at the latest with its context or with the node.
//   - A node stops at the first failed write of its votes or its log.
//   - Damaged data is refused with a [*CorruptError] and left unchanged, unless Config.Repair lets the cluster replace
//     it. A running node first saves its state, and keeps running if that may be the last good copy.
//
// These guarantees hold if nodes fail only by stopping, and restart with everything that they had synced. Never start a
// node on an older copy of its data. Safety does not depend on clocks, except with Config.LeaseReads. Progress needs a
// majority that answers well within Config.ElectionTimeout.
//
// A member is identified by its ID and its incarnation, a random number that identifies its data directory or
// [Storage]. A node that lost its data has a new incarnation, and counts in no majority until it is added again. Names
// such as [ErrOtherDisk] call an incarnation a "disk".
//
// # Special needs
//
//   - large or stored states: [StreamingStateMachine], [DurableStateMachine], [BatchStateMachine]
//   - single attempts: [Node.Propose], [Node.ProposeAsync], [Node.Resolve]
//   - retries by clients in other processes: [Node.ProposeInSession]
//   - work that only the leader does: [Node.WhileLeading]
//   - commands for other systems: [Node.Commands]
//   - many groups in one process: [Host]
//   - operation: [Node.Status], [Node.Metrics], [Node.Events], and package admin
//   - backups and recovery: [Node.Backup], [RestoreBackup], [RecoverCluster]
//   - tests: [MemoryNetwork], [MemoryStorage], and package rafttest
//
// # For authors of transports
//
// Applications need none of these names. A [Transport], optionally an [AppendStreamer] with its [AppendStream], serves
// the [Handler] of a [Local] node. It carries errors by [CodeOf], [ErrorCode] and [RemoteError], and these messages as
// bytes: [VoteRequest], [VoteResponse], [Heartbeat], [HeartbeatResponse], [AppendEntries], [AppendResponse],
// [InstallSnapshot], [SnapshotResponse], [TimeoutNow], [TimeoutNowResponse], [ForwardRequest] and [ForwardResponse].
// [Header], [VoteRefusal] and [ForwardKind] are parts of them. Their fields are documented in internal/proto.
//
// # For authors of storages
//
// Applications need none of these names either. A [Storage] saves each [SaveBatch], and loads a [StorageState]. These
// consist of [HardState], [Contact], [ConfigurationEntry], [TermStart] and [Entries], which [MakeEntries] and
// [ParseEntries] build. Snapshots, each with its [SnapshotMetadata], are in a [SnapshotStore] from [NewSnapshotStore]
// or [NewMemorySnapshotStore]. [CheckStorage] tests an implementation.
package raft

import (
	"log/slog"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/engine/logging"
	proto "github.com/raft/raft/internal/proto"
)

// NodeID names a member: 1 to 128 letters, digits or characters of ._-:[], not starting with a dot.
type NodeID = proto.NodeID

// Term is a logical time with at most one leader (thesis §3.3).
type Term = proto.Term

// Index is a position in the log. The first entry has index 1.
type Index = proto.Index

// NewSlogLogger returns a logger for [Config.Logger] that writes to logger, or to slog.Default() if logger is nil.
func NewSlogLogger(logger *slog.Logger) *zap.Logger {
	if logger == nil {
		logger = slog.Default()
	}
	return zap.New(logging.NewSlogCore(logger.Handler(), zap.DebugLevel), zap.AddCaller())
}
