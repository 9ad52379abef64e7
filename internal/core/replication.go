package core

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// replicate sends a follower what it lacks, as far as its window allows.
//
// Entries that are not in memory are read first, and handleEntriesRead sends them. Until then the
// follower gets only heartbeats. Such reads are paced unless commands wait for this follower. While
// a follower is probed nothing is read, because a message without entries is enough to find where
// the logs agree. A follower that lacks compacted entries gets a snapshot.
//
// A new commit index is announced without entries when [commitNotice] allows it.
func (c *Core) replicate(now time.Duration, p *progress) {
	p.awaitsTransfer, p.paced = false, false
	if c.yieldStuckTransfer(now, p); p.disk == proto.AwaitedDisk || p.restsUntil > 0 {
		return
	}
	if c.lacksCompacted(p) && !p.otherDisk {
		if !p.removed {
			c.sendSnapshot(now, p)
		}
		return
	}
	c.endTransfer(p) // it needs none
	if c.awaitsSpareBatch(p) {
		return
	}
	for !p.otherDisk && !p.reading && now >= p.retryAt && c.windowHasRoom(p) {
		var entries proto.Entries
		switch {
		case c.log.IsCached(p.next):
			entries = c.log.From(p.next, c.batchBytes(p))
		case !p.probing && now < c.due(p) && c.majorityIsAhead(now, p):
			p.paced = true
			return
		case !p.probing:
			p.reading = true
			c.out.Reads = append(c.out.Reads, LogRead{p.id, c.currentTerm, p.next, c.log.CachedFrom() - 1, c.readBytes(p)})
			return
		}
		announce := min(c.notice.index, p.match) > p.sentCommit && len(p.inflight) == 0
		if entries.Len() == 0 && !announce && !(p.probing && p.match < c.log.Last()) {
			return
		}
		c.sendEntries(now, p, entries)
	}
}

// lacksCompacted reports whether a follower lacks, or may lack, entries that are compacted.
func (c *Core) lacksCompacted(p *progress) bool { return p.next < c.log.FirstKept() }

// due returns when the next chunk of a snapshot, or the next entries that must be read, may be sent
// to a follower.
func (c *Core) due(p *progress) time.Duration {
	if p.transfer != nil {
		return p.transfer.pace.due(0, c.snapshotRate())
	}
	return p.pace.due(c.log.Grown(), c.snapshotRate())
}

// majorityIsAhead reports whether a majority in contact has more of the log than a follower. In
// that case a slow follower delays no commit.
func (c *Core) majorityIsAhead(now time.Duration, follower *progress) bool {
	matched := c.quorumValue(uint64(c.log.Durable()), func(p *progress) uint64 {
		if p != follower && now < p.contact+c.settings.ElectionTimeout {
			return uint64(p.match)
		}
		return 0
	})
	return proto.Index(matched) > follower.match
}

// sendEntries sends a follower the next entries that it needs, or a message without entries.
func (c *Core) sendEntries(now time.Duration, p *progress, entries proto.Entries) {
	prevTerm, ok := c.log.Term(p.next - 1)
	if !ok {
		panic(fmt.Sprintf("raft: next index %d of %s is not in the log from %d to %d", p.next, p.id, c.log.FirstKept(), c.log.Last()))
	}
	message := &proto.AppendEntries{
		Header: c.header(p.id, p.disk), Term: c.currentTerm,
		PrevLogIndex: p.next - 1, PrevLogTerm: prevTerm, Entries: entries,
		LeaderCommit: c.commitIndex, LeaderAddress: c.settings.Address,
	}
	r := Request{To: p.id, Message: message, Term: c.currentTerm, role: c.role, Timeout: c.ackTimeout(p, entries.Size())}
	c.out.requests = append(c.out.requests, r)
	last := p.next - 1 + proto.Index(entries.Len())
	p.inflight = enqueue(p.inflight, inflightAppend{p.next - 1, last, entries.Size(), now})
	p.bytes += entries.Size()
	p.sentCommit = min(c.commitIndex, last)
	if !p.probing {
		p.next = last + 1 // optimistically
	}
}

