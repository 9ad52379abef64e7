package core

import proto "github.com/raft/raft/internal/proto"

// Shed frees the empty queues that the driver keeps for reuse. It changes no state.
func (d *Driver) Shed() {
	c := d.core
	d.waiting, d.unfinished = nilIfEmpty(d.waiting), nilIfEmpty(d.unfinished)
	d.requests, d.replies, d.appendReplies = nilIfEmpty(d.requests), nilIfEmpty(d.replies), nilIfEmpty(d.appendReplies)
	c.out.requests, c.out.replies = nilIfEmpty(c.out.requests), nilIfEmpty(c.out.replies)
	d.spareSave, d.spareTask = nil, nil
	for _, p := range c.peers {
		p.inflight = nilIfEmpty(p.inflight)
	}
	if len(c.ballots) == 0 {
		c.ballots = map[proto.NodeID]ballot{}
	}
}

func nilIfEmpty[T any](s []T) []T {
	if len(s) == 0 {
		return nil
	}
	return s
}
