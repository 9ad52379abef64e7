package raft

import (
	"context"
	"maps"

	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// checkCopy starts a copy of a node's disk, as whoever sets up a test cluster does. It must take no seat in
// the original, and the same directory with only one thing changed must stay a member.
func (n *simNode) checkCopy() {
	own := n.durable.Fingerprint
	if n.isDamaged() || n.rotten || own == [16]byte{} || !n.driver.counts(n.driver.configuration()) || n.durable.Term <= foundingTerm {
		return
	}
	storage, err := openDiskStorage(n.disk.CrashClone(vfs.CrashKill, 0), "data", wal.Options{Inline: true, Random: n.salts.Uint64})
	if err != nil {
		n.judge.Accuse("a copy leaves", "that of %s does not open: %v", n.id, err)
		return
	}
	defer storage.Close()
	start := func(cluster, address string, peers map[NodeID]string) *driverProbe {
		as := startedAs{id: n.id, cluster: cluster, address: address, peers: peers}
		_, _, _ = separateCopy(context.Background(), storage, as) // an error leaves the fingerprint as it was
		state, _ := storage.Load()
		settings := n.driver.settings()
		settings.cluster, settings.address, settings.fingerprint = cluster, address, state.HardState.Fingerprint
		c, err := newCore(settings, state, 0, 0)
		if err != nil {
			return nil
		}
		probe := newDriverProbe(newDriver(c, driverSettings{}))
		return &probe
	}
	was := start("", n.address, nil)
	if was == nil || was.learned().naming != (naming{address: n.address}) || was.configuration().seat(n.id).Address != n.address {
		return
	}
	peers := maps.Clone(n.directory)
	if n.random.IntN(2) == 0 { // version 0.2.0 has recorded no name
		state, _ := storage.Load()
		state.HardState.Learned = nil
		_ = storage.Save(SaveBatch{HardState: &state.HardState})
		for _, id := range sortedKeys(peers)[:n.random.IntN(len(peers)+1)] {
			peers[id] = "copy." + peers[id]
		}
	} else if start("renamed", n.address, peers).settings().fingerprint != own || start("", "moved:1", peers).settings().fingerprint != own {
		n.judge.Accuse("a member stays", "%s leaves its cluster for another name or another address", n.id)
	}
	copied := start("copy", "copy:1", peers)
	if copied.settings().fingerprint == own && n.driver.acceptsNameOf(*copied) {
		n.judge.Accuse("a copy leaves", "the cluster of %s would vote for its copy", n.id)
	}
	if start("", n.address, n.directory).settings().fingerprint != own {
		n.judge.Accuse("a member stays", "%s cannot return, though it has done nothing as a copy", n.id)
	}
	n.world.Count("copies checked")
}
