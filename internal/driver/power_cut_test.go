package driver

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// Clusters whose nodes keep their state in files, on disks that lose power.

// inFiles gives every node that was not started yet a disk of its own.
func (r *rig) inFiles() {
	for _, id := range r.ids {
		r.nodes[id].disk = vfs.NewMemory()
	}
}

// open opens the storage on a node's disk, if it has one.
func (n *rigNode) open() {
	if n.disk == nil {
		return
	}
	s, err := openRigStorage(n.disk)
	require.NoError(n.rig.t, err)
	store.SnapshotsOf(s).Options = n.rig.fileOptions()
	n.storage = s
}

// lostPower ends a node whose disk came to the operation at which the power fails,
// and reports whether it did.
func (n *rigNode) lostPower() bool {
	lost := n.disk != nil && n.disk.Crashed()
	if lost {
		n.rig.forget(n.id)
	}
	return lost
}

// cutPower ends a node and loses some or all of what its disk has not synced. The operation under way stops at a
// random point.
func (r *rig) cutPower(id proto.NodeID, random *rand.Rand) {
	n := r.nodes[id]
	if n.driver != nil && n.saving != nil && random.IntN(4) > 0 {
		n.disk.FailAfter(n.disk.Operations() + 1 + random.IntN(3))
		_ = n.storage.Save(*n.saving) // the node never learns the result
	} else if n.driver != nil && random.IntN(4) > 0 {
		n.disk.FailAfter(n.disk.Operations() + 1 + random.IntN(8))
		n.beginSnapshotWork()
	}
	modes := []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter}
	n.disk = n.disk.CrashClone(modes[random.IntN(len(modes))], random.Uint64())
	r.forget(id)
}

// C4: what a sole voter has acknowledged survives a power cut. What was only written may be lost.
//
// Scenario C4.
func TestAcknowledgedMeansOnDisk(t *testing.T) {
	for seed := range testenv.Size[uint64](10, 50) {
		r := newRig(t, "a")
		r.inFiles()
		r.start("a")
		r.drain()
		r.pass(heartbeatInterval)
		acknowledged := r.propose("a", "acknowledged")[0]
		r.drain()
		require.True(t, acknowledged.ended)
		r.stall("a")
		pending := r.propose("a", "pending")[0]
		r.drain()
		require.False(t, pending.ended)
		r.cutPower("a", newRandom(seed))
		r.restart("a")
		r.pass(heartbeatInterval)
		require.Contains(t, r.node("a").machine.commands, "acknowledged")
	}
}
