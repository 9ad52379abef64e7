package recovery

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/backup"
)

// GroupBackup is one backup of a set. The root package documents its fields.
type GroupBackup struct {
	Group proto.GroupID `json:"group"`
	File  string        `json:"file"`
	Info  BackupInfo    `json:"backup,omitzero"`
}

// OpenGroupBackup opens the file of a backup, which may have been compressed since it was listed.
func OpenGroupBackup(b GroupBackup) (*os.File, error) {
	file, err := os.Open(b.File)
	if !errors.Is(err, iofs.ErrNotExist) {
		return file, err
	}
	if file, err = os.Open(b.File + ".gz"); errors.Is(err, iofs.ErrNotExist) {
		err = fmt.Errorf("%w: %s is missing", backup.ErrDamaged, b.File)
	}
	return file, err
}

// CheckGroupBackup reads and checks the whole file, and that it is the one that was listed.
func CheckGroupBackup(b GroupBackup) (BackupInfo, error) {
	info, err := b.check()
	return info, withBackupSentinel(err)
}

func (b GroupBackup) check() (BackupInfo, error) { return b.read(discardState) }

// read is readBackup for a file of a set.
func (b GroupBackup) read(use func(io.Reader, proto.BackupMetadata) error) (BackupInfo, error) {
	file, err := OpenGroupBackup(b)
	if err != nil {
		return BackupInfo{}, err
	}
	defer file.Close() // it was only read
	found, err := readBackup(backup.Entire{Reader: file}, func(state io.Reader, m proto.BackupMetadata) error {
		if err := b.checkBeginning(infoOf(m)); err != nil {
			return err
		}
		return use(state, m)
	})
	if err == nil && b.Info.Index != 0 && (found.StateBytes != b.Info.StateBytes || found.Checksum != b.Info.Checksum) {
		err = fmt.Errorf("%w: its state is not the one that the manifest lists", backup.ErrDamaged)
	}
	if err != nil {
		return BackupInfo{}, fmt.Errorf("%s: %w", file.Name(), err)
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
