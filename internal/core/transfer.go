package core

import (
	"errors"
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Snapshots (thesis ch. 5), the leader's part. A follower that needs compacted entries gets the newest snapshot, in a window
// of chunks. If the state machine keeps its own state, there may be no such file. The same bytes are then streamed from a
// view of the state. A stream can be read only once, and its size is known only at its end.

// Transfer is the progress of a snapshot, as seen by either end.
type Transfer struct {
	peer       proto.NodeID // the other end
	term       proto.Term
	id         proto.EntryID
	isStreamed bool
	number     uint64 // InstallSnapshot.Transfer; 0 if not known yet
	size       uint64 // 0 if not known yet
	next       uint64 // the offset that is needed next
	moved      uint64 // bytes transferred since; the others were there before
	since      time.Duration
	notedAt    time.Duration // when its progress was last logged

	lastError string // why the last chunk could not be read or stored

	// Only on the leader.
	chunkWindow
	pace       rateLimit
	grown      uint64 // the size of all entries that the log had been given when it began
	view       uint64 // see [ViewCaptured]; 0 for a file
	isReading  bool
	hasArrived bool
	readAt     time.Duration // when the last read began
}

func newTransfer(now time.Duration, peer proto.NodeID, term proto.Term, id proto.EntryID) *Transfer {
	return &Transfer{peer: peer, term: term, id: id, since: now, notedAt: now}
}

// sendSnapshot advances the transfer to a follower that needs a snapshot, if it is in contact.
func (c *Core) sendSnapshot(now time.Duration, p *Progress) {
	away := now >= p.contact+c.settings.ElectionTimeout
	if t := p.transfer; t != nil && !t.IsBusy() && !t.isStreamed && t.id != c.snapshot && (t.next == 0 || away && t.id.Index < c.log.Compacted().Index) {
		c.endTransfer(p) // the follower has nothing of it yet, or would need a newer one after it
	}
	if away { // heartbeats show when it is back
		p.retryAt = max(p.retryAt, now+c.settings.HeartbeatInterval)
		return
	}
	if p.transfer == nil {
		c.chooseSnapshot(now, p)
	}
	if p.transfer != nil && now >= p.retryAt {
		c.sendChunks(now, p)
		c.readChunks(now, p)
	}
}

// chooseSnapshot begins the transfer of the newest snapshot, or asks for a newer one or for a view.
func (c *Core) chooseSnapshot(now time.Duration, p *Progress) {
	hasFile := c.snapshot.Index >= max(c.log.Compacted().Index, p.limit.SkipsTo, 1)
	switch {
	case !c.maySendSnapshot():
		return
	case hasFile:
	case c.WithholdsState(): // only the file of a restore may leave
		return
	case !c.settings.DurableMachine:
		c.out.WantsSnapshot = true
		return
	case !p.limit.MayStream:
		return
	}
	p.awaitsTransfer = now >= p.retryAt
	switch {
	case !p.awaitsTransfer || c.Transfers() >= c.conditions.MaxTransfers:
	case hasFile:
		c.beginTransfer(now, p, c.snapshot)
	default:
		p.awaitsView = true
	}
}

func (c *Core) beginTransfer(now time.Duration, p *Progress, id proto.EntryID) {
	p.transfer = newTransfer(now, p.id, c.currentTerm, id)
	p.transfer.grown, p.transfer.pace = c.log.Grown(), rateLimit{at: now}
	c.Info("send snapshot", p.id, "it needs entry %d, and the log starts at %d: it gets the snapshot of entry %d", p.next, c.log.FirstKept(), id.Index)
}

// ViewCaptured offers a leader a view of the state at a committed entry, to stream it to a follower.
type ViewCaptured struct {
	To   proto.NodeID
	ID   proto.EntryID
	View uint64 // distinguishes it from the earlier views of this core; never 0
}

func (c *Core) handleViewCaptured(now time.Duration, e ViewCaptured) {
	if p := c.Peer(e.To); p != nil && p.transfer == nil && !p.removed && c.NeedsSnapshot(p) && c.maySendSnapshot() && !c.WithholdsState() {
		c.beginTransfer(now, p, e.ID)
		p.transfer.isStreamed, p.transfer.view = true, e.View
	}
}

// readAhead is how many chunks are read at once.
const readAhead = 4

// readChunks asks for further bytes once all that were read are sent, if the window has room.
func (c *Core) readChunks(now time.Duration, p *Progress) {
	t, chunk := p.transfer, c.chunkBytes(p)
	room := t.roomAt(len(t.chunks), chunk, c.inflightBytes(p))
	if t.isReading || t.firstUnsent() >= 0 || room == 0 || t.size > 0 && t.readTo >= t.size {
		return
	}
	t.isReading, t.readAt = true, now
	c.out.SnapshotReads = append(c.out.SnapshotReads,
		proto.SnapshotRead{Peer: p.id, Term: c.currentTerm, ID: t.id, View: t.view, Offset: t.readTo, Bytes: min(room, readAhead) * chunk})
}

// sendChunks sends what was read, as far as the window and the rate allow.
func (c *Core) sendChunks(now time.Duration, p *Progress) {
	for t := p.transfer; c.hasChunkFor(p) && !c.waitsForRate(now, p); {
		k := t.take(now, t.firstUnsent(), c.chunkBytes(p))
		k.timeout = c.ackTimeout(p, len(k.data))
		c.sendWithin(k.timeout, p.id, &proto.InstallSnapshot{
			Header: c.Header(p.id, p.incarnation), Term: c.currentTerm, LastIndex: t.id.Index, LastTerm: t.id.Term,
			Transfer: t.number, Size: t.size, Offset: k.offset, Data: k.data,
		})
		if !c.isOutrun(t) && c.majorityIsAhead(now, p) { // a debt would stall the transfer later
			t.pace.spend(now, len(k.data), 0, c.conditions.CatchUpRate, c.arrearsOfRate(p))
		}
		t.moved += uint64(len(k.data))
	}
}

// arrearsOfRate returns how many bytes a transfer may make up for, because timers and reads are late.
func (c *Core) arrearsOfRate(p *Progress) int {
	return int(min(c.settings.HeartbeatInterval.Seconds()*float64(c.conditions.CatchUpRate), float64(readAhead*c.chunkBytes(p))))
}

// hasChunkFor reports whether a chunk was read for a follower, and fits into its window.
func (c *State) hasChunkFor(p *Progress) bool {
	i := p.transfer.firstUnsent()
	return i >= 0 && p.transfer.roomAt(i, c.chunkBytes(p), c.inflightBytes(p)) > 0
}

// IsRateLimited reports whether only the rate holds back the next chunk for a follower.
func (c *State) IsRateLimited(now time.Duration, p *Progress) bool {
	return c.hasChunkFor(p) && c.waitsForRate(now, p)
}

// isOutrun reports whether the log has grown by more than a transfer has sent. The rate does not hold it back then,
// because the follower would never catch up.
func (c *State) isOutrun(t *Transfer) bool { return c.log.Grown()-t.grown > t.moved }

func (c *State) chunkBytes(p *Progress) int { return max(1, c.settings.ChunkBytes>>p.slow) }

// Transfers returns how many snapshots this node is sending.
func (c *State) Transfers() (count int) {
	for _, p := range c.peers {
		count += int(proto.BoolToUint(p.transfer != nil))
	}
	return count
}

// TransferAbandoned makes a leader stop sending a snapshot. The follower keeps what has arrived of a file.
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

// handleChunkRead puts bytes into the window. If a view has failed, or a newer snapshot has replaced the file, the
// transfer ends. If the file cannot be opened, it is tried again later. If it is open and
// cannot be read, the node stops, because its disk does not return what was written.
func (c *Core) handleChunkRead(now time.Duration, e ChunkRead) {
	p, t := c.transferTo(e.Peer, e.Term, e.ID)
	if t == nil || t.view != e.View {
		c.out.Closes = append(c.out.Closes, e.Peer)
		return
	}
	t.isReading = false
	switch {
	case !c.NeedsSnapshot(p):
		c.endTransfer(p)
	case e.Unopened:
		c.delayTransfer(now, p, proto.ErrorText(e.Err))
	case e.Err != nil && (t.isStreamed || c.snapshot != t.id):
		c.endTransfer(p)
	case e.Err != nil:
		_ = c.Fail(fmt.Errorf("raft: node %s cannot read its snapshot of entry %d: %w", c.settings.ID, e.ID.Index, e.Err))
	case t.number != 0 && t.number != e.Number: // a rescue has written the file anew
		c.endTransfer(p)
	case e.Offset == t.readTo: // otherwise the follower has asked for other bytes meanwhile
		t.number, t.size, t.lastError = e.Number, e.Size, ""
		t.add(e.Data)
	}
}

// delayTransfer tries again, after a heartbeat interval, to read a chunk that could not be read.
func (c *Core) delayTransfer(now time.Duration, p *Progress, reason string) {
	t := p.transfer
	if t.lastError != reason {
		t.lastError = reason
		c.Info("cannot send snapshot", p.id, "%s", reason)
	}
	p.lastError = reason
	p.retryAt = now + c.settings.HeartbeatInterval
}

// handleSnapshotResponse continues with the bytes that the follower wants next, or with the log
// once it needs no more of the snapshot. The follower may not need the rest because it has taken a
// snapshot of its own (§5.1).
func (c *Core) handleSnapshotResponse(now time.Duration, asked *proto.InstallSnapshot, e *ResponseReceived) {
	response, _ := e.Response.(*proto.SnapshotResponse)
	if response != nil && c.stepsDownFor(now, e.From, response.Term) {
		return
	}
	if proto.IsStub(asked) {
		c.handleStubResponse(now, response, e)
		return
	}
	p, t := c.transferTo(e.From, e.Term, proto.EntryID{Index: asked.LastIndex, Term: asked.LastTerm})
	if t == nil || c.role != proto.Leader || t.isStreamed && t.number != asked.Transfer {
		return
	}
	k := t.underWay(asked.Offset)
	if response == nil || response.Term != c.currentTerm {
		c.handleChunkLost(now, p, k, e.Err)
		return
	}
	p.contact, p.lastError, p.stuck, p.retryAt = now, "", "", now
	if k != nil && p.slow > 0 && 8*(now-k.sentAt) < k.timeout {
		p.slow--
	}
	if response.Match > p.match {
		c.acknowledged(now, p, response.Match)
	}
	switch {
	case p.match >= t.id.Index || !c.NeedsSnapshot(p):
		c.Info("snapshot arrived", p.id, "it has the log up to entry %d, after %v", p.match, (now - t.since).Round(time.Millisecond))
		t.hasArrived = true
		c.endTransfer(p)
	case k == nil: // a later answer has overtaken this one
	case t.size > 0 && response.Next >= t.size: // the offset belongs to another snapshot
		c.resumeAt(p, 0)
	case response.Next < k.nextThen || response.Next > t.readTo:
		c.resumeAt(p, response.Next)
	default:
		t.next = max(t.next, response.Next)
		t.acknowledge(now, k, t.next, c.settings.ElectionTimeout)
		c.noteProgress(now, "sending snapshot", t)
	}
}

// handleChunkLost has a chunk sent again. Only the loss of the first one in the window counts as a failure, because
// a transport may refuse more than a few at once.
func (c *Core) handleChunkLost(now time.Duration, p *Progress, k *chunk, err error) {
	t := p.transfer
	if k == nil {
		return
	}
	t.lose(k)
	isRefused := errors.Is(err, proto.ErrInvalidMessage)
	if k.offset > t.next && !isRefused {
		return
	}
	p.lastError, p.retryAt = proto.ErrorText(err), now+c.settings.HeartbeatInterval
	if now >= k.sentAt+k.timeout && now < p.contact+c.settings.ElectionTimeout {
		p.slow = min(p.slow+1, maxSlow)
	}
	if isRefused { // the file may be corrupt, and reopening it checks it again
		c.out.Closes = append(c.out.Closes, p.id)
		c.resumeAt(p, t.next)
	}
}

// resumeAt continues at an offset outside the window, because the follower has lost bytes or has kept some from earlier. A
// stream cannot do that.
func (c *Core) resumeAt(p *Progress, offset uint64) {
	t := p.transfer
	if t.isStreamed {
		c.Info("end snapshot", p.id, "it has lost the %d bytes that had arrived", t.next)
		c.endTransfer(p)
		return
	}
	t.next, t.chunkWindow = offset, chunkWindow{readTo: offset}
}

// progressInterval is the shortest time between two log lines about a transfer.
const progressInterval = 10 * time.Second

// noteProgress logs how far a transfer is, at most once in progressInterval.
func (c *Core) noteProgress(now time.Duration, action string, t *Transfer) {
	if now < t.notedAt+progressInterval {
		return
	}
	t.notedAt = now
	arrived := fmt.Sprint(t.next)
	if t.size > 0 {
		arrived = fmt.Sprintf("%d of %d", t.next, t.size)
	}
	c.Info(action, t.peer, "%s bytes of the snapshot of entry %d have arrived, at %d bytes per second", arrived, t.id.Index, t.rate(now))
}

func (t *Transfer) describeSize() string {
	if t.size == 0 {
		return "a stream"
	}
	return fmt.Sprintf("%d bytes", t.size)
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