// handleEntriesRead sends the entries that were read for a follower, if it still needs them. The
// node stops if its log cannot be read, or differs from what was written. The result of a read in
// an earlier term is ignored, because the entries may have been replaced since.
func (c *Core) handleEntriesRead(now time.Duration, e EntriesRead) {
	p := c.peer(e.peer)
	if p == nil || e.term != c.currentTerm {
		return
	}
	p.reading = false
	if e.First < c.log.FirstKept() {
		return // it needs a snapshot
	}
	err := e.Err
	if err == nil {
		err = c.log.Terms().Check(e.Entries, e.First, e.Last)
	}
	switch {
	case errors.Is(err, proto.ErrCompacted):
		p.lastError = proto.ErrorText(err)
		p.retryAt = now + c.settings.HeartbeatInterval
	case err != nil:
		_ = c.fail(fmt.Errorf("raft: node %s cannot read entries %d to %d of its log: %w", c.settings.ID, e.First, e.Last, err))
	case p.next == e.First && !p.probing && !p.otherDisk && now >= p.retryAt:
		entries := proto.EntriesFrom(e.Entries, e.First, e.MaxBytes)
		c.sendEntries(now, p, entries)
		p.pace.spend(now, entries.Size(), c.log.Grown(), c.snapshotRate(), c.inflightBytes())
	}
}

// windowHasRoom reports whether one more message may be sent to a follower.
func (c *Core) windowHasRoom(p *progress) bool {
	if len(p.inflight) == 0 {
		return true
	}
	if p.match < p.narrowUpTo && p.bytes >= p.narrowBytes {
		return false
	}
	return !p.probing && len(p.inflight) < c.settings.MaxInflightMessages && p.bytes < c.inflightBytes()
}

// handleProposal appends commands to the leader's log.
func (c *Core) handleProposal(now time.Duration, e commandsProposed) {
	if c.role != proto.Leader {
		panic(fmt.Sprintf("raft: proposal to %s, which is a %s", c.settings.ID, c.role))
	}
	c.addToSpareBatch(now, len(e.body)+raftlog.RunBytes)
	c.log.AppendRun(proto.EntryRun{Term: c.currentTerm, First: c.log.Last() + 1, Count: e.count, Body: e.body}.WithChecksum())
	c.room.spend(int64(len(e.body) + raftlog.RunOverhead))
	c.notice.noteCommand(now, c.commitIndex, c.noticeDelay())
}

// handleAppendEntries implements the receiver of AppendEntries (§3.5).
func (c *Core) handleAppendEntries(now time.Duration, r *proto.AppendEntries, respond proto.Responder) {
	if !c.followLeader(now, r.Term, &r.Header, r.LeaderAddress) {
		c.rejectAppend(r, respond, 0, 0)
		return
	}
	c.leaderCommit.raise(r.LeaderCommit)
	entries := r.Entries
	isSame := IsSameFounding(r.Founding, c.configuration.Founding)
	if !isSame && r.PrevLogIndex > FoundingIndex {
		c.rejectAppend(r, respond, FoundingIndex, FoundingTerm)
		return
	}
	if r.PrevLogIndex < c.log.Compacted().Index {
		var err error
		if entries, err = c.afterCompacted(r); err != nil {
			c.replyError(respond, err)
			return
		}
	} else if !c.log.Matches(r.PrevLogIndex, r.PrevLogTerm) {
		index, term := c.log.LastPossibleMatch(r.PrevLogIndex, r.PrevLogTerm)
		c.info("reject entries", r.From, "this log has no entry %d of term %d before them: the logs may agree up to %d", r.PrevLogIndex,
			r.PrevLogTerm, index)
		c.rejectAppend(r, respond, index, term)
		return
	}
	last := r.PrevLogIndex + proto.Index(r.Entries.Len())
	fresh := c.missing(entries)
	if !isSame { // the founding that this node knows was abandoned, so equal terms prove nothing
		fresh = proto.EntriesFrom(entries, FoundingIndex+1, math.MaxInt)
	}
	c.limitCatchUp(fresh, r.LeaderCommit)
	taken := c.fitting(fresh)
	lacksRoom := taken.Len() < fresh.Len()
	if lacksRoom {
		last, fresh = fresh.First()-1+proto.Index(taken.Len()), taken
	}
	if len(proto.RunsOf(fresh)) > 0 {
		if err := c.appendFresh(r.From, fresh); err != nil {
			c.replyError(respond, err)
			return
		}
	}
	c.commitTo(min(r.LeaderCommit, last))
	if !c.leaderCommit.isConfirmed && c.log.Matches(r.LeaderCommit, r.Term) {
		c.leaderCommit.confirm(r.LeaderCommit)
	}
	if lacksRoom {
		c.refuseForRoom(respond, last)
		return
	}
	c.reply(respond, &proto.AppendResponse{Term: c.currentTerm, Success: true, Match: last, Incarnation: c.settings.Incarnation}, c.promised(last))
}

