package raft

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"
)

// replicate sends a follower what it lacks, as far as its window allows.
//
// Entries that are not in memory are read first, and handleEntriesRead sends them. Until then the
// follower gets only heartbeats. Such reads are paced unless commands wait for this follower. While
// a follower is probed nothing is read, because a message without entries is enough to find where
// the logs agree. A follower that lacks compacted entries gets a snapshot.
//
// A new commit index is announced without entries one batch of steps later, because entries that
// carry it may follow at once.
func (c *core) replicate(now time.Duration, p *progress) {
	if p.disk == awaitedDisk {
		return
	}
	if c.lacksCompacted(p) && !p.otherDisk {
		if !p.removed {
			c.sendSnapshot(now, p)
		}
		return
	}
	c.endTransfer(p) // it needs none
	p.paced = false
	for !p.otherDisk && !p.reading && now >= p.retryAt && c.windowHasRoom(p) {
		var entries Entries
		switch inMemory := p.next >= c.log.cachedFrom(); {
		case inMemory:
			entries = c.log.from(p.next, c.batchBytes(p))
		case !p.probing && now < c.due(p) && c.majorityIsAhead(now, p):
			p.paced = true
			return
		case !p.probing:
			p.reading = true
			c.out.reads = append(c.out.reads, read{p.id, c.currentTerm, p.next, c.log.cachedFrom() - 1, c.batchBytes(p)})
			return
		}
		announce := min(c.announced, p.match) > p.sentCommit && len(p.inflight) == 0
		if entries.Len() == 0 && !announce && !(p.probing && p.match < c.log.last()) {
			return
		}
		c.sendEntries(now, p, entries)
	}
}

// lacksCompacted reports whether a follower lacks, or may lack, entries that are compacted.
func (c *core) lacksCompacted(p *progress) bool { return p.next < c.log.firstKept() }

// due returns when the next chunk of a snapshot, or the next entries that must be read, may be sent
// to a follower.
func (c *core) due(p *progress) time.Duration {
	if p.transfer != nil {
		return p.transfer.pace.due(0, c.settings.snapshotRate)
	}
	return p.pace.due(c.log.grown, c.settings.snapshotRate)
}

// majorityIsAhead reports whether a majority in contact has more of the log than a follower. In
// that case a slow follower delays no commit.
func (c *core) majorityIsAhead(now time.Duration, follower *progress) bool {
	matched := c.reached(uint64(c.log.durable), func(p *progress) uint64 {
		if p != follower && now < p.contact+c.settings.electionTimeout {
			return uint64(p.match)
		}
		return 0
	})
	return Index(matched) > follower.match
}

// sendEntries sends a follower the next entries that it needs, or a message without entries.
func (c *core) sendEntries(now time.Duration, p *progress, entries Entries) {
	prevTerm, ok := c.log.term(p.next - 1)
	if !ok {
		panic(fmt.Sprintf("raft: next index %d of %s is not in the log from %d to %d", p.next, p.id, c.log.firstKept(), c.log.last()))
	}
	message := &AppendEntries{
		Header: c.header(p.id, p.disk), Term: c.currentTerm,
		PrevLogIndex: p.next - 1, PrevLogTerm: prevTerm, Entries: entries,
		LeaderCommit: c.commitIndex, LeaderAddress: c.settings.address,
	}
	r := request{to: p.id, message: message, term: c.currentTerm, role: c.role, timeout: c.ackTimeout(p, entries.Size())}
	c.out.requests = append(c.out.requests, r)
	last := p.next - 1 + Index(entries.Len())
	p.inflight = append(p.inflight, flight{p.next - 1, last, entries.Size(), now})
	p.bytes += entries.Size()
	p.sentCommit = min(c.commitIndex, last)
	if !p.probing {
		p.next = last + 1 // optimistically
	}
}

