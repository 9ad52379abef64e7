package raft

import (
	"errors"
	"fmt"
	"io"

	"github.com/raft/raft/internal/backup"
	"github.com/raft/raft/internal/snapshot"
	"github.com/raft/raft/internal/staging"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// openBackup returns the state in a backup or in a snapshot, and what belongs to it.
func openBackup(r io.Reader) (state io.Reader, m backupMetadata, err error) {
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
	if err := m.unmarshal(source.Metadata); err != nil {
		return nil, m, fmt.Errorf("%w: its metadata cannot be read: %w", backup.ErrDamaged, err)
	}
	return source, m, nil
}

// openSnapshotStream is openBackup for the file of a snapshot.
func openSnapshotStream(r io.Reader, name string) (io.Reader, backupMetadata, error) {
	source, err := snapshot.NewStream(r, name)
	if err != nil {
		return nil, backupMetadata{}, err
	}
	m := SnapshotMetadata{EntryID: EntryID{Index(source.ID.Index), Term(source.ID.Term)}}
	if unmarshalSnapshotMetadata(&m, source.Metadata) != nil || m.Term == 0 || m.Term > maxTerm {
		return nil, backupMetadata{}, vfs.Corruptf(name, 0, "its metadata cannot be read")
	}
	return source, backupMetadata{m.EntryID, m.Sessions}, nil
}

// backupError converts an error of internal packages to the error that users know.
func backupError(action string, err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("raft: cannot %s: %w", action, err)
	switch {
	case errors.Is(err, backup.ErrDamaged), errors.As(err, new(*vfs.CorruptError)), errors.Is(err, vfs.ErrRottenVersion):
		return matchingError{err, ErrCorrupt}
	case errors.Is(err, backup.ErrNewer), errors.As(err, new(vfs.NewerError)), errors.Is(err, backup.ErrPacked), errors.Is(err, backup.ErrLogFile):
		return matchingError{err, ErrUnsupported}
	case errors.Is(err, vfs.ErrLocked):
		return matchingError{err, ErrDataDirInUse}
	default:
		return err
	}
}

// restoreBackup takes all random numbers from draw.
func restoreBackup(fs vfs.FS, r io.Reader, dir string, member Member, draw func() uint64) error {
	return staging.Fill(fs, dir, func(fs vfs.FS) error {
		source, m, err := openBackup(r)
		if err != nil {
			return err
		}
		return writeRestored(fs, source, m, dir, member, draw)
	})
}

// writeRestored writes a data directory with the state of a backup.
func writeRestored(fs vfs.FS, source io.Reader, m backupMetadata, dir string, member Member, draw func() uint64) error {
	member.Role = Voter
	disk := draw() | 1
	alone := configuration{
		members: []Member{member}, incoming: []NodeID{member.ID},
		origins: map[NodeID]origin{member.ID: {disk: disk}}, founding: draw() | 1,
	}
	if err := checkMembers(alone); err != nil {
		return err
	}
	settled := ConfigurationEntry{m.Index, alone.encode()}
	state := &HardState{
		ID: member.ID, Term: nextHistory(m.Term, draw()), VotedFor: member.ID, VotedDisk: disk,
		Incarnation: disk, Fingerprint: drawFingerprint(draw), Configurations: []ConfigurationEntry{settled},
	}
	if historyOf(state.Term) > lastHistory {
		return fmt.Errorf("%w: a log in term %d cannot begin anew once more", ErrInvalidChange, m.Term)
	}
	storage, err := openDiskStorage(fs, dir, wal.Options{SegmentBytes: 64 << 10, Inline: true, Random: draw})
	if err != nil {
		return err
	}
	storage.snapshots.options.WriteBehind = true // no log waits for this disk
	err = storage.snapshots.copyFrom(source, state.Fingerprint, SnapshotMetadata{m.EntryID, settled, m.sessions})
	if err == nil {
		err = storage.Save(SaveBatch{HardState: state, Compacted: m.EntryID, Commit: m.Index})
	}
	return errors.Join(err, storage.Close())
}

// restoreDataDir is restoreBackup for a directory of the operating system.
func restoreDataDir(r io.Reader, dataDir string, member Member, draw func() uint64) error {
	dir, err := vfs.Resolve(dataDir)
	if err == nil {
		err = restoreBackup(vfs.OS(), r, dir, member, draw)
	}
	return backupError("restore a backup to "+dataDir, err)
}

// inspectBackup reads and checks a whole backup.
func inspectBackup(r io.Reader) (last EntryID, stateBytes int64, err error) {
	source, m, err := openBackup(r)
	if err == nil {
		stateBytes, err = io.Copy(io.Discard, source)
	}
	if err != nil {
		return EntryID{}, 0, backupError("read a backup", err)
	}
	return m.EntryID, stateBytes, nil
}
