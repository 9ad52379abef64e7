package driver

import (
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// What a node refuses and reports while its disk is full. Package space says when it is.

// LogBytes returns how much of the disk the batch takes.
func (b *CommandBatch) LogBytes() int { return len(b.Body) + raftlog.RunOverhead }

// isLongFull reports whether the disk has been full for longer than a passing shortage lasts.
func (d *Driver) isLongFull(now time.Duration) bool {
	passing := d.core.ElectionTimeout() / 2
	if d.isFreeingSpace(now) {
		passing *= 4
	}
	return d.space.IsFull() && now >= d.space.FullSince()+passing
}

// endReadsWithoutSpace ends the waits for entries that this follower has no space for. A forwarded command has
// its outcome from the leader, and only waits to be applied here.
func (d *Driver) endReadsWithoutSpace(now time.Duration) {
	c, r := d.core, &d.reads
	if !d.isLongFull(now) {
		return
	}
	r.delivery.update(now, c)
	if now < r.delivery.movedAt+c.ElectionTimeout()/2 {
		return
	}
	refusal := fmt.Errorf("%w: node %s has no disk space for committed entries: ask another member", proto.ErrDiskFull, c.ID())
	r.applies = slices.DeleteFunc(r.applies, func(a appliedWait) bool {
		if a.promised <= c.Commit() {
			return false
		}
		r.count -= 1 + a.wait.Others
		if a.wait.Forwarded {
			d.endWait(a.wait.Done, a.index, nil)
		} else {
			d.endWait(a.wait.Done, 0, refusal)
		}
		return true
	})
}

// explainSpace adds the disk space to a status.
func (d *Driver) explainSpace(now time.Duration, s *proto.Status) {
	c, disk := d.core, d.space.Disk()
	s.DiskFreeBytes, s.DiskBytes = uint64(disk.Free), uint64(disk.Total)
	if d.space.IsFull() || d.shortage.unsaved != nil {
		s.Addf(proto.CauseDiskFull, "the disk is full: %s", d.describeSpace())
	}
	if c.Role() == proto.Follower && c.Configuration().Votes(c.ID()) && d.shortage.isOwn && d.isLongFull(now) {
		s.Addf(proto.CauseCannotCommit, "the other voters commit without it")
	}
	if c.Role() == proto.Leader && !d.majorityHasSpace(now, true) {
		s.Addf(proto.CauseDiskFull, "no majority of the voters has disk space for commands")
	}
}
