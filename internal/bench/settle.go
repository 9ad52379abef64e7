package main

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// cleanUp removes the directory of a cell, and waits until the machine has got over the memory that the cell has freed.
func cleanUp(ctx context.Context, dir string, s samples) {
	freed := bytesIn(dir) // the files were in the page cache
	for _, bytes := range s[peakMemory] {
		freed += int64(bytes)
	}
	_ = os.RemoveAll(dir)
	_ = pause(ctx, settleTime(freed))
}

// settleTime returns how long the disk may stall after so many bytes of memory were freed. A virtual machine with
// free page reporting hands them back to its host in passes that are 2 s apart. Each pass takes about 1 GiB, and no
// sync ends meanwhile. The next cell would pay for that. Less than 1 GiB is mostly used again before the first pass.
func settleTime(freed int64) time.Duration {
	passes := time.Duration(freed >> 30)
	return passes * 3 * time.Second
}

// bytesIn returns the size of all files below a directory. It leaves out files with further hard links, which outlast it.
func bytesIn(dir string) (sum int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := entry.Info(); err == nil && info.Mode().IsRegular() && info.Sys().(*syscall.Stat_t).Nlink == 1 {
			sum += info.Size()
		}
		return nil
	})
	return sum
}
