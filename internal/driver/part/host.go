package part

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// What a replica may use of its host. After each step the driver states its demand, and before the next one it
// gets an allowance. None of this is needed for safety. A replica without a host has only the limits of its settings.

// Allowance is a replica's present part of the budgets of its host.
type Allowance struct {
	CacheBytes    int // of entries in memory, applied or not
	InflightBytes int // under way to one follower
	SnapshotRate  int
	ProposedBytes int // of all replicas, which share the links of the host

	FinishedBytes int64 // that have ever left ProposedBytes by being applied, which shows whether that queue moves

	Grant Grant

	MayWrite, MaySend bool // one snapshot
	MayKeepNeedless   bool // all replicas together have few entries in memory

	// IsBusy says that several groups write at a time. Each message then delays the others, so a leader saves those that
	// its next commands make needless.
	IsBusy bool

	LacksElectionSlot bool
}

// Grant is a replica's present part of the volume and of LogBytes. The zero value sets no limit.
type Grant struct {
	Bytes       int64 // that commands may add to its log
	Ceiling     int64 // up to which any log may raise the sum of all
	Level       Level
	Kept        int64 // bytes of its entries on the disk
	Step        int64 // how far its log may grow until the next measurement
	OthersSpace int64 // the sum of the other replicas' Demand.Space
	Lacking     int   // how many replicas have Demand.LacksSpace

	// A witness cannot compact at will. It is full once it keeps as much as all witnesses may still add together, which is
	// Unused. What remains after that is divided evenly, into Windows. All is what the logs keep together.
	Unused, Window, All int64
}

// IsShared reports whether a host has made the grant.
func (g *Grant) IsShared() bool { return g.Ceiling > 0 }

// Level says how long a log is, beside the others of its host.
type Level uint8

const (
	LogLong      Level = iota + 1 // the host has too many entries, and this log is among the longest
	LogFull                       // it has more than its part
	LogOverdrawn                  // it also has what it may take while it writes a snapshot
)

// Demand is what a replica uses of the budgets of its host, or waits for.
type Demand struct {
	CachedBytes   int // of entries in memory
	ProposedBytes int // of a leader's commands that are not yet both applied and on its own disk
	ReceivedBytes int // of a follower's entries that are not on its disk yet

	FinishedBytes int64 // of the commands that have left ProposedBytes in this term

	Space      int64 // of the volume, which the entries that it has accepted will still take: in the log, and in its next snapshot
	Unwritten  int64 // the part for the log
	LacksSpace bool  // it measures again and again
	Pinned     int64 // how much of its log stands in for a state, and does not count against the host's LogBytes

	IsFeeding     bool // it sends a snapshot, or entries that it reads from the disk
	Writes, Sends bool // a snapshot, or would with an allowance
	SendsToVoter  bool
	WritesLater   bool // a snapshot is due, and the state machine has been busy for too long to wait in line

	Elects   bool // it uses an election slot, or waits for one
	IsUrgent bool // something waits for that election
}

// Host is what a host tells all its replicas.
type Host struct {
	Links      *proto.Links // nil: no replica sleeps
	IsDraining bool
	Stall      time.Duration // how long the host's write has taken, once that exceeds DiskStallLimit; otherwise 0

	// Unasked are the peers whose groups have not all contacted this host since it returned. One of them may be the
	// group that a replica is about to bootstrap.
	Unasked []proto.NodeID

	Reach reach.Table
}

// noLinks is what a node without a host knows.
var noLinks proto.Links

// Links returns those of the host to its peers.
func (t *Turn) Links() *proto.Links {
	if t.Host.Links == nil {
		return &noLinks
	}
	return t.Host.Links
}
