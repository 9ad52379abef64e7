package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
)

// Survivor describes the data directory of a node that is not running.
// The root package documents its fields.
type Survivor struct {
	ID                 proto.NodeID   `json:"id"`
	Fingerprint        [16]byte       `json:"-"`
	Term               proto.Term     `json:"term"`
	LastIndex          proto.Index    `json:"last_index"`
	LastTerm           proto.Term     `json:"last_term"`
	CommitIndex        proto.Index    `json:"commit_index"`
	FirstIndex         proto.Index    `json:"first_index"`
	SnapshotIndex      proto.Index    `json:"snapshot_index"`
	CheckpointIndex    proto.Index    `json:"checkpoint_index,omitempty"`
	ConfigurationIndex proto.Index    `json:"configuration_index"`
	Members            []proto.Member `json:"members"`
	Departing          *proto.Member  `json:"departing,omitempty"`
	OlderCopy          bool           `json:"older_copy,omitempty"`
	Witness            bool           `json:"witness,omitempty"`
	Diverged           bool           `json:"diverged"`
	Split              bool           `json:"split,omitempty"`
	RetainedFrom       proto.Index    `json:"retained_from,omitempty"`
}

// String returns what an operator needs to know before a recovery.
func (s Survivor) String() string {
	snapshot := fmt.Sprintf("its newest snapshot covers entry %d", s.SnapshotIndex)
	if !s.Witness && s.SnapshotIndex+1 < s.FirstIndex {
		snapshot = fmt.Sprintf("there is no snapshot of the entries before %d: only a state machine that keeps its own state has them", s.FirstIndex)
	}
	if s.Departing != nil {
		snapshot += "; its own removal is not known to be committed"
	}
	if found := FindingsOf(s); found.Set != 0 {
		snapshot += "; " + found.String()
	}
	return fmt.Sprintf("node %s of cluster %x: its log ends at entry %d of term %d, and is known to be committed up to entry %d; %s; the members are %s",
		s.ID, s.Fingerprint, s.LastIndex, s.LastTerm, s.CommitIndex, snapshot, proto.Configuration{Members: s.Members})
}

// FindingsOf returns what was found about a survivor.
func FindingsOf(s Survivor) (r finding.Record) {
	add := func(f finding.Set, holds bool, because string) {
		if holds {
			r.Add(f, because)
		}
	}
	_, isMember := proto.Configuration{Members: s.Members}.Member(s.ID)
	add(finding.Removed, !isMember && s.Departing == nil, "it is not a member")
	add(finding.OlderCopy, s.OlderCopy, "its directory is an older copy, and may lack acknowledged entries")
	add(finding.Witness, s.Witness, "it is a witness, and has no state")
	add(finding.Diverged, s.Diverged, "its state is not known to agree with the majority's")
	add(finding.Split, s.Split, proto.StatesAreSplit)
	return r
}

// Inspection is a further check of a storage, beyond what a start reads.
type Inspection func(store.Storage) error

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

