package simulation

import (
	"bytes"
	"context"
	"maps"
	"math/rand/v2"
	"strings"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// A durable state and its directory lie on two volumes, and a start may find only one of them.

// planMissingVolumes has that happen in runs with durable states, at times from then on. A member may also end amid a trial.
func (s *simulation) planMissingVolumes(from time.Duration) {
	random := s.world.Random(s.name + "volumes")
	if !s.settings.durable {
		return
	}
	for range random.IntN(4) {
		n := pick(random, s.nodes...)
		s.world.After(from+time.Duration(random.Int64N(int64(s.settings.faultPhase-from))), func() { n.missVolume(random) })
	}
	if n := pick(random, s.nodes...); random.IntN(2) == 0 {
		s.world.After(from+time.Duration(random.Int64N(int64(s.settings.faultPhase-from))), func() { n.endAmidTrial(random) })
	}
}

// missVolume restarts a member without its database, or a plain one without its directory.
func (n *node) missVolume(random *rand.Rand) {
	if n.faultsOver || n.driver == nil || n.isWitness || n.isUnsound() || n.snapshotCorrupted || n.ticket != nil || n.hasOldState() {
		return
	}
	n.kill()
	switch {
	case n.kept == nil || n.kept.Index == 0:
	case n.host == nil && random.IntN(2) == 0 && n.kept.Index != proto.PartialState: // that is no copy, and waits for a snapshot
		n.tryWithoutDirectory()
	default:
		n.startWithoutDatabase()
	}
	n.start()
}

// tryWithoutDirectory requires that a start beside the state is refused, with the remedy.
func (n *node) tryWithoutDirectory() {
	if err := n.tryStart(vfs.NewMemory(), n.kept); err == nil || !strings.Contains(err.Error(), proto.KeepState) {
		n.judge.Failf("bad starts are refused", "%s has a state of entry %d and no directory, and starts with the error %v", n.id, n.kept.Index, err)
	}
	n.world.Count("starts refused over a state without its directory")
}

// startWithoutDatabase loses the state for good if the directory can rebuild it. Otherwise the start must be refused, and the operator
// mounts the database.
func (n *node) startWithoutDatabase() {
	n.excuseLoss()
	disk := n.disk.CrashClone(vfs.CrashKill, 0)
	files := disk.Files()
	maps.DeleteFunc(files, func(name string, _ []byte) bool { return !strings.HasSuffix(name, ".snap") })
	if n.tryStart(disk, nil) == nil {
		n.kept = nil
		n.world.Count("databases that were rebuilt")
		return
	}
	for name, content := range disk.Files() {
		if bytes.Equal(files[name], content) {
			delete(files, name)
		}
	}
	if len(files) > 0 {
		n.judge.Failf("bad starts are refused", "%s has no database, and loses the snapshots %v", n.id, proto.SortedKeys(files))
	}
	n.world.Count("starts refused over a missing database")
}

// tryStart returns the error of a start with a disk that is not the node's own, and with this state.
func (n *node) tryStart(disk *vfs.Memory, state *machineSnapshot) error {
	storage, _, err := n.openStorageOn(disk, wal.Options{SegmentBytes: n.settings.segmentBytes, Inline: true, Random: n.salts.Uint64})
	if err != nil {
		return err
	}
	defer store.SnapshotsOf(storage).Close()
	machine, settings := &stateMachine{node: n, store: sim.NewStore()}, n.replicaSettings()
	if state != nil {
		machine.load(state)
	}
	settings.Core.Group, settings.Driver.StopOnDivergence = n.group, false
	err = replica.New(settings, machine.Funcs(), env{n}).Start(context.Background(), storage, nil)
	return err
}
