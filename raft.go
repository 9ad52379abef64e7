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
// A first program needs eight names:
//
//  1. [StateMachine] is your state, and how a command changes it.
//  2. [NewConfig] names this node and the initial members. Its settings are fit for production.
//  3. [NewTCPTransport] connects the members. Beyond loopback it needs [WithKey].
//  4. [NewNode] makes a node from these three.
//  5. [Node.Run] runs the node. [Node.Start] does the same in the background.
//  6. [Node.Execute] runs a command from any member, and returns the response of the state machine.
//  7. [Node.View] lets you read a state that has every earlier command.
//  8. [Node.Stop] hands leadership over and stops the node.
//
// # Guarantees
//
//   - Every member applies the same commands in the same order. [Node.Execute] adds its command to that order at
//     most once, and for good if it returns no error or an [*ApplyError].
//   - An error that matches [ErrNotAccepted] means that the command was not executed and never will be. An error
//     that matches [ErrOutcomeUnknown] means that this node does not know. No error matches both.
//   - By default, [Node.View] sees everything that was committed before the call.
//   - A call that waits ends at the latest with its context or with the node.
//   - A node stops if it cannot keep its votes and its log durable. The first failed write ends [Node.Run] with
//     that error.
//   - Damaged data is refused with a [*CorruptError] and left unchanged, unless Config.Repair lets the cluster
//     replace it. A node that finds damage while it runs first saves its state machine in a snapshot. If that
//     snapshot may be the last good copy, the node keeps running with it.
//
// These guarantees hold if nodes fail only by stopping, and if a restarted node has everything that it had synced
// to disk. Never start a node with less, such as an older copy of its data. Safety does not depend on clocks,
// except for reads with Config.LeaseReads. Progress needs a majority that answers well within
// Config.ElectionTimeout.
//
// A member is identified by its ID and its incarnation. The incarnation is the random number that identifies a
// data directory or [Storage], chosen at its first use. A node that lost its data has a new incarnation, and
// counts in no majority until it is added again. Names such as [ErrOtherDisk] call an incarnation a "disk".
//
// # Beyond the first program
//
// These are for special needs:
//
//   - large or stored states: [StreamingStateMachine], [DurableStateMachine], [BatchStateMachine]
//   - single attempts: [Node.Propose], [Node.ProposeAsync], [NotLeaderError], [Node.Resolve]
//   - retries of clients in other processes: [Node.OpenSession], [Node.ProposeInSession]
//   - reads that cost less: [ReadOptions], [ReadLevel], [Node.Read]
//   - results, and work that only the leader does: Config.ApplyErrors, Result.Value, [Node.WhileLeading]
//   - members: [Node.Found], [Node.EnsureMember], [Node.AddVoter], [Node.ChangeMembers], [Node.TransferLeadership], [Member]
//   - a cheap third voter: Config.Witness
//   - commands for other systems: [Node.Commands], [Node.RetainLog]
//   - many groups in one process: [Host], [HostConfig]
//   - operation: [Node.Status], [Node.Metrics], [Node.Events], [Node.WatchLeader], [Node.Tune], and package admin
//   - data: [Node.TakeSnapshot], [Node.Backup], [RestoreBackup], [BackupChecker], Config.Repair, [ChecksumStateMachine]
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
// example_test.go has an example of each use. In the repository, docs/README.md is the index of the manual:
// guides, operations, reference tables and internals, including the departures from the thesis.
//
// A citation such as §3.4 refers to that thesis: Diego Ongaro, "Consensus: Bridging Theory and Practice" (2014).
package raft

import (
	"log/slog"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/engine/logging"
	proto "github.com/raft/raft/internal/proto"
)

// NodeID names a member of a cluster: 1 to 128 letters, digits or characters of ._-:[], not starting
// with a dot. An address may be an ID.
type NodeID = proto.NodeID

// Term is a logical time with at most one leader (thesis §3.3).
type Term = proto.Term

// Index is a position in the log. The first entry has index 1.
type Index = proto.Index

// NewSlogLogger returns a logger for [Config.Logger] that writes to logger, or to slog.Default() if logger is nil.
// Levels, fields and callers become their slog equivalents, and zap's namespaces become groups.
func NewSlogLogger(logger *slog.Logger) *zap.Logger {
	if logger == nil {
		logger = slog.Default()
	}
	return zap.New(logging.NewSlogCore(logger.Handler(), zap.DebugLevel), zap.AddCaller())
}
