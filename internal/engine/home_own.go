package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap/zapcore"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/transport"
)

// ownHome is the [home] of a node that has its own storage and its own transport.
type ownHome struct {
	node      *Node
	dataDir   *store.DiskStorage // nil with raft.Config.Storage, and while it is closed
	listening bool               // the transport serves
	warner    listenWarner
	feed      *addressFeed
	feeding   sync.Once // starts the feeder
	feeder    sync.WaitGroup

	saves chan proto.SaveBatch // one at a time; made anew for each disk
}

func (h *ownHome) directory() replica.Directory {
	return replica.Directory{FS: vfs.OS(), Path: h.node.settings.DataDir}
}

func (h *ownHome) checkTransport(ctx context.Context, members []proto.Member) error {
	if h.listening {
		return nil
	}
	c := &h.node.settings
	return h.node.transport.CheckStart(ctx, c.ID, c.Address, c.Peers, members)
}

func (h *ownHome) openStorage() (_ store.Storage, returning *proto.Ticket, err error) {
	h.feeding.Do(func() { h.feeder.Go(h.feedAddresses) })
	c := &h.node.settings
	if c.Storage != nil {
		return store.Guarded(c.Storage), nil, nil
	}
	if h.dataDir, returning, err = h.directory().Open(c.ID, c.Log); err != nil {
		return nil, nil, err
	}
	return h.dataDir, returning, nil
}

// closeStorage closes the data directory. A storage in raft.Config.Storage is the user's to close.
func (h *ownHome) closeStorage(isAbandoned bool) error {
	dataDir := h.dataDir
	h.dataDir = nil
	switch {
	case dataDir == nil:
		return nil
	case isAbandoned:
		return dataDir.Abandon()
	default:
		return dataDir.Close()
	}
}

func (h *ownHome) listen(disk *startedDisk) error {
	n, tcp := h.node, h.node.transport.TCP()
	local := transport.Endpoint{ID: n.settings.ID, Address: n.settings.Address, Cluster: n.settings.Cluster, Logger: n.log}
	if disk != nil {
		local.Fingerprint, local.Incarnation = disk.fingerprint, disk.incarnation
	}
	if !h.listening {
		h.listening = true
		if err := n.transport.Serve(local, n.Handler); err != nil {
			return fmt.Errorf("raft: node %s cannot serve at %s: %w", n.settings.ID, n.settings.Address, err)
		}
	}
	if disk != nil {
		if tcp != nil {
			tcp.Connections.SetIncarnation(disk.incarnation) // after a repair it has another incarnation
		}
		h.warner.check(&n.settings, n.transport, n.log, n.Replica.Routes.Choice())
	}
	return nil
}

// refusalTime is how long the transport stays open after a request for another incarnation has stopped the
// node. Closing it at once could drop the refusal, which is how the leader learns of the new incarnation.
const refusalTime = 50 * time.Millisecond

func (h *ownHome) stopListening(ctx context.Context, cause error) error {
	if errors.Is(cause, proto.ErrOtherDisk) && h.listening {
		select {
		case <-time.After(refusalTime):
		case <-ctx.Done():
		}
	}
	h.feed.close()
	h.feeder.Wait()
	return h.node.transport.Close()
}

func (h *ownHome) newRunner(l *loop) runner {
	return &ownRunner{loop: l, woken: make(chan struct{}, 1)}
}

func (h *ownHome) beginDisk() {
	n, l := h.node, h.node.loop
	h.saves = make(chan proto.SaveBatch, 1)
	l.workers.Go(func() { // the disk writer
		for batch := range h.saves {
			n.Replica.Saved(n.storage.Save(batch))
		}
	})
	l.workers.Go(l.scrub)
	if dataDir := h.dataDir; dataDir != nil {
		l.workers.Go(func() { watchLog(l.ctx, n.settings.ElectionTimeout, dataDir.CheckName, n.Replica.Saved) })
	}
}

func (h *ownHome) endDisk()                                 { close(h.saves) }
func (h *ownHome) save(batch proto.SaveBatch)               { h.saves <- batch }
func (h *ownHome) configuredPeers() map[proto.NodeID]string { return h.node.settings.Peers }

func (h *ownHome) addresses() *addressFeed { return h.feed }

// feedAddresses passes them to the transport until the node stops listening, also between two disks.
func (h *ownHome) feedAddresses() {
	n := h.node
	h.feed.run(context.Background(), func(peers map[proto.NodeID]string) {
		n.transport.UpdatePeers(peers)
		h.warner.check(&n.settings, n.transport, n.log, peers)
	})
}

func (h *ownHome) watchLeader(tcp *transport.TCP, term proto.Term, leader proto.NodeID, incarnation uint64) (stop func()) {
	ctx, cancel := context.WithCancel(h.node.loop.ctx)
	h.node.loop.workers.Go(func() {
		for tcp.Connections.AwaitEnd(ctx, string(leader), incarnation) { // after a false alarm the leader answers again
			h.node.Replica.LeaderEnded(term)
		}
	})
	return cancel
}

// The disk writer and the scrubber are workers of the loop.

func (h *ownHome) awaitSave()    {}
func (h *ownHome) prepareScrub() {}
func (h *ownHome) end(error)     {}

func (*ownHome) epoch() time.Time { return time.Now() }

func (h *ownHome) wrapLog(queue zapcore.Core) zapcore.Core { return queue }