// handleEntriesRead sends the entries that were read for a follower, if it still needs them. The
// node stops if its log cannot be read, or differs from what was written. The result of a read in
// an earlier term is ignored, because the entries may have been replaced since.
func (c *core) handleEntriesRead(now time.Duration, e entriesRead) {
	p := c.peer(e.peer)
	if p == nil || e.term != c.currentTerm {
		return
	}
	p.reading = false
	if e.first < c.log.firstKept() {
		return // it needs a snapshot
	}
	err := e.err
	if err == nil {
		err = c.log.terms.check(e.entries, e.first, e.last)
	}
	switch {
	case errors.Is(err, ErrCompacted):
		p.lastError = wordsOf(err)
		p.retryAt = now + c.settings.heartbeatInterval
	case err != nil:
		_ = c.fail(fmt.Errorf("raft: node %s cannot read entries %d to %d of its log: %w", c.settings.id, e.first, e.last, err))
	case p.next == e.first && !p.probing && !p.otherDisk && now >= p.retryAt:
		entries := entriesFrom(e.entries, e.first, e.maxBytes)
		c.sendEntries(now, p, entries)
		p.pace.spend(now, entries.Size(), c.log.grown, c.settings.snapshotRate, c.settings.maxInflightBytes)
	}
}

// windowHasRoom reports whether one more message may be sent to a follower.
func (c *core) windowHasRoom(p *progress) bool {
	if len(p.inflight) == 0 {
		return true
	}
	return !p.probing && len(p.inflight) < c.settings.maxInflightMessages && p.bytes < c.settings.maxInflightBytes
}

// handleProposal appends commands to the leader's log.
func (c *core) handleProposal(e proposed) {
	if c.role != Leader {
		panic(fmt.Sprintf("raft: proposal to %s, which is a %s", c.settings.id, c.role))
	}
	c.log.appendRun(run{term: c.currentTerm, first: c.log.last() + 1, count: e.count, body: e.body}.summed())
}

// handleAppendEntries implements the receiver of AppendEntries (§3.5).
func (c *core) handleAppendEntries(now time.Duration, r *AppendEntries, respond responder) {
	if !c.followLeader(now, r.Term, &r.Header, r.LeaderAddress) {
		c.rejectAppend(r, respond, 0, 0)
		return
	}
	c.leaderCommit.raise(r.LeaderCommit)
	entries := r.Entries
	isSame := isSameFounding(r.Founding, c.configuration.founding)
	if !isSame && r.PrevLogIndex > foundingIndex {
		c.rejectAppend(r, respond, foundingIndex, foundingTerm)
		return
	}
	if r.PrevLogIndex < c.log.compacted.Index {
		var err error
		if entries, err = c.afterCompacted(r); err != nil {
			c.replyError(respond, err)
			return
		}
	} else if !c.log.matches(r.PrevLogIndex, r.PrevLogTerm) {
		index, term := c.log.agreement(r.PrevLogIndex, r.PrevLogTerm)
		c.note("reject entries", r.From, "this log has no entry %d of term %d before them: the logs may agree up to %d", r.PrevLogIndex, r.PrevLogTerm, index)
		c.rejectAppend(r, respond, index, term)
		return
	}
	last := r.PrevLogIndex + Index(r.Entries.Len())
	fresh := c.missing(entries)
	if !isSame { // the founding that this node knows was abandoned, so equal terms prove nothing
		fresh = entriesFrom(entries, foundingIndex+1, math.MaxInt)
	}
	if len(fresh.runs) > 0 {
		if err := c.appendFresh(r.From, fresh); err != nil {
			c.replyError(respond, err)
			return
		}
	}
	c.commitTo(min(r.LeaderCommit, last))
	if !c.leaderCommit.isSettled && c.log.matches(r.LeaderCommit, r.Term) {
		c.leaderCommit.settle(r.LeaderCommit)
	}
	c.reply(respond, &AppendResponse{Term: c.currentTerm, Success: true, Match: last, Incarnation: c.settings.incarnation}, c.promised(last))
}

func (c *core) rejectAppend(r *AppendEntries, respond responder, index Index, term Term) {
	c.reply(respond, &AppendResponse{
		Term: c.currentTerm, PrevLogIndex: r.PrevLogIndex,
		ConflictIndex: index, ConflictTerm: term, Incarnation: c.settings.incarnation,
	}, c.promised(0))
}

