package main

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// A virtual machine with free page reporting hands free blocks of 2 MiB back to its host, and the next use of their
// pages is slow. That halves the rate of a library that allocates much, which it would not on other machines. So the
// benchmark first uses much memory, and then keeps a few pages in each block. The rest is free, but cannot be
// handed back. Linux allocates from small free blocks first, so the cells get these pages.
const (
	warmBytes  = 4 << 30
	warmStride = 512 << 10 // between two pages that are kept
)

// warmSize returns how much memory to warm for some rows on this machine. The files of a move hold its state three times.
func warmSize(rows []row) int {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	var state uint64
	for _, r := range rows {
		state = max(state, uint64(r.StateBytes))
	}
	total := uint64(info.Totalram) * uint64(info.Unit)
	return int(min(warmBytes, total/4) + min(3*state, total/2))
}

// warmMemory uses so many bytes of memory, and frees all but the first page of each stride. These are kept until the
// result is unmapped, or the process ends.
func warmMemory(size int) ([]byte, error) {
	memory, err := unix.Mmap(-1, 0, max(1, size/warmStride)*warmStride, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("cannot warm %d bytes of memory: %w", size, err)
	}
	_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE) // it fails on a kernel without huge pages
	page := os.Getpagesize()
	for at := 0; at < len(memory); at += page {
		memory[at] = 1
	}
	for at := 0; at < len(memory); at += warmStride {
		if err := unix.Madvise(memory[at+page:at+warmStride], unix.MADV_DONTNEED); err != nil {
			return nil, errors.Join(fmt.Errorf("cannot free warm memory: %w", err), unix.Munmap(memory))
		}
	}
	return memory, nil
}
