package core

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Flow control: how many bytes a leader sends to a follower, and from when. None of this is needed for safety.

// window is what was sent to a follower and is not answered, and when more may be sent.
type window struct {
	probing    bool
	inflight   []inflightAppend // oldest first
	bytes      int              // size of the entries in inflight
	sentCommit proto.Index      // the commit index that the follower knows once it has received what was sent
	lastAck    time.Duration    // when it last acknowledged an AppendEntries
	movedAt    time.Duration    // the last [BytesMoved]
	retryAt    time.Duration    // nothing is sent before, because the last attempt failed
	slow       int              // how slow its link is assumed to be, see ackTimeout
	stuck      string           // what it did not acknowledge in time; empty once it acknowledges something

	limit   Limit     // of the driver
	pace    rateLimit // of the entries that are read for it
	paced   bool      // only pace delays the next read
	reading bool      // entries are being read for it, and no others are sent until then

	// A follower may refuse what exceeds its memory. Less is then sent at once, until it has an entry.
	narrowBytes int
	narrowUpTo  proto.Index
}

// opening is what the next message to a follower may hold.
type opening struct {
	bytes   int // of its entries; it may have one entry in any case
	from    time.Duration
	isPaced bool // only the pace of reads delays it
}

// openingFor returns how many bytes a follower may get next, and from when. Entries that must be read are paced, unless
// commands wait for this follower.
func (c *Core) openingFor(now time.Duration, p *Progress) opening {
	if p.otherIncarnation || p.reading || !c.windowHasRoom(p) {
		return opening{from: Never}
	}
	o := opening{bytes: c.batchBytes(p), from: p.opensAt()}
	if now < o.from || p.probing || c.log.IsCached(p.next) {
		return o
	}
	o.bytes = min(o.bytes, cmp.Or(p.limit.Bytes, math.MaxInt))
	if c.waitsForRate(now, p) {
		o.from, o.isPaced = c.due(p), true
	}
	return o
}

// opensAt returns when the follower may get anything but heartbeats.
func (w *window) opensAt() time.Duration { return max(w.retryAt, w.limit.SendAt) }

func (c *Core) batchBytes(p *Progress) int {
	return min(c.settings.MaxBatchBytes>>(2*p.slow), cmp.Or(p.limit.BatchBytes, math.MaxInt))
}

func (c *State) inflightBytes(p *Progress) int {
	return min(c.settings.MaxInflightBytes, cmp.Or(p.limit.Bytes, math.MaxInt))
}

// AwaitsAck reports whether an AppendEntries is under way.
func (w *window) AwaitsAck() bool { return len(w.inflight) > 0 }

// Waited returns how long the oldest AppendEntries has been under way, or 0.
func (w *window) Waited(now time.Duration) time.Duration {
	if !w.AwaitsAck() {
		return 0
	}
	return now - w.inflight[0].sent
}

// OldestInflight returns the size of the oldest AppendEntries under way, or zeros.
func (w *window) OldestInflight() (bytes, entries int) {
	if !w.AwaitsAck() {
		return 0, 0
	}
	first := w.inflight[0]
	return first.bytes, int(first.last - first.prev)
}

// inflightAppend is an AppendEntries that was sent and is not answered.
type inflightAppend struct {
	prev  proto.Index // PrevLogIndex
	last  proto.Index // prev plus the number of entries
	bytes int
	sent  time.Duration
}

// removeUpTo removes the messages from the window that end at index or before.
func (w *window) removeUpTo(index proto.Index) {
	for len(w.inflight) > 0 && w.inflight[0].last <= index {
		w.bytes -= w.inflight[0].bytes
		w.inflight = w.inflight[1:]
	}
}

// narrow halves the window until the follower has the log up to last.
func (p *Progress) narrow(last proto.Index) {
	if p.match >= p.narrowUpTo {
		p.narrowBytes = p.bytes
	}
	p.narrowBytes, p.narrowUpTo = min(p.narrowBytes, p.bytes)/2, last
}

// probe starts to probe the follower at next, but never at an entry that it has acknowledged. It
// forgets what is in flight.
func (p *Progress) probe(next proto.Index) {
	p.probing = true
	p.next = max(next, p.match+1)
	p.inflight, p.bytes = nil, 0
	p.sentCommit = 0
}

// probeAgain probes a follower after messages to it were lost. If it was being probed, it is probed
// at the same index again, because it may well have entries beyond match. Otherwise one lost
// message after an election would make the leader send the whole log again.
func (p *Progress) probeAgain() {
	next := p.match + 1
	if p.probing {
		next = p.next
	}
	p.probe(next)
}

// due returns when the next chunk of a snapshot, or the next entries that must be read, may be sent
// to a follower.
func (c *State) due(p *Progress) time.Duration {
	switch t := p.transfer; {
	case t == nil:
		return p.pace.due(c.log.Grown(), c.conditions.CatchUpRate)
	case c.isOutrun(t):
		return 0
	default:
		return t.pace.due(0, c.conditions.CatchUpRate)
	}
}

// waitsForRate reports whether the rate holds back a follower's snapshot or entries. It never does while commits need that follower.
func (c *State) waitsForRate(now time.Duration, p *Progress) bool {
	return now < c.due(p) && c.majorityIsAhead(now, p)
}

// majorityIsAhead reports whether a majority in contact commits, and has more of the log than a follower. In
// that case a slow follower delays no commit.
func (c *State) majorityIsAhead(now time.Duration, follower *Progress) bool {
	matched := c.QuorumValue(uint64(c.log.Durable()), func(p *Progress) uint64 {
		if p != follower && now < p.contact+c.settings.ElectionTimeout {
			return uint64(p.match)
		}
		return 0
	})
	return proto.Index(matched) > follower.match && !c.commitsWaitFor(now, follower)
}

