package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// effects are the results of a batch of steps, in order. This type and [Driver.release] state and
// enforce the one rule of durability: a request or a reply is sent only once its promise is on
// disk. A leader's AppendEntries, chunks of its snapshots and requests for pre-votes promise
// nothing, so they may be sent at once.
type effects struct {
	ImmediateEffects
	requests     []Request
	replies      []reply
	wantSnapshot bool // a follower needs a newer snapshot than there is
}

// ImmediateEffects are effects that do not wait for the disk.
type ImmediateEffects struct {
	Reads              []LogRead
	SnapshotReads      []proto.SnapshotRead
	Chunks             []proto.SnapshotChunk // to store
	DiscardPartialUpTo proto.Index           // incomplete snapshots up to this index can go; 0: no change
	Closes             []proto.NodeID        // followers that get no more chunks, so their snapshot files can be closed
	LogLines           []LogLine
	Resets             []proto.NodeID // append streams to reopen
	Failure            error          // why the node must stop; nil if it need not
}

// promise is what must be durable before a message is sent: the hard state up to a change, and the
// log up to an index. A response promises its term, too, so that a node never restarts in an
// earlier term than it has used.
type promise struct {
	change uint64
	index  proto.Index
}

// Request is a message to a peer.
type Request struct {
	To      proto.NodeID
	Message proto.PeerRequest
	Term    proto.Term
	role    proto.Role // the sender's role; the request is dropped if that changes
	promise promise

	Timeout time.Duration // how long to wait for the answer to entries and chunks
}

// reply is the answer to a peer's request.
type reply struct {
	respond  proto.Responder
	response proto.PeerResponse
	err      error      // in place of a response
	term     proto.Term // the term in which it was made; in a later term it is stale
	promise  promise
}

// send passes the reply to the peer.
func (r reply) send() { r.respond(r.response, r.err) }

// LogRead asks for entries that a follower lacks and that are not in memory. They arrive with the
// event EntriesRead.
type LogRead struct {
	peer        proto.NodeID
	term        proto.Term // in which this node leads
	First, Last proto.Index
	MaxBytes    int
}

// LogLine is a log line about a rare event: an action, and the fact that led to it.
type LogLine struct {
	Action string       // constant
	Peer   proto.NodeID // the peer that it is about; empty if none
	Fact   string
	Term   proto.Term

	IsWarning bool
}

// Event is something that has happened, or that a caller wants. The driver and the core change only by
// events and by the passing of time.
type Event interface{ isEvent() }

// AwaitedEvent is an event whose outcome a caller waits for.
type AwaitedEvent interface {
	Event
	Waiter() Done
}

// Events of the core.
type (
	tick          struct{}                     // time has passed
	ProcessPaused struct{ Late time.Duration } // this process was paused, so messages may be unread
	// RequestReceived: a peer has sent a request. respond answers it.
	RequestReceived struct {
		Request proto.PeerRequest
		Respond proto.Responder
	}
	// ResponseReceived: a peer has answered a request of this node, or no answer arrived.
	ResponseReceived struct {
		From     proto.NodeID
		Term     proto.Term         // of the request
		Request  proto.PeerRequest  // nil for an AppendEntries
		Response proto.PeerResponse // nil if err is set
		Err      error
	}
	// AppendLost: some AppendEntries of that term, or their answers, were lost.
	AppendLost struct {
		To   proto.NodeID
		Term proto.Term
		Err  error
	}
	// AppendUnsent: the stream to the peer had no room for an AppendEntries.
	AppendUnsent struct {
		To   proto.NodeID
		Term proto.Term
		Prev proto.Index // its PrevLogIndex
	}
	// commandsProposed: commands for a leader to append, encoded as entries without index and term.
	commandsProposed struct {
		count int
		body  []byte
	}
	// SaveDone: the write under way is durable.
	SaveDone struct{}
	// ChunkRead: the store has read a chunk of a snapshot for a follower.
	ChunkRead proto.ReadResult
	// ChunkStored: the store has dealt with a chunk from a leader.
	ChunkStored proto.StoreResult
	// SnapshotWritten: the store has dealt with a captured state.
	SnapshotWritten proto.WriteResult
	// EntriesRead: the result of a read.
	EntriesRead struct {
		LogRead
		Entries proto.Entries
		Err     error // instead of entries
	}
)

func (ResponseReceived) isEvent()      {}
func (AppendLost) isEvent()            {}
func (AppendUnsent) isEvent()          {}
func (EntriesApplied) isEvent()        {}
func (RequestReceived) isEvent()       {}
func (BackupRequested) isEvent()       {}
func (StateCaptured) isEvent()         {}
func (ChangeCancelled) isEvent()       {}
func (ChangeRequested) isEvent()       {}
func (ChecksumComputed) isEvent()      {}
func (ChunkRead) isEvent()             {}
func (ChunkStored) isEvent()           {}
func (ClusterMet) isEvent()            {}
func (configurationProposed) isEvent() {}
func (ConsentWithheld) isEvent()       {}
func (DiskClaimed) isEvent()           {}
func (DiskRequested) isEvent()         {}
func (EntriesRead) isEvent()           {}
func (NodeFailed) isEvent()            {}
func (founderHeard) isEvent()          {}
func (FoundingRequested) isEvent()     {}
func (handoverRequested) isEvent()     {}
func (*IntentAwaited) isEvent()        {}
func (IntentWaitCancelled) isEvent()   {}
func (JoinAsked) isEvent()             {}
func (LeaderEnded) isEvent()           {}
func (LeaveRequested) isEvent()        {}
func (ObservationRequested) isEvent()  {}
func (EntriesCompacted) isEvent()      {}
func (PartialRemoved) isEvent()        {}
func (commandsProposed) isEvent()      {}
func (ReadCancelled) isEvent()         {}
func (*ReadWait) isEvent()             {}
func (RepairAsked) isEvent()           {}
func (ResolveCancelled) isEvent()      {}
func (ResolveRequested) isEvent()      {}
func (RestoreFailed) isEvent()         {}
func (SnapshotRestored) isEvent()      {}
func (roundRequested) isEvent()        {}
func (ScrubDone) isEvent()             {}
func (SnapshotRequested) isEvent()     {}
func (SnapshotWritten) isEvent()       {}
func (ProcessPaused) isEvent()         {}
func (StateSynced) isEvent()           {}
func (tick) isEvent()                  {}
func (TransferRequested) isEvent()     {}
func (SaveDone) isEvent()              {}
