package raft

import (
	"errors"
	"fmt"
	iofs "io/fs"

	"github.com/raft/raft/internal/snapshot"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// diskError converts an error of internal/wal to the error that users know.
func diskError(err error) error {
	if err == nil {
		return nil // allocate nothing
	}
	var corrupt *wal.CorruptError
	switch {
	case errors.As(err, &corrupt):
		return &CorruptError{corrupt.File, corrupt.Offset, corrupt.Reason}
	case errors.Is(err, vfs.ErrLocked):
		return fmt.Errorf("%w: %w", ErrDataDirInUse, err)
	case errors.Is(err, wal.ErrNoLog):
		return fmt.Errorf("%w: %w", ErrNoData, err)
	case errors.Is(err, wal.ErrCompacted):
		return fmt.Errorf("%w: %w", ErrCompacted, err)
	default:
		return err
	}
}

// isDamage reports whether err says that the storage has lost something that the node needs.
func isDamage(err error) bool {
	return errors.Is(err, ErrCorrupt) || errors.Is(err, vfs.ErrRottenVersion) || errors.Is(err, errOlderCopy)
}

// isOfOlderSnapshot reports whether a pass has found damage only in a file that the node does not need.
func isOfOlderSnapshot(err error) bool { return errors.As(err, new(*vfs.CorruptError)) }

// isGone reports whether err says that a snapshot was replaced by newer ones.
func isGone(err error) bool { return errors.Is(err, iofs.ErrNotExist) }

// isUnopened reports whether err says that the system cannot open a snapshot at the moment, for
// example because the process has too many files open.
func isUnopened(err error) bool { return errors.Is(err, snapshot.ErrNotOpened) }
