package core

import (
	"errors"
	"fmt"
	"math"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// replicate sends a follower what it lacks, as far as its window allows (§3.5). One that lacks compacted entries gets a
// snapshot (§5.1).
//
// Entries that are not in memory are read first, and handleEntriesRead sends them. While a follower is probed nothing is
// read, because a message without entries is enough to find where the logs agree.
func (c *Core) replicate(now time.Duration, p *Progress) {
	p.awaitsTransfer, p.awaitsView, p.paced = false, false, false
	if p.incarnation == proto.AwaitedIncarnation || now < p.limit.SendAt {
		return
	}
	if c.NeedsSnapshot(p) && !p.otherIncarnation {
		switch {
		case p.removed || c.IsWitness():
		case p.isWitness:
			c.sendStub(now, p)
		default:
			c.sendSnapshot(now, p)
		}
		return
	}
	c.endTransfer(p) // it needs none
	for {
		next := c.openingFor(now, p)
		var entries proto.Entries
		switch {
		case now < next.from:
			p.paced = next.isPaced
			return
		case c.log.IsCached(p.next):
			entries = c.log.From(p.next, next.bytes)
		case !p.probing:
			p.reading = true
			c.out.Reads = append(c.out.Reads, LogRead{p.id, c.currentTerm, p.next, c.log.CachedFrom() - 1, next.bytes})
			return
		}
		lacksCommit := min(c.commitDueTo(p), p.match) > p.sentCommit && len(p.inflight) == 0
		needsProbe := p.probing && p.match < c.log.Last()
		if entries.Len() == 0 && !lacksCommit && !needsProbe {
			return
		}
		c.sendEntries(now, p, entries)
	}
}

// commitDueTo returns the commit index that a follower gets even without entries.
func (c *Core) commitDueTo(p *Progress) proto.Index {
	if p.limit.AwaitsCommit {
		return c.commitIndex
	}
	return c.conditions.AnnouncedCommit
}

// LacksCompacted reports whether a follower lacks, or may lack, what precedes the log: compacted entries, or a state to begin with.
func (c *State) LacksCompacted(p *Progress) bool {
	return p.next < c.log.FirstKept() || p.refusesLog && p.match == 0
}

// NeedsSnapshot reports whether a follower gets a snapshot in place of entries.
func (c *State) NeedsSnapshot(p *Progress) bool {
	return c.LacksCompacted(p) || p.match < p.limit.SkipsTo || c.needsStub(p)
}

// sendEntries sends a follower the next entries that it needs, or a message without entries.
func (c *Core) sendEntries(now time.Duration, p *Progress, entries proto.Entries) {
	prevTerm, ok := c.log.Term(p.next - 1)
	if !ok {
		panic(fmt.Sprintf("raft: next index %d of %s is not in the log from %d to %d", p.next, p.id, c.log.FirstKept(), c.log.Last()))
	}
	message := &proto.AppendEntries{
		Header: c.Header(p.id, p.incarnation), Term: c.currentTerm,
		PrevLogIndex: p.next - 1, PrevLogTerm: prevTerm, Entries: entries,
		LeaderCommit: c.commitIndex, LeaderAddress: c.settings.Address,
	}
	last := p.next - 1 + proto.Index(entries.Len())
	proto.ForFollowerIn(message).IsAwaited = last < c.commitIndex && c.commitsWaitFor(now, p)
	c.sendWithin(c.ackTimeout(p, entries.Size()), p.id, message)
	p.inflight = Enqueue(p.inflight, inflightAppend{p.next - 1, last, entries.Size(), now})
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
	p := c.Peer(e.Peer)
	if p == nil || e.Term != c.currentTerm {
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
		_ = c.Fail(fmt.Errorf("raft: node %s cannot read entries %d to %d of its log: %w", c.settings.ID, e.First, e.Last, err))
	case p.next == e.First && !p.probing && !p.otherIncarnation && now >= p.opensAt():
		entries := proto.EntriesFrom(e.Entries, e.First, e.MaxBytes)
		c.sendEntries(now, p, entries)
		if c.majorityIsAhead(now, p) { // a debt would stall it later
			p.pace.spend(now, entries.Size(), c.log.Grown(), c.conditions.CatchUpRate, c.inflightBytes(p))
		}
	}
}

// handleProposal appends commands to the leader's log.
func (c *Core) handleProposal(e CommandsProposed) {
	if c.role != proto.Leader {
		panic(fmt.Sprintf("raft: proposal to %s, which is a %s", c.settings.ID, c.role))
	}
	c.log.AppendRun(proto.EntryRun{Term: c.currentTerm, First: c.log.Last() + 1, Count: e.Count, Body: e.Body}.WithChecksum())
}

// ComparisonMark is the data of an EntryNoop at which states are compared.
const ComparisonMark = "compare"

// MarkProposed makes a leader append a mark.
type MarkProposed struct{}

func (c *Core) handleMarkProposed() {
	c.handleProposal(CommandsProposed{1, proto.AppendEntry(nil, proto.EntryNoop, []byte(ComparisonMark))})
	c.marked = c.log.Last()
}

// handleAppendEntries implements the receiver of AppendEntries (§3.5, figure 3.1).
func (c *Core) handleAppendEntries(now time.Duration, r *proto.AppendEntries, respond proto.Responder) {
	if !c.followLeader(now, r.Term, &r.Header, r.LeaderAddress) {
		c.rejectAppend(r, respond, proto.EntryID{})
		return
	}
	switch {
	case c.conditions.AsksForSnapshot: // the leader probes back to the beginning of its log, see [Progress.refusesLog]
		c.rejectAppend(r, respond, proto.EntryID{})
		return
	case r.PrevLogIndex > BootstrapIndex && c.isOfOtherBootstrap(r): // checkHeader allows that until this node's own is committed
		c.rejectAppend(r, respond, proto.EntryID{Index: BootstrapIndex, Term: BootstrapTerm})
		return
	case r.PrevLogIndex < c.log.Compacted().Index: // that entry is committed, so it matches and the rest is taken
		if err := c.checkCompacted(r); err != nil {
			c.replyError(respond, err)
			return
		}
	case !c.log.Matches(r.PrevLogIndex, r.PrevLogTerm):
		index, term := c.log.LastPossibleMatch(r.PrevLogIndex, r.PrevLogTerm)
		c.Info("reject entries", r.From, "this log has no entry %d of term %d before them: the logs may agree up to %d", r.PrevLogIndex,
			r.PrevLogTerm, index)
		c.rejectAppend(r, respond, proto.EntryID{Index: index, Term: term})
		return
	}
	c.followRetention(proto.ForFollowerIn(r).RetainedFrom)
	if fresh := c.FreshEntries(r); len(proto.RunsOf(fresh)) > 0 {
		if err := c.appendFresh(r.From, fresh); err != nil {
			c.replyError(respond, err)
			return
		}
	}
	last := r.PrevLogIndex + proto.Index(r.Entries.Len())
	c.commitTo(min(r.LeaderCommit, last))
	c.followDeferred(now, proto.ForFollowerIn(r).IsAwaited)
	match := max(last, c.log.Compacted().Index) // those are committed, so the leader has them too (§3.6.3), and need not send them
	c.reply(respond, &proto.AppendResponse{Term: c.currentTerm, Success: true, Match: match, Incarnation: c.settings.Incarnation}, c.promised(match))
}

// isOfOtherBootstrap reports whether the sender's log and this one begin with different attempts to bootstrap the cluster.
// That of this node was abandoned then. The two share only entry 1, and equal terms of later entries prove nothing.
func (c *State) isOfOtherBootstrap(r *proto.AppendEntries) bool {
	return !IsSameBootstrap(r.Founding, c.configuration.Founding)
}

// FreshEntries returns the entries of a request that this node appends if it accepts it.
func (c *State) FreshEntries(r *proto.AppendEntries) proto.Entries {
	entries := r.Entries
	if compacted := c.log.Compacted().Index; r.PrevLogIndex < compacted {
		entries = proto.EntriesFrom(entries, compacted+1, math.MaxInt)
	}
	if c.isOfOtherBootstrap(r) {
		return proto.EntriesFrom(entries, BootstrapIndex+1, math.MaxInt)
	}
	return c.missing(entries)
}

// rejectAppend refuses entries. hint is the last entry at which the logs may agree, or zero.
func (c *Core) rejectAppend(r *proto.AppendEntries, respond proto.Responder, hint proto.EntryID) {
	c.reply(respond, &proto.AppendResponse{
		Term: c.currentTerm, PrevLogIndex: r.PrevLogIndex,
		ConflictIndex: hint.Index, ConflictTerm: hint.Term, Incarnation: c.settings.Incarnation,
	}, c.promised(0))
}

// checkCompacted checks a late message whose first entries are compacted here. The compacted
// ones, and the entry before them, are committed, so both logs agree on them (§3.6.3, Leader
// Completeness). This is checked by the term of the last compacted entry, which no earlier one exceeds.
func (c *Core) checkCompacted(r *proto.AppendEntries) error {
	compacted, entries, last := c.log.Compacted(), r.Entries, proto.EntryID{Index: r.PrevLogIndex, Term: r.PrevLogTerm}
	if covered := proto.EntriesUpTo(entries, compacted.Index); len(proto.RunsOf(covered)) > 0 {
		last = proto.EntryID{Index: proto.LastIndex(covered), Term: proto.RunsOf(covered)[len(proto.RunsOf(covered))-1].Term}
	}
	if last.Term > compacted.Term || last.Index == compacted.Index && last.Term != compacted.Term {
		return c.refuseToReplace(r.From, last.Index)
	}
	return nil
}

// missing returns the entries from the first one on that the log does not have. Those before it are
// left alone, because a late message must not remove the entries that came after it.
func (c *State) missing(entries proto.Entries) proto.Entries {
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
		c.Info("replace entries", from, "entries %d to %d conflict with its own", first, c.log.Last())
		c.rollBack(first)
	}
	if err := c.log.ReplaceFrom(fresh); err != nil {
		panic(err) // impossible, since the entries follow one that the log has
	}
	return c.adoptFrom(fresh)
}

