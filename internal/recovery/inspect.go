package recovery

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"os"
	"syscall"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// Survivor describes the data directory of a node that is not running.
// Package raft documents its fields.
type Survivor struct {
	ID                 proto.NodeID   `json:"id"`
	Fingerprint        [16]byte       `json:"-"`
	Term               proto.Term     `json:"term"`
	LastIndex          proto.Index    `json:"last_index"`
	LastTerm           proto.Term     `json:"last_term"`
	CommitIndex        proto.Index    `json:"commit_index"`
	FirstIndex         proto.Index    `json:"first_index"`
	SnapshotIndex      proto.Index    `json:"snapshot_index"`
	ConfigurationIndex proto.Index    `json:"configuration_index"`
	Members            []proto.Member `json:"members"`
	diverged           bool
}

// String returns what an operator needs to know before a recovery.
func (s Survivor) String() string {
	snapshot := fmt.Sprintf("its newest snapshot covers entry %d", s.SnapshotIndex)
	if s.SnapshotIndex+1 < s.FirstIndex {
		snapshot = fmt.Sprintf("there is no snapshot of the entries before %d: only a state machine that keeps its own state has them", s.FirstIndex)
	}
	if s.diverged {
		snapshot += "; its state differs from the majority's"
	}
	return fmt.Sprintf("node %s of cluster %x: its log ends at entry %d of term %d, and is known to be committed up to entry %d; %s; the members are %s",
		s.ID, s.Fingerprint, s.LastIndex, s.LastTerm, s.CommitIndex, snapshot, proto.Configuration{Members: s.Members})
}

// Inspection is a further check of a storage, beyond what a start reads.
type Inspection func(*store.DiskStorage) error

// InspectDataDir is InspectDir for a directory of the operating system.
func InspectDataDir(dataDir string, more ...Inspection) (survivor Survivor, err error) {
	dir, err := existingDir(dataDir)
	if err == nil {
		survivor, err = InspectDir(vfs.OSForReading(), dir, more...)
	}
	if err != nil {
		return Survivor{}, inspectionError(dataDir, err)
	}
	return survivor, nil
}

func inspectionError(dataDir string, err error) error {
	return fmt.Errorf("raft: cannot inspect %s: %w", dataDir, err)
}

// existingDir returns the canonical name of a directory that must exist.
func existingDir(dataDir string) (string, error) {
	dir, err := vfs.Resolve(dataDir)
	if err != nil {
		return "", err
	}
	info, err := os.Stat(dir)
	switch {
	case errors.Is(err, iofs.ErrNotExist):
		return "", proto.WithSentinel(errors.New("no such directory"), errors.Join(proto.ErrNoData, err))
	case err == nil && !info.IsDir():
		return "", proto.WithSentinel(errors.New("it is a file: want the data directory of a node"), syscall.ENOTDIR)
	}
	return dir, err
}

func visitLog(first proto.Index, visit func(proto.LogEntry) bool) Inspection {
	return func(storage *store.DiskStorage) error {
		state, err := storage.Load()
		if err != nil {
			return err
		}
		for next := max(first, state.Compacted.Index+1); next <= state.Last; {
			entries, err := storage.Entries(next, state.Last, 1<<20)
			if err != nil {
				return err
			}
			for entry := range entries.All() {
				if !visit(entry) {
					return nil
				}
			}
			next += proto.Index(entries.Len())
		}
		return nil
	}
}

func verifySnapshots(storage *store.DiskStorage) (damage error) {
	files := store.SnapshotsOf(storage).Files
	for i, info := range files.List() {
		if info.Foreign && i > 0 { // the recovery of a cluster leaves the older one as it is
			continue
		}
		err := info.Err
		if err == nil {
			err = files.Verify(context.Background(), info.ID)
		}
		damage = errors.Join(damage, store.DiskError(err))
	}
	return damage
}

// InspectDir describes a data directory and runs further inspections, without changing any file.
func InspectDir(fs vfs.FS, dir string, more ...Inspection) (survivor Survivor, err error) {
	storage, err := store.OpenDiskStorage(fs, dir, wal.Options{ReadOnly: true})
	if err != nil {
		return Survivor{}, err
	}
	defer func() { err = errors.Join(err, storage.Abandon()) }()
	c, err := survivingCore(storage)
	if err != nil {
		return Survivor{}, err
	}
	for _, inspect := range more {
		if err := inspect(storage); err != nil {
			return Survivor{}, err
		}
	}
	return survivorOf(c), nil
}

// survivingCore returns the core with which the node of a storage would start.
func survivingCore(storage *store.DiskStorage) (*core.Core, error) {
	state, err := storage.Load()
	if err != nil {
		return nil, err
	}
	if state.HardState.Incarnation == 0 {
		return nil, fmt.Errorf("%w: no node has ever run on it", proto.ErrNoData)
	}
	hard := state.HardState
	c, err := core.New(core.Settings{ID: hard.ID, Fingerprint: hard.Fingerprint, Incarnation: hard.Incarnation, ElectionTimeout: 1}, state, 0, 0)
	if err != nil {
		return nil, err
	}
	if err := store.SnapshotsOf(storage).Open(hard.Fingerprint); err != nil {
		return nil, err
	}
	newest, _, err := store.SnapshotsOf(storage).Newest(context.Background(), state.Compacted.Index)
	if err == nil && newest != nil { // a DurableStateMachine needs none
		err = c.Install(0, *newest)
	}
	return c, err
}

func survivorOf(c *core.Core) Survivor {
	v := c.View()
	return Survivor{
		ID: v.Header.From, Fingerprint: v.Header.Fingerprint, Term: v.Term,
		FirstIndex: v.First, LastIndex: v.Last, LastTerm: c.LastTerm(), CommitIndex: v.Commit, SnapshotIndex: v.Snapshot,
		ConfigurationIndex: v.Configuration.Index, Members: v.Configuration.Members,
		diverged: c.IsDiverged(),
	}
}

// VerifyDir is InspectDataDir, and also reads every entry and every snapshot.
func VerifyDir(dataDir string) (Survivor, error) {
	survivor, err := InspectDataDir(dataDir, visitLog(0, func(proto.LogEntry) bool { return true }), verifySnapshots)
	if errors.Is(err, proto.ErrCorrupt) {
		err = readLocked(dataDir, func(fs vfs.FS, dir string) error { return allDamage(fs, dir, err) })
		return Survivor{}, inspectionError(dataDir, err)
	}
	return survivor, err
}

// ReadLog calls visit for each entry from first on. In a damaged directory it visits those before the damage.
func ReadLog(dataDir string, first proto.Index, visit func(proto.LogEntry) bool) error {
	opened := false
	_, err := InspectDataDir(dataDir, func(storage *store.DiskStorage) error {
		opened = true
		return visitLog(first, visit)(storage)
	})
	if opened || !store.IsDamage(err) {
		return err
	}
	return errors.Join(err, readLocked(dataDir, func(fs vfs.FS, dir string) error {
		storage := store.OpenUpToDamage(fs, dir)
		return errors.Join(visitLog(first, visit)(storage), storage.Abandon())
	}))
}