func visitLog(first proto.Index, visit func(proto.LogEntry) bool) Inspection {
	return func(storage store.Storage) error {
		state, err := storage.Load()
		if err != nil {
			return err
		}
		for next, maxBytes := max(first, state.Compacted.Index+1), 1<<20; next <= state.Last; {
			entries, err := storage.Entries(next, state.Last, maxBytes)
			if store.IsDamage(err) && maxBytes > 1 { // the first of these entries may be intact
				maxBytes /= 2
				continue
			} else if err != nil {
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

func readAllEntries(storage store.Storage) error {
	return visitLog(0, func(proto.LogEntry) bool { return true })(storage)
}

func verifySnapshots(storage store.Storage) (damage error) {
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
	_, err := store.SnapshotsOf(storage).Checkpoint()
	return errors.Join(damage, err)
}

// InspectDir describes a data directory and runs further inspections, without changing any file.
func InspectDir(fs vfs.FS, dir string, more ...Inspection) (survivor Survivor, err error) {
	p, err := locate(fs, dir)
	if err == nil {
		survivor, _, err = p.inspect(more...)
	}
	return survivor, err
}

// inspect is InspectDir, and also returns the directory with the files other than the log.
func (p place) inspect(more ...Inspection) (survivor Survivor, dir string, err error) {
	storage, err := p.openToRead()
	if err != nil {
		return Survivor{}, "", err
	}
	defer func() { err = errors.Join(err, storage.Abandon()) }()
	c, err := survivingCore(storage)
	if err = cmp.Or(storage.damage, err); err != nil {
		return Survivor{}, "", err
	}
	for _, inspect := range more {
		if err := inspect(storage); err != nil {
			return Survivor{}, "", err
		}
	}
	survivor, err = survivorOf(c, storage)
	survivor.OlderCopy = storage.isOlderCopy
	return survivor, storage.dir, err
}

// survivingCore returns the core with which the node of a storage would start.
func survivingCore(storage store.Storage) (*core.Core, error) {
	state, err := storage.Load()
	if err != nil {
		return nil, err
	}
	if state.HardState.Incarnation == 0 {
		return nil, fmt.Errorf("%w: no node has ever run on it", proto.ErrNoData)
	}
	hard := state.HardState
	c, err := core.New(core.Settings{
		ID: hard.ID, Fingerprint: hard.Fingerprint, Incarnation: hard.Incarnation, ElectionTimeout: 1,
		Begins: proto.BeginningOf(len(hard.Configurations) == 0, false), // it waits to be added
	}, state, 0, 0)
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

func survivorOf(c *core.Core, storage store.Storage) (Survivor, error) {
	checkpoint, err := store.SnapshotsOf(storage).Checkpoint()
	if err != nil && !errors.Is(err, proto.ErrCorrupt) { // a damaged one is as good as none
		return Survivor{}, err
	}
	v, retained := c.View(), c.RetainedFrom()
	if retained <= c.Learned().Retention.Idle.LastMissed(c.Log().Compacted()).Index || retained > v.Last {
		retained = 0
	}
	return Survivor{
		ID: v.Header.From, Fingerprint: v.Header.Fingerprint, Term: v.Term,
		FirstIndex: v.First, LastIndex: v.Last, LastTerm: c.LastTerm(), CommitIndex: v.Commit, SnapshotIndex: v.Snapshot,
		ConfigurationIndex: v.Configuration.Index, Members: v.Configuration.Members, Departing: c.Departing(),
		CheckpointIndex: checkpoint.Index, Witness: c.IsWitness(), Diverged: c.WithholdsState() || c.IsSuspect(v.Snapshot),
		Split: c.SplitAt() > 0, RetainedFrom: retained,
	}, nil
}

// VerifyDir is InspectDataDir, and also reads every entry and every snapshot.
func VerifyDir(dataDir string) (Survivor, error) {
	survivor, err := InspectDataDir(dataDir, Thorough...)
	if errors.Is(err, proto.ErrCorrupt) {
		err = readLocked(dataDir, func(p place) error { return p.allDamage(err) })
		return Survivor{}, inspectionError(dataDir, err)
	}
	return survivor, err
}

// ReadLog calls visit for each entry from first on, in a directory or a file of retained entries. In a damaged directory it visits
// those before the damage.
func ReadLog(dataDir string, first proto.Index, visit func(proto.LogEntry) bool) error {
	if isRetainedFile(dataDir) {
		return readRetainedFile(dataDir, first, visit)
	}
	opened := false
	_, err := InspectDataDir(dataDir, func(storage store.Storage) error {
		opened = true
		return visitRetainedAndLog(storage, first, visit)
	})
	if opened || !store.IsDamage(err) {
		return err
	}
	return errors.Join(err, readLocked(dataDir, func(p place) error { return p.readUpToDamage(visitLog(first, visit)) }))
}

// readUpToDamage inspects what precedes the damage in a locked place. Nothing does if a host's records are damaged,
// because its files do not hold the entries in their order. The caller reports the damage.
func (p place) readUpToDamage(inspect Inspection) error {
	if !p.isHosted {
		storage := store.OpenUpToDamage(p.fs, p.dir)
		return errors.Join(inspect(storage), storage.Abandon())
	}
	storage, err := p.locked().openToRead()
	if err == nil {
		err = errors.Join(inspect(storage), storage.Abandon())
	}
	if store.IsDamage(err) {
		return nil
	}
	return err
}
