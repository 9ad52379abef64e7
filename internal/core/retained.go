package core

import (
	"cmp"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A snapshot would take from a follower the entries that its group retains for readers. So its log may begin at an earlier entry,
// the base, where that of the leader begins. To Raft that is a snapshot of the base. The snapshot on the disk is deferred until
// ordinary replication has brought its last entry, and may replace the log at any time before. It does so whenever that could matter
// to an election, because a start cannot tell a deferred snapshot from one whose log has lost its end. docs/internals/feed.md has the rules.

// DeferralEnded makes the deferred snapshot replace the log.
type DeferralEnded struct{}

// Deferred returns the snapshot whose last entry the log has yet to get, or nil.
func (c *State) Deferred() *proto.SnapshotMetadata { return c.deferred }

// RetainsCommandIn reports whether a snapshot may cover a command that this node is to retain.
func (c *State) RetainsCommandIn(s *proto.SnapshotMetadata) bool {
	from := c.RetainedFrom()
	return from > 0 && from <= cmp.Or(proto.ForReadersIn(s).IdleAfter.Index, s.Index)
}

// inheritRetention makes a node without entries retain what its leader does, unless it has a retention, and reports whether it does so.
func (c *Core) inheritRetention(from proto.Index) bool {
	if from == 0 || c.RetainedFrom() > 0 || c.log.Last() > BootstrapIndex || c.IsWitness() {
		return false
	}
	c.learned.Retention.From, c.learned.Retention.IsInherited = from, true
	c.NoteChange()
	return true
}

// followRetention has an inherited retention rise and end with that of the leader, because no caller may ever ask this node. A witness has
// no readers, and leads only until a data member can.
func (c *Core) followRetention(from proto.Index) {
	if r := &c.learned.Retention; !c.inheritRetention(from) && r.IsInherited && (from > r.From || from == 0 && c.leader != c.configuration.Witness()) {
		r.From, r.IsInherited = from, from > 0
		c.NoteChange()
	}
}

// installReceived takes over a snapshot on disk, with the base that a chunk names if this node has a use for that.
func (c *Core) installReceived(now time.Duration, s proto.SnapshotMetadata, chunk *proto.InstallSnapshot) error {
	base := proto.RetainedIn(chunk).Base
	if base.Index == 0 || base.Index >= s.Index || base.Term == 0 || base.Term > s.Term || !c.RetainsCommandIn(&s) {
		return c.Install(now, s)
	}
	if err := c.checkSnapshot(base); err != nil {
		return err
	}
	return c.install(now, s, base)
}

// InstallAtStart takes over the snapshot that a start has found. The log stays if a leader may still bring retained entries. None brings
// those before the snapshot of a restore or a recovery that this node has made.
func (c *Core) InstallAtStart(s proto.SnapshotMetadata) error {
	if _, isJumping := c.Jump(); isJumping || c.configuration.Restore.IsDecided() || !c.RetainsCommandIn(&s) {
		return c.Install(0, s)
	}
	return c.install(0, s, c.log.Compacted())
}

// followDeferred ends the deferral once the log has reached the snapshot, or commits wait for this node.
func (c *Core) followDeferred(now time.Duration, isAwaited bool) {
	if s := c.deferred; s != nil && (isAwaited || c.log.Matches(s.Index, s.Term) || s.Index <= c.commitIndex) {
		c.endDeferral(now)
	}
}

func (c *Core) endDeferral(now time.Duration) {
	if c.deferred != nil {
		_ = c.Install(now, *c.deferred) // it fails the node itself
	}
}
