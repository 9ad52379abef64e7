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

// StorageState is what a Storage keeps. Of the entries it has only their positions and terms.
//
// Its fields are:
//
//	HardState HardState
//	Commit    Index       // the last commit index saved; at most Last
//	Compacted EntryID     // the entry before the first one kept; zero if all are kept
//	Last      Index       // the last entry; Compacted.Index if none is kept
//	Terms     []TermStart // where each term of the kept entries starts, in order
type StorageState = proto.StorageState

// TermStart says that the entries from First on are of Term, up to the First of the next TermStart.
//
// Its fields are:
//
//	First Index
//	Term  Term
type TermStart = proto.TermStart

// SaveBatch is what one Save makes durable. Its parts take effect in this order. A batch that does
// not fit the log is an error and changes nothing.
//
// Its fields are:
//
//	HardState *HardState // unchanged if nil
//	// Compacted is the entry after which the log starts from now on. The entries up to it are
//	// removed, and the commit index becomes at least as high. If the log has no entry with this
//	// index and term, all of the log is removed, and a snapshot takes its place. This happens if
//	// the log ends earlier, or has another entry there, which is never committed. If Compacted is
//	// zero, or not above the previous one, nothing is compacted.
//	Compacted EntryID
//	// Entries replace all entries of the log from Entries.First() on. The replaced entries were never
//	// committed.
//	// First is at most one above the last entry. So if a snapshot has just taken the place of the
//	// log, Entries start right after Compacted. If Entries is empty, the log is unchanged.
//	Entries Entries
//	// Commit is an index known to be committed. The saved commit index never falls, and never
//	// exceeds the last entry.
//	Commit Index
type SaveBatch = proto.SaveBatch

// HardState holds the promises of a node (thesis §3.8: term and vote), and the identities of its
// disk, its cluster and the other members. It is always saved as a whole.
//
// Its fields are:
//
//	ID          NodeID // the node that owns the storage
//	Term        Term
//	VotedFor    NodeID   // in Term; empty if nobody
//	Incarnation uint64   // of this storage; never 0 once something was saved
//	Fingerprint [16]byte // of the cluster
//	Contacts    []Contact
//	Joined      bool // the storage was first used by a node that waited to be added, see Config.Join
//	// Version 0.1.0 did not have the next two fields, and a Storage may lose them. Then the node
//	// waits for a leader, or refuses a second request for the same vote.
//	Removed   bool   // the node has learned that this storage belongs to no member
//	VotedDisk uint64 // the Incarnation of VotedFor
//	// Learned is what else the node has found out, in an encoding of this package: which cluster it has
//	// met, for example. If a Storage loses it, the node knows these facts only until it is restarted.
//	// [Node.Found] is safe only with a Storage that keeps it.
//	Learned []byte
//	// Configurations are the configuration in force, which is the last, and earlier ones that
//	// entries or snapshots of this storage may still need. So the log need not be searched for
//	// them. Configurations of entries that the log does not hold are not in force.
//	Configurations []ConfigurationEntry
type HardState = proto.HardState

// Contact names the disk of another member, in the form of version 0.1.0. Only nodes of that
// version, and clusters that it founded, need it. Otherwise the configurations name the disks.
//
// Its fields are:
//
//	ID          NodeID
//	Incarnation uint64
type Contact = proto.Contact

// ConfigurationEntry is an entry of kind [EntryConfiguration].
//
// Its fields are:
//
//	Index Index
//	Data  []byte
type ConfigurationEntry = proto.ConfigurationEntry

// MemoryStorage is a [Storage] in memory, for tests and for clusters whose data may vanish with
// their processes. It keeps only what was saved: a new node with the MemoryStorage of a stopped one
// continues where that one stopped.
//
// Its methods are:
//
//	// Snapshots returns a store that is in memory too.
//	Snapshots() *SnapshotStore
//
//	// Load returns what was saved.
//	Load() (StorageState, error)
//
//	// Save keeps the batch. It returns [ErrInvalidMessage] for one that does not fit the log: entries
//	// after a gap, or a conflict with committed entries.
//	Save(batch SaveBatch) error
//
//	// Entries returns entries from first up to last.
//	Entries(first, last Index, maxBytes int) (Entries, error)
type MemoryStorage = store.MemoryStorage

// NewMemoryStorage returns an empty MemoryStorage.
func NewMemoryStorage() *MemoryStorage { return store.NewMemoryStorage() }

// CheckStorage checks an implementation of [Storage]. Call it in a test. It saves, reads, replaces
// and compacts entries, and checks the contents after each step and again after a restart. open
// returns the storage as a starting node would find it, at first an empty one. Before CheckStorage
// calls open again, it closes the storage, if that has a method Close() error, and does not use it
// any more.
//
// The error lists every problem: the step, the expected result and the actual one. CheckStorage
// does not find what only a crash shows: whether everything is on disk when Save returns, and
// whether an interrupted Save leaves nothing or everything.
func CheckStorage(open func() (Storage, error)) error {
	return store.CheckStorage(func() (store.Storage, error) { return open() })
}