// afterCompacted returns the entries of a late message that are not compacted here. The compacted
// ones, and the entry before them, are committed, so both logs agree on them (§3.6.3, Leader
// Completeness). This is checked by the term of the last compacted entry, which no earlier one exceeds.
func (c *core) afterCompacted(r *AppendEntries) (Entries, error) {
	compacted, entries, last := c.log.compacted, r.Entries, EntryID{r.PrevLogIndex, r.PrevLogTerm}
	if covered := entriesUpTo(entries, compacted.Index); len(covered.runs) > 0 {
		last = EntryID{lastIndex(covered), covered.runs[len(covered.runs)-1].term}
	}
	if last.Term > compacted.Term || last.Index == compacted.Index && last.Term != compacted.Term {
		return Entries{}, c.refuseToReplace(r.From, last.Index)
	}
	return entriesFrom(entries, compacted.Index+1, math.MaxInt), nil
}

// missing returns the entries from the first one on that the log does not have. Those before it are
// left alone, because a late message must not remove the entries that came after it.
func (c *core) missing(entries Entries) Entries {
	for i, r := range entries.runs {
		if c.log.matches(r.last(), r.term) {
			continue // and so does everything before it (Log Matching)
		}
		known := 0
		for c.log.matches(r.first+Index(known), r.term) {
			known++
		}
		if known == 0 {
			return Entries{entries.runs[i:]}
		}
		_, r = r.split(known)
		return Entries{append([]run{r}, entries.runs[i+1:]...)}
	}
	return Entries{}
}

// appendFresh appends entries that the log does not have, in place of conflicting ones. It refuses
// to replace a committed entry, because then a node has lost data that it had promised to keep.
func (c *core) appendFresh(from NodeID, fresh Entries) error {
	first := fresh.First()
	if first <= c.commitIndex {
		return c.refuseToReplace(from, first)
	}
	if first <= c.log.last() {
		c.note("replace entries", from, "entries %d to %d conflict with its own", first, c.log.last())
		c.rollBack(first)
	}
	if err := c.log.replaceFrom(fresh); err != nil {
		panic(err) // impossible, since the entries follow one that the log has
	}
	return c.adoptFrom(fresh)
}

func (c *core) refuseToReplace(from NodeID, index Index) error {
	return c.fail(fmt.Errorf("raft: node %s: leader %s of term %d sent an entry %d that conflicts with the committed one (commit index %d): a member lost data, or members of two clusters were mixed", c.settings.id, from, c.currentTerm, index, c.commitIndex))
}

// commitTo raises the commit index, which never falls. Once it covers the first entry of a
// founding, this node follows no other founding. A record of that is durable before anything is
// applied.
func (c *core) commitTo(index Index) {
	before := c.commitIndex
	c.commitIndex = max(before, min(index, c.log.last()))
	if before <= foundingIndex && c.commitIndex > foundingIndex && c.configuration.founding > 0 {
		c.founded = c.noteChange()
	}
}

// handleAppendResponse learns from a follower's answer where the logs agree.
func (c *core) handleAppendResponse(now time.Duration, e answered) {
	r := e.response.(*AppendResponse)
	if c.stepsDownFor(now, e.from, r.Term) || c.role != Leader || e.term != c.currentTerm || r.Term != c.currentTerm {
		return
	}
	p := c.peer(e.from)
	if p == nil {
		return
	}
	p.contact, p.lastError, p.stuck = now, "", ""
	p.retryAt = now // its stream has room again
	if r.Success {
		c.noteFastAck(now, p, r.Match)
		p.lastAck = now
		c.acknowledged(now, p, r.Match)
		return
	}
	stale := r.PrevLogIndex <= p.match || p.probing && r.PrevLogIndex != p.next-1
	if stale {
		return
	}
	index, _ := c.log.agreement(r.ConflictIndex, r.ConflictTerm)
	c.note("probe follower", e.from, "its log lacks entry %d: the logs may agree up to %d", r.PrevLogIndex, index)
	p.probe(min(index+1, r.PrevLogIndex))
}

// acknowledged records that a follower durably has the leader's log up to match.
func (c *core) acknowledged(now time.Duration, p *progress, match Index) {
	if match > c.log.last() {
		c.note("ignore acknowledgement", p.id, "it is of entry %d, the log ends at %d", match, c.log.last())
		return
	}
	p.removeUpTo(match)
	if p.probing && match >= p.next-1 {
		p.probing = false
		p.inflight, p.bytes = nil, 0
	}
	p.next = max(p.next, match+1)
	if match > p.match {
		p.match = match
		c.advanceCommit(now)
	}
}

