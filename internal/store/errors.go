package store

import (
	"errors"
	"fmt"
	iofs "io/fs"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// DiskError converts an error of internal/store/wal to the error that users know.
func DiskError(err error) error {
	if err == nil {
		return nil // allocate nothing
	}
	var corrupt *wal.CorruptError
	switch {
	case errors.As(err, &corrupt):
		return &proto.CorruptError{File: corrupt.File, Offset: corrupt.Offset, Reason: corrupt.Reason}
	case errors.Is(err, vfs.ErrLocked):
		return fmt.Errorf("%w: %w", proto.ErrDataDirInUse, err)
	case errors.Is(err, wal.ErrNoLog):
		return fmt.Errorf("%w: %w", proto.ErrNoData, err)
	case errors.Is(err, wal.ErrCompacted):
		return fmt.Errorf("%w: %w", proto.ErrCompacted, err)
	default:
		return err
	}
}

// IsDamage reports whether err says that the storage has lost something that the node needs.
func IsDamage(err error) bool {
	return errors.Is(err, proto.ErrCorrupt) || errors.Is(err, vfs.ErrCorruptVersion) || errors.Is(err, proto.ErrOlderCopy)
}

// IsOfOlderSnapshot reports whether a scrub has found damage only in an older snapshot, which the node does not
// need.
func IsOfOlderSnapshot(err error) bool { return errors.As(err, new(*vfs.CorruptError)) }

// IsSuperseded reports whether err says that a snapshot was replaced by newer ones.
func IsSuperseded(err error) bool { return errors.Is(err, iofs.ErrNotExist) }

// IsOpenFailure reports whether err says that the system cannot open a snapshot at the moment, for
// example because the process has too many files open.
func IsOpenFailure(err error) bool { return errors.Is(err, snapshot.ErrNotOpened) }

// WithDiskFull makes an error match ErrDiskFull if a write has found no space.
func WithDiskFull(err error) error {
	if errors.Is(err, wal.ErrNoSpace) || vfs.IsNoSpace(err) {
		return proto.WithSentinel(err, proto.ErrDiskFull)
	}
	return err
}
