//go:build darwin || freebsd || dragonfly

package vfs

import "syscall"

// blockBytes returns the unit of the counts.
func blockBytes(s *syscall.Statfs_t) int64 { return int64(s.Bsize) }

func sharesBlocks(*syscall.Statfs_t) bool { return false }
