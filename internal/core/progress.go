package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// progress is what a leader knows about one follower (thesis §3.5).
//
// The leader probes a follower, with one message at a time, until it knows where their logs agree.
// From then on it sends entries before earlier ones are acknowledged, as far as the window allows.
type progress struct {
	id       proto.NodeID
	disk     uint64          // Header.Disk of messages to it
	contacts []proto.Contact // the same in the form of version 0.1.0; nil if no disk is named
	lastKind proto.EntryKind // the last kind of entries that it says it understands; 0 for version 0.1.0
	version  versionDigest   // that it says it runs

	match   proto.Index // up to here the follower's log is durable and matches the leader's; matchIndex in the thesis
	next    proto.Index // the next entry to send; nextIndex in the thesis
	isSpare bool        // the last commit did not need it, see [spareBatch]
	window

	contact    time.Duration // when it last answered
	granted    bool          // it voted for this leader
	otherDisk  bool          // it answers from another disk, or with impossible terms, so it does not count
	isFull     bool          // it has no room for commands
	shortUntil time.Duration // see [Driver.sharesShortage]
	room       uint64        // see HeartbeatResponse.Room
	lastError  string        // why the last message failed; empty once it answers
	heartbeatTimes
	removal

	transfer       *snapshotTransfer // of a snapshot that it needs
	awaitsTransfer bool              // the host sends too many others
	reading        bool              // entries are being read for it, and no others are sent until then
	pace           rateLimit         // limits the entries that are read for it
	paced          bool              // only pace delays the next read
}

// window is what was sent to a follower and is not answered, and when more may be sent.
type window struct {
	probing    bool
	inflight   []inflightAppend // oldest first
	bytes      int              // size of the entries in inflight
	sentCommit proto.Index      // the commit index that the follower knows once it has received what was sent
	lastAck    time.Duration    // when it last acknowledged an AppendEntries
	retryAt    time.Duration    // nothing is sent before, because the last attempt failed
	slow       int              // how slow its link is assumed to be, see ackTimeout
	stuck      string           // what it did not acknowledge in time; empty once it acknowledges something

	// A follower on a host refuses what exceeds its memory. Less is then sent at once, until it has an entry.
	narrowBytes int
	narrowUpTo  proto.Index
}

// heartbeatTimes is what a leader knows about a member's answers to heartbeats.
type heartbeatTimes struct {
	asked    uint64        // the last round in which it was sent a heartbeat
	answered uint64        // the last round that it answered
	timed    uint64        // the round whose answer is being timed, or was timed last
	timedAt  time.Duration // when the heartbeat of that round was sent
	took     time.Duration // how long its answers take, as a moving average
	quiet    time.Duration // how long it says it refuses votes after a heartbeat

	calledAt   time.Duration // when it was last sent a heartbeat
	restsUntil time.Duration // nothing is sent to it before, see [followerRest]
	isHasty    bool          // it states a shorter election timeout than this leader has
	slack      time.Duration // how much older its contact may be, because it is heard only as often as pulses go

	penalty          penalty // as it last reported
	mayHaveRestarted bool    // a message to it has failed since
}

// removal is what a leader knows about a member that was removed, and perhaps added again.
type removal struct {
	since        time.Duration // when it was added again; 0 if it was not
	removed      bool          // it is not a member, and heartbeats tell it so
	removedAt    time.Duration
	removalRound uint64 // the first round whose heartbeat tells it
	knowsRemoval bool   // it has answered that round or a later one
}

// inflightAppend is an AppendEntries that was sent and is not answered.
type inflightAppend struct {
	prev  proto.Index // PrevLogIndex
	last  proto.Index // prev plus the number of entries
	bytes int
	sent  time.Duration
}

func newProgress(id proto.NodeID, next proto.Index, now time.Duration) *progress {
	return &progress{id: id, next: next, window: window{probing: true, retryAt: now}, contact: now}
}

// hasResponded reports whether a member has answered this leader. A vote is not enough, because the
// previous leader may have let the voter give its disk up since.
func (p *progress) hasResponded() bool { return p.answered > 0 || p.match > 0 }

// isNewAt reports whether a member was added again less than two election timeouts ago. Late
// answers may then still come from the disk that it had before.
func (p *progress) isNewAt(now, electionTimeout time.Duration) bool {
	return p != nil && p.since > 0 && now < p.since+2*electionTimeout
}

// removeUpTo removes the messages from the window that end at index or before.
func (w *window) removeUpTo(index proto.Index) {
	for len(w.inflight) > 0 && w.inflight[0].last <= index {
		w.bytes -= w.inflight[0].bytes
		w.inflight = w.inflight[1:]
	}
}

// narrow halves the window until the follower has the log up to last.
func (p *progress) narrow(last proto.Index) {
	if p.match >= p.narrowUpTo {
		p.narrowBytes = p.bytes
	}
	p.narrowBytes, p.narrowUpTo = min(p.narrowBytes, p.bytes)/2, last
}

// probe starts to probe the follower at next, but never at an entry that it has acknowledged. It
// forgets what is in flight.
func (p *progress) probe(next proto.Index) {
	p.probing = true
	p.next = max(next, p.match+1)
	p.inflight, p.bytes = nil, 0
	p.sentCommit = 0
}

// probeAgain probes a follower after messages to it were lost. If it was being probed, it is probed
// at the same index again, because it may well have entries beyond match. Otherwise one lost
// message after an election would make the leader send the whole log again.
func (p *progress) probeAgain() {
	next := p.match + 1
	if p.probing {
		next = p.next
	}
	p.probe(next)
}

func (c *Core) peer(id proto.NodeID) *progress {
	for _, p := range c.peers {
		if p.id == id {
			return p
		}
	}
	return nil
}
