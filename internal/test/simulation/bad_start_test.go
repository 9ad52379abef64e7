package simulation

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// badStart is a start with wrong data or settings, and a part of the error that must refuse it.
type badStart struct {
	disk     *vfs.Memory
	storage  store.Storage
	settings replica.Settings
	machine  replica.MachineFuncs
	refusal  string
}

// splitStorage has its snapshots in another place than its log.
type splitStorage struct {
	store.Storage
	snapshots *store.SnapshotStore
}

func (s splitStorage) Snapshots() *store.SnapshotStore { return s.snapshots }

// tryBadStart starts a copy of the disk with a mistake. The start must be refused for that reason, and must change
// no file.
func (n *node) tryBadStart(random *rand.Rand) {
	m := &badStart{disk: n.disk.CrashClone(vfs.CrashKill, 0), settings: n.replicaSettings()}
	if err := m.prepare(random); err != nil {
		n.judge.Failf("recovery", "the disk of %s cannot be used: %v", n.id, err)
		return
	}
	before := m.disk.Files()
	err := replica.New(m.settings, m.machine, env{n}).Start(context.Background(), m.storage, nil)
	switch {
	case err == nil || !strings.Contains(err.Error(), m.refusal):
		n.judge.Failf("bad starts are refused", "%s starts with the error %v, want %q", n.id, err, m.refusal)
	case !maps.EqualFunc(before, m.disk.Files(), bytes.Equal):
		n.judge.Failf("bad starts are refused", "%s changes files before it says: %v", n.id, err)
	}
	n.world.Count("bad starts refused")
}

// prepare draws one of the mistakes that the disk allows for, and makes it.
func (m *badStart) prepare(random *rand.Rand) (err error) {
	open := func(disk *vfs.Memory) (err error) {
		m.disk = disk
		m.storage, err = store.OpenDiskStorage(disk, "data", wal.Options{SegmentBytes: 1 << 10, Inline: true, Random: random.Uint64})
		return err
	}
	if err := open(m.disk); err != nil {
		return err
	}
	state, err := m.storage.Load()
	if state.HardState.Removed && !m.settings.Core.Begins.Joins() {
		m.settings.Core.Begins = proto.ByWaiting
	}
	m.settings.Driver.StopOnDivergence = false // that refusal would come before the one for the mistake
	for name := range m.disk.Files() {
		// The state machine can be judged only while no restore or trial is unfinished.
		if strings.HasSuffix(name, snapshot.RestoringName) || strings.HasSuffix(name, snapshot.BeforeTrialName) {
			err = errors.Join(err, m.disk.Remove(name))
		}
	}
	snapshots := slices.DeleteFunc(proto.SortedKeys(m.disk.Files()), func(name string) bool { return !isSnapshot(name) })
	hasApplied := func(index proto.Index, err error) {
		m.machine.AppliedIndex = func() (proto.Index, error) { return index, err }
		m.machine.Sync = m.machine.AppliedIndex
	}
	switch p := random.IntN(8); {
	case m.settings.Witness && p < 6 || p == 7 && m.settings.Core.Begins.Joins() && m.settings.Driver.WitnessBytes > 0:
		m.settings.Witness, m.refusal = !m.settings.Witness, "to convert it"
	case p < 2 && state.Compacted.Index > 0:
		for _, name := range append(snapshots, "data/snapshots/checkpoint") {
			err = errors.Join(err, vfs.RemoveIfExists(m.disk, name))
		}
		m.refusal = "a snapshot is missing"
		if p == 0 {
			hasApplied(state.Compacted.Index-1, nil)
			known := new(proto.Learned)
			if known.Unmarshal(state.HardState.Learned) == nil && !known.KeepsSessions { // so it may never have had a snapshot
				m.refusal = "has lost data"
			}
		}
	case p == 2 && len(snapshots) > 0: // a Storage may keep its log elsewhere
		kept := m.storage.Snapshots()
		err = errors.Join(err, open(vfs.NewMemory()))
		m.storage, m.refusal = splitStorage{m.storage, kept}, "the log of this snapshot is missing"
	case p == 3:
		err = errors.Join(err, open(vfs.NewMemory()))
		m.settings.RequireExisting, m.refusal = true, "has RequireExisting set"
	case p == 4:
		hasApplied(state.Last+1<<20, nil)
		m.refusal = "one of them belongs to another node"
	case p == 5:
		hasApplied(0, errMachine)
		m.refusal = errMachine.Error()
	case p == 6:
		m.disk.Inject(vfs.Nth(vfs.OpList, 1, vfs.ErrIO))
		m.refusal = "cannot open its snapshots"
	default:
		m.settings.Core.ID, m.refusal = "stranger", "was given the storage of node"
	}
	return err
}
