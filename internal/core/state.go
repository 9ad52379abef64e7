package core

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// What other packages may read of a core. They change it only by its methods, and never change what these results refer to.

// Settings returns the settings, with the present fingerprint and incarnation.
func (c *State) Settings() Settings { return c.settings }

// ID returns Settings.ID.
func (c *State) ID() proto.NodeID { return c.settings.ID }

// ElectionTimeout returns Settings.ElectionTimeout.
func (c *State) ElectionTimeout() time.Duration { return c.settings.ElectionTimeout }

// HeartbeatInterval returns Settings.HeartbeatInterval.
func (c *State) HeartbeatInterval() time.Duration { return c.settings.HeartbeatInterval }

// Role returns the role of this node (§3.3).
func (c *State) Role() proto.Role { return c.role }

// Term returns currentTerm (figure 3.1).
func (c *State) Term() proto.Term { return c.currentTerm }

// VotedFor returns votedFor (figure 3.1).
func (c *State) VotedFor() proto.NodeID { return c.votedFor }

// Log returns the log.
func (c *State) Log() *raftlog.View { return c.log.View() }

// Commit returns commitIndex (figure 3.1).
func (c *State) Commit() proto.Index { return c.commitIndex }

// Marked returns the last entry that was appended as a mark. It may have been replaced.
func (c *State) Marked() proto.Index { return c.marked }

// Snapshot returns the last entry that the newest snapshot covers, or the zero value.
func (c *State) Snapshot() proto.EntryID { return c.snapshot }

// Incoming returns the snapshot that a leader is sending, or nil.
func (c *State) Incoming() *Transfer { return c.incoming }

// Configuration returns the configuration in force.
func (c *State) Configuration() proto.Configuration { return c.configuration }

// Restore returns what that says about a restore.
func (c *State) Restore() proto.Restore { return c.configuration.Restore }

// Reconfigured counts the changes of the configuration in force.
func (c *State) Reconfigured() uint64 { return c.reconfigured }

// Learned returns what else the hard state holds.
func (c *State) Learned() proto.Learned { return c.learned }

// RetainedFrom returns the index in the record of RecordRetention.
func (c *State) RetainedFrom() proto.Index { return c.learned.Retention.From }

// LastChange returns the number of the last change of the hard state.
func (c *State) LastChange() uint64 { return c.lastChange }

// DurableChange returns the number of the last one on disk.
func (c *State) DurableChange() uint64 { return c.durableChange }

// IsWriting reports whether a write is under way.
func (c *State) IsWriting() bool { return c.isWriting }

// WritingSince returns when the last write began.
func (c *State) WritingSince() time.Duration { return c.writingSince }

// HasBelonged reports whether this node was a member in a configuration that was in force.
func (c *State) HasBelonged() bool { return c.belonged }

// IsRemoved reports whether this incarnation is known to belong to no member.
func (c *State) IsRemoved() bool { return c.removed }

// Ending returns why this node stops once that is on disk, or nil.
func (c *State) Ending() error { return c.ending }

// StartedAt returns when this node began to serve.
func (c *State) StartedAt() time.Duration { return c.startedAt }

// Leader returns the leader of the present term, or "".
func (c *State) Leader() proto.NodeID { return c.leader }

// LeaderAddress returns where that leader says that it listens, or "".
func (c *State) LeaderAddress() string { return c.leaderAddress }

// LeaderIncarnation returns the incarnation of the last leader.
func (c *State) LeaderIncarnation() uint64 { return c.leaderIncarnation }

// LeaderHeardAt returns when this node last heard from a leader.
func (c *State) LeaderHeardAt() time.Duration { return c.leaderContact }

// HasLeaderContact reports whether it has done so since its start.
func (c *State) HasLeaderContact() bool { return c.followedTerm > 0 }

// ElectionDeadline returns when this node campaigns, unless it leads.
func (c *State) ElectionDeadline() time.Duration { return c.timer.deadline }

// Deadlock returns why no election can be won, or "".
func (c *State) Deadlock() string { return c.deadlock }

// Peers returns a leader's progress of the other members and of recently removed ones, sorted by ID.
func (c *State) Peers() []*Progress { return c.peers }

// Round returns the number of a leader's last round of heartbeats.
func (c *State) Round() uint64 { return c.round }

// ReadRound returns that of the last one for reads, or 0.
func (c *State) ReadRound() uint64 { return c.readRound }

// HeartbeatDue returns when the next periodic round begins.
func (c *State) HeartbeatDue() time.Duration { return c.heartbeatDue }

