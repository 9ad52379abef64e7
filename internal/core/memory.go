package core

import (
	"slices"

	"github.com/raft/raft/internal/prefetch"
	proto "github.com/raft/raft/internal/proto"
)

// What a core keeps in memory. None of this changes a decision.

// evict removes entries from memory, see [raftlog.Log.Evict].
func (c *Core) evict(maxBytes int, applied proto.Index) { c.log.Evict(maxBytes, applied) }

// evictUpTo removes entries from memory, see [raftlog.Log.EvictUpTo].
func (c *Core) evictUpTo(index proto.Index, maxBytes int) { c.log.EvictUpTo(index, maxBytes) }

// shed frees the empty queues that are kept for reuse.
func (c *Core) shed() {
	h := &c.held
	h.requests, h.replies, h.appendReplies = nilIfEmpty(h.requests), nilIfEmpty(h.replies), nilIfEmpty(h.appendReplies)
	for _, p := range c.peers {
		p.inflight = nilIfEmpty(p.inflight)
	}
	if len(c.ballots) == 0 {
		c.ballots = map[proto.NodeID]ballot{}
	}
}

// prefetchParts begins to load what most steps use outside the Core itself.
func (c *Core) prefetchParts() {
	prefetch.First(c.held.requests)
	prefetch.First(c.held.appendReplies)
	prefetch.First(c.configuration.Members)
	prefetch.First(c.configuration.Incoming)
	for _, p := range c.peers {
		prefetch.Value(p)
	}
}

// nilIfEmpty drops the array of an empty queue.
func nilIfEmpty[T any](s []T) []T {
	if len(s) == 0 {
		return nil
	}
	return s
}

// enqueue appends to a queue whose front is cut off as it is used. With append alone, a queue that is mostly empty
// would need a new array for each element.
func enqueue[T any](queue []T, element T) []T {
	if len(queue) == cap(queue) {
		queue = slices.Grow(queue, 32)
	}
	return append(queue, element)
}
