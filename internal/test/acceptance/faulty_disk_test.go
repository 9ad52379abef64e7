package raft_test

import (
	"errors"
	"sync"
	"time"

	"github.com/raft/raft"
)

// disk is a MemoryStorage that can be slow, hang and fail. It outlives the
// nodes that it serves.
type disk struct {
	memory *raft.MemoryStorage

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

func newDisk() *disk { return &disk{memory: raft.NewMemoryStorage()} }

func (d *disk) Load() (raft.StorageState, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.loadErr != nil {
		return raft.StorageState{}, d.loadErr
	}
	return d.memory.Load()
}

func (d *disk) Save(batch raft.SaveBatch) error {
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
	return d.memory.Save(batch)
}

func (d *disk) Entries(first, last raft.Index, maxBytes int) (raft.Entries, error) {
	d.mu.Lock()
	d.reads++
	gate, err := d.readGate, d.readErr
	d.mu.Unlock()
	if gate != nil {
		<-gate
	}
	if err != nil {
		return raft.Entries{}, err
	}
	return d.memory.Entries(first, last, maxBytes)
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