// advanceCommit commits what a majority has on disk. The leader itself counts as far as its own
// disk has the log. Only an entry of the current term is committed by counting, and it commits all
// entries before it (§3.6.2).
func (c *core) advanceCommit(now time.Duration) {
	index := Index(c.reached(uint64(c.log.durable), func(p *progress) uint64 { return uint64(p.match) }))
	if index > c.commitIndex && c.log.matches(index, c.currentTerm) {
		c.commitTo(index)
		c.configurationCommitted(now)
	}
}

// handleAppendLost probes a follower after messages to it were lost. It waits for a heartbeat
// interval first, so that an unreachable peer costs one attempt in each.
func (c *core) handleAppendLost(now time.Duration, e appendLost) {
	p := c.peer(e.to)
	if p == nil || e.term != c.currentTerm {
		return
	}
	if e.err != nil {
		p.lastError = wordsOf(e.err)
	}
	p.mayHaveRestarted = true
	p.probeAgain()
	p.retryAt = now + c.settings.heartbeatInterval
}

// handleAppendUnsent takes back the messages from e.prev on, because the stream to the follower had
// no room for them. Earlier messages are in the stream and stay in the window.
func (c *core) handleAppendUnsent(now time.Duration, e appendUnsent) {
	p := c.peer(e.to)
	if p == nil || e.term != c.currentTerm {
		return
	}
	for n := len(p.inflight); n > 0 && p.inflight[n-1].prev >= e.prev; n-- {
		p.bytes -= p.inflight[n-1].bytes
		p.inflight = p.inflight[:n-1]
	}
	p.sentCommit = min(p.sentCommit, e.prev)
	p.next = min(p.next, max(p.match, e.prev)+1)
	p.lastError = cmp.Or(p.lastError, "its append stream is full")
	p.retryAt = now + c.settings.heartbeatInterval
}

// ackTimeout returns how long a follower may take to acknowledge entries of a given size, from when
// it acknowledged the entries before them. After that they are sent again. It allows two election
// timeouts, and the time that a slow link needs for the bytes.
//
// If a reachable follower exceeds it, the leader takes its link to be half as fast. It makes
// batches a quarter as large and chunks of snapshots half as large, up to maxSlow times. A stream
// may also be stuck instead of slow, so small messages never wait for much longer.
func (c *core) ackTimeout(p *progress, bytes int) time.Duration {
	const slowLink = 512 << 10 // bytes per second
	return 2*c.settings.electionTimeout + time.Duration(bytes)*time.Second/slowLink<<p.slow
}

const maxSlow = 6

// batchBytes returns the largest size of the entries in one message to a follower.
func (c *core) batchBytes(p *progress) int { return c.settings.maxBatchBytes >> (2 * p.slow) }

// noteFastAck takes a follower's link to be faster again if it acknowledges in less than an eighth
// of its timeout.
func (c *core) noteFastAck(now time.Duration, p *progress, match Index) {
	if p.slow == 0 || len(p.inflight) == 0 || p.inflight[0].last > match {
		return
	}
	first := p.inflight[0]
	if took := now - max(first.sent, p.lastAck); 8*took < c.ackTimeout(p, first.bytes) {
		p.slow--
	}
}

// checkStreams gives up on messages that were not acknowledged in time. Their stream may be stuck,
// or may have lost a message.
func (c *core) checkStreams(now time.Duration) {
	for _, p := range c.peers {
		if len(p.inflight) == 0 {
			continue
		}
		first := p.inflight[0]
		waits := now - max(first.sent, p.lastAck)
		if waits >= c.ackTimeout(p, first.bytes) {
			logged := p.stuck != "" // do not log it again until the follower acknowledges something
			p.stuck = fmt.Sprintf("entries up to %d were not acknowledged for %v", first.last, waits)
			if !logged {
				c.note("probe follower", p.id, "%s", p.stuck)
			}
			p.probeAgain()
			if now < p.contact+c.settings.electionTimeout {
				p.slow = min(p.slow+1, maxSlow)
			}
			c.out.resets = append(c.out.resets, p.id)
		}
	}
}
