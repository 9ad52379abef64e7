package recovery

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/store/vfs"
)

// GroupBackup is one backup of a set. The root package documents its fields.
type GroupBackup struct {
	Group proto.GroupID `json:"group"`
	File  string        `json:"file"`
	Info  BackupInfo    `json:"backup,omitzero"`
}

// OpenGroupBackup opens the file of a backup.
func OpenGroupBackup(b GroupBackup) (*os.File, error) { return openListed(b.File, os.Open) }

// openListed opens a file that may have been compressed since it was listed.
func openListed[F io.Closer](name string, open func(string) (F, error)) (F, error) {
	file, err := open(name)
	if !errors.Is(err, iofs.ErrNotExist) {
		return file, err
	}
	if file, err = open(name + ".gz"); errors.Is(err, iofs.ErrNotExist) {
		err = fmt.Errorf("%w: %s is missing", backup.ErrDamaged, name)
	}
	return file, err
}

// CheckGroupBackup reads and checks the whole file, and that it is the one that was listed.
func CheckGroupBackup(b GroupBackup) (BackupInfo, error) {
	info, err := b.read(vfs.OSForBackups(), discardState)
	return info, withBackupSentinel(err)
}

// read is readBackup for a file of a set.
func (b GroupBackup) read(fs vfs.FS, use func(io.Reader, proto.BackupMetadata) error) (BackupInfo, error) {
	file, err := openListed(b.File, fs.Open)
	if err != nil {
		return BackupInfo{}, err
	}
	defer file.Close() // it was only read
	found, err := readBackup(backup.Entire{Reader: readerOf(file)}, func(state io.Reader, m proto.BackupMetadata) error {
		if err := b.checkBeginning(infoOf(m)); err != nil {
			return err
		}
		return use(state, m)
	})
	if err == nil && b.Info.Index != 0 && (found.StateBytes != b.Info.StateBytes || found.Checksum != b.Info.Checksum) {
		err = fmt.Errorf("%w: its state is not the one that the manifest lists", backup.ErrDamaged)
	}
	if err != nil {
		return BackupInfo{}, fmt.Errorf("%s: %w", b.File, err)
	}
	return found, nil
}

// checkBeginning returns an error if the metadata of the file is not that of the listed backup.
func (b GroupBackup) checkBeginning(found BackupInfo) error {
	err, listed := Mismatch(found, &b.Group, ""), b.Info
	if err == nil && listed.Index != 0 && (found.Index != listed.Index || found.Term != listed.Term || !found.Time.Equal(listed.Time)) {
		err = errors.New("it is another backup than the manifest lists")
	}
	if err != nil {
		return fmt.Errorf("%w: %w", backup.ErrDamaged, err)
	}
	return nil
}
