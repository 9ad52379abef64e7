package raft

import "time"

// effects are the results of a batch of steps, in order. This type and [driver.release] state and
// enforce the one rule of durability: a request or a reply is sent only once its promise is on
// disk. A leader's AppendEntries, chunks of its snapshots and requests for pre-votes promise
// nothing, so they may be sent at once.
type effects struct {
	errands
	requests     []request
	replies      []reply
	wantSnapshot bool // a follower needs a newer snapshot than there is
}

// errands are effects that do not wait for the disk.
type errands struct {
	reads         []read
	snapshotReads []snapshotRead
	chunks        []snapshotChunk // to store
	needless      Index           // incomplete snapshots up to this index can go; 0: no change
	closes        []NodeID        // followers that get no more chunks, so their snapshot files can be closed
	notes         []note
	resets        []NodeID // append streams to reopen
	failure       error    // why the node must stop; nil if it need not
}

// promise is what must be durable before a message is sent: the hard state up to a change, and the
// log up to an index. A response promises its term, too, so that a node never restarts in an
// earlier term than it has used.
type promise struct {
	change uint64
	index  Index
}

// request is a message to a peer.
type request struct {
	to      NodeID
	message peerRequest
	term    Term
	role    Role // the sender's role; the request is dropped if that changes
	promise promise

	timeout time.Duration // how long to wait for the answer to entries and chunks
}

// reply is the answer to a peer's request.
type reply struct {
	respond  responder
	response peerResponse
	err      error // in place of a response
	term     Term  // the term in which it was made; in a later term it is stale
	promise  promise
}

// send passes the reply to the peer.
func (r reply) send() { r.respond(r.response, r.err) }

// read asks for entries that a follower lacks and that are not in memory. They arrive with the
// event entriesRead.
type read struct {
	peer        NodeID
	term        Term // in which this node leads
	first, last Index
	maxBytes    int
}

// note is a log line about a rare event: an action, and the fact that led to it.
type note struct {
	action string // constant
	peer   NodeID // the peer that it is about; empty if none
	fact   string
	term   Term

	isWarning bool
}

// driverEvent is something that has happened, or that a caller wants. The driver and the core change only by
// events and by the passing of time.
type driverEvent interface{ isEvent() }

// Events of the core.
type (
	tick       struct{}                     // time has passed
	stoodStill struct{ late time.Duration } // this process was paused, so messages may be unread
	// arrived: a peer has sent a request. respond answers it.
	arrived struct {
		request peerRequest
		respond responder
	}
	// answered: a peer has answered a request of this node, or no answer arrived.
	answered struct {
		from     NodeID
		term     Term         // of the request
		request  peerRequest  // nil for an AppendEntries
		response peerResponse // nil if err is set
		err      error
	}
	// appendLost: some AppendEntries of that term, or their answers, were lost.
	appendLost struct {
		to   NodeID
		term Term
		err  error
	}
	// appendUnsent: the stream to the peer had no room for an AppendEntries.
	appendUnsent struct {
		to   NodeID
		term Term
		prev Index // its PrevLogIndex
	}
	// proposed: commands for a leader to append, encoded as entries without index and term.
	proposed struct {
		count int
		body  []byte
	}
	// written: the write under way is durable.
	written struct{}
	// entriesRead: the result of a read.
	entriesRead struct {
		read
		entries Entries
		err     error // instead of entries
	}
)

func (answered) isEvent()              {}
func (appendLost) isEvent()            {}
func (appendUnsent) isEvent()          {}
func (appliedUpTo) isEvent()           {}
func (arrived) isEvent()               {}
func (backupWanted) isEvent()          {}
func (captured) isEvent()              {}
func (changeCancelled) isEvent()       {}
func (changeWanted) isEvent()          {}
func (checksummed) isEvent()           {}
func (chunkRead) isEvent()             {}
func (chunkStored) isEvent()           {}
func (clusterMet) isEvent()            {}
func (configurationProposed) isEvent() {}
func (consentWithheld) isEvent()       {}
func (diskClaimed) isEvent()           {}
func (diskWanted) isEvent()            {}
func (entriesRead) isEvent()           {}
func (failed) isEvent()                {}
func (founderHeard) isEvent()          {}
func (foundingWanted) isEvent()        {}
func (handoverWanted) isEvent()        {}
func (*intentAwaited) isEvent()        {}
func (intentWaitCancelled) isEvent()   {}
func (joinAsked) isEvent()             {}
func (leaderGone) isEvent()            {}
func (leaveWanted) isEvent()           {}
func (observationWanted) isEvent()     {}
func (outrun) isEvent()                {}
func (partialRemoved) isEvent()        {}
func (proposed) isEvent()              {}
func (readCancelled) isEvent()         {}
func (*readWait) isEvent()             {}
func (repairAsked) isEvent()           {}
func (resolveCancelled) isEvent()      {}
func (resolveWanted) isEvent()         {}
func (restoreFailed) isEvent()         {}
func (restored) isEvent()              {}
func (roundWanted) isEvent()           {}
func (scrubbed) isEvent()              {}
func (snapshotWanted) isEvent()        {}
func (snapshotWritten) isEvent()       {}
func (stoodStill) isEvent()            {}
func (synced) isEvent()                {}
func (tick) isEvent()                  {}
func (transferWanted) isEvent()        {}
func (written) isEvent()               {}
