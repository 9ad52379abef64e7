package replica

import "github.com/raft/raft/internal/prefetch"

// prefetchState begins to load what a turn uses. On a host the other replicas have pushed that out of the
// processor's caches since the last turn. A value comes before those that it points to.
func (r *Replica) prefetchState() {
	prefetch.Value(r)
	prefetch.Value(r.share)
	prefetch.Value(r.driver)
	prefetch.Value(r.share.account)
	prefetch.Value(r.core)
	prefetch.Value(r.applier)
	r.Meters.Sync.Prefetch()
	r.Meters.Apply.Prefetch()
	r.Meters.ApplyEntries.Prefetch()
	r.Meters.Stages.Prefetch()
	r.driver.PrefetchParts()
}
