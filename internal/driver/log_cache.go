package driver

import "github.com/raft/raft/internal/core/raftlog"

// Which entries of the log stay in memory.

// cacheBytes returns the bound on applied entries in memory.
func (d *Driver) cacheBytes() int {
	if !d.isHosted {
		return d.settings.LogCacheBytes
	}
	return min(d.settings.LogCacheBytes, d.allowance.CacheBytes/raftlog.UnappliedCaches)
}

// A replica keeps some needless entries, for followers that lag after an election. They lag by batches, whatever the
// size of those. A replica on a busy host keeps only the bytes.
const (
	needlessBytes   = 128 << 10
	needlessBatches = 48
)

// evictNeedless drops entries that are applied, on a leader only if all followers have them. Many groups would
// otherwise cycle through the whole budget, and each new entry would miss the processor's caches. It drops many at once,
// because the others are copied then.
func (d *Driver) evictNeedless() {
	c, needless, limit := d.core, d.applied, min(needlessBytes, d.cacheBytes())
	if d.isAsleep { // it would not notice that others need the memory
		c.EvictUpTo(needless, 0)
	}
	if c.Log().CachedBytes() <= limit {
		return
	}
	if !d.allowance.IsBusy || d.allowance.MayKeepNeedless {
		needless = min(needless, c.Log().BeforeLastRuns(needlessBatches))
	}
	for _, p := range d.followers {
		needless = min(needless, p.Match())
	}
	c.EvictUpTo(needless, limit/2)
}
