package raft

import (
	"context"
	"maps"
	"time"

	"github.com/raft/raft/internal/engine"
)

// Event is a line that a node logs about something rare, such as an election. Its wording may change between releases.
type Event struct {
	Time    time.Time         `json:"time"`
	Node    NodeID            `json:"node"`
	Level   string            `json:"level"`             // "info", "warn" or "error"
	Action  string            `json:"action"`            // a constant text, such as "become leader"
	Because string            `json:"because,omitempty"` // the fact that led to it
	Peer    NodeID            `json:"peer,omitempty"`    // the peer that it is about
	Term    Term              `json:"term,omitempty"`
	Fields  map[string]string `json:"fields,omitempty"` // the other fields of the line

	// Missed is how many events were dropped just before this one.
	Missed uint64 `json:"missed,omitempty"`
}

// maxEvents is how many events wait for one reader.
const maxEvents = 256

// Events returns a channel with all later events, whatever Config.Logger is. If more than 256 are waiting, the oldest
// are dropped, so a slow reader never delays the node. The channel is closed once ctx has ended or the node has
// stopped.
func (n *Node) Events(ctx context.Context) <-chan Event {
	return watchEvents(ctx, &n.engine.Events)
}

// Events is [Node.Events] for the host and its replicas, whose events have the field "group". If more than four groups
// log the same action within ten seconds, one event summarizes the rest.
func (h *Host) Events(ctx context.Context) <-chan Event {
	return watchEvents(ctx, &h.engine.Events)
}

func watchEvents(ctx context.Context, source *engine.Watchers[engine.Event]) <-chan Event {
	return engine.Watch(ctx, source, make(chan Event, maxEvents), func(e engine.Event, dropped *Event) Event {
		e.Fields = maps.Clone(e.Fields)
		if dropped != nil {
			e.Missed = dropped.Missed + 1
		}
		return Event(e)
	})
}
