package raft

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/session"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// From a data directory to a running driver, in steps: open the storage, load its state or found a
// new one, make the core, and find out where the state machine continues.

func (n *Node) start(ctx context.Context) (*driver, error) {
	storage, err := n.openStorage()
	if err != nil {
		return nil, fmt.Errorf("raft: node %s cannot open its storage: %w", n.config.ID, err)
	}
	return n.startOn(ctx, storage, n.lease.now, drawNumber)
}

// startOn takes time and chance as arguments, so that a simulation can supply them.
func (n *Node) startOn(ctx context.Context, storage Storage, now func() time.Duration, draw func() uint64) (*driver, error) {
	n.storage = storage
	state, err := n.loadState(storage, draw)
	if err != nil {
		return nil, err
	}
	c, err := newCore(n.coreSettings(state.HardState), state, draw(), now())
	if err == nil {
		err = n.checkRenounced(c)
	}
	if err != nil {
		return nil, err
	}
	d, err := startDriver(ctx, c, storage.Snapshots(), n.machine, driverSettings{
		maxApplyBytes:     4 * n.config.MaxBatchBytes,
		maxUnappliedBytes: n.config.MaxUnappliedBytes,
		logCacheBytes:     n.config.LogCacheBytes,
		snapshotEntries:   n.config.SnapshotEntries,
		snapshotBytes:     n.config.SnapshotBytes,
		trailingEntries:   n.config.TrailingEntries,
		peers:             n.knownPeers(),
		returnsAs:         n.repair.ticket.roleOf(n.config.ID),
		asksToVote:        n.config.asksToJoin(),
		checksums:         n.checksumSource(),
		compareInterval:   n.config.CompareInterval,
		version:           n.config.ApplicationVersion,
		stopOnDivergence:  n.config.StopOnDivergence,
	})
	if err != nil {
		return nil, err
	}
	if n.repair.applied > 0 {
		d.resumeAt(n.repair.applied)
		return d, nil
	}
	n.sessions = session.New()
	if n.machine.isDurable() {
		n.sessions, err = recoverSessions(storage, d)
	}
	return d, err
}

func (n *Node) checksumSource() checksumSource {
	if n.config.CompareInterval > 0 {
		return n.machine.checksums
	}
	return noChecksums
}

// knownPeers returns where other nodes may be found, beside what the log says.
func (n *Node) knownPeers() map[NodeID]string {
	peers := map[NodeID]string{}
	maps.Copy(peers, n.config.Peers)
	if t := n.repair.ticket; t != nil {
		for _, m := range t.members {
			peers[m.ID] = m.Address
		}
		delete(peers, n.config.ID) // it founds no cluster
	}
	return peers
}

// openStorage opens the data directory, unless the user has set Config.Storage.
func (n *Node) openStorage() (Storage, error) {
	if n.config.Storage != nil {
		return n.config.Storage, nil
	}
	if err := n.resumeRepair(); err != nil {
		return nil, err
	}
	return openDiskStorage(vfs.OS(), n.config.DataDir, wal.Options{
		SegmentBytes: int64(n.config.SegmentBytes), MustExist: n.config.RequireExisting && n.repair.ticket == nil, Prewrite: true,
	})
}

// abandonStorage closes a data directory that this node cannot start with, and leaves it as it is.
func (n *Node) abandonStorage() {
	if disk, ok := n.storage.(*diskStorage); ok && n.config.Storage == nil {
		_ = disk.abandon() // the caller has a more important error
		n.storage = nil
	}
}

// closeStorage closes the data directory. A storage in Config.Storage is the user's to close.
func (n *Node) closeStorage() error {
	var err error
	if n.storage != nil && n.storage.Snapshots() != nil {
		err = n.storage.Snapshots().close()
	}
	if disk, ok := n.storage.(*diskStorage); ok && n.config.Storage == nil {
		err = joinClose(disk.Close(), err)
	}
	n.storage = nil
	return err
}

// loadState returns the state in the storage. An empty storage first gets the state of a founding
// member, or of a node that waits to be added. That is durable before this node sends any message.
func (n *Node) loadState(storage Storage, draw func() uint64) (StorageState, error) {
	state, err := storage.Load()
	switch id := state.HardState.ID; {
	case err != nil:
		return state, fmt.Errorf("raft: node %s cannot load its storage: %w", n.config.ID, err)
	case state.HardState.Incarnation == 0:
		return n.firstState(storage, draw)
	case id != n.config.ID:
		return state, fmt.Errorf("raft: node %s was given the storage of node %s: each node needs its own", n.config.ID, id)
	default:
		return state, nil
	}
}

func (n *Node) firstState(storage Storage, draw func() uint64) (state StorageState, err error) {
	returning := n.repair.ticket
	if n.config.RequireExisting && returning == nil {
		return state, fmt.Errorf("%w: node %s has RequireExisting set: find its storage, or unset it if this node has never run", ErrNoData, n.config.ID)
	}
	if snapshots := storage.Snapshots(); snapshots != nil {
		if err := snapshots.orphaned(); err != nil {
			return state, fmt.Errorf("raft: node %s cannot begin with an empty log: %w", n.config.ID, err)
		}
	}
	batch := bootstrap(n.config.ID, n.config.Cluster, n.config.Peers, draw())
	if n.config.Join || returning != nil {
		batch = SaveBatch{HardState: &HardState{ID: n.config.ID, Incarnation: draw(), Joined: true}}
	}
	if returning != nil {
		batch.HardState.Fingerprint = returning.fingerprint // the state machine fits no other cluster
	}
	if err := storage.Save(batch); err != nil {
		return state, fmt.Errorf("raft: node %s cannot save its first state: %w", n.config.ID, err)
	}
	return StorageState{HardState: *batch.HardState, Commit: batch.Commit, Last: batch.Entries.last(), Terms: batch.Entries.terms()}, nil
}

