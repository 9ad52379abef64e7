package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"strconv"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// OpenBackup returns the state in a backup or in a snapshot, and what belongs to it.
func OpenBackup(r io.Reader) (state io.Reader, m proto.BackupMetadata, err error) {
	r, start, err := backup.Unpack(r)
	if err != nil {
		return nil, m, err
	}
	if snapshot.Begins(start) {
		return openSnapshotStream(r, "the snapshot")
	}
	source, err := backup.NewReader(r)
	if err != nil {
		return nil, m, err
	}
	if err := m.Unmarshal(source.Metadata); err != nil {
		return nil, m, fmt.Errorf("%w: its metadata cannot be read: %w", backup.ErrDamaged, err)
	}
	return source, m, nil
}

// openSnapshotStream is OpenBackup for the file of a snapshot.
func openSnapshotStream(r io.Reader, name string) (io.Reader, proto.BackupMetadata, error) {
	source, err := snapshot.NewStream(r, name)
	if err != nil {
		return nil, proto.BackupMetadata{}, err
	}
	m := proto.SnapshotMetadata{Index: proto.Index(source.ID.Index), Term: proto.Term(source.ID.Term)}
	if proto.UnmarshalSnapshotMetadata(&m, source.Metadata) != nil || m.Term == 0 || m.Term > proto.MaxTerm {
		return nil, proto.BackupMetadata{}, vfs.Corruptf(name, 0, "its metadata cannot be read")
	}
	covered := proto.BackupMetadata{EntryID: m.EntryID, Sessions: m.Sessions}
	if c, err := proto.DecodeConfiguration(m.Configuration.Index, m.Configuration.Data); err == nil && c.Founding != 0 && len(m.Sessions) > 0 {
		covered.Origin.Founding, covered.Origin.TaggedFrom = fmt.Sprintf("%016x", c.Founding), c.TaggedFrom // the names of the sessions rest on them
	}
	return source, covered, nil
}

// backupError returns the error of an action on a backup, or nil.
func backupError(action string, err error) error {
	if err == nil {
		return nil
	}
	return withBackupSentinel(fmt.Errorf("raft: cannot %s: %w", action, err))
}

// withBackupSentinel makes an error of internal packages match the error that users know.
func withBackupSentinel(err error) error {
	switch {
	case errors.Is(err, backup.ErrDamaged), errors.As(err, new(*vfs.CorruptError)), errors.Is(err, vfs.ErrCorruptVersion):
		return proto.WithSentinel(err, proto.ErrCorrupt)
	case errors.Is(err, backup.ErrNewer), errors.As(err, new(vfs.NewerError)), errors.Is(err, backup.ErrPacked), errors.Is(err, backup.ErrLogFile):
		return proto.WithSentinel(err, proto.ErrUnsupported)
	case errors.Is(err, vfs.ErrLocked):
		return proto.WithSentinel(err, proto.ErrDataDirInUse)
	default:
		return err
	}
}

// RestoreDir fills an empty directory from a backup, as the only member of a new cluster. All random numbers come
// from draw.
func RestoreDir(fs vfs.FS, r io.Reader, dir string, member proto.Member, draw func() uint64) error {
	return fillDir(fs, dir, func(fs vfs.FS) error {
		source, m, err := OpenBackup(r)
		if err != nil {
			return err
		}
		return writeRestored(fs, source, m, dir, member, draw)
	})
}

// restoredBatch returns the first save of the only member of a new cluster, which begins with a backup, at the end of a gap.
func restoredBatch(m proto.BackupMetadata, member proto.Member, draw func() uint64) (proto.SaveBatch, error) {
	member.Role, member.Witness = proto.Voter, false
	incarnation := draw() | 1
	founding, _ := strconv.ParseUint(m.Origin.Founding, 16, 64) // 0 if the backup names none
	alone := proto.Configuration{
		Members: []proto.Member{member}, Incoming: []proto.NodeID{member.ID},
		Origins: map[proto.NodeID]proto.Origin{member.ID: {Incarnation: incarnation}}, Founding: proto.WithNamesOf(founding, draw()|1),
		Gap: proto.Gap{After: m.EntryID, Since: m.Index}, TaggedFrom: m.Origin.TaggedFrom,
	}
	if err := cmp.Or(core.CheckMembers(alone), proto.CheckRoomForGap(m.Index)); err != nil {
		return proto.SaveBatch{}, err
	}
	first := proto.EntryID{Index: alone.Gap.End(), Term: alone.SessionNames().NextHistory(m.Term, draw())}
	configuration := proto.ConfigurationEntry{Index: first.Index, Data: alone.Encode()}
	state := &proto.HardState{
		ID: member.ID, Term: first.Term, VotedFor: member.ID, VotedDisk: incarnation,
		Incarnation: incarnation, Fingerprint: drawFingerprint(draw), Configurations: []proto.ConfigurationEntry{configuration},
	}
	if proto.HistoryOf(state.Term) > proto.LastHistory {
		return proto.SaveBatch{}, fmt.Errorf("%w: the backup is of term %d, which is too high for another restore", proto.ErrInvalidChange, m.Term)
	}
	return proto.SaveBatch{HardState: state, Compacted: first, Commit: first.Index}, nil
}

// writeSnapshot stores the state of a backup as the snapshot that goes with its restoredBatch.
func writeSnapshot(storage store.Storage, source io.Reader, m proto.BackupMetadata, batch proto.SaveBatch) error {
	snapshots := store.SnapshotsOf(storage)
	snapshots.Options.WriteBehind = true // no log waits for this disk
	return snapshots.CopyFrom(source, batch.HardState.Fingerprint,
		proto.SnapshotMetadata{EntryID: batch.Compacted, Configuration: batch.HardState.Configurations[0], Sessions: m.Sessions})
}

// writeRestored writes a data directory with the state of a backup.
func writeRestored(fs vfs.FS, source io.Reader, m proto.BackupMetadata, dir string, member proto.Member, draw func() uint64) error {
	batch, err := restoredBatch(m, member, draw)
	if err != nil {
		return err
	}
	storage, err := store.OpenDiskStorage(fs, dir, wal.Options{SegmentBytes: offlineSegmentBytes, Inline: true, Random: draw})
	if err != nil {
		return err
	}
	if err = writeSnapshot(storage, source, m, batch); err == nil {
		err = storage.Save(batch)
	}
	return errors.Join(err, storage.Close())
}

// RestoreDataDir is RestoreDir for a directory of the operating system.
func RestoreDataDir(r io.Reader, dataDir string, member proto.Member, draw func() uint64) error {
	dir, err := canonicalName(dataDir)
	if err == nil && belongsToGroups(vfs.OSForReading(), dir) {
		err = proto.WithSentinel(errors.New("the path is among the groups of a host: restore to another directory, and adopt that. "+
			"If it is meant for a plain node, and no host is there, create the directory first"), iofs.ErrExist)
	}
	if err == nil {
		err = RestoreDir(vfs.OS(), r, dir, member, draw)
	}
	return backupError("restore a backup to "+dataDir, err)
}

// StageBackup reads and checks a whole backup, and has stage keep its state.
func StageBackup(r io.Reader, stage func(io.Reader) (*store.StagedState, error)) (*store.StagedState, proto.BackupMetadata, error) {
	if r == nil {
		return nil, proto.BackupMetadata{}, errors.New("the reader is nil")
	}
	source, m, err := OpenBackup(r)
	var staged *store.StagedState
	if err == nil {
		staged, err = stage(source)
	}
	return staged, m, withBackupSentinel(err)
}
