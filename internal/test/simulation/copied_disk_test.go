package simulation

import (
	"context"
	"maps"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// checkCopy starts a copy of a node's disk, as for a test cluster. The copy must take no slot in the original
// cluster. With only its cluster name or only its address changed, it must stay a member.
func (n *node) checkCopy() {
	own := n.durable.Fingerprint
	if n.isDamaged() || n.snapshotCorrupted || own == [16]byte{} || !n.driver.Counts(n.driver.Configuration()) || n.durable.Term <= core.BootstrapTerm {
		return
	}
	disk := n.disk.CrashClone(vfs.CrashKill, 0)
	disk.SetCapacity(0) // the copy is on another volume
	disk.SetQuota(0)
	disk.SetInodes(0)
	storage, err := store.OpenDiskStorage(disk, "data", wal.Options{Inline: true, Random: n.salts.Uint64})
	if err != nil {
		n.judge.Failf("a copy leaves", "that of %s does not open: %v", n.id, err)
		return
	}
	defer storage.Close()
	start := func(cluster, address string, peers map[proto.NodeID]string) *driver.Probe {
		as := recovery.StartSettings{ID: n.id, Cluster: cluster, Address: address, Peers: peers}
		_, _, _ = recovery.SeparateCopy(context.Background(), storage, as) // an error leaves the fingerprint as it was
		state, _ := storage.Load()
		settings := n.driver.Settings()
		settings.Cluster, settings.Address, settings.Fingerprint = cluster, address, state.HardState.Fingerprint
		c, err := core.New(settings, state, 0, 0)
		if err != nil {
			return nil
		}
		probe := driver.NewProbe(driver.New(c, driver.Settings{}))
		return &probe
	}
	was := start("", n.address, nil)
	if was == nil || !was.Counts(was.Configuration()) || was.Learned().LastUse != (proto.NameAndAddress{Address: n.address}) || was.Configuration().Slot(n.id).Address != n.address {
		return
	}
	peers := maps.Clone(n.directory)
	if n.random.IntN(2) == 0 && !n.isWitness { // version 0.2.0 has recorded no name
		state, _ := storage.Load()
		state.HardState.Learned = nil
		_ = storage.Save(proto.SaveBatch{HardState: &state.HardState})
		for _, id := range proto.SortedKeys(peers)[:n.random.IntN(len(peers)+1)] {
			peers[id] = "copy." + peers[id]
		}
	} else if start("renamed", n.address, peers).Settings().Fingerprint != own || start("", "moved:1", peers).Settings().Fingerprint != own {
		n.judge.Failf("a member stays", "%s leaves its cluster for another name or another address", n.id)
	}
	copied := start("copy", "copy:1", peers)
	if copied.Settings().Fingerprint == own && n.driver.AcceptsNameOf(*copied) {
		n.judge.Failf("a copy leaves", "the cluster of %s would vote for its copy", n.id)
	}
	if start("", n.address, n.directory).Settings().Fingerprint != own {
		n.judge.Failf("a member stays", "%s cannot return, though it has done nothing as a copy", n.id)
	}
	n.world.Count("copies checked")
}
