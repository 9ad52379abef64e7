package core

import "github.com/raft/raft/internal/prefetch"

// PrefetchParts begins to load what most steps use outside the Driver and the Core themselves. It changes nothing.
func (d *Driver) PrefetchParts() {
	prefetch.First(d.requests)
	prefetch.First(d.appendReplies)
	prefetch.First(d.waiting)
	prefetch.First(d.unfinished)
	prefetch.First(d.work.Requests)
	prefetch.First(d.work.Replies)
	prefetch.Value(d.spareSave)
	prefetch.Value(d.spareTask)
	prefetch.First(d.core.configuration.Members)
	prefetch.First(d.core.configuration.Incoming)
	for _, p := range d.core.peers {
		prefetch.Value(p)
	}
}