func (c *Core) rejectAppend(r *proto.AppendEntries, respond proto.Responder, index proto.Index, term proto.Term) {
	c.reply(respond, &proto.AppendResponse{
		Term: c.currentTerm, PrevLogIndex: r.PrevLogIndex,
		ConflictIndex: index, ConflictTerm: term, Incarnation: c.settings.Incarnation,
	}, c.promised(0))
}

// afterCompacted returns the entries of a late message that are not compacted here. The compacted
// ones, and the entry before them, are committed, so both logs agree on them (§3.6.3, Leader
// Completeness). This is checked by the term of the last compacted entry, which no earlier one exceeds.
func (c *Core) afterCompacted(r *proto.AppendEntries) (proto.Entries, error) {
	compacted, entries, last := c.log.Compacted(), r.Entries, proto.EntryID{Index: r.PrevLogIndex, Term: r.PrevLogTerm}
	if covered := proto.EntriesUpTo(entries, compacted.Index); len(proto.RunsOf(covered)) > 0 {
		last = proto.EntryID{Index: proto.LastIndex(covered), Term: proto.RunsOf(covered)[len(proto.RunsOf(covered))-1].Term}
	}
	if last.Term > compacted.Term || last.Index == compacted.Index && last.Term != compacted.Term {
		return proto.Entries{}, c.refuseToReplace(r.From, last.Index)
	}
	return proto.EntriesFrom(entries, compacted.Index+1, math.MaxInt), nil
}

// missing returns the entries from the first one on that the log does not have. Those before it are
// left alone, because a late message must not remove the entries that came after it.
func (c *Core) missing(entries proto.Entries) proto.Entries {
	for i, r := range proto.RunsOf(entries) {
		if c.log.Matches(r.Last(), r.Term) {
			continue // and so does everything before it (Log Matching)
		}
		known := 0
		for c.log.Matches(r.First+proto.Index(known), r.Term) {
			known++
		}
		if known == 0 {
			return proto.EntriesOfRuns(proto.RunsOf(entries)[i:])
		}
		_, r = r.Split(known)
		return proto.EntriesOfRuns(append([]proto.EntryRun{r}, proto.RunsOf(entries)[i+1:]...))
	}
	return proto.Entries{}
}

// appendFresh appends entries that the log does not have, in place of conflicting ones. It refuses
// to replace a committed entry, because then a node has lost data that it had promised to keep.
func (c *Core) appendFresh(from proto.NodeID, fresh proto.Entries) error {
	first := fresh.First()
	if first <= c.commitIndex {
		return c.refuseToReplace(from, first)
	}
	if first <= c.log.Last() {
		c.info("replace entries", from, "entries %d to %d conflict with its own", first, c.log.Last())
		c.rollBack(first)
	}
	if err := c.log.ReplaceFrom(fresh); err != nil {
		panic(err) // impossible, since the entries follow one that the log has
	}
	return c.adoptFrom(fresh)
}

func (c *Core) refuseToReplace(from proto.NodeID, index proto.Index) error {
	return c.fail(fmt.Errorf("raft: node %s: leader %s of term %d sent an entry %d that conflicts with the committed one (commit index %d): a member lost data, or members of two clusters were mixed",
		c.settings.ID, from, c.currentTerm, index, c.commitIndex))
}

// commitTo raises the commit index, which never falls. Once it covers the first entry of a
// founding, this node follows no other founding. A record of that is durable before anything is
// applied.
func (c *Core) commitTo(index proto.Index) {
	before := c.commitIndex
	c.commitIndex = max(before, min(index, c.log.Last()))
	if before <= FoundingIndex && c.commitIndex > FoundingIndex && c.configuration.Founding > 0 {
		c.founded = c.noteChange()
	}
}

