package driver

import (
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// sessionNames returns the names that this leader gives to new sessions. They have no tag while a member is known not to understand
// one. A member that has never said so is not waited for: at worst it takes such a session for expired, and executes nothing.
func (d *Driver) sessionNames() proto.SessionNames {
	knowsNoNames := func(p *follower) bool {
		kind := d.reportedSupport(p).kind
		return !p.IsRemoved() && kind > 0 && kind < proto.KindOfSessionNames
	}
	if slices.ContainsFunc(d.followers, knowsNoNames) {
		return 0
	}
	return proto.SessionNamesOf(d.core.Configuration().Founding)
}
