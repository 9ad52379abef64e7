package wal

import (
	"bytes"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/raft/raft/internal/store/vfs"
)

var (
	// ErrShared is returned by Open for the directory of a Shared.
	ErrShared = errors.New("it belongs to a log that many groups share")
	// ErrNotShared is returned by OpenShared for the directory of a Log.
	ErrNotShared = errors.New("it belongs to the log of a single node")
)

// Shared holds the logs of many keys in one sequence of files. Append, NeedsCleaning, SetOwner, Close and
// Abandon are called from one goroutine at a time. The other methods may be called from any goroutine, and
// never wait for the I/O of an Append.
type Shared struct {
	journal
	index sharedIndex // guarded by mu; written by the goroutine that appends

	// promised is how many bytes of entries the allocated files take, however short the volume becomes.
	promised atomic.Int64

	shrinks atomic.Bool // see Shrink

	maxReserve int64 // with the space for elections; 0 on a volume of unknown size

	// Owned by the goroutine that appends.
	draft   draft
	cleaner cleaner
	written sharedRecords
	stalled bool // the last Append was a step of cleaning that found no space

	unread []uint64 // the segments that OpenRemains has found, until they are set aside
	waits  bool     // nothing was written since OpenRemains
}

// OpenShared opens the shared log in a directory, as Open opens a Log. Damage to the body of a run does
// not fail it, and is reported by Shared.Damage.
func OpenShared(fs vfs.FS, dir string, options Options) (*Shared, error) {
	s := newShared()
	options.evenSegments = true
	if err := s.open(fs, dir, options, &sharedReplay{log: s}); err != nil {
		return nil, err
	}
	s.promiseReserve()
	if !options.ReadOnly {
		s.removeCleaned()
	}
	return s, nil
}

func newShared() *Shared {
	s := &Shared{index: sharedIndex{first: 1, keys: make(map[uint64]*keyLog)}}
	s.draft.newKeys = make(map[uint64]bool)
	return s
}

func (s *Shared) promiseReserve() {
	s.promised.Store(s.reserve) // after a restart each leader needs an entry
	if s.reserve > 0 {
		s.maxReserve = s.SegmentLimit(s.space()) / 4
	}
}

// Owner returns what SetOwner has recorded, or nil.
func (s *Shared) Owner() []byte {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return bytes.Clone(s.index.owner)
}

// Keys returns all keys that were ever changed, sorted.
func (s *Shared) Keys() []uint64 {
	s.mu.RLock()
	logs := s.index.order // these elements and their keys never change
	s.mu.RUnlock()
	keys := make([]uint64, len(logs))
	for i, k := range logs {
		keys[i] = k.key
	}
	slices.Sort(keys)
	return keys
}

// Label returns the label of a key, or nil.
func (s *Shared) Label(key uint64) []byte {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return bytes.Clone(s.index.log(key).label)
}

// Contents returns what is durable of a key. It is zero for an unknown key.
func (s *Shared) Contents(key uint64) Contents {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.log(key).contents()
}

// LastIndex returns the index of Contents.Last, and copies nothing.
func (s *Shared) LastIndex(key uint64) uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.log(key).last.Index
}

// LiveBytes returns the size of the kept entries of a key, and of all keys. A run counts with its whole
// body and RunOverhead. Cleaning merges runs, and so may lower both numbers.
func (s *Shared) LiveBytes(key uint64) (own, all int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.log(key).entryBytes, s.index.entryBytes
}

// FileBytes returns the size of all files, including spares.
func (s *Shared) FileBytes() int64 { return s.room(vfs.Space{}).Files }
