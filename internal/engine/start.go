package engine

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/transport"
)

// What a Node adds to the start of its replica: the storage, and warnings about addresses.

// start opens the storage, starts the replica on it, and has the transport serve.
func (n *Node) start(ctx context.Context) error {
	if err := n.home.checkTransport(ctx, nil); err != nil {
		return err
	}
	opened, returning, err := n.home.openStorage()
	if err != nil {
		return fmt.Errorf("raft: node %s cannot open its storage: %w", n.settings.ID, err)
	}
	n.storage = opened
	storage, err := n.separateCopy(ctx)
	if err != nil {
		n.abandonStorage()
		return err
	}
	if err := n.Replica.Start(ctx, storage, returning); err != nil {
		n.abandonStorage()
		return err
	}
	v := n.Replica.View()
	if err := n.home.checkTransport(ctx, v.Configuration.Members); err != nil {
		return err
	}
	n.checkAddress(v.Configuration)
	n.comparePeers(v.Configuration)
	n.home.addresses().await(ctx)
	if err := n.home.listen(&startedDisk{v.Header.Fingerprint, v.Header.Incarnation}); err != nil {
		return err
	}
	n.log.Info("started", zap.Uint64("term", uint64(v.Term)), zap.Uint64("last_index", uint64(v.Last)), zap.Int("members", len(v.Configuration.Members)))
	return nil
}

// separateCopy makes a copy of a member's storage leave its cluster, or return to it. It returns the
// storage to start the replica with.
func (n *Node) separateCopy(ctx context.Context) (store.Storage, error) {
	c := &n.settings
	storage, done, err := recovery.SeparateCopy(ctx, n.storage, recovery.StartSettings{ID: c.ID, Address: c.Address, Cluster: c.Cluster, Peers: n.home.configuredPeers()})
	switch done {
	case recovery.ReturnedToCluster:
		n.log.Info("return to cluster", zap.String("because", "it has its former name or address, and has done nothing as a copy"))
	case recovery.LeftCluster:
		n.log.Warn("leave cluster as a copy", zap.String("because", fmt.Sprintf("it has another Cluster name, %q, and another address, %s: a member may change only one of them at a time", c.Cluster, c.Address)))
	}
	return storage, err
}

// abandonStorage closes a data directory that this node cannot start with, and leaves it as it is.
func (n *Node) abandonStorage() {
	if n.settings.Storage == nil {
		_ = n.home.closeStorage(true) // the caller has a more important error
		n.storage = nil
	}
}

// closeStorage closes the snapshots, and the data directory.
func (n *Node) closeStorage() error {
	var err error
	if n.storage != nil && store.SnapshotsOf(n.storage) != nil {
		err = store.SnapshotsOf(n.storage).Close()
	}
	n.storage = nil
	return joinClose(n.home.closeStorage(false), err)
}

// checkAddress logs it if the configuration in the log has another address for this node than
// Config.
func (n *Node) checkAddress(c proto.Configuration) {
	if m, ok := c.Member(n.settings.ID); ok && m.Address != n.settings.Address {
		n.log.Info("listen at another address", zap.String("address", n.settings.Address),
			zap.String("because", "the log has this node at "+m.Address+": the other members are told the new address"))
	}
}

// listenWarner warns if some of the members cannot reach the address where a node or a host listens.
type listenWarner struct{ last atomic.Value }

func (w *listenWarner) check(c *Settings, transport *transport.Transport, log *zap.Logger, members map[proto.NodeID]string) {
	var others []string
	for _, id := range proto.SortedKeys(members) {
		if id != c.ID {
			others = append(others, members[id])
		}
	}
	if listening, because := transport.ListenWarning(c.Address, others); because != "" && w.last.Swap(because) != because {
		log.Warn("listen where not every peer looks", zap.String("address", listening), zap.String("because", because))
	}
}

// comparePeers logs it if Config.Peers differs from the present members. Only the first start uses
// Peers.
func (n *Node) comparePeers(c proto.Configuration) {
	var members []proto.NodeID
	for _, m := range c.Members {
		members = append(members, m.ID)
	}
	slices.Sort(members)
	if peers := proto.SortedKeys(n.settings.Peers); len(peers) > 0 && len(members) > 0 && !n.settings.Join && !slices.Equal(peers, members) {
		n.log.Info("pass over Peers", zap.String("because", fmt.Sprintf("Peers lists %v, but the members are %v as of entry %d", peers, members, c.Index)))
	}
}
