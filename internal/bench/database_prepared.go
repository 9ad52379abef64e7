package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"

	"github.com/cockroachdb/pebble/sstable"
	"golang.org/x/sys/unix"
)

const (
	valueBytes = 4 << 10
	tableBytes = 64 << 20
)

// preparedStates builds the initial states of a run, each once. All databases share them by hard links.
type preparedStates struct {
	root   string         // empty until the first is built
	bySize map[int]string // the directory of each
	mapped [][]byte       // their tables
}

// of returns the directory of the tables whose values have so many bytes. It lies below scratch.
func (p *preparedStates) of(ctx context.Context, scratch string, bytes int) (dir string, err error) {
	if dir, ok := p.bySize[bytes]; ok {
		return dir, nil
	}
	if p.root == "" {
		if p.root, err = os.MkdirTemp(scratch, "raft-bench-states-"); err != nil {
			return "", err
		}
		p.bySize = map[int]string{}
	}
	if dir, err = filepath.Abs(filepath.Join(p.root, strconv.Itoa(bytes))); err != nil {
		return "", err
	}
	if err := writeState(ctx, dir, bytes/valueBytes); err != nil {
		return "", err
	}
	p.bySize[bytes] = dir
	return dir, p.keepCached(dir)
}

// keepCached locks the tables in the page cache, if the process may. A virtual machine evicts idle pages, so the
// first peer of a round would read them from the disk and the next one from memory.
func (p *preparedStates) keepCached(dir string) error {
	tables, err := os.ReadDir(dir)
	for i := 0; i < len(tables) && err == nil; i++ {
		var memory []byte
		if memory, err = mapFile(filepath.Join(dir, tables[i].Name())); err == nil {
			p.mapped = append(p.mapped, memory)
			_ = unix.Mlock(memory)
		}
	}
	return err
}

func mapFile(name string) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	return unix.Mmap(int(file.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
}

func (p *preparedStates) remove() {
	for _, memory := range p.mapped {
		_ = unix.Munmap(memory)
	}
	_ = os.RemoveAll(p.root)
	*p = preparedStates{}
}

// writeState writes tables of random values, which no compression shrinks.
func writeState(ctx context.Context, dir string, values int) error {
	const perTable = tableBytes / valueBytes
	random := rand.NewChaCha8([32]byte{})
	err := os.MkdirAll(dir, 0o755)
	for first := 0; first < values && err == nil; first += perTable {
		name := filepath.Join(dir, fmt.Sprintf("%d.sst", first/perTable))
		err = errors.Join(writeStateTable(name, first, min(first+perTable, values), random), ctx.Err())
	}
	return err
}

// writeStateTable writes the keys from first to before end.
func writeStateTable(name string, first, end int, random *rand.ChaCha8) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	table := sstable.NewWriter(file, sstable.WriterOptions{BlockSize: blockBytes, Compression: sstable.NoCompression})
	value := make([]byte, valueBytes)
	for i := first; i < end && err == nil; i++ {
		_, _ = random.Read(value) // it never fails
		err = table.Set(binary.BigEndian.AppendUint64([]byte{loadedPrefix}, uint64(i)), value)
	}
	return errors.Join(err, table.Close()) // which syncs and closes the file
}
