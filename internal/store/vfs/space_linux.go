package vfs

import (
	"cmp"
	"syscall"
)

// blockBytes returns the unit of the counts. Bsize is only the preferred size of a transfer.
func blockBytes(s *syscall.Statfs_t) int64 { return int64(cmp.Or(s.Frsize, s.Bsize)) }

// sharesBlocks is true for XFS. Btrfs also shares the blocks that are only allocated.
func sharesBlocks(s *syscall.Statfs_t) bool {
	const xfs = 0x58465342 // XFS_SUPER_MAGIC
	return s.Type == xfs
}
