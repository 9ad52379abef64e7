package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// effects are the results of a batch of steps, in order. Each request and reply waits for its [promise].
type effects struct {
	ImmediateEffects
	requests     []Request
	replies      []reply
	wantSnapshot bool // a follower needs a newer snapshot than this node has
}

// ImmediateEffects are effects that do not wait for the disk.
type ImmediateEffects struct {
	Reads              []LogRead
	SnapshotReads      []proto.SnapshotRead
	Chunks             []proto.SnapshotChunk // to store
	DiscardPartialUpTo proto.Index           // incomplete snapshots up to this index can go; 0: no change
	DiscardPartial     bool                  // any incomplete snapshot can go, because its room is needed
	Closes             []proto.NodeID        // followers that get no more chunks, so their snapshot files can be closed
	LogLines           []LogLine
	Resets             []proto.NodeID // append streams to reopen
	Failure            error          // why the node must stop; nil if it need not
}

// promise is what must be durable before a message leaves (thesis §3.8). Otherwise a crash could make the node
// forget what it has told a peer. [Driver.release] holds each message until then.
//
//   - Every response of the core waits for the hard state, which includes the term and the vote. So a node never votes twice
//     in a term, and never restarts in an earlier term than it has used.
//   - A successful AppendResponse and a SnapshotResponse also wait for the log up to the index that they
//     acknowledge.
//   - A vote request waits for the new term, the candidate's own vote and its whole log.
//   - A pre-vote request waits only for the first entry of a cluster that Node.Found has made.
//   - Errors and the requests of a leader wait for nothing. A leader sends entries while it
//     writes them, but counts its own copy only once that is durable, see [Core.advanceCommit].
type promise struct {
	change uint64      // the hard state up to this change, see [Core.noteChange]
	index  proto.Index // the log up to this entry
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
	respond  proto.Responder // nil after [Driver.NoteAckTaken]
	response proto.PeerResponse
	err      error      // in place of a response
	term     proto.Term // the term in which it was made; in a later term it is stale
	promise  promise
}

// send passes the reply to the peer.
func (r reply) send() {
	if r.respond != nil {
		r.respond(r.response, r.err)
	}
}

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
//
// The events that every command causes are pointers, so that their memory can be reused. The driver does not keep
// such a pointer.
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
	// RequestReceived carries a request of a peer. Respond answers it.
	RequestReceived struct {
		Request proto.PeerRequest
		Respond proto.Responder
	}
	// ResponseReceived carries a peer's response to a request of this node, or the reason why none arrived.
	ResponseReceived struct {
		From     proto.NodeID
		Term     proto.Term         // of the request
		Request  proto.PeerRequest  // nil for an AppendEntries
		Response proto.PeerResponse // nil if Err is set
		Err      error
	}
	// AppendLost reports that some AppendEntries of that term, or their responses, were lost.
	AppendLost struct {
		To   proto.NodeID
		Term proto.Term
		Err  error
	}
	// AppendUnsent reports that the stream to the peer had no room for an AppendEntries.
	AppendUnsent struct {
		To   proto.NodeID
		Term proto.Term
		Prev proto.Index // its PrevLogIndex
	}
	// commandsProposed carries commands for a leader to append, encoded as entries without index and term.
	commandsProposed struct {
		count int
		body  []byte
	}
	// SaveDone reports that the pending SaveBatch is durable.
	SaveDone struct{}
	// ChunkRead reports that the store has read a chunk of a snapshot for a follower.
	ChunkRead proto.ReadResult
	// ChunkStored reports the result of storing a chunk from a leader.
	ChunkStored proto.StoreResult
	// SnapshotWritten reports the result of writing a captured state.
	SnapshotWritten proto.WriteResult
	// EntriesRead reports the result of a LogRead.
	EntriesRead struct {
		LogRead
		Entries proto.Entries
		Err     error // instead of entries
	}
)

func (*ResponseReceived) isEvent()     {}
func (AppendLost) isEvent()            {}
func (AppendUnsent) isEvent()          {}
func (*EntriesApplied) isEvent()       {}
func (*RequestReceived) isEvent()      {}
func (BackupRequested) isEvent()       {}
func (StateCaptured) isEvent()         {}
func (ChangeCancelled) isEvent()       {}
func (ChangeRequested) isEvent()       {}
func (ChecksumComputed) isEvent()      {}
func (ChunkRead) isEvent()             {}
func (ChunkStored) isEvent()           {}
func (ClusterSeen) isEvent()           {}
func (configurationProposed) isEvent() {}
func (ConsentWithheld) isEvent()       {}
func (DiskClaimed) isEvent()           {}
func (DiskRequested) isEvent()         {}
func (EntriesRead) isEvent()           {}
func (NodeFailed) isEvent()            {}
func (founderResponded) isEvent()      {}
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
func (*RestoreCall) isEvent()          {}
func (RestoreCancelled) isEvent()      {}
func (TrialEnded) isEvent()            {}
func (PieceRead) isEvent()             {}
func (rebuilt) isEvent()               {}
func (SaveDone) isEvent()              {}