// Departure returns when a leader that is no voter steps down, or 0.
func (c *State) Departure() time.Duration { return c.departure }

// Handover returns the handover under way, or nil.
func (c *State) Handover() *Handover { return c.handover }

// HandoverEnd returns why the last one has failed.
func (c *State) HandoverEnd() HandoverEnd { return c.handoverEnd }

// To returns the successor.
func (h *Handover) To() proto.NodeID { return h.to }

// IsNamed reports whether a caller has named it.
func (h *Handover) IsNamed() bool { return h.isNamed }

// IsSent reports whether it was asked to campaign.
func (h *Handover) IsSent() bool { return h.sent }

// ID returns that of the follower.
func (p *Progress) ID() proto.NodeID { return p.id }

// Incarnation returns Header.Disk of the messages to it.
func (p *Progress) Incarnation() uint64 { return p.incarnation }

// HasOtherIncarnation reports whether it answers from another incarnation, and so does not count.
func (p *Progress) HasOtherIncarnation() bool { return p.otherIncarnation }

// IsRemoved reports whether it is no member any more.
func (p *Progress) IsRemoved() bool { return p.removed }

// HasVoted reports whether it has voted for this leader.
func (p *Progress) HasVoted() bool { return p.granted }

// Match returns matchIndex (figure 3.1).
func (p *Progress) Match() proto.Index { return p.match }

// Next returns nextIndex (figure 3.1).
func (p *Progress) Next() proto.Index { return p.next }

// IsProbing reports whether it is not known where the logs agree.
func (p *Progress) IsProbing() bool { return p.probing }

// IsReading reports whether entries are being read for it.
func (p *Progress) IsReading() bool { return p.reading }

// IsPaced reports whether only their pace delays the next such read.
func (p *Progress) IsPaced() bool { return p.paced }

// Transfer returns the snapshot that it is being sent, or nil.
func (p *Progress) Transfer() *Transfer { return p.transfer }

// AwaitsTransfer reports whether the last batch of steps wanted to begin one.
func (p *Progress) AwaitsTransfer() bool { return p.awaitsTransfer }

// AwaitsView reports whether that one is a stream, and only lacks its view.
func (p *Progress) AwaitsView() bool { return p.awaitsView }

// Contact returns when it last answered.
func (p *Progress) Contact() time.Duration { return p.contact }

// LastAck returns when it last acknowledged entries.
func (p *Progress) LastAck() time.Duration { return p.lastAck }

// LastError returns why the last message has failed, or "" if it has answered since.
func (p *Progress) LastError() string { return p.lastError }

// HeartbeatSentAt returns when it was last sent a heartbeat.
func (p *Progress) HeartbeatSentAt() time.Duration { return p.sentAt }

// Asked returns the round of that heartbeat.
func (p *Progress) Asked() uint64 { return p.asked }

// Answered returns the last round that it has answered.
func (p *Progress) Answered() uint64 { return p.answered }

// Peer returns the other end.
func (t *Transfer) Peer() proto.NodeID { return t.peer }

// Size returns the size of the snapshot, or 0 if that is not known yet.
func (t *Transfer) Size() uint64 { return t.size }

// Next returns the offset that is needed next.
func (t *Transfer) Next() uint64 { return t.next }

// LeastSize returns how many bytes a leader knows its snapshot to have.
func (t *Transfer) LeastSize() uint64 { return max(t.size, t.readTo) }

// Index returns the last entry that the snapshot covers.
func (t *Transfer) Index() proto.Index { return t.id.Index }

// HasArrived reports whether it has ended because the follower needs no more of it. That may have deferred it.
func (t *Transfer) HasArrived() bool { return t.hasArrived }

// IsStreamed reports whether it comes from a view.
func (t *Transfer) IsStreamed() bool { return t.isStreamed }

// IsBusy reports whether a leader is reading or sending a chunk.
func (t *Transfer) IsBusy() bool {
	return t.isReading || slices.ContainsFunc(t.chunks, func(k chunk) bool { return k.state == chunkUnderWay })
}

// Waited returns for how long the follower has taken nothing of what it was sent.
func (t *Transfer) Waited(now time.Duration) time.Duration {
	if !t.isAwaited {
		return 0
	}
	return now - t.waitsFrom
}

// ReadTime returns how long the read under way has taken, or 0.
func (t *Transfer) ReadTime(now time.Duration) time.Duration {
	if !t.isReading {
		return 0
	}
	return now - t.readAt
}

// LastError returns why the last chunk could not be read or stored, or "".
func (t *Transfer) LastError() string { return t.lastError }
