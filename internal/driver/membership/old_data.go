package membership

import (
	proto "github.com/raft/raft/internal/proto"
)

// What only the stored data of earlier releases needs.

// awaitBlankMembers turns an initial member that a cluster of version 0.4.0 has never heard from into what it would be today: a
// learner that awaits its first incarnation, and is meant to have its role. An empty node matches no blank. One that has
// begun with that entry 1 could vote at once, so the leader first gives it time to answer, unless it has refused.
func (m *Members) awaitBlankMembers(f Facts) {
	for _, p := range f.Followers {
		hasWaited := p.HasOtherIncarnation() || f.Now >= p.Contact()+10*f.ElectionTimeout()
		if p.Incarnation() == proto.AnyInitialMember && !p.IsRemoved() && f.Settings().Incarnation > 0 && hasWaited {
			s := f.Configuration().Slot(p.ID())
			intent := s.Intent.WithRole(s.Intended().Role, proto.FallbackRetry)
			s.Role = proto.Learner
			_ = m.tryChange(f, UpdateChange(s.Member, intent), map[proto.NodeID]incarnation{s.ID: {number: proto.AwaitedIncarnation}}) // it tries again
			return
		}
	}
}
