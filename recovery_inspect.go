package raft

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"os"
	"syscall"

	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// Survivor describes the data directory of a node that is not running.
type Survivor struct {
	ID          NodeID   `json:"id"`
	Fingerprint [16]byte `json:"-"`    // of its cluster
	Term        Term     `json:"term"` // the latest that it has seen

	// LastIndex is the end of the log. Later entries of the other members are lost with them. Of
	// two survivors, the one with the later LastTerm has more, and with equal terms the one with
	// the higher LastIndex.
	LastIndex Index `json:"last_index"`
	LastTerm  Term  `json:"last_term"`

	// CommitIndex is the last entry known to be committed. Later ones may also be committed and
	// acknowledged, which a survivor cannot tell.
	CommitIndex Index `json:"commit_index"`

	FirstIndex         Index    `json:"first_index"`         // where the log starts
	SnapshotIndex      Index    `json:"snapshot_index"`      // the last entry that the newest snapshot covers; 0 if there is none
	ConfigurationIndex Index    `json:"configuration_index"` // the last configuration in the log
	Members            []Member `json:"members"`             // the members in that configuration

	renounced     bool // the log names another disk for this node
	lacksSessions bool // the snapshot with them is missing
	diverged      bool // its state is known to differ from the majority's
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
		s.ID, s.Fingerprint, s.LastIndex, s.LastTerm, s.CommitIndex, snapshot, configuration{members: s.Members})
}

// inspection reads more of a storage than a start does.
type inspection func(*diskStorage) error

func inspectDataDir(dataDir string, more ...inspection) (survivor Survivor, err error) {
	dir, err := existingDir(dataDir)
	if err == nil {
		survivor, err = inspectSurvivor(vfs.OSForReading(), dir, more...)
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
		return "", matchingError{errors.New("no such directory"), errors.Join(ErrNoData, err)}
	case err == nil && !info.IsDir():
		return "", matchingError{errors.New("it is a file: want the data directory of a node"), syscall.ENOTDIR}
	}
	return dir, err
}

func visitLog(first Index, visit func(LogEntry) bool) inspection {
	return func(storage *diskStorage) error {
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
			next += Index(entries.Len())
		}
		return nil
	}
}

func verifySnapshots(storage *diskStorage) (damage error) {
	files := storage.snapshots.files
	for i, info := range files.List() {
		if info.Foreign && i > 0 { // the recovery of a cluster leaves the older one as it is
			continue
		}
		err := info.Err
		if err == nil {
			err = files.Verify(context.Background(), info.ID)
		}
		damage = errors.Join(damage, diskError(err))
	}
	return damage
}

func inspectSurvivor(fs vfs.FS, dir string, more ...inspection) (survivor Survivor, err error) {
	storage, err := openDiskStorage(fs, dir, wal.Options{ReadOnly: true})
	if err != nil {
		return Survivor{}, err
	}
	defer func() { err = errors.Join(err, storage.abandon()) }()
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
func survivingCore(storage *diskStorage) (*core, error) {
	state, err := storage.Load()
	if err != nil {
		return nil, err
	}
	if state.HardState.Incarnation == 0 {
		return nil, fmt.Errorf("%w: no node has ever run on it", ErrNoData)
	}
	hard := state.HardState
	c, err := newCore(coreSettings{id: hard.ID, fingerprint: hard.Fingerprint, incarnation: hard.Incarnation, electionTimeout: 1}, state, 0, 0)
	if err != nil {
		return nil, err
	}
	if err := storage.snapshots.open(hard.Fingerprint); err != nil {
		return nil, err
	}
	newest, _, err := storage.snapshots.newest(context.Background(), state.Compacted.Index)
	if err == nil && newest != nil { // a DurableStateMachine needs none
		err = c.install(0, *newest)
	}
	return c, err
}

func survivorOf(c *core) Survivor {
	v := c.view()
	return Survivor{
		ID: v.header.From, Fingerprint: v.header.Fingerprint, Term: v.term,
		FirstIndex: v.first, LastIndex: v.last, LastTerm: c.lastTerm(), CommitIndex: v.commit, SnapshotIndex: v.snapshot,
		ConfigurationIndex: v.configuration.index, Members: v.configuration.members,
		renounced: !c.counts(v.configuration), diverged: c.isDiverged(),
		lacksSessions: c.lacksSessions(),
	}
}

// verifyDataDir is inspectDataDir, and also reads every entry and every snapshot.
func verifyDataDir(dataDir string) (Survivor, error) {
	survivor, err := inspectDataDir(dataDir, visitLog(0, func(LogEntry) bool { return true }), verifySnapshots)
	if errors.Is(err, ErrCorrupt) {
		err = readLocked(dataDir, func(fs vfs.FS, dir string) error { return allDamage(fs, dir, err) })
		return Survivor{}, inspectionError(dataDir, err)
	}
	return survivor, err
}

// inspectLog calls visit for each entry from first on. In a damaged directory it visits those before the damage.
func inspectLog(dataDir string, first Index, visit func(LogEntry) bool) error {
	opened := false
	_, err := inspectDataDir(dataDir, func(storage *diskStorage) error {
		opened = true
		return visitLog(first, visit)(storage)
	})
	if opened || !isDamage(err) {
		return err
	}
	return errors.Join(err, readLocked(dataDir, func(fs vfs.FS, dir string) error {
		storage := openUpToDamage(fs, dir)
		return errors.Join(visitLog(first, visit)(storage), storage.abandon())
	}))
}
