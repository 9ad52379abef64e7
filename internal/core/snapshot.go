package core

import (
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Snapshots (thesis ch. 5), the receiver's part. A follower gathers the chunks in a file, and the complete snapshot
// replaces its log. transfer.go has the leader's part. Files are read and written elsewhere, see [ImmediateEffects].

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
	if c.IsWitness() || proto.IsStub(r) {
		c.handleStub(now, e)
		return
	}
	if c.deferred != nil { // the leader cannot continue this log, or the chunk is late
		if err := c.installReceived(now, *c.deferred, r); err != nil {
			c.replyError(e.Respond, err)
			return
		}
	}
	if c.log.Matches(r.LastIndex, r.LastTerm) && IsSameBootstrap(r.Founding, c.configuration.Founding) {
		c.commitTo(r.LastIndex) // a snapshot covers only committed entries
	}
	if r.LastIndex <= c.commitIndex || c.deferred != nil {
		c.incoming = nil
		c.replySnapshot(e, r.Size, c.commitIndex)
		return
	}
	from := proto.RetainedIn(r).From
	if c.inheritRetention(from) || c.MayForgetCluster() {
		c.replySnapshot(e, r.Offset, 0) // leaves after the write, and asks for this chunk again
		return
	}
	if from > 0 { // a chunk without one does not say that the leader has none
		c.followRetention(from)
	}
	if c.transferOf(r) == nil {
		if r.Size == 0 && r.Offset > 0 { // it is late, or this node has lost the beginning
			c.replySnapshot(e, 0, 0)
			return
		}
		c.incoming = newTransfer(now, r.From, c.currentTerm, proto.EntryID{Index: r.LastIndex, Term: r.LastTerm})
		c.incoming.number, c.incoming.size, c.incoming.isStreamed = r.Transfer, r.Size, r.Size == 0
		c.Info("receive snapshot", r.From, "it covers entry %d, in %s, and the log ends at %d", r.LastIndex, c.incoming.describeSize(), c.log.Last())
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
// no leader sends the rest. A stream also ends with its term.
func (c *Core) endObsoleteTransfer() {
	if t := c.incoming; t != nil && t.isStreamed && t.term != c.currentTerm {
		c.DiscardPartial()
	}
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
	if t := c.incoming; t != nil && t.peer == r.From && t.number == r.Transfer && t.id == (proto.EntryID{Index: r.LastIndex, Term: r.LastTerm}) {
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
		if err := c.installReceived(now, *e.Complete, e.Chunk.Request); err != nil {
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
	return c.install(now, s, s.EntryID)
}

// install is Install for a log that is to begin after base. Unless that is the snapshot's last entry, the snapshot is deferred.
func (c *Core) install(now time.Duration, s proto.SnapshotMetadata, base proto.EntryID) error {
	if c.deferred != nil && s.Index < c.deferred.Index {
		return nil
	}
	c.deferred = nil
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
	c.becomeFollower(now, c.currentTerm, c.leader)
	switch {
	case base == s.EntryID || !IsSameBootstrap(configuration.Founding, c.configuration.Founding):
		base = s.EntryID
		c.Info("install snapshot", c.leader, "it covers entry %d, and the log ends at %d", s.Index, c.log.Last())
	case base.Index <= c.commitIndex || c.log.Matches(base.Index, base.Term):
		c.deferred = &s
		c.commitTo(base.Index)
		return nil
	default:
		c.deferred = &s
		c.Info("defer snapshot", c.leader, "it covers entry %d, and entries are retained: the log first gets those after %d", s.Index, base.Index)
	}
	if s.Term > c.currentTerm { // only at a start, if the term was not on disk yet
		c.currentTerm, c.votedFor, c.votedIncarnation = s.Term, "", 0
	}
	c.log.Compact(base)
	c.learned.KeepsSessions = c.learned.KeepsSessions && len(s.Sessions) > 0 // a restore ends them
	c.removals = Removals{since: configuration.Index}
	c.endDismissal(configuration)
	c.putInForce(configuration)
	c.commitIndex, c.earlier = base.Index, nil
	c.installing = c.NoteChange()
	return nil
}

// IsInstalling reports whether a snapshot is replacing the log.
func (c *State) IsInstalling() bool { return c.installing > c.durableChange }

// SnapshotTaken records the newest snapshot on this node's disk.
func (c *Core) SnapshotTaken(id proto.EntryID) {
	if id.Index > c.snapshot.Index {
		c.snapshot = id
	}
}

// SnapshotRemoved records that the node of a DurableStateMachine has no snapshot any more.
func (c *Core) SnapshotRemoved() { c.snapshot = proto.EntryID{} }

// CompactLog compacts the log up to the entry upTo, or as far as it may.
func (c *Core) CompactLog(upTo proto.Index) {
	upTo = min(upTo, c.mayCompactUpTo())
	if term, ok := c.log.Term(upTo); ok && upTo > c.log.Compacted().Index {
		c.log.Compact(proto.EntryID{Index: upTo, Term: term})
	}
}

// RecordRetention changes the durable record of what the driver keeps of the log, and returns the number of that change.
func (c *Core) RecordRetention(r proto.Retention) uint64 {
	c.learned.Retention = r
	return c.NoteChange()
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
