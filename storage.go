package raft

import (
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// Storage keeps what a node must not forget: term, vote and log. A Storage serves one node at a
// time. An error of any method, except [ErrCompacted], stops the node with that error. The node
// never repeats a call that failed.
//
// The node calls Load first. After that it calls Save from one goroutine and Entries from several
// others, also while Save runs. Arguments and results are immutable: neither side changes them
// later.
//
// [CheckStorage] checks an implementation.
type Storage interface {
	// Load returns what was saved, or the zero value if nothing was.
	Load() (StorageState, error)

	// Save makes a batch durable before it returns, all of it or nothing.
	Save(batch SaveBatch) error

	// Entries returns entries from first up to last, in order. It returns at least one, and at most
	// as many as fit into maxBytes, counted like Entries.Size. The error matches [ErrCompacted]
	// if first was compacted. An empty range, or one that exceeds what was saved, is also an error.
	Entries(first, last Index, maxBytes int) (Entries, error)

	// Snapshots returns the store in which the node keeps snapshots. It is always the same one,
	// made by [NewSnapshotStore] or [NewMemorySnapshotStore].
	Snapshots() *SnapshotStore
}

// StorageState is what a Storage keeps. It has the indexes and terms of the entries, but not their data.
//
// Its fields are:
//
//	HardState HardState   // the last hard state saved
//	Commit    Index       // the last commit index saved; at most Last
//	Compacted EntryID     // the entry before the first one kept; zero if all are kept
//	Last      Index       // the last entry; Compacted.Index if none is kept
//	Terms     []TermStart // where each term of the kept entries starts, in order
type StorageState = proto.StorageState

// TermStart says that the entries from First on are of Term, up to the First of the next TermStart.
//
// Its fields are:
//
//	First Index // the index of the first kept entry of the term
//	Term  Term  // the term of that entry
type TermStart = proto.TermStart

// SaveBatch is what one Save makes durable. Its fields take effect in the order below. A batch that is
// inconsistent with the log is an error and changes nothing.
//
// Its fields are:
//
//	// HardState replaces the saved hard state, unless it is nil.
//	HardState *HardState
//
//	// Compacted is the entry after which the log starts from then on. The entries up to and including it are
//	// removed, and the commit index rises to at least its index. If Compacted is zero, or not above the previous
//	// Compacted, nothing is compacted.
//	//
//	// If the log has no entry with this index and term, a snapshot is replacing the log, and all entries are
//	// removed. This happens if the log ends earlier, or has a different entry at that index. Such an entry was
//	// never committed.
//	Compacted EntryID
//
//	// Entries replace all entries of the log from Entries.First() on. The replaced entries were never committed.
//	// First is at most one above the last entry. So if a snapshot has just replaced the log, Entries start right
//	// after Compacted. If Entries is empty, the log is unchanged.
//	Entries Entries
//
//	// Commit is an index known to be committed. The saved commit index never falls, and never exceeds the last
//	// entry.
//	Commit Index
type SaveBatch = proto.SaveBatch

// HardState holds the term and vote of a node (thesis §3.8), and the identities of its storage, its cluster and
// the other members. It is always saved as a whole.
//
// Its fields are:
//
//	ID          NodeID    // the node that owns the storage
//	Term        Term      // the latest term that the node has seen
//	VotedFor    NodeID    // the candidate that it voted for in Term; empty if none
//	Incarnation uint64    // the random number that identifies this storage; never 0 once something was saved
//	Fingerprint [16]byte  // the fingerprint of the cluster, see Header
//	Contacts    []Contact // the incarnations of other members, if the log lacks them
//	Joined      bool      // the storage was first used by a node that waited to be added, see Config.Join
//
//	// A Storage may lose the next two fields. Without Removed the node waits
//	// for a leader. Without VotedDisk it refuses a second request for the same vote.
//	Removed   bool   // the node has learned that this storage belongs to no member
//	VotedDisk uint64 // the incarnation of VotedFor
//
//	// Learned holds other facts that the node has learned, such as which cluster it has met, in an encoding of
//	// this package. If a Storage loses Learned, the node forgets these facts when it restarts. [Node.Found] is
//	// safe only with a Storage that keeps Learned.
//	Learned []byte
//
//	// Configurations ends with the configuration in force. Before it come earlier configurations that entries or
//	// snapshots of this storage may still need, so that the log need not be searched for them. A configuration
//	// whose entry the log does not hold is not in force.
//	Configurations []ConfigurationEntry
type HardState = proto.HardState

// Contact names a member and its incarnation. Messages use it to list members. In a [HardState], only
// clusters that version 0.1.0 bootstrapped need it. In other clusters the configurations record
// the incarnations.
//
// Its fields are:
//
//	ID          NodeID // the member
//	Incarnation uint64 // the random number that identifies the member's storage
type Contact = proto.Contact

// ConfigurationEntry is an entry of kind [EntryConfiguration].
//
// Its fields are:
//
//	Index Index  // the index of the entry in the log
//	Data  []byte // the data of the entry: the configuration, in an encoding of this package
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

// CheckStorage checks an implementation of [Storage]. Call it in a test. It saves, reads, replaces and compacts
// entries, and checks the contents after each step and again after a restart.
//
// open returns the storage as a starting node would find it. The first call must return an empty storage. Before
// CheckStorage calls open again, it stops using the previous storage, and closes it if it has a method Close()
// error.
//
// The error lists every problem: the step, the expected result and the actual one. CheckStorage
// does not find what only a crash shows: whether everything is on disk when Save returns, and
// whether an interrupted Save leaves nothing or everything.
func CheckStorage(open func() (Storage, error)) error {
	return store.CheckStorage(func() (store.Storage, error) { return open() })
}