// handleAppendResponse learns from a follower's answer where the logs agree.
func (c *Core) handleAppendResponse(now time.Duration, e *ResponseReceived) {
	r := e.Response.(*proto.AppendResponse)
	if c.stepsDownFor(now, e.From, r.Term) || c.role != proto.Leader || e.Term != c.currentTerm || r.Term != c.currentTerm {
		return
	}
	p := c.peer(e.From)
	if p == nil {
		return
	}
	p.contact, p.lastError, p.stuck = now, "", ""
	if r.Success || !p.isFull { // it rejects what was sent after the entries that it had no room for
		p.retryAt = now // its stream has room again
	}
	if r.Success {
		c.noteFastAck(now, p, r.Match)
		c.timeRoundTrip(now, p, r.Match)
		p.lastAck = now
		c.acknowledged(now, p, r.Match)
		if r.DiskFull {
			c.pauseForRoom(now, p)
		}
		return
	}
	stale := r.PrevLogIndex <= p.match || p.probing && r.PrevLogIndex != p.next-1
	if stale {
		return
	}
	index, _ := c.log.LastPossibleMatch(r.ConflictIndex, r.ConflictTerm)
	c.info("probe follower", e.From, "its log lacks entry %d: the logs may agree up to %d", r.PrevLogIndex, index)
	p.probe(min(index+1, r.PrevLogIndex))
}

// acknowledged records that a follower durably has the leader's log up to match.
func (c *Core) acknowledged(now time.Duration, p *progress, match proto.Index) {
	if match > c.log.Last() {
		c.info("ignore acknowledgement", p.id, "it is of entry %d, the log ends at %d", match, c.log.Last())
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
func (c *Core) advanceCommit(now time.Duration) {
	index := c.storedByMajority(c.log.Durable())
	if index > c.commitIndex && c.log.Matches(index, c.currentTerm) {
		c.commitTo(index)
		c.notice.noteCommit(now)
		c.chooseSpares()
		c.configurationCommitted(now)
	}
}

// storedByMajority returns the last entry that a majority has on disk, if this leader has those up to own.
func (c *Core) storedByMajority(own proto.Index) proto.Index {
	return proto.Index(c.quorumValue(uint64(own), func(p *progress) uint64 { return uint64(p.match) }))
}

// handleAppendLost probes a follower after messages to it were lost. It waits for a heartbeat
// interval first, so that an unreachable peer costs one attempt in each.
func (c *Core) handleAppendLost(now time.Duration, e AppendLost) {
	p := c.peer(e.To)
	if p == nil || e.Term != c.currentTerm {
		return
	}
	if p.restsUntil == Never && len(p.inflight) == 0 { // an empty stream has broken, as have those of all other sleepers
		return
	}
	if e.Err != nil {
		p.lastError = proto.ErrorText(e.Err)
	}
	if errors.Is(e.Err, proto.ErrOverloaded) {
		p.narrow(c.log.Last())
	}
	p.mayHaveRestarted = true
	p.probeAgain()
	p.retryAt = now + c.settings.HeartbeatInterval
}

// handleAppendUnsent takes back the messages from e.Prev on, because the stream to the follower had
// no room for them. Earlier messages are in the stream and stay in the window.
func (c *Core) handleAppendUnsent(now time.Duration, e AppendUnsent) {
	p := c.peer(e.To)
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
// it acknowledged the entries before them. After that they are sent again. It allows two election
// timeouts, and the time that a slow link needs for the bytes.
//
// If a reachable follower exceeds it, the leader assumes that its link is half as fast. It makes batches a quarter
// as large and chunks of snapshots half as large, up to maxSlow times. A stream may also be stuck instead of slow,
// so small messages never wait for much longer.
func (c *Core) ackTimeout(p *progress, bytes int) time.Duration {
	const slowLink = 512 << 10 // bytes per second
	return 2*c.settings.ElectionTimeout + time.Duration(bytes)*time.Second/slowLink<<p.slow
}

const maxSlow = 6

// batchBytes returns the largest size of the entries in one message to a follower.
func (c *Core) batchBytes(p *progress) int {
	if p.isFull {
		return min(c.settings.MaxBatchBytes, fullFollowerBatch)
	}
	return c.settings.MaxBatchBytes >> (2 * p.slow)
}

// noteFastAck assumes that a follower's link is faster again if it acknowledges in less than an eighth of its
// timeout.
func (c *Core) noteFastAck(now time.Duration, p *progress, match proto.Index) {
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
func (c *Core) checkStreams(now time.Duration) {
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
				c.info("probe follower", p.id, "%s", p.stuck)
			}
			p.probeAgain()
			if now < p.contact+c.settings.ElectionTimeout {
				p.slow = min(p.slow+1, maxSlow)
			}
			c.out.Resets = append(c.out.Resets, p.id)
		}
	}
}
