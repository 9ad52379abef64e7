package core

import (
	"errors"
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Snapshots (thesis ch. 5), the core's part. A leader sends its newest snapshot to a follower that
// needs compacted entries, one chunk after another. The follower gathers the chunks in a file, and
// the complete snapshot replaces its log. Files are read and written elsewhere, see [ImmediateEffects].

// Transfer is the progress of a snapshot, as seen by either end. The leader reads or sends at most
// one chunk at a time, which is all the flow control there is.
type Transfer struct {
	peer    proto.NodeID // the other end
	id      proto.EntryID
	size    uint64 // 0 if not known yet
	next    uint64 // the offset that is needed next
	moved   uint64 // bytes transferred since; the others were there before
	since   time.Duration
	notedAt time.Duration // when its progress was last logged

	lastError string // why the last chunk could not be read or stored

	// Only on the leader.
	pace     rateLimit
	busy     bool          // a chunk is being read or sent
	sent     time.Duration // when the last chunk was sent
	timeout  time.Duration // how long to wait for its answer
	answered time.Duration // when the follower last took one
}

// sendSnapshot asks for the next chunk for a follower that lacks compacted entries, if it is in
// contact.
func (c *Core) sendSnapshot(now time.Duration, p *Progress) {
	t := p.transfer
	away := now >= p.contact+c.settings.ElectionTimeout
	if t != nil && !t.busy && t.id != c.snapshot && (t.next == 0 || away && t.id.Index < c.log.Compacted().Index) {
		c.endTransfer(p) // the follower has nothing of it yet, or would need a newer one after it
		t = nil
	}
	if away { // heartbeats show when it is back
		p.retryAt = max(p.retryAt, now+c.settings.HeartbeatInterval)
		return
	}
	if t == nil {
		if !c.maySendSnapshot() {
			return
		}
		if c.snapshot.Index < c.log.Compacted().Index {
			c.out.WantsSnapshot = true // a state machine that keeps its own state has no snapshot until one is wanted
			return
		}
		p.awaitsTransfer = now >= p.retryAt
		if !p.awaitsTransfer || c.Transfers() >= c.conditions.MaxTransfers {
			return
		}
		t = &Transfer{peer: p.id, id: c.snapshot, since: now, notedAt: now}
		p.transfer = t
		c.Info("send snapshot", p.id, "it needs entry %d, and the log starts at %d: it gets the snapshot of entry %d", p.next,
			c.log.FirstKept(), t.id.Index)
	}
	if t.busy || now < max(c.due(p), p.retryAt) {
		return
	}
	t.busy = true
	c.out.SnapshotReads = append(c.out.SnapshotReads,
		proto.SnapshotRead{Peer: p.id, Term: c.currentTerm, ID: t.id, Offset: t.next, Bytes: max(1, c.settings.ChunkBytes>>p.slow)})
}

// Transfers returns how many snapshots this node is sending.
func (c *Core) Transfers() (count int) {
	for _, p := range c.peers {
		count += int(proto.BoolToUint(p.transfer != nil))
	}
	return count
}

// TransferAbandoned makes a leader stop sending a snapshot. The follower keeps what has arrived.
type TransferAbandoned struct {
	To      proto.NodeID
	RetryAt time.Duration
}

func (c *Core) handleTransferAbandoned(e TransferAbandoned) {
	if p := c.Peer(e.To); p != nil {
		c.endTransfer(p)
		p.retryAt = e.RetryAt
	}
}

// AbandonRead makes a leader decide anew what a follower needs.
func (c *Core) AbandonRead(read Event) {
	switch e := read.(type) {
	case EntriesRead:
		if p := c.Peer(e.Peer); p != nil && e.Term == c.currentTerm {
			p.reading = false
		}
	case ChunkRead:
		if p, t := c.transferTo(e.Peer, e.Term, e.ID); t != nil {
			c.endTransfer(p)
		}
	}
}

// endTransfer ends the transfer to a follower, if there is one.
func (c *Core) endTransfer(p *Progress) {
	if p.transfer != nil {
		p.transfer = nil
		c.out.Closes = append(c.out.Closes, p.id)
	}
}

// transferTo returns the follower and the transfer that an event is about, or nil if the transfer
// has ended.
func (c *Core) transferTo(peer proto.NodeID, term proto.Term, id proto.EntryID) (*Progress, *Transfer) {
	p := c.Peer(peer)
	if p == nil || term != c.currentTerm || p.transfer == nil || p.transfer.id != id {
		return nil, nil
	}
	return p, p.transfer
}

// handleChunkRead sends a chunk. If the snapshot is gone, a newer one has replaced it, and the
// transfer ends. If the snapshot cannot be opened, it is tried again later. If it is open and
// cannot be read, the node stops, because its disk does not return what was written.
func (c *Core) handleChunkRead(now time.Duration, e ChunkRead) {
	p, t := c.transferTo(e.Peer, e.Term, e.ID)
	switch {
	case t == nil:
		c.out.Closes = append(c.out.Closes, e.Peer)
		return
	case !c.LacksCompacted(p):
		c.endTransfer(p)
		return
	case e.Unopened:
		c.delayTransfer(now, p, proto.ErrorText(e.Err))
		return
	case e.Err != nil && c.snapshot != t.id:
		c.endTransfer(p)
		return
	case e.Err != nil:
		_ = c.Fail(fmt.Errorf("raft: node %s cannot read its snapshot of entry %d: %w", c.settings.ID, e.ID.Index, e.Err))
		return
	}
	t.size, t.lastError = e.Size, ""
	message := &proto.InstallSnapshot{
		Header: c.Header(p.id, p.incarnation), Term: c.currentTerm, LastIndex: t.id.Index, LastTerm: t.id.Term,
		Transfer: e.Number, Size: e.Size, Offset: e.Offset, Data: e.Data,
	}
	t.sent, t.timeout = now, c.ackTimeout(p, len(e.Data))
	c.sendWithin(t.timeout, p.id, message)
	t.moved += uint64(len(e.Data))
	t.pace.spend(now, len(e.Data), 0, c.conditions.CatchUpRate, 0)
}

// delayTransfer tries again, after a heartbeat interval, to read a chunk that could not be read.
func (c *Core) delayTransfer(now time.Duration, p *Progress, reason string) {
	t := p.transfer
	if t.lastError != reason {
		t.lastError = reason
		c.Info("cannot send snapshot", p.id, "%s", reason)
	}
	t.busy = false
	p.lastError = reason
	p.retryAt = now + c.settings.HeartbeatInterval
}

// handleSnapshotResponse continues with the chunk that the follower wants next, or with the log
// once it needs no more of the snapshot. The follower may not need the rest because it has taken a
// snapshot of its own (§5.1).
func (c *Core) handleSnapshotResponse(now time.Duration, asked *proto.InstallSnapshot, e *ResponseReceived) {
	response, _ := e.Response.(*proto.SnapshotResponse)
	if response != nil && c.stepsDownFor(now, e.From, response.Term) {
		return
	}
	p, t := c.transferTo(e.From, e.Term, proto.EntryID{Index: asked.LastIndex, Term: asked.LastTerm})
	if t == nil || c.role != proto.Leader {
		return
	}
	t.busy = false
	if response == nil {
		p.lastError = proto.ErrorText(e.Err)
		p.retryAt = now + c.settings.HeartbeatInterval
		if errors.Is(e.Err, proto.ErrInvalidMessage) { // the file may be corrupt, and reopening it checks it again
			c.out.Closes = append(c.out.Closes, p.id)
		}
		if now >= t.sent+t.timeout && now < p.contact+c.settings.ElectionTimeout {
			p.slow = min(p.slow+1, maxSlow)
		}
		return
	}
	if response.Term != c.currentTerm {
		return
	}
	p.contact, p.lastError, p.stuck = now, "", ""
	p.retryAt, t.answered = now, now
	if p.slow > 0 && 8*(now-t.sent) < t.timeout {
		p.slow--
	}
	if response.Match > p.match {
		c.acknowledged(now, p, response.Match)
	}
	switch {
	case p.match >= t.id.Index || !c.LacksCompacted(p):
		c.Info("snapshot arrived", p.id, "it has the log up to entry %d, after %v", p.match, (now - t.since).Round(time.Millisecond))
		c.endTransfer(p)
	case response.Next >= t.size:
		t.next = 0 // the offset belongs to another snapshot
	default:
		t.next = response.Next
		c.noteProgress(now, "sending snapshot", t)
	}
}

// progressInterval is the shortest time between two log lines about a transfer.
const progressInterval = 10 * time.Second

// noteProgress logs how far a transfer is, at most once in progressInterval.
func (c *Core) noteProgress(now time.Duration, action string, t *Transfer) {
	if now < t.notedAt+progressInterval {
		return
	}
	t.notedAt = now
	c.Info(action, t.peer, "%d of %d bytes of the snapshot of entry %d have arrived, at %d bytes per second", t.next, t.size, t.id.Index, t.rate(now))
}

// rate returns the speed of a transfer in bytes per second.
func (t *Transfer) rate(now time.Duration) int64 {
	return int64(float64(t.moved) / max(now-t.since, time.Millisecond).Seconds())
}

func (t *Transfer) Status(now time.Duration) *proto.SnapshotTransfer {
	if t == nil {
		return nil
	}
	return &proto.SnapshotTransfer{Peer: t.peer, Index: t.id.Index, Done: t.next, Total: t.size, BytesPerSecond: t.rate(now)}
}

// handleInstallSnapshot implements the receiver of a chunk (§5.1). A node that already has what the
// snapshot covers needs no chunk. Other chunks are stored outside the core.
func (c *Core) handleInstallSnapshot(now time.Duration, e proto.SnapshotChunk) {
	r := e.Request
	if !c.followLeader(now, r.Term, &r.Header, c.addressOf(r.From)) {
		c.replySnapshot(e, 0, 0)
		return
	}
	if err := c.checkSnapshot(proto.EntryID{Index: r.LastIndex, Term: r.LastTerm}); err != nil {
		c.replyError(e.Respond, err)
		return
	}
	if c.log.Matches(r.LastIndex, r.LastTerm) && IsSameBootstrap(r.Founding, c.configuration.Founding) {
		c.commitTo(r.LastIndex) // a snapshot covers only committed entries
	}
	if r.LastIndex <= c.commitIndex {
		c.incoming = nil
		c.replySnapshot(e, r.Size, c.commitIndex)
		return
	}
	if c.MayForgetCluster() {
		c.replySnapshot(e, r.Offset, 0) // leaves after the write, and asks for this chunk again
		return
	}
	if c.transferOf(r) == nil {
		c.incoming = &Transfer{peer: r.From, id: proto.EntryID{Index: r.LastIndex, Term: r.LastTerm}, size: r.Size, since: now, notedAt: now}
		c.Info("receive snapshot", r.From, "it covers entry %d, in %d bytes, and the log ends at %d", r.LastIndex, r.Size, c.log.Last())
	}
	c.partial = r.LastIndex
	c.out.Chunks = append(c.out.Chunks, e)
}

// checkSnapshot stops the node if its committed entries rule out the last entry of a snapshot, which is
// committed too (§3.6.3, State Machine Safety).
func (c *Core) checkSnapshot(last proto.EntryID) error {
	if committed, decided, compacted := c.EntryOutcome(last); committed || !decided || compacted != nil {
		return nil
	}
	return c.Fail(fmt.Errorf("raft: node %s: a snapshot of entry %d of term %d conflicts with the committed entries (commit index %d): a member lost data, or members of two clusters were mixed",
		c.settings.ID, last.Index, last.Term, c.commitIndex))
}

// endObsoleteTransfer gives up an incomplete snapshot once the log has all that it covers, because
// no leader sends the rest.
func (c *Core) endObsoleteTransfer() {
	if c.partial == 0 || c.partial > c.commitIndex {
		return
	}
	c.out.DiscardPartialUpTo, c.partial = c.partial, 0
	if c.incoming != nil && c.incoming.id.Index <= c.commitIndex {
		c.incoming = nil
	}
}

// DiscardPartial gives up an incomplete snapshot, if there is one.
func (c *Core) DiscardPartial() {
	if c.partial > 0 {
		c.partial, c.incoming, c.out.DiscardPartial = 0, nil, true
	}
}

// transferOf returns the transfer that a chunk belongs to, or nil if that has ended.
func (c *Core) transferOf(r *proto.InstallSnapshot) *Transfer {
	if t := c.incoming; t != nil && t.peer == r.From && t.id == (proto.EntryID{Index: r.LastIndex, Term: r.LastTerm}) {
		return t
	}
	return nil
}

// addressOf returns the address of a leader, as far as this node knows it.
func (c *Core) addressOf(leader proto.NodeID) string {
	if c.leader == leader && c.leaderAddress != "" {
		return c.leaderAddress
	}
	m, _ := c.configuration.Member(leader)
	return m.Address
}

// replySnapshot answers a chunk with the offset that is needed next, and the index up to which this
// node's log is committed and durable.
func (c *Core) replySnapshot(e proto.SnapshotChunk, next uint64, match proto.Index) {
	c.reply(e.Respond, &proto.SnapshotResponse{Term: c.currentTerm, Next: next, Match: match, Incarnation: c.settings.Incarnation}, c.promised(match))
}

// handleChunkStored answers a chunk, and installs the snapshot once it is complete.
func (c *Core) handleChunkStored(now time.Duration, e ChunkStored) {
	t := c.transferOf(e.Chunk.Request)
	switch {
	case e.Err != nil:
		if reason := proto.ErrorText(e.Err); t != nil && t.lastError != reason {
			t.lastError = reason
			c.Info("cannot store snapshot", t.peer, "%s", reason)
		}
		c.replyError(e.Chunk.Respond, fmt.Errorf("raft: node %s cannot store a snapshot: %w", c.settings.ID, e.Err))
	case e.Complete == nil:
		if t != nil {
			t.next, t.lastError = e.Next, ""
			t.moved += uint64(len(e.Chunk.Request.Data))
			c.noteProgress(now, "receiving snapshot", t)
		}
		c.replySnapshot(e.Chunk, e.Next, min(c.commitIndex, c.log.Durable()))
	default:
		c.incoming = nil
		if err := c.Install(now, *e.Complete); err != nil {
			c.replyError(e.Chunk.Respond, err)
			return
		}
		c.replySnapshot(e.Chunk, e.Next, c.commitIndex)
	}
}

// Install takes over a snapshot that is on disk. A log that has the snapshot's last entry has all
// entries before it, and stays as it is. Any other log is replaced, because it conflicts with the
// snapshot or ends before it (§5.1, figure 5.3).
//
// Until the replacement is durable this node takes part in no election: its log is neither the old
// one nor the new one.
func (c *Core) Install(now time.Duration, s proto.SnapshotMetadata) error {
	c.NoteSessionsIn(len(s.Sessions) > 0)
	if err := c.checkSnapshot(s.EntryID); err != nil {
		return err
	}
	if s.Index > c.snapshot.Index {
		c.snapshot = s.EntryID
	}
	if s.Index <= c.commitIndex {
		return nil
	}
	configuration, err := proto.DecodeConfiguration(s.Configuration.Index, s.Configuration.Data)
	if err != nil {
		return c.Fail(fmt.Errorf("raft: node %s: snapshot of entry %d: %w", c.settings.ID, s.Index, err))
	}
	if c.log.Matches(s.Index, s.Term) {
		if !IsSameBootstrap(configuration.Founding, c.configuration.Founding) { // the storage would keep the entries that follow
			return c.Fail(fmt.Errorf("%w: node %s has entries of an abandoned bootstrap, which a snapshot of entry %d cannot replace: "+proto.DiscardData+", then "+proto.AddAgain,
				proto.ErrWrongCluster, c.settings.ID, s.Index))
		}
		c.commitTo(s.Index)
		return nil
	}
	if c.role == proto.Leader {
		return c.Fail(fmt.Errorf("raft: node %s leads term %d without entry %d, which a snapshot covers: a member lost data",
			c.settings.ID, c.currentTerm, s.Index))
	}
	c.Info("install snapshot", c.leader, "it covers entry %d, and the log ends at %d", s.Index, c.log.Last())
	c.becomeFollower(now, c.currentTerm, c.leader)
	if s.Term > c.currentTerm { // only at a start, if the term was not on disk yet
		c.currentTerm, c.votedFor, c.votedIncarnation = s.Term, "", 0
	}
	c.log.Compact(s.EntryID)
	c.learned.KeepsSessions = c.learned.KeepsSessions && len(s.Sessions) > 0 // a restore ends them
	c.removals = Removals{since: configuration.Index}
	c.endDismissal(configuration)
	c.putInForce(configuration)
	c.commitIndex, c.earlier = s.Index, nil
	c.installing = c.NoteChange()
	return nil
}

// IsInstalling reports whether a snapshot is replacing the log.
func (c *Core) IsInstalling() bool { return c.installing > c.durableChange }

// SnapshotTaken records the newest snapshot on this node's disk.
func (c *Core) SnapshotTaken(id proto.EntryID) {
	if id.Index > c.snapshot.Index {
		c.snapshot = id
	}
}

// SnapshotRemoved records that the node of a DurableStateMachine has no snapshot any more.
func (c *Core) SnapshotRemoved() { c.snapshot = proto.EntryID{} }

// CompactLog compacts the log up to the entry upTo. It stops earlier if followers in contact need the entries, but
// not before keep.
func (c *Core) CompactLog(now time.Duration, upTo, keep proto.Index) {
	for _, p := range c.peers {
		needs := p.match
		if p.transfer != nil {
			needs = max(needs, p.transfer.id.Index)
		}
		if now < p.contact+c.settings.ElectionTimeout && !p.otherIncarnation {
			upTo = min(upTo, max(needs, keep))
		}
	}
	if term, ok := c.log.Term(upTo); ok && upTo > c.log.Compacted().Index {
		c.log.Compact(proto.EntryID{Index: upTo, Term: term})
	}
}

// NoteCompactionWritten records that a write which has overtaken that of the core has compacted the storage.
func (c *Core) NoteCompactionWritten(index proto.Index) { c.log.NoteCompactionWritten(index) }

// NoteSessionsIn records whether a stored snapshot or checkpoint has sessions. It is called for each one that this node
// writes, receives or finds at its start. So the record is saved no later than any compaction that relies on it.
func (c *Core) NoteSessionsIn(hasSessions bool) {
	if hasSessions && c.settings.DurableMachine && !c.learned.KeepsSessions {
		c.learned.KeepsSessions = true
		c.NoteChange()
	}
}
