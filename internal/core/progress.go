package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Progress is what a leader knows about one follower (thesis §3.5).
//
// The leader probes a follower, with one message at a time, until it knows where their logs agree.
// From then on it sends entries before earlier ones are acknowledged, as far as the window allows.
type Progress struct {
	id          proto.NodeID
	incarnation uint64          // Header.Disk of messages to it
	contacts    []proto.Contact // the same as Heartbeat.Contacts; nil if no incarnation is named

	match proto.Index // up to here the follower's log is durable and matches the leader's; matchIndex in the thesis
	next  proto.Index // the next entry to send; nextIndex in the thesis
	window

	contact          time.Duration // when it last answered
	granted          bool          // it voted for this leader
	otherIncarnation bool          // it answers from another incarnation, or with impossible terms, so it does not count
	lastError        string        // why the last message failed; empty once it answers
	heartbeatTimes
	removal

	// refusesLog says that it has rejected even the first entry, before which all logs agree. That is how it asks for a snapshot.
	refusesLog bool

	transfer       *Transfer // of a snapshot that it needs
	awaitsTransfer bool      // Conditions.MaxTransfers may delay it
	awaitsView     bool      // that one may begin, once the driver has a view of the state

	isWitness bool
	stubAt    time.Duration // it gets no stub before
}

// heartbeatTimes is what a leader knows about a member's answers to heartbeats.
type heartbeatTimes struct {
	asked    uint64        // the last round in which it was sent a heartbeat
	answered uint64        // the last round that it answered
	timed    uint64        // the round whose answer is being timed, or was timed last
	timedAt  time.Duration // when the heartbeat of that round was sent
	took     time.Duration // how long its answers take, as a moving average
	quiet    time.Duration // how long it says it refuses votes after a heartbeat

	sentAt time.Duration // when it was last sent a heartbeat

}

// removal is what a leader knows about a member that was removed, and perhaps added again.
type removal struct {
	since        time.Duration // when it was added again; 0 if it was not
	removed      bool          // it is not a member, and heartbeats tell it so
	removedAt    time.Duration
	removalRound uint64 // the first round whose heartbeat tells it
	knowsRemoval bool   // it has answered that round or a later one
}

func newProgress(id proto.NodeID, next proto.Index, now time.Duration) *Progress {
	return &Progress{id: id, next: next, probing: true, retryAt: now, contact: now}
}

// HasResponded reports whether a member has answered this leader. A vote is not enough, because the
// previous leader may have let the voter give its incarnation up since.
func (p *Progress) HasResponded() bool { return p.answered > 0 || p.match > 0 }

// IsNewAt reports whether a member was added again less than two election timeouts ago. Late
// answers may then still come from the incarnation that it had before.
func (p *Progress) IsNewAt(now, electionTimeout time.Duration) bool {
	return p != nil && p.since > 0 && now < p.since+2*electionTimeout
}

func (c *State) Peer(id proto.NodeID) *Progress {
	for _, p := range c.peers {
		if p.id == id {
			return p
		}
	}
	return nil
}
