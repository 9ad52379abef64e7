package store

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"go.uber.org/zap"
)

const (
	flushBytes     = 32 << 20  // of batches that begin a flush
	unflushedBytes = 128 << 20 // of batches that make the next one wait for a flush

	// Each new replica asks for a sync, and each flush makes a table to compact. After a pause many share one.
	flushPause = 100 * time.Millisecond
)

// database is one Pebble directory. It has no write-ahead log, because the log of each group is one. So a commit only
// writes to memory, and cannot fail for lack of space. A crash loses the newest batches, and keeps the order.
type database struct {
	*pebble.DB
	dir       string
	volume    *volume
	isDamaged atomic.Bool
	loss      error        // why dir cannot be opened; DB is then an empty one in memory
	written   atomic.Int64 // bytes in all batches so far

	wanted  chan struct{} // holds one token while a flush is wanted
	closing chan struct{}
	tasks   sync.WaitGroup

	mu      sync.Mutex    // guards what follows
	durable int64         // how much of written is on the disk
	flushed chan struct{} // closed and replaced when that changes
}

func openDatabase(dir string, v *volume, log *zap.Logger) (*database, error) {
	d := &database{dir: dir, volume: v, wanted: make(chan struct{}, 1), closing: make(chan struct{}), flushed: make(chan struct{})}
	options := &pebble.Options{
		FS: v, Logger: pebbleLogger{v}, DisableWAL: true,
		FormatMajorVersion: pebble.FormatTableFormatV6, // the first in which the footer of a table has a checksum
		CacheSize:          256 << 20, MemTableSize: 2 * flushBytes,
		// Nothing ends a wait inside Pebble, so writers wait in commit instead.
		MemTableStopWritesThreshold: 1 << 20, L0StopWritesThreshold: 1 << 20,
		EventListener: &pebble.EventListener{
			BackgroundError: func(error) {}, // the volume or DataCorruption has seen it
			DataCorruption: func(info pebble.DataCorruptionInfo) {
				d.reportDamage(log, info.Details)
				v.pause(readPause)
			},
		},
	}
	options.Levels[0].FilterPolicy = bloom.FilterPolicy(10) // most lookups of a request's id find nothing
	if err := d.openPebble(options, log); err != nil {
		return nil, err
	}
	d.tasks.Go(d.flushOnDemand)
	return d, nil
}

// pebbleLogger keeps Pebble from ending the process. After Fatalf the volume takes no write, and the store gives no result.
type pebbleLogger struct{ volume *volume }

func (pebbleLogger) Infof(string, ...any)  {}
func (pebbleLogger) Errorf(string, ...any) {}

func (l pebbleLogger) Fatalf(format string, args ...any) {
	l.volume.fail(fmt.Errorf("fleet: the database has failed: "+format, args...))
}

// commit returns the position up to which a sync covers the batch.
func (d *database) commit(batch *pebble.Batch) (position int64, err error) {
	for d.unflushed() > unflushedBytes {
		if err := d.sync(d.written.Load()); err != nil && !d.volume.pause(retryPause) || d.volume.err() != nil {
			return 0, cmp.Or(d.volume.err(), err)
		}
	}
	size := batch.Len()
	if err := cmp.Or(batch.Commit(pebble.NoSync), d.volume.err()); err != nil {
		return 0, err
	}
	if position = d.written.Add(int64(size)); (position-int64(size))/flushBytes != position/flushBytes {
		d.wantFlush()
	}
	return position, nil
}

// update commits what fill adds to a new batch.
func (d *database) update(fill func(*pebble.Batch) error) (position int64, err error) {
	batch := d.NewBatch()
	defer batch.Close()
	if err := fill(batch); err != nil {
		return 0, err
	}
	return d.commit(batch)
}

// updateDurably is update and sync.
func (d *database) updateDurably(fill func(*pebble.Batch) error) error {
	position, err := d.update(fill)
	if err != nil {
		return err
	}
	return d.sync(position)
}

func (d *database) progress() (durable int64, flushed <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.durable, d.flushed
}

func (d *database) unflushed() int64 {
	durable, _ := d.progress()
	return d.written.Load() - durable
}

func (d *database) wantFlush() {
	select {
	case d.wanted <- struct{}{}:
	default:
	}
}

// sync waits until the batches up to a position are durable, or the volume refuses that. Callers share the flushes.
func (d *database) sync(position int64) error {
	refused, _ := d.volume.trouble()
	for {
		durable, flushed := d.progress()
		if durable >= position {
			return nil
		}
		d.wantFlush()
		select {
		case <-flushed:
		case <-d.volume.failed:
			return d.volume.err()
		case <-refused:
			_, err := d.volume.trouble()
			return classify(cmp.Or(err, errors.New("the volume has refused a write")))
		}
	}
}

func (d *database) flushOnDemand() {
	for {
		select {
		case <-d.wanted:
		case <-d.closing:
			return
		}
		position := d.written.Load()
		if durable, _ := d.progress(); durable == position {
			continue
		}
		done, err := d.AsyncFlush()
		if err != nil {
			d.volume.fail(fmt.Errorf("fleet: the database cannot flush: %w", err))
			return
		}
		select {
		case <-done:
		case <-d.closing:
			return
		}
		if d.volume.err() == nil {
			d.mu.Lock()
			close(d.flushed)
			d.durable, d.flushed = position, make(chan struct{})
			d.mu.Unlock()
		}
		if d.unflushed() < flushBytes {
			d.volume.pause(flushPause)
		}
	}
}

// close drops what is not durable.
func (d *database) close() error {
	close(d.closing)
	d.tasks.Wait()
	return d.Close()
}
