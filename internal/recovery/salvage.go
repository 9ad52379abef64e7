package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/quarantine"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// readLocked calls read with a place that no node or host uses, without opening its log.
func readLocked(dataDir string, read func(place) error) error {
	dir, err := existingDir(dataDir)
	if err != nil {
		return err
	}
	p, err := locate(vfs.OSForReading(), dir)
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(p.dir, vfs.LockName)); errors.Is(err, iofs.ErrNotExist) {
		return read(p) // no node runs here, and Lock would leave a file
	}
	lock, err := p.fs.Lock(p.dir)
	if err != nil {
		return store.DiskError(err)
	}
	defer lock.Close() // nothing was written
	return read(p)
}

// snapshotPaths returns the files of the snapshots in a data directory, the newest first.
func snapshotPaths(fs vfs.FS, dir string) ([]string, error) {
	dir += store.SnapshotsDir
	names, err := snapshot.Names(fs, dir)
	for i, name := range names {
		names[i] = dir + "/" + name
	}
	return names, err
}

func newestGoodSnapshot(fs vfs.FS, dir string) (string, proto.EntryID, error) {
	names, err := snapshotPaths(fs, dir)
	if len(names) == 0 {
		return "", proto.EntryID{}, cmp.Or[error](err, proto.WithSentinel(errors.New("it has no snapshot"), proto.ErrNoData))
	}
	var damage error
	for _, name := range names {
		id, err := copySnapshot(fs, name, io.Discard)
		if !store.IsDamage(store.DiskError(err)) && !errors.Is(err, vfs.ErrIO) {
			return name, id, err
		}
		damage = errors.Join(damage, err)
	}
	return "", proto.EntryID{}, damage
}

// copySnapshot checks the file of a snapshot, and writes it as a backup.
func copySnapshot(fs vfs.FS, name string, w io.Writer) (proto.EntryID, error) {
	file, err := fs.Open(name)
	if err != nil {
		return proto.EntryID{}, err
	}
	defer file.Close() // it was only read
	state, m, err := openSnapshotStream(io.NewSectionReader(file, 0, math.MaxInt64), name)
	if err != nil {
		return proto.EntryID{}, err
	}
	return m.EntryID, writeBackup(w, m, state)
}

// allDamage checks each file on its own, because opening a directory ends at the first damage. It
// joins one error for each damaged file. known is the error of that attempt.
func (p place) allDamage(known error) error {
	dir, err := p.filesDir()
	if err != nil {
		return known
	}
	names, err := snapshotPaths(p.fs, dir)
	found := append(wal.Damage(p.fs, dir), err)
	for _, name := range names {
		_, err := copySnapshot(p.fs, name, io.Discard)
		found = append(found, err)
	}
	var all []error
	named := map[string]bool{}
	for _, err := range slices.Insert(found, 0, known) {
		var corrupt *proto.CorruptError
		switch isCorrupt := errors.As(store.DiskError(err), &corrupt); {
		case isCorrupt && !named[corrupt.File]:
			named[corrupt.File] = true
			all = append(all, corrupt)
		case !isCorrupt:
			all = append(all, err)
		}
	}
	return errors.Join(all...)
}

// findingsAbout returns what the readable parts of a locked place show about a snapshot in it. dir has the files other than the log.
func (p place) findingsAbout(dir string, snapshot proto.Index) (r finding.Record) {
	var learned proto.Learned
	var record proto.ClusterRecord
	if data, err := quarantine.Recorded(p.fs, dir); err == nil && record.Unmarshal(data) == nil {
		learned.Divergence = record.Divergence
	}
	_ = p.readUpToDamage(func(storage store.Storage) error { // an unreadable log shows nothing
		if state, err := storage.Load(); err == nil && proto.IsOfWitness(&state.HardState) {
			r.Add(finding.Witness, "it is a witness")
		} else if err == nil && !learned.Divergence.IsOpen() {
			_ = learned.Unmarshal(state.HardState.Learned)
		}
		return nil
	})
	if v := learned.Divergence; v.IsOpen() || snapshot < v.AgreedAt {
		r.Add(finding.Diverged, "its state is not known to agree with the majority's")
	}
	if learned.SplitAt > 0 {
		r.Add(finding.Split, proto.StatesAreSplit)
	}
	return r
}

// Salvage writes a backup with the newest undamaged snapshot of a directory. It does not need the log. With insists it also takes
// a state that a finding bars.
func Salvage(dataDir string, w io.Writer, insists bool) (last proto.EntryID, err error) {
	err = readLocked(dataDir, func(p place) error {
		dir, err := p.filesDir()
		if err != nil {
			return err
		}
		name, id, err := newestGoodSnapshot(p.fs, dir)
		found := p.findingsAbout(dir, id.Index)
		if errors.Is(err, proto.ErrNoData) && p.isHostDir() {
			return hostDirError(p.dir)
		} else if errors.Is(err, proto.ErrNoData) && found.Has(finding.Witness) {
			return fmt.Errorf("%w: this is the directory of one: salvage that of a data member", proto.ErrWitness)
		} else if err != nil {
			return err
		} else if barred := found.Check(finding.Backups); barred != nil && !insists {
			return fmt.Errorf("%w: %w: salvage another member, or accept that with raftctl salvage -diverged", proto.ErrDiverged, barred)
		}
		last, err = copySnapshot(p.fs, name, w)
		return err
	})
	if err != nil {
		return proto.EntryID{}, backupError("salvage a backup from "+dataDir, err)
	}
	return last, nil
}