func (n *Node) coreSettings(state HardState) coreSettings {
	config := &n.config
	settings := coreSettings{
		id: config.ID, address: config.Address, cluster: config.Cluster, join: config.Join || n.repair.ticket != nil,
		asksToJoin: config.asksToJoin() || n.repair.ticket != nil, repairs: config.Repair,
		fingerprint: state.Fingerprint, incarnation: state.Incarnation,
		heartbeatInterval: config.HeartbeatInterval, electionTimeout: config.ElectionTimeout,
		lease: config.lease(), diskStallLimit: config.DiskStallLimit,
		maxBatchBytes: config.MaxBatchBytes, maxInflightBytes: config.MaxInflightBytes, maxInflightMessages: config.MaxInflightMessages,
		snapshotRate: config.SnapshotRate, chunkBytes: 256 << 10,
	}
	if _, ok := n.transport.(AppendStreamer); !ok {
		settings.maxInflightMessages = 1
	}
	return settings
}

// startDriver returns the driver of a node that starts. The state machine begins with the newest
// snapshot, or with what it has kept itself.
func startDriver(ctx context.Context, c *core, snapshots *SnapshotStore, machine machineFuncs, settings driverSettings) (*driver, error) {
	id := c.settings.id
	if snapshots == nil {
		return nil, fmt.Errorf("%w of node %q: its Storage returns no SnapshotStore", ErrConfig, id)
	}
	if err := snapshots.open(c.settings.fingerprint); err != nil {
		return nil, fmt.Errorf("raft: node %s cannot open its snapshots: %w", id, err)
	}
	var applied, kept Index
	durable := machine.isDurable()
	if settings.durableMachine = durable; durable {
		var err error
		if applied, err = machine.appliedIndex(); err != nil {
			return nil, fmt.Errorf("raft: the state machine of node %s does not say what it has applied: %w", id, err)
		}
	}
	size, err := beginAtSnapshot(ctx, c, snapshots, applied, durable)
	switch {
	case err != nil:
		return nil, err
	case applied > c.log.last() && settings.returnsAs != 0:
		applied, kept = 0, applied
	case applied > c.log.last():
		for _, file := range snapshots.files.List() {
			if file.Err != nil && Index(file.Index) >= applied { // it was restored, and had not replaced the log yet
				return nil, fmt.Errorf("raft: node %s needs a snapshot, because its state machine has applied entry %d and its log ends at %d: %w", id, applied, c.log.last(), diskError(file.Err))
			}
		}
		return nil, fmt.Errorf("raft: the state machine of node %s has applied entry %d, and its log ends at %d: one of them is another node's, or has lost something", id, applied, c.log.last())
	}
	if err := snapshots.clean(); err != nil {
		return nil, fmt.Errorf("raft: node %s cannot clean up among its snapshots: %w", id, err)
	}
	c.partial = snapshots.interrupted()
	d := newDriver(c, settings)
	d.compaction.size, d.kept = size, kept
	for _, info := range snapshots.files.List() {
		if info.Err != nil {
			c.note("pass over snapshot", "", "that of entry %d is damaged: %v", info.Index, info.Err)
			d.compaction.wanted = durable // otherwise nothing on disk would hold its sessions
		}
	}
	if durable {
		c.commitTo(applied) // a state machine is given only committed entries
		d.applied = applied
		d.compaction.fresh, d.compaction.last = false, mark{index: min(applied, max(c.log.compacted.Index, c.snapshot.Index))}
	}
	return d, nil
}

// beginAtSnapshot passes the newest undamaged snapshot to the core, and returns its size. Without a
// snapshot the node cannot start if entries are compacted that the state machine has not made
// durable.
func beginAtSnapshot(ctx context.Context, c *core, snapshots *SnapshotStore, applied Index, isDurable bool) (uint64, error) {
	id, first := c.settings.id, c.log.firstKept()
	newest, size, err := snapshots.newest(ctx, first-1)
	var damage *CorruptError
	switch covered := applied >= first-1; {
	case err != nil && !(covered && errors.As(err, &damage)):
		return 0, fmt.Errorf("raft: node %s cannot use its snapshots, and its log starts at entry %d: %w", id, first, err)
	case newest != nil:
		return size, c.install(0, *newest)
	case covered:
		return size, nil
	case isDurable:
		return 0, fmt.Errorf("raft: the state machine of node %s has lost data: it has applied entry %d, and the entries up to %d are in no log and no snapshot here, since it had made them durable. The data directory is intact. Give the state machine its data back, or replace this member by a new one with an empty directory", id, applied, first-1)
	default:
		missing := &CorruptError{File: snapshots.dir, Reason: "a snapshot is missing"}
		return 0, fmt.Errorf("raft: node %s has no snapshot of entry %d, and its log starts behind that: its state machine would never see what came before: %w", id, first-1, missing)
	}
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

// drawNumber returns a random number that is not 0.
func drawNumber() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}
