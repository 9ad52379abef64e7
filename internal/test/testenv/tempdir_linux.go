package testenv

import "syscall"

// memoryRoot returns a directory in memory with plenty of room, if the system has one.
func memoryRoot() (dir string, ok bool) {
	const root = "/dev/shm"
	var fs syscall.Statfs_t
	return root, syscall.Statfs(root, &fs) == nil && fs.Bavail*uint64(fs.Bsize) >= 1<<30 // containers often have 64 MiB
}
