package raft

import (
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// What a Node adds to the start of its replica: the data directory, and warnings about addresses.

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
	addresses, err := n.replica.Start(ctx, storage, returning)
	if err != nil {
		n.abandonStorage()
		return err
	}
	v := n.replica.View()
	n.checkAddress(v.Configuration)
	n.comparePeers(v.Configuration)
	n.transport.UpdatePeers(addresses)
	if tcp := n.features.tcp; tcp != nil && v.BeganAlone { // it may still join a cluster that has a founder with its id
		tcp.connections.OpenToAnyCluster()
	}
	if err := n.listen(Local{Fingerprint: v.Header.Fingerprint, Incarnation: v.Header.Incarnation}); err != nil {
		return err
	}
	if tcp := n.features.tcp; tcp != nil {
		tcp.connections.SetIncarnation(v.Header.Incarnation) // after a repair it serves another disk
	}
	n.checkListening(addresses)
	n.log.Info("started", zap.Uint64("term", uint64(v.Term)), zap.Uint64("last_index", uint64(v.Last)), zap.Int("members", len(v.Configuration.Members)))
	return nil
}

// separateCopy makes a copy of a member's storage leave its cluster, or return to it. It returns the
// storage to start the replica with.
func (n *Node) separateCopy(ctx context.Context) (Storage, error) {
	c := &n.config
	storage, done, err := recovery.SeparateCopy(ctx, n.storage, recovery.StartSettings{ID: c.ID, Address: c.Address, Cluster: c.Cluster, Peers: c.Peers})
	switch done {
	case recovery.ReturnedToCluster:
		n.log.Info("return to cluster", zap.String("because", "it has its former name or address, and has done nothing as a copy"))
	case recovery.LeftCluster:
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
func (n *Node) openStorage() (returning *proto.Ticket, err error) {
	if n.storage = n.config.Storage; n.storage != nil {
		return nil, nil
	}
	if returning, err = replica.ResumeRepair(vfs.OS(), n.config.DataDir, n.config.ID); err != nil {
		return nil, err
	}
	n.dataDir, err = store.OpenDiskStorage(vfs.OS(), n.config.DataDir, wal.Options{
		SegmentBytes: int64(n.config.SegmentBytes), MustExist: n.config.RequireExisting && returning == nil, Prewrite: true, KeepsReserve: true,
	})
	if err == nil {
		n.storage = n.dataDir
	}
	return returning, err
}

// abandonStorage closes a data directory that this node cannot start with, and leaves it as it is.
func (n *Node) abandonStorage() {
	if n.dataDir != nil {
		_ = n.dataDir.Abandon() // the caller has a more important error
		n.storage, n.dataDir = nil, nil
	}
}

// closeStorage closes the data directory. A storage in Config.Storage is the user's to close.
func (n *Node) closeStorage() error {
	var err error
	if n.storage != nil && store.SnapshotsOf(n.storage) != nil {
		err = store.SnapshotsOf(n.storage).Close()
	}
	if n.dataDir != nil {
		err = joinClose(n.dataDir.Close(), err)
	}
	n.storage, n.dataDir = nil, nil
	return err
}

// checkAddress logs it if the configuration in the log has another address for this node than
// Config.
func (n *Node) checkAddress(c proto.Configuration) {
	if m, ok := c.Member(n.config.ID); ok && m.Address != n.config.Address {
		n.log.Info("listen at another address", zap.String("address", n.config.Address),
			zap.String("because", "the log has this node at "+m.Address+": the others are told"))
	}
}

// checkListening warns if some of the members cannot reach the address where this node
// listens.
func (n *Node) checkListening(members map[NodeID]string) {
	var others []string
	for _, id := range proto.SortedKeys(members) {
		if id != n.config.ID {
			others = append(others, members[id])
		}
	}
	if listening, because := listenWarning(n.transport, n.config.Address, others); because != "" && because != n.listenWarning {
		n.listenWarning = because
		n.log.Warn("listen where not every peer looks", zap.String("address", listening), zap.String("because", because))
	}
}

// comparePeers logs it if Config.Peers differs from the present members. Only the first start uses
// Peers.
func (n *Node) comparePeers(c proto.Configuration) {
	var members []NodeID
	for _, m := range c.Members {
		members = append(members, m.ID)
	}
	slices.Sort(members)
	if peers := proto.SortedKeys(n.config.Peers); len(peers) > 0 && len(members) > 0 && !n.config.Join && !slices.Equal(peers, members) {
		n.log.Info("pass over Peers", zap.String("because", fmt.Sprintf("it has %v, and the members are %v by entry %d", peers, members, c.Index)))
	}
}
