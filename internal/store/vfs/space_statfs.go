//go:build linux || darwin || freebsd || dragonfly

package vfs

import (
	"math"
	"syscall"
)

func (*osFS) Space(dir string) Space {
	var s syscall.Statfs_t
	if retryOnEINTR(func() error { return syscall.Statfs(dir, &s) }) != nil {
		return Space{}
	}
	unit := blockBytes(&s)
	if unit <= 0 {
		return Space{}
	}
	most := math.MaxInt64 / 4 / unit // some network file systems state absurd sizes
	space := Space{Free: min(max(0, int64(s.Bavail)), most) * unit, Total: min(max(0, int64(s.Blocks)), most) * unit, SharesBlocks: sharesBlocks(&s)}
	if free, all := int64(s.Ffree), int64(s.Files); all > 0 && free >= 0 { // a file system without a count states 0 or -1
		space.FreeInodes, space.Inodes = free, all
	}
	return space
}
