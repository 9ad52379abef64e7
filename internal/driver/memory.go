package driver

import (
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	"github.com/raft/raft/internal/prefetch"
)

// Which entries of the log stay in memory, and what spares a command its allocations and cache misses.

// cacheBytes returns the bound on applied entries in memory.
func (d *Driver) cacheBytes() int {
	if !d.turn.IsHosted {
		return d.settings.LogCacheBytes
	}
	return min(d.settings.LogCacheBytes, d.turn.Allowance.CacheBytes/raftlog.UnappliedCaches)
}

// A replica keeps some needless entries, for followers that lag after an election. They lag by batches, whatever the
// size of those. A replica on a busy host keeps only the bytes.
const (
	needlessBytes   = 128 << 10
	needlessBatches = 48
)

// evict keeps that bound. Before that it drops entries that are applied, on a leader only if all followers have them. Many groups would
// otherwise cycle through the whole budget, and each new entry would miss the processor's caches. It drops many at once,
// because the others are copied then.
func (d *Driver) evict() {
	t, bound := &d.turn, d.cacheBytes()
	if t.IsAsleep { // it would not notice that others need the memory
		d.core.EvictUpTo(t.Applied, 0)
	}
	if needless, limit := t.Applied, min(needlessBytes, bound); t.Log().CachedBytes() > limit {
		if !t.Allowance.IsBusy || t.Allowance.MayKeepNeedless {
			needless = min(needless, t.Log().BeforeLastRuns(needlessBatches))
		}
		for _, p := range t.Followers {
			needless = min(needless, p.Match())
		}
		d.core.EvictUpTo(needless, limit/2)
	}
	d.core.Evict(bound, t.Applied)
}

// placed returns a pointer to a copy of value. It uses up spare, or allocates if that is nil.
func placed[T any](spare **T, value T) *T {
	p := *spare
	*spare = nil
	if p == nil {
		p = new(T)
	}
	*p = value
	return p
}

// Shed frees the empty queues that the driver keeps for reuse. It changes no state.
func (d *Driver) Shed() {
	c := &d.commands
	c.waiting, c.unfinished = core.NilIfEmpty(c.waiting), core.NilIfEmpty(c.unfinished)
	d.spareSave, d.spareTask, d.forState.Claims = nil, nil, nil
	d.core.Shed()
}

// PrefetchParts begins to load what most steps use outside the Driver and the Core themselves. It changes nothing.
func (d *Driver) PrefetchParts() {
	prefetch.First(d.commands.waiting)
	prefetch.First(d.commands.unfinished)
	prefetch.First(d.turn.Requests)
	prefetch.First(d.turn.Replies)
	prefetch.Value(d.spareSave)
	prefetch.Value(d.spareTask)
	for _, p := range d.turn.Followers {
		prefetch.Value(p)
	}
	d.core.PrefetchParts()
}
