package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/cockroachdb/pebble"
)

// database is the state machine of the rows of moves, for every peer. It keeps its state in Pebble.
type database struct {
	store    *pebble.DB
	dir      string
	prepared string  // the directory of the tables that loadCommand ingests
	sum      machine // of all commands, so that replicas can be compared

	mu       sync.Mutex // guards progress
	progress databaseProgress
}

// databaseProgress is what a database has done since it was opened.
type databaseProgress struct {
	Applied       uint64 // the index of the last command; 0 during a restore
	Views         int    // whose writing has begun
	Restores      int    // that have begun
	RestoredBytes int    // of the values in the last restore; 0 until it has ended
}

// The first byte of each key. Commands change only keys that sort before the loaded ones, so that Pebble never has a
// reason to rewrite the loaded tables.
const (
	positionPrefix byte = iota // the one key of the applied index and the sum
	hotPrefix
	loadedPrefix
	endPrefix // after all keys
)

// loadCommand makes a database ingest the prepared tables. Any other command is a value, and its first byte selects
// one of 256 keys.
var loadCommand = []byte("load")

// blockBytes is the size of the blocks in all tables.
const blockBytes = 32 << 10

// openDatabase creates an empty database. It has no write-ahead log, because the log of Raft serves as one.
func openDatabase(dir, prepared string) (*database, error) {
	store, err := pebble.Open(filepath.Join(dir, "pebble"), &pebble.Options{
		DisableWAL: true, ErrorIfExists: true, MemTableSize: 32 << 20,
		Levels: []pebble.LevelOptions{{BlockSize: blockBytes, TargetFileSize: tableBytes}},
	})
	if err != nil {
		return nil, err
	}
	return &database{store: store, dir: dir, prepared: prepared}, nil
}

// apply executes n commands in one batch. command returns the index and the bytes of each.
func (d *database) apply(n int, command func(i int) (index uint64, data []byte)) error {
	batch := d.store.NewBatch()
	defer batch.Close()
	var last uint64
	for i := range n {
		index, data := command(i)
		if err := d.execute(batch, data); err != nil {
			return err
		}
		d.sum.apply(data)
		last = index
	}
	position, err := binary.Append(nil, binary.BigEndian, databasePosition{last, d.sum.state()})
	if err != nil {
		return err
	}
	if err := errors.Join(batch.Set([]byte{positionPrefix}, position, nil), batch.Commit(pebble.NoSync)); err != nil {
		return err
	}
	d.record(func(p *databaseProgress) { p.Applied = last })
	return nil
}

// databasePosition is the value under positionPrefix.
type databasePosition struct {
	Index uint64
	Sum   state
}

func (d *database) execute(batch *pebble.Batch, command []byte) error {
	if bytes.Equal(command, loadCommand) {
		return d.load()
	}
	return batch.Set([]byte{hotPrefix, command[0]}, command, nil)
}

// load ingests hard links to the prepared tables, because Pebble removes the names that it is given.
func (d *database) load() error {
	tables, err := os.ReadDir(d.prepared)
	if err != nil {
		return err
	}
	var links []string
	for _, table := range tables {
		link := filepath.Join(d.dir, table.Name())
		if err := os.Link(filepath.Join(d.prepared, table.Name()), link); err != nil {
			return err
		}
		links = append(links, link)
	}
	return d.store.Ingest(links)
}

// clear deletes the whole state, and frees its space.
func (d *database) clear() error {
	d.record(func(p *databaseProgress) { p.Applied, p.RestoredBytes = 0, 0 })
	d.sum.set(state{})
	keys := d.store.NewIter(nil)
	hasKeys := keys.First()
	if err := keys.Close(); err != nil || !hasKeys {
		return err
	}
	first, end := []byte{positionPrefix}, []byte{endPrefix}
	if err := d.store.DeleteRange(first, end, pebble.NoSync); err != nil {
		return err
	}
	return d.store.Compact(first, end, false)
}

// position reads what the last batch has stored about itself.
func (d *database) position() (p databasePosition, err error) {
	value, closer, err := d.store.Get([]byte{positionPrefix})
	if err != nil {
		return p, fmt.Errorf("the database has no applied index: %w", err)
	}
	defer closer.Close()
	_, err = binary.Decode(value, binary.BigEndian, &p)
	return p, err
}

// sync makes everything durable.
func (d *database) sync() error { return d.store.Flush() }

func (d *database) close() error { return d.store.Close() }

func (d *database) record(change func(*databaseProgress)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change(&d.progress)
}

func (d *database) progressNow() databaseProgress {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.progress
}
