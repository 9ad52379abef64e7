package core

import (
	"slices"

	"github.com/raft/raft/internal/prefetch"
	proto "github.com/raft/raft/internal/proto"
)

// What a core keeps in memory. None of this changes a decision.

// Evict removes entries from memory, see [raftlog.Log.Evict].
func (c *Core) Evict(maxBytes int, applied proto.Index) { c.log.Evict(maxBytes, applied) }

// EvictUpTo removes entries from memory, see [raftlog.Log.EvictUpTo].
func (c *Core) EvictUpTo(index proto.Index, maxBytes int) { c.log.EvictUpTo(index, maxBytes) }

// Shed frees the empty queues that are kept for reuse.
func (c *Core) Shed() {
	h := &c.held
	h.requests, h.replies, h.appendReplies = NilIfEmpty(h.requests), NilIfEmpty(h.replies), NilIfEmpty(h.appendReplies)
	for _, p := range c.peers {
		p.inflight = NilIfEmpty(p.inflight)
	}
	if len(c.ballots) == 0 {
		c.ballots = map[proto.NodeID]ballot{}
	}
}

// PrefetchParts begins to load what most steps use outside the Core itself.
func (c *Core) PrefetchParts() {
	prefetch.First(c.held.requests)
	prefetch.First(c.held.appendReplies)
	prefetch.First(c.configuration.Members)
	prefetch.First(c.configuration.Incoming)
	for _, p := range c.peers {
		prefetch.Value(p)
	}
}

// NilIfEmpty drops the array of an empty queue.
func NilIfEmpty[T any](s []T) []T {
	if len(s) == 0 {
		return nil
	}
	return s
}

// Enqueue appends to a queue whose front is cut off as it is used. With append alone, a queue that is mostly empty
// would need a new array for each element.
func Enqueue[T any](queue []T, element T) []T {
	if len(queue) == cap(queue) {
		queue = slices.Grow(queue, 32)
	}
	return append(queue, element)
}
