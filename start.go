package raft

import (
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// What a Node adds to the start of its replica: the settings, the data directory, and warnings about
// addresses.

// replicaSettings returns the settings for a replica. Without streams, one message with entries is
// under way to a follower at a time.
func (c *Config) replicaSettings(machine machineFuncs, hasStreams bool) replicaSettings {
	s := replicaSettings{
		core: coreSettings{
			id: c.ID, address: c.Address, cluster: c.Cluster,
			join: c.Join, asksToJoin: c.asksToJoin(), repairs: c.Repair,
			heartbeatInterval: c.HeartbeatInterval, electionTimeout: c.ElectionTimeout,
			lease: c.lease(), diskStallLimit: c.DiskStallLimit,
			maxBatchBytes: c.MaxBatchBytes, maxInflightBytes: c.MaxInflightBytes, maxInflightMessages: 1,
			snapshotRate: c.SnapshotRate, chunkBytes: 256 << 10,
		},
		driver: driverSettings{
			maxApplyBytes: 4 * c.MaxBatchBytes, maxUnappliedBytes: c.MaxUnappliedBytes, logCacheBytes: c.LogCacheBytes,
			snapshotEntries: c.SnapshotEntries, snapshotBytes: c.SnapshotBytes, trailingEntries: c.TrailingEntries,
			peers: c.Peers, asksToVote: c.asksToJoin(),
			compareInterval: c.CompareInterval, version: c.ApplicationVersion, stopOnDivergence: c.StopOnDivergence,
			statesAddress: namesOnePlace(c.Address), removeDeadAfter: c.RemoveDeadAfter,
		},
		procedures: procedureSettings{
			self:    Member{ID: c.ID, Address: c.Address, Priority: c.Priority, Metadata: c.Metadata},
			cluster: c.Cluster, peers: c.Peers, join: c.Join, forwardsAll: c.ForwardAll, hasAdmit: c.Admit != nil,
			heartbeatInterval: c.HeartbeatInterval, electionTimeout: c.ElectionTimeout,
			checkAddress: func(string, []string) error { return nil },
		},
		admit:    c.Admit,
		founders: c.Peers, requireExisting: c.RequireExisting,
		maxPendingBytes: c.MaxPendingBytes, maxBatchBytes: c.MaxBatchBytes,
	}
	if hasStreams {
		s.core.maxInflightMessages = c.MaxInflightMessages
	}
	if c.CompareInterval > 0 {
		s.driver.checksums = machine.checksums
	}
	return s
}

// start opens the storage, starts the replica on it, and has the transport serve.
func (n *Node) start(ctx context.Context) error {
	returning, err := n.openStorage()
	if err != nil {
		return fmt.Errorf("raft: node %s cannot open its storage: %w", n.config.ID, err)
	}
	storage, err := n.separateCopy(ctx)
	if err != nil {
		n.abandonStorage()
		return err
	}
	addresses, err := n.replica.start(ctx, storage, returning)
	if err != nil {
		n.abandonStorage()
		return err
	}
	v := n.replica.view()
	n.checkAddress(v.configuration)
	n.comparePeers(v.configuration)
	n.transport.UpdatePeers(addresses)
	if tcp := n.features.tcp; tcp != nil && v.beganAlone { // see [core.foundsAgain]
		tcp.connections.OpenToAnyCluster()
	}
	if err := n.listen(Local{Fingerprint: v.header.Fingerprint, Incarnation: v.header.Incarnation}); err != nil {
		return err
	}
	if tcp := n.features.tcp; tcp != nil {
		tcp.connections.SetIncarnation(v.header.Incarnation) // after a repair it serves another disk
	}
	n.checkListening(addresses)
	n.log.Info("started", zap.Uint64("term", uint64(v.term)), zap.Uint64("last_index", uint64(v.last)), zap.Int("members", len(v.configuration.members)))
	return nil
}

// separateCopy makes a copy of a member's storage leave its cluster, or return to it. It returns the
// storage to start the replica with.
func (n *Node) separateCopy(ctx context.Context) (Storage, error) {
	c := &n.config
	storage, done, err := separateCopy(ctx, n.storage, startedAs{id: c.ID, address: c.Address, cluster: c.Cluster, peers: c.Peers})
	switch done {
	case returnedToCluster:
		n.log.Info("return to cluster", zap.String("because", "it has its former name or address, and has done nothing as a copy"))
	case leftCluster:
		n.log.Warn("leave cluster as a copy", zap.String("because", fmt.Sprintf("it has another Cluster name, %q, and another address, %s: a member changes one of them at a time", c.Cluster, c.Address)))
	}
	return storage, err
}

// listen has the transport serve, unless it does already. local has what the storage says.
func (n *Node) listen(local Local) error {
	if n.listening {
		return nil
	}
	n.listening = true
	local.ID, local.Address, local.Cluster, local.Logger = n.config.ID, n.config.Address, n.config.Cluster, n.log
	if err := n.transport.Serve(local, n); err != nil {
		return fmt.Errorf("raft: node %s cannot serve at %s: %w", n.config.ID, n.config.Address, err)
	}
	return nil
}

// openStorage opens the data directory, unless the user has set Config.Storage. It returns the ticket of a
// repair that has not ended, or nil.
func (n *Node) openStorage() (returning *ticket, err error) {
	if n.storage = n.config.Storage; n.storage != nil {
		return nil, nil
	}
	if returning, err = resumeRepair(vfs.OS(), n.config.DataDir, n.config.ID); err != nil {
		return nil, err
	}
	n.dataDir, err = openDiskStorage(vfs.OS(), n.config.DataDir, wal.Options{
		SegmentBytes: int64(n.config.SegmentBytes), MustExist: n.config.RequireExisting && returning == nil, Prewrite: true,
	})
	if err == nil {
		n.storage = n.dataDir
	}
	return returning, err
}

// abandonStorage closes a data directory that this node cannot start with, and leaves it as it is.
func (n *Node) abandonStorage() {
	if n.dataDir != nil {
		_ = n.dataDir.abandon() // the caller has a more important error
		n.storage, n.dataDir = nil, nil
	}
}

// closeStorage closes the data directory. A storage in Config.Storage is the user's to close.
func (n *Node) closeStorage() error {
	var err error
	if n.storage != nil && n.storage.Snapshots() != nil {
		err = n.storage.Snapshots().close()
	}
	if n.dataDir != nil {
		err = joinClose(n.dataDir.Close(), err)
	}
	n.storage, n.dataDir = nil, nil
	return err
}

// checkAddress logs it if the configuration in the log has another address for this node than
// Config.
func (n *Node) checkAddress(c configuration) {
	if m, ok := c.member(n.config.ID); ok && m.Address != n.config.Address {
		n.log.Info("listen at another address", zap.String("address", n.config.Address),
			zap.String("because", "the log has this node at "+m.Address+": the others are told"))
	}
}

// checkListening warns if some of the members cannot reach the address where this node
// listens.
func (n *Node) checkListening(members map[NodeID]string) {
	var others []string
	for _, id := range sortedKeys(members) {
		if id != n.config.ID {
			others = append(others, members[id])
		}
	}
	if listening, because := doubtsAbout(n.transport, n.config.Address, others); because != "" && because != n.doubted {
		n.doubted = because
		n.log.Warn("listen where not every peer looks", zap.String("address", listening), zap.String("because", because))
	}
}

// comparePeers logs it if Config.Peers differs from the present members. Only the first start uses
// Peers.
func (n *Node) comparePeers(c configuration) {
	var members []NodeID
	for _, m := range c.members {
		members = append(members, m.ID)
	}
	slices.Sort(members)
	if peers := sortedKeys(n.config.Peers); len(peers) > 0 && len(members) > 0 && !n.config.Join && !slices.Equal(peers, members) {
		n.log.Info("pass over Peers", zap.String("because", fmt.Sprintf("it has %v, and the members are %v by entry %d", peers, members, c.index)))
	}
}
