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
	return Space{Free: min(max(0, int64(s.Bavail)), most) * unit, Total: min(max(0, int64(s.Blocks)), most) * unit}
}
