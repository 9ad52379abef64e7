package vfs

import (
	"cmp"
	"syscall"
)

// blockBytes returns the unit of the counts. Bsize is only the preferred size of a transfer.
func blockBytes(s *syscall.Statfs_t) int64 { return int64(cmp.Or(s.Frsize, s.Bsize)) }
