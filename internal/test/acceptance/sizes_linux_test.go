package raft_test

import "syscall"

func init() {
	var fs syscall.Statfs_t
	if syscall.Statfs("/dev/shm", &fs) == nil && fs.Bavail*uint64(fs.Bsize) >= 1<<30 { // containers often have 64 MiB
		memoryRoot = "/dev/shm"
	}
}
