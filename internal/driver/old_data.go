package driver

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// What only the stored data of earlier releases needs.

// awaitBlankMembers turns an initial member that a cluster of version 0.4.0 has never heard from into what it would be today: a
// learner that awaits its first incarnation, and is meant to have its role. An empty node matches no blank. One that has
// begun with that entry 1 could vote at once, so the leader first gives it time to answer.
func (d *Driver) awaitBlankMembers(now time.Duration) {
	c := d.core
	for _, p := range d.followers {
		if p.Incarnation() == proto.AnyInitialMember && !p.IsRemoved() && c.Settings().Incarnation > 0 && now >= p.Contact()+10*c.ElectionTimeout() {
			s := c.Configuration().Slot(p.ID())
			intent := s.Intent.WithRole(s.Intended().Role, proto.FallbackRetry)
			s.Role = proto.Learner
			_ = d.tryChange(now, UpdateChange(s.Member, intent), map[proto.NodeID]incarnation{s.ID: {number: proto.AwaitedIncarnation}}) // it tries again
			return
		}
	}
}
