package snapshot

import (
	"errors"
	iofs "io/fs"

	"github.com/raft/raft/internal/store/vfs"
)

// BeforeTrialName is the file in which versions up to 0.4.0 keep a node's own state while its state machine tries a backup.
// It describes the state machine, so it stays when the snapshots beside it are set aside.
const BeforeTrialName = "before-trial"

// OpenBeforeTrial opens that file in a directory, which need not be open. It returns nil if there is none.
func OpenBeforeTrial(fs vfs.FS, dir string) (vfs.File, error) {
	switch file, err := fs.Open(dir + "/" + BeforeTrialName); {
	case errors.Is(err, iofs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	default:
		return file, nil
	}
}

// RemoveBeforeTrial durably removes that file.
func RemoveBeforeTrial(fs vfs.FS, dir string) error {
	if err := vfs.RemoveIfExists(fs, dir+"/"+BeforeTrialName); err != nil {
		return err
	}
	return fs.SyncDir(dir)
}