// commitsWaitFor reports whether commits stand still, and would go on once a follower has caught up, with any others that lag.
func (c *State) commitsWaitFor(now time.Duration, follower *Progress) bool {
	return c.conditions.CommitsWait && c.configuration.Votes(follower.id) && c.QuorumValue(uint64(c.log.Durable()), func(p *Progress) uint64 {
		if p == follower || p.match < c.commitIndex && now < p.contact+c.settings.ElectionTimeout {
			return math.MaxUint64
		}
		return uint64(p.match)
	}) > uint64(c.commitIndex)
}

// windowHasRoom reports whether one more message may be sent to a follower.
func (c *Core) windowHasRoom(p *Progress) bool {
	if len(p.inflight) == 0 {
		return true
	}
	if p.match < p.narrowUpTo && p.bytes >= p.narrowBytes {
		return false
	}
	return !p.probing && len(p.inflight) < c.settings.MaxInflightMessages && p.bytes < c.inflightBytes(p)
}

// handleBytesMoved gives what is under way its whole time again. It is no contact, because it says nothing about the
// follower's term.
func (c *Core) handleBytesMoved(now time.Duration, e BytesMoved) {
	p := c.Peer(e.To)
	if p == nil || e.Term != c.currentTerm {
		return
	}
	p.movedAt = now
	if t := p.transfer; t != nil && t.isAwaited {
		t.waitsFrom = now
	}
}

// MovedAt returns when the transport last knew that bytes for the follower were slowly getting through, or 0.
func (w *window) MovedAt() time.Duration { return w.movedAt }

// handleAppendLost probes a follower after messages to it were lost. It waits for a heartbeat
// interval first, so that an unreachable peer costs one attempt in each.
func (c *Core) handleAppendLost(now time.Duration, e AppendLost) {
	p := c.Peer(e.To)
	if p == nil || e.Term != c.currentTerm {
		return
	}
	if e.Err != nil {
		p.lastError = proto.ErrorText(e.Err)
	}
	if errors.Is(e.Err, proto.ErrOverloaded) {
		p.narrow(c.log.Last())
	}
	p.probeAgain()
	p.retryAt = now + c.settings.HeartbeatInterval
}

// handleAppendUnsent takes back the messages from e.Prev on, because the stream to the follower had
// no capacity for them. Earlier messages are in the stream and stay in the window.
func (c *Core) handleAppendUnsent(now time.Duration, e AppendUnsent) {
	p := c.Peer(e.To)
	if p == nil || e.Term != c.currentTerm {
		return
	}
	for n := len(p.inflight); n > 0 && p.inflight[n-1].prev >= e.Prev; n-- {
		p.bytes -= p.inflight[n-1].bytes
		p.inflight = p.inflight[:n-1]
	}
	p.sentCommit = min(p.sentCommit, e.Prev)
	p.next = min(p.next, max(p.match, e.Prev)+1)
	p.lastError = cmp.Or(p.lastError, "its append stream is full")
	p.retryAt = now + c.settings.HeartbeatInterval
}

// ackTimeout returns how long a follower may take to acknowledge entries of a given size, from when
// it acknowledged the entries before them, or they last moved. After that they are sent again. It allows two election
// timeouts, and the time that a slow link needs for the bytes.
//
// If a reachable follower exceeds it, the leader assumes that its link is half as fast. It makes batches a quarter
// as large and chunks of snapshots half as large, up to maxSlow times. A stream may also be stuck instead of slow,
// so small messages never wait for much longer.
func (c *Core) ackTimeout(p *Progress, bytes int) time.Duration {
	return 2*c.settings.ElectionTimeout + SlowLinkTime(bytes)<<p.slow
}

// SlowLinkTime returns how long a slow link needs for some bytes.
func SlowLinkTime(bytes int) time.Duration {
	const slowLink = 512 << 10 // bytes per second
	return time.Duration(bytes) * time.Second / slowLink
}

const maxSlow = 6

// noteFastAck assumes that a follower's link is faster again if it acknowledges in less than an eighth of its
// timeout. An empty message shows nothing: if the probe after each timeout counted, batches would never get smaller.
func (c *Core) noteFastAck(now time.Duration, p *Progress, match proto.Index) {
	if p.slow == 0 || len(p.inflight) == 0 || p.inflight[0].last > match || p.inflight[0].bytes == 0 {
		return
	}
	first := p.inflight[0]
	if took := now - max(first.sent, p.lastAck); 8*took < c.ackTimeout(p, first.bytes) {
		p.slow--
	}
}

// checkStreams gives up on messages that were not acknowledged in time. Their stream may be stuck,
// or may have lost a message.
func (c *Core) checkStreams(now time.Duration) {
	for _, p := range c.peers {
		if len(p.inflight) == 0 {
			continue
		}
		first := p.inflight[0]
		waits := now - max(first.sent, p.lastAck, p.movedAt)
		if waits >= c.ackTimeout(p, first.bytes) {
			logged := p.stuck != "" // do not log it again until the follower acknowledges something
			p.stuck = fmt.Sprintf("entries up to %d were not acknowledged for %v", first.last, waits)
			if !logged {
				c.Info("probe follower", p.id, "%s", p.stuck)
			}
			p.probeAgain()
			if now < p.contact+c.settings.ElectionTimeout {
				p.slow = min(p.slow+1, maxSlow)
			}
			c.out.Resets = append(c.out.Resets, p.id)
		}
	}
}

// EntriesDeclined reports that a follower has taken no entries beyond those that it has acknowledged.
type EntriesDeclined struct{ By proto.NodeID }

func (c *Core) handleEntriesDeclined(e EntriesDeclined) {
	if p := c.Peer(e.By); p != nil {
		p.probe(p.match + 1)
	}
}