func (c *Core) refuseToReplace(from proto.NodeID, index proto.Index) error {
	return c.Fail(fmt.Errorf("raft: node %s: leader %s of term %d sent an entry %d that conflicts with the committed one (commit index %d): a member lost data, or members of two clusters were mixed",
		c.settings.ID, from, c.currentTerm, index, c.commitIndex))
}

// commitTo raises the commit index, which never falls. Once it covers the first entry of a
// bootstrap, this node follows no other bootstrap. A record of that is durable before anything is
// applied.
func (c *Core) commitTo(index proto.Index) {
	before := c.commitIndex
	c.commitIndex = max(before, min(index, c.log.Last()))
	if before <= BootstrapIndex && c.commitIndex > BootstrapIndex && c.configuration.Founding > 0 {
		c.bootstrapped = c.NoteChange()
	}
}

// handleAppendResponse learns from a follower's answer where the logs agree.
func (c *Core) handleAppendResponse(now time.Duration, e *ResponseReceived) {
	r := e.Response.(*proto.AppendResponse)
	if c.stepsDownFor(now, e.From, r.Term) || c.role != proto.Leader || e.Term != c.currentTerm || r.Term != c.currentTerm {
		return
	}
	p := c.Peer(e.From)
	if p == nil {
		return
	}
	p.contact, p.lastError, p.stuck = now, "", ""
	p.retryAt = now // its stream has capacity again
	if r.Success {
		c.noteFastAck(now, p, r.Match)
		p.lastAck = now
		c.acknowledged(now, p, r.Match)
		return
	}
	p.refusesLog = p.refusesLog || r.PrevLogIndex == 0
	stale := r.PrevLogIndex <= p.match || p.probing && r.PrevLogIndex != p.next-1
	if stale {
		return
	}
	index, _ := c.log.LastPossibleMatch(r.ConflictIndex, r.ConflictTerm)
	c.Info("probe follower", e.From, "its log lacks entry %d: the logs may agree up to %d", r.PrevLogIndex, index)
	p.probe(min(index+1, r.PrevLogIndex))
}

