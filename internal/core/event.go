package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// ImmediateEffects are effects that do not wait for the disk.
type ImmediateEffects struct {
	Reads              []LogRead
	SnapshotReads      []proto.SnapshotRead
	Chunks             []proto.SnapshotChunk // to store
	DiscardPartialUpTo proto.Index           // incomplete snapshots up to this index can go; 0: no change
	DiscardPartial     bool                  // any incomplete snapshot can go
	Closes             []proto.NodeID        // followers that get no more chunks, so their snapshot files can be closed
	LogLines           []LogLine
	Resets             []proto.NodeID // append streams to reopen
	WantsSnapshot      bool           // a follower needs a newer snapshot than this node has
	Campaigns          bool           // an election was due, and has begun unless Conditions.IsPostponed
	Failure            error          // why the node must stop; nil if it need not
}

// LogRead asks for entries that a follower lacks and that are not in memory. They arrive with the
// event EntriesRead.
type LogRead struct {
	Peer        proto.NodeID
	Term        proto.Term // in which this node leads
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
type Event interface{ IsEvent() }

// Events of the core.
type (
	Tick          struct{}                     // time has passed
	ProcessPaused struct{ Late time.Duration } // this process was paused, so messages may be unread
	// RequestReceived carries a request of a peer. Respond answers it.
	RequestReceived struct {
		Request proto.PeerRequest
		Respond proto.Responder
	}
	// ResponseReceived carries a peer's response to a request of this node, or the reason why none arrived.
	ResponseReceived struct {
		From     proto.NodeID
		Address  string             // to which the request went; "" for an AppendEntries
		Term     proto.Term         // of the request
		Request  proto.PeerRequest  // nil for an AppendEntries
		Response proto.PeerResponse // nil if Err is set
		Err      error
	}
	// BytesMoved reports that entries or a chunk of that term are still on their way, over a link that works.
	BytesMoved struct {
		To   proto.NodeID
		Term proto.Term
	}

	// AppendLost reports that some AppendEntries of that term, or their responses, were lost.
	AppendLost struct {
		To   proto.NodeID
		Term proto.Term
		Err  error
	}
	// AppendUnsent reports that the stream to the peer had no capacity for an AppendEntries.
	AppendUnsent struct {
		To   proto.NodeID
		Term proto.Term
		Prev proto.Index // its PrevLogIndex
	}
	// CommandsProposed carries commands for a leader to append, encoded as entries without index and term.
	CommandsProposed struct {
		Count int
		Body  []byte
	}
	// SaveDone reports that the pending SaveBatch is durable.
	SaveDone struct{}
	// ChunkRead reports that the store has read a chunk of a snapshot for a follower.
	ChunkRead proto.ReadResult
	// ChunkStored reports the result of storing a chunk from a leader.
	ChunkStored proto.StoreResult
	// EntriesRead reports the result of a LogRead.
	EntriesRead struct {
		LogRead
		Entries proto.Entries
		Err     error // instead of entries
	}
)

func (*ResponseReceived) IsEvent()     {}
func (BytesMoved) IsEvent()            {}
func (AppendLost) IsEvent()            {}
func (AppendUnsent) IsEvent()          {}
func (*RequestReceived) IsEvent()      {}
func (ChunkRead) IsEvent()             {}
func (ChunkStored) IsEvent()           {}
func (ClusterSeen) IsEvent()           {}
func (ConfigurationProposed) IsEvent() {}
func (IncarnationClaimed) IsEvent()    {}
func (EntriesRead) IsEvent()           {}
func (HandoverRequested) IsEvent()     {}
func (LeaderEnded) IsEvent()           {}
func (CommandsProposed) IsEvent()      {}
func (RoundRequested) IsEvent()        {}
func (ProcessPaused) IsEvent()         {}
func (Tick) IsEvent()                  {}
func (DeferralEnded) IsEvent()         {}
func (Rebuilt) IsEvent()               {}
func (SaveDone) IsEvent()              {}
func (Dismissed) IsEvent()             {}
func (LeaderHeard) IsEvent()           {}
func (FollowerHeard) IsEvent()         {}
func (EntriesDeclined) IsEvent()       {}
func (TransferAbandoned) IsEvent()     {}
func (ViewCaptured) IsEvent()          {}
func (FirstTurnGiven) IsEvent()        {}
func (HeartbeatsRequested) IsEvent()   {}
func (MarkProposed) IsEvent()          {}
func (HandoverCancelled) IsEvent()     {}
func (ResignationRequested) IsEvent()  {}
