package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"strings"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// The first start after a recovery replaces the survivor's log by its state, and no other copy is left. So a start that fails
// must lose nothing, and the next one must succeed.

// jumpRandom returns the random numbers for the faults around the next recovery, or for the starts after the last one.
func (n *node) jumpRandom() *rand.Rand {
	return n.world.Random(fmt.Sprint(n.name, "jump ", len(n.history.kept), " at ", n.world.Now()))
}

// mislaySnapshots sometimes takes the snapshots and the checkpoint from a plain node that is about to be recovered, and returns them.
func (n *node) mislaySnapshots() map[string][]byte {
	if n.jumpRandom().IntN(3) > 0 || n.isDamaged() || n.snapshotCorrupted {
		return nil
	}
	n.excuseLoss()
	files := n.disk.Files()
	maps.DeleteFunc(files, func(name string, _ []byte) bool {
		return path.Dir(name) != nodeDir+store.SnapshotsDir || !isSnapshot(name) && path.Base(name) != "checkpoint"
	})
	n.disk.Inject(nil)
	for _, name := range proto.SortedKeys(files) {
		must(errors.Join(n.disk.Remove(name), n.disk.SyncDir(path.Dir(name))))
	}
	return files
}

func (n *node) putBack(files map[string][]byte) {
	for _, name := range proto.SortedKeys(files) {
		must(n.disk.Put(name, files[name]))
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// disturbJump makes starts that meet faults. If the node cannot do without the files that were mislaid, the operator finds them.
func (n *node) disturbJump(mislaid map[string][]byte) {
	random := n.jumpRandom()
	if len(mislaid) > 0 {
		err := n.startAndEnd(vfs.CrashKeep, 0, func() {})
		n.count(err, "recoveries that did without their snapshots", "recoveries that needed their snapshots back")
		if err == nil {
			return
		}
		if !store.IsDamage(err) && !strings.Contains(err.Error(), "has lost data") { // a durable state may never have had a snapshot
			n.judge.Failf("documented errors", "%s starts without its snapshots, with %v", n.id, err)
		}
		n.putBack(mislaid)
	}
	n.audit("a recovery")
	for range random.IntN(4) {
		err := n.startAndEnd(pick(random, vfs.CrashKill, vfs.CrashLose, vfs.CrashTear, vfs.CrashScatter), random.Uint64(), func() {
			switch random.IntN(4) {
			case 0:
				n.disk.FailAfter(n.disk.Operations() + 1 + random.IntN(40))
			case 1:
				n.disk.Inject(vfs.Nth(vfs.OpRead, 1+random.IntN(12), vfs.ErrIO))
			case 2:
				used, _ := n.disk.Used()
				n.disk.SetQuota(used + 1 + random.Int64N(1<<10))
			default:
				n.failing = pick(random, failingApply, failingRestore, failingCapture)
			}
		})
		if err != nil {
			n.world.Count("first starts after a recovery that failed")
		}
		n.audit("a start after a recovery")
	}
}

// startAndEnd starts a process that meets a fault, and ends it before it serves. It returns the error of the start.
func (n *node) startAndEnd(mode vfs.CrashMode, seed uint64, fault func()) error {
	storage, _, err := n.openStorageOn(n.disk, wal.Options{SegmentBytes: n.settings.segmentBytes, Inline: true, Random: n.salts.Uint64, KeepsReserve: true})
	if err != nil {
		return err
	}
	n.machine = &stateMachine{node: n, store: sim.NewStore()}
	n.replica = replica.New(n.replicaSettings(), n.machine.resume(), env{n})
	fault()
	err = n.replica.Start(context.Background(), storage, nil)
	_ = store.SnapshotsOf(storage).Close() // the goroutine of a stream would outlive the process
	n.keepState(mode != vfs.CrashKill)
	n.replica, n.failing, n.disk = nil, failingNone, n.disk.CrashClone(mode, seed)
	n.disk.SetQuota(0)
	return err
}
