package raft_test

import (
	"errors"
	"path"
	"sync"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
)

// disk is a MemoryStorage that can be slow, hang and fail. It outlives the
// nodes that it serves.
type disk struct {
	memory   *raft.MemoryStorage
	files    *vfs.Memory // what a host uses instead
	unsynced sync.Map    // the names of its segments that have a batch to sync

	mu      sync.Mutex
	delay   time.Duration // added to each write
	gate    chan struct{} // writes wait until it is closed; nil if they do not wait
	lost    bool          // the writes that wait at the gate fail
	saves   int
	failAt  int // the number of the write that fails; 0 for none
	loadErr error

	readGate chan struct{} // reads wait until it is closed; nil if they do not wait
	readErr  error         // returned by every read
	reads    int
}

var errDisk = errors.New("input/output error")

func newDisk() *disk { return &disk{memory: raft.NewMemoryStorage(), files: vfs.NewMemory()} }

func (d *disk) Load() (raft.StorageState, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.loadErr != nil {
		return raft.StorageState{}, d.loadErr
	}
	return d.memory.Load()
}

func (d *disk) Save(batch raft.SaveBatch) error {
	if err := d.beforeWrite(); err != nil {
		return err
	}
	return d.memory.Save(batch)
}

// beforeWrite applies the faults of a write.
func (d *disk) beforeWrite() error {
	d.mu.Lock()
	d.saves++
	delay, gate, fails := d.delay, d.gate, d.saves == d.failAt
	d.mu.Unlock()
	if delay > 0 {
		time.Sleep(delay)
	}
	if gate != nil {
		<-gate
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.lost {
			return errDisk
		}
	}
	if fails {
		return errDisk
	}
	return nil
}

func (d *disk) Entries(first, last raft.Index, maxBytes int) (raft.Entries, error) {
	if err := d.beforeRead(); err != nil {
		return raft.Entries{}, err
	}
	return d.memory.Entries(first, last, maxBytes)
}

// beforeRead applies the faults of a read.
func (d *disk) beforeRead() error {
	d.mu.Lock()
	d.reads++
	gate, err := d.readGate, d.readErr
	d.mu.Unlock()
	if gate != nil {
		<-gate
	}
	return err
}

// FileSystem makes a host keep its directory on this disk.
func (d *disk) FileSystem() vfs.FS { return d.files }

// beforeOperation applies the faults to the log of a host. A write is a sync of a batch, and not of the header or
// the seal of a segment.
func (d *disk) beforeOperation(op vfs.Op) error {
	const sealBytes = 48
	switch {
	case path.Dir(op.Name) != hostDir:
	case op.Kind == vfs.OpRead:
		return d.beforeRead()
	case op.Kind == vfs.OpWrite && op.Offset > 0 && op.Length > sealBytes:
		d.unsynced.Store(op.Name, true)
	case op.Kind == vfs.OpSync:
		if _, hasBatch := d.unsynced.LoadAndDelete(op.Name); hasBatch {
			return d.beforeWrite()
		}
	}
	return nil
}

func (d *disk) Snapshots() *raft.SnapshotStore { return d.memory.Snapshots() }

// stallReads makes reads hang from now on, until resumeReads.
func (d *disk) stallReads() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readGate = make(chan struct{})
}

func (d *disk) resumeReads() {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.readGate)
	d.readGate = nil
}

// failReads makes every read fail with err, or succeed if err is nil.
func (d *disk) failReads(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readErr = err
}

// readCount counts the reads so far.
func (d *disk) readCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reads
}

// slow delays every write.
func (d *disk) slow(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = delay
}

// stall makes writes hang from now on, until resume.
func (d *disk) stall() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gate == nil {
		d.gate, d.lost = make(chan struct{}), false
	}
}

// resume releases the stalled writes.
func (d *disk) resume() { d.open(false) }

// lose fails the stalled writes without writing anything.
func (d *disk) lose() { d.open(true) }

func (d *disk) open(lost bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gate != nil {
		d.lost = lost
		close(d.gate)
		d.gate = nil
	}
}

// failNext makes the nth write from now fail.
func (d *disk) failNext(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failAt = d.saves + n
}

// writes counts the writes so far.
func (d *disk) writes() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.saves
}
