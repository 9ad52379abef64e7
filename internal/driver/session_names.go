package driver

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// reconcileSessionNames begins the tags of sessions once every member has told this leader that it understands them, and ends them
// once one says that it does not. A silent member changes nothing.
func (d *Driver) reconcileSessionNames(now time.Duration) {
	c := d.core
	allKnow, oneLacks := true, false
	for _, p := range d.followers {
		if !p.IsRemoved() && p.lastKind < proto.KindOfSessionNames {
			allKnow, oneLacks = false, oneLacks || p.lastKind > 0
		}
	}
	next := c.Configuration()
	switch {
	case next.TaggedFrom == 0 && allKnow:
		next.TaggedFrom = c.Log().Last() + 1
	case next.TaggedFrom > 0 && oneLacks:
		next.TaggedFrom = 0
	default:
		return
	}
	if next.SessionNames().CanTag(c.Term()) && c.CheckMayChange(0) == nil {
		d.proposeConfiguration(now, next)
	}
}