// acknowledged records that a follower durably has the leader's log up to match.
func (c *Core) acknowledged(now time.Duration, p *Progress, match proto.Index) {
	if match > c.log.Last() {
		c.Info("ignore acknowledgement", p.id, "it is of entry %d, the log ends at %d", match, c.log.Last())
		return
	}
	p.removeUpTo(match)
	if p.probing && match >= p.next-1 {
		p.probing = false
		p.inflight, p.bytes = nil, 0
	}
	p.next = max(p.next, match+1)
	p.match = max(p.match, match)
	if match > c.commitIndex {
		c.advanceCommit(now)
	}
}

// advanceCommit commits what a majority has on disk. The leader itself counts as far as its own
// disk has the log. Only an entry of the current term is committed by counting, and it commits all
// entries before it (§3.6.2).
func (c *Core) advanceCommit(now time.Duration) {
	index := c.StoredByMajority(c.log.Durable())
	if index > c.commitIndex && c.log.Matches(index, c.currentTerm) {
		c.commitTo(index)
		c.configurationCommitted(now)
	}
}

// StoredByMajority returns the last entry that a majority has on disk, if this leader has those up to own.
func (c *State) StoredByMajority(own proto.Index) proto.Index {
	return proto.Index(c.QuorumValue(uint64(own), func(p *Progress) uint64 { return uint64(p.match) }))
}

// EntryOutcome reports whether an entry is committed, and whether that is decided. The term of the
// committed entry at its index decides. If that term is not known, the entries around it may
// decide, because terms never decrease along a log. The entry can never be committed if an earlier
// index has a committed entry of a later term, or a later index one of an earlier term.
func (c *State) EntryOutcome(id proto.EntryID) (committed, decided bool, err error) {
	if id.Index > c.commitIndex {
		last, _ := c.log.Term(c.commitIndex)
		// A recovery gives a decided restore a later term and index, and its caller may ask for the earlier ones.
		return false, last > id.Term && !c.configuration.Restore.IsDecided(), nil
	}
	term, known := c.log.Term(id.Index)
	wasKept, gapTells := c.configuration.Gap.Outcome(id)
	switch {
	case known:
		return term == id.Term, true, nil
	case gapTells && c.configuration.Gap.End() <= c.commitIndex:
		return wasKept, true, nil
	case c.log.Compacted().Term < id.Term:
		return false, true, nil
	default:
		return false, true, fmt.Errorf("raft: node %s: %w: entry %d of a log that starts at %d",
			c.settings.ID, proto.ErrCompacted, id.Index, c.log.FirstKept())
	}
}
