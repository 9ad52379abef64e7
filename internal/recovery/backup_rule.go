package recovery

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"path/filepath"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
)

// One rule says what becomes of an earlier backup whose place a new one is to take, in a file or in a set:
//
//   - It is removed only if the new one continues it.
//   - If it is known to have what the new one lacks, the new one is refused, unless the operator insists.
//   - In every other case the new one takes its place, and it is kept under another name.

// RefusedError says why a backup does not take the place of an earlier one. It matches [iofs.ErrExist].
type RefusedError struct{ reason string }

func (e RefusedError) Error() string { return e.reason }

func (RefusedError) Unwrap() error { return iofs.ErrExist }

func refusef(format string, args ...any) error { return RefusedError{fmt.Sprintf(format, args...)} }

// taken is a backup that has just been written.
type taken struct {
	BackupInfo
	isDoubted bool
}

// checkReplaces returns a RefusedError if an earlier backup is known to be foreign, or newer.
func (b taken) checkReplaces(earlier BackupInfo) error {
	differ := func(x, y string) bool { return x != "" && y != "" && x != y }
	switch {
	case earlier.Group != nil && b.Group != nil && *earlier.Group != *b.Group:
		return refusef("the earlier backup is of group %d, and the new one of group %d", *earlier.Group, *b.Group)
	case differ(earlier.Fingerprint, b.Fingerprint):
		return refusef("the earlier backup is of another cluster, or from before a recovery or a restore: its fingerprint is %.8s, and not %.8s",
			earlier.Fingerprint, b.Fingerprint)
	case differ(earlier.Founding, b.Founding):
		return refusef("the cluster was bootstrapped anew since the earlier backup, so it may have lost its data")
	case earlier.Index > b.Index || earlier.Term > b.Term:
		return refusef("the earlier backup is newer: it covers entry %d of term %d, and the new one entry %d of term %d",
			earlier.Index, earlier.Term, b.Index, b.Term)
	default:
		return nil
	}
}

// continues reports whether the backup is proven to have every write of an earlier one. A higher index is no proof: a cluster that
// is bootstrapped again has the same fingerprint and soon passes any index, and a restore into a running one begins another history.
func (b taken) continues(earlier BackupInfo) bool {
	isSameCluster := b.Fingerprint != "" && b.Fingerprint == earlier.Fingerprint && b.Founding == earlier.Founding
	return isSameCluster && proto.HistoryOf(b.Term) == proto.HistoryOf(earlier.Term) && !b.isDoubted && b.checkReplaces(earlier) == nil
}

// checkOutsideData returns an error if a directory of the operating system is a data directory, or lies in one. A backup there
// could damage it, and would be lost with it. Links may lead into such a directory, or out of it.
func checkOutsideData(dir string) error {
	resolved, err := vfs.Resolve(dir)
	if err != nil {
		return err
	}
	named, err := filepath.Abs(dir)
	for _, level := range []string{filepath.FromSlash(resolved), named} {
		for below := ""; err == nil && level != below; below, level = level, filepath.Dir(level) {
			if hasLogFiles(vfs.OSForReading(), level) {
				err = proto.WithSentinel(errors.New(level+" is a data directory: name a place outside it"), iofs.ErrExist)
			}
		}
	}
	return err
}
