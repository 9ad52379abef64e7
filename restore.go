package raft

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"
	"path/filepath"

	"github.com/raft/raft/internal/backup"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// RestoreBackup makes dataDir the directory of a new cluster from what [Node.Backup] has written. member is its only
// member, and begins with the state of the backup. It has nothing of the old members: its ID may be any, and the cluster has
// a new fingerprint. Start the node with this directory, the same ID, and Peers that name just itself. It leads at once.
// Then add others, from empty directories and with Config.Join. Sessions of clients continue.
//
// dataDir must be missing or empty, and no mount point. The backup is read into a new directory beside it, which gets its name at the end.
// After an error dataDir is as before. The error matches [ErrCorrupt] if the backup is damaged or cut off,
// [ErrUnsupported] if a later version of this library wrote it, and [fs.ErrExist] if dataDir has files.
func RestoreBackup(r io.Reader, dataDir string, member Member) error {
	return backupError("restore a backup to "+dataDir, restoreBackup(r, dataDir, member))
}

// InspectBackup reads and checks a whole backup. It returns the last entry that the backup covers, and the
// size of its state. Errors are those of [RestoreBackup].
func InspectBackup(r io.Reader) (last EntryID, stateBytes int64, err error) {
	source, m, err := openBackup(r)
	if err == nil {
		stateBytes, err = io.Copy(io.Discard, source)
	}
	if err != nil {
		return EntryID{}, 0, backupError("read a backup", err)
	}
	return m.EntryID, stateBytes, nil
}

func openBackup(r io.Reader) (source *backup.Reader, m backupMetadata, err error) {
	if source, err = backup.NewReader(r); err != nil {
		return nil, m, err
	}
	if err := m.unmarshal(source.Metadata); err != nil {
		return nil, m, fmt.Errorf("%w: its metadata cannot be read: %w", backup.ErrDamaged, err)
	}
	return source, m, nil
}

// backupError converts an error of internal/backup to the error that users know.
func backupError(action string, err error) error {
	switch {
	case errors.Is(err, backup.ErrDamaged):
		return fmt.Errorf("%w: cannot %s: %w", ErrCorrupt, action, err)
	case errors.Is(err, backup.ErrNewer):
		return fmt.Errorf("%w: cannot %s: %w", ErrUnsupported, action, err)
	case err != nil:
		return fmt.Errorf("raft: cannot %s: %w", action, err)
	default:
		return nil
	}
}

func restoreBackup(r io.Reader, dataDir string, member Member) error {
	dir, err := vfs.Resolve(dataDir)
	if err != nil {
		return err
	}
	before, err := os.Stat(dir)
	if err == nil {
		if there, err := os.ReadDir(dir); err != nil || len(there) > 0 {
			return fmt.Errorf("%w: want an empty directory, or none", iofs.ErrExist)
		}
	}
	source, m, err := openBackup(r)
	if err != nil {
		return err
	}
	unfinished := fmt.Sprintf("%s.unfinished-%016x", dir, drawNumber())
	if before != nil { // the state may be secret
		err = os.Mkdir(unfinished, before.Mode().Perm())
	}
	if err == nil {
		err = writeRestored(source, m, unfinished, member)
	}
	if err == nil && before != nil {
		err = os.Remove(dir) // fails if it has files by now, or is a mount point
	}
	if err == nil {
		err = os.Rename(unfinished, dir)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(unfinished))
	}
	return vfs.OS().SyncDir(filepath.Dir(dir))
}

// writeRestored writes a data directory with the state of a backup.
func writeRestored(source io.Reader, m backupMetadata, dir string, member Member) error {
	member.Role = Voter
	disk := drawNumber()
	alone := configuration{
		members: []Member{member}, incoming: []NodeID{member.ID},
		origins: map[NodeID]origin{member.ID: {disk: disk}}, founding: drawNumber(),
	}
	if err := alone.checkMembers(); err != nil {
		return err
	}
	settled := ConfigurationEntry{m.Index, alone.encode()}
	state := &HardState{
		ID: member.ID, Term: (m.Term/termsPerRecovery + 1) * termsPerRecovery, VotedFor: member.ID, VotedDisk: disk,
		Incarnation: disk, Fingerprint: drawFingerprint(drawNumber), Configurations: []ConfigurationEntry{settled},
	}
	if state.Term/termsPerRecovery > maxRecoveries {
		return fmt.Errorf("%w: a log in term %d cannot begin anew once more", ErrInvalidChange, m.Term)
	}
	storage, err := openDiskStorage(vfs.OS(), dir, wal.Options{SegmentBytes: 64 << 10, Inline: true})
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

// copyFrom writes a snapshot with a state that comes from elsewhere.
func (s *SnapshotStore) copyFrom(state io.Reader, fingerprint [16]byte, m SnapshotMetadata) error {
	if err := s.open(fingerprint); err != nil {
		return err
	}
	w, err := s.create(m)
	if err != nil {
		return diskError(err)
	}
	if _, err := io.Copy(w, state); err != nil {
		return errors.Join(err, w.Abort())
	}
	_, err = w.Commit()
	return diskError(err)
}
