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
// On the leader, node.Propose(ctx, command) returns the response of the state machine. Other nodes
// return a [*NotLeaderError] that names the leader, or forward the command if
// Config.ForwardProposals is set. A node that has just started has no leader yet, even in a cluster
// of one. [Node.WaitForLeader] waits for one, and with ForwardProposals so does a [Session].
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
//     lets the cluster replace it.
//
// This holds if nodes fail only by stopping, and if a node returns with everything that its disk
// has synced. Never start a node with less. Safety does not depend on clocks, except for reads with
// Config.LeaseReads. Progress needs a majority that answers well within Config.ElectionTimeout.
//
// # Where to look
//
// Every program uses [NewConfig], [StateMachine], [NewNode], [Node], [NewTCPTransport], [Result] and
// the errors [NotLeaderError], [ApplyError], [OutcomeUnknownError] and [ErrNotAccepted].
//
// Others are for special needs:
//
//   - large or stored states: [StreamingStateMachine], [DurableStateMachine], [BatchStateMachine]
//   - retries that execute once: [Node.OpenSession], [Session], [Node.ProposeInSession]
//   - reads that cost less: [Node.Read], [ReadOptions], [ReadLevel]
//   - members: [Node.EnsureMember], [Node.AddVoter], [Node.ChangeMembers], [Node.TransferLeadership], [Member]
//   - operation: [Node.Status], [Node.Metrics], [Node.Events], [Node.WatchLeader], and package admin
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
