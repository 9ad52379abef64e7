package raft

import (
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// Storage keeps the term, vote and log of one node at a time, in place of Config.DataDir. Any error except [ErrCompacted] stops
// the node. The node calls Load first, then Save from one goroutine and Entries from several others at the same time.
// Neither side changes arguments or results. [CheckStorage] checks an implementation.
type Storage interface {
	// Load returns what was saved, or the zero value if nothing was.
	Load() (StorageState, error)

	// Save makes a batch durable before it returns, all of it or nothing.
	Save(batch SaveBatch) error

	// Entries returns entries from first up to last: at least one, and further ones only within maxBytes, as
	// Entries.Size counts. The error matches [ErrCompacted] if first was compacted. An empty or unsaved range is an
	// error too.
	Entries(first, last Index, maxBytes int) (Entries, error)

	// Snapshots always returns the same store, from [NewSnapshotStore] or [NewMemorySnapshotStore].
	Snapshots() *SnapshotStore
}

// StorageState is what a [Storage] keeps, without the data of the entries.
//
// Its fields are:
//
//	HardState HardState
//	Commit    Index       // at most Last
//	Compacted EntryID     // the entry before the first one kept; zero if all are kept
//	Last      Index       // Compacted.Index if none is kept
//	Terms     []TermStart // of the kept entries, in order
type StorageState = proto.StorageState

// TermStart names the first kept entry of a term, in a [StorageState].
//
// Its fields are:
//
//	First Index
//	Term  Term
type TermStart = proto.TermStart

// SaveBatch is what one [Storage.Save] makes durable. Its fields take effect in the order below. A batch that is
// inconsistent with the log is an error, and changes nothing.
//
// Its fields are:
//
//	// HardState replaces the saved one, unless it is nil.
//	HardState *HardState
//
//	// Compacted, if it is above the previous one, removes the entries up to and including it, and raises the commit
//	// index to it. If the log has no entry with this index and term, all entries are removed.
//	Compacted EntryID
//
//	// Entries, unless empty, replace all entries from Entries.First() on. That index is at most one above the last
//	// entry, or right after Compacted if the log is empty.
//	Entries Entries
//
//	// Commit is known to be committed. The saved commit index never falls, and never exceeds the last entry.
//	Commit Index
type SaveBatch = proto.SaveBatch

// HardState holds the term and vote of a node (thesis §3.8), and its identities. A [Storage] saves it as a whole, and
// should keep every field: [Node.Found], for one, is unsafe without Learned.
//
// Its fields are:
//
//	ID             NodeID
//	Term           Term
//	VotedFor       NodeID
//	Incarnation    uint64
//	Fingerprint    [16]byte
//	Contacts       []Contact
//	Joined         bool
//	Removed        bool
//	VotedDisk      uint64
//	Learned        []byte
//	Configurations []ConfigurationEntry
type HardState = proto.HardState

// Contact names a member and its incarnation, in a [HardState].
//
// Its fields are:
//
//	ID          NodeID
//	Incarnation uint64
type Contact = proto.Contact

// ConfigurationEntry is an encoded configuration, in a [HardState].
//
// Its fields are:
//
//	Index Index
//	Data  []byte
type ConfigurationEntry = proto.ConfigurationEntry

// MemoryStorage is a [Storage] in memory, for tests and for clusters whose data may vanish with their processes. A new
// node with the MemoryStorage of a stopped one continues where that one stopped.
type MemoryStorage struct {
	inner store.MemoryStorage
}

// NewMemoryStorage returns an empty MemoryStorage.
func NewMemoryStorage() *MemoryStorage { return &MemoryStorage{*store.NewMemoryStorage()} }

// Load implements [Storage].
func (s *MemoryStorage) Load() (StorageState, error) { return s.inner.Load() }

// Save implements [Storage]. It returns [ErrInvalidMessage] for a batch that does not fit the log.
func (s *MemoryStorage) Save(batch SaveBatch) error { return s.inner.Save(batch) }

// Entries implements [Storage].
func (s *MemoryStorage) Entries(first, last Index, maxBytes int) (Entries, error) {
	return s.inner.Entries(first, last, maxBytes)
}

// Snapshots returns a store that is in memory too.
func (s *MemoryStorage) Snapshots() *SnapshotStore { return s.inner.Snapshots() }

// CheckStorage checks an implementation of [Storage] in a test, and returns every problem. open returns the storage as
// a starting node would find it, empty at the first call. Before it calls open again, CheckStorage closes the previous
// storage if that has a method Close() error. It cannot check whether Save is durable and atomic in a crash.
func CheckStorage(open func() (Storage, error)) error {
	return store.CheckStorage(func() (store.Storage, error) { return open() })
}
