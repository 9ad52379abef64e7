package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync"

	"github.com/raft/raft"
)

const keptEvents = 500

// eventLog has the recent events of all nodes, across their restarts.
type eventLog struct {
	mu     sync.Mutex // guards what follows
	recent []raft.Event
	total  int
	added  chan struct{} // closed and replaced with each event
}

func newEventLog() *eventLog { return &eventLog{added: make(chan struct{})} }

func (l *eventLog) collect(events <-chan raft.Event) {
	for event := range events {
		l.add(event)
	}
}

func (l *eventLog) add(event raft.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recent = append(l.recent[max(0, len(l.recent)+1-keptEvents):], event)
	l.total++
	close(l.added)
	l.added = make(chan struct{})
}

// ServeHTTP sends the recent events and then new ones. The page ignores those that it already has.
func (l *eventLog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	for sent := 0; ; {
		l.mu.Lock()
		events, added := l.recent[max(0, len(l.recent)-(l.total-sent)):], l.added
		sent = l.total
		l.mu.Unlock()
		for _, event := range events {
			data, _ := json.Marshal(event) // cannot fail for strings, numbers and the current time
			fmt.Fprintf(w, "data: %s\n\n", data)
		}
		if http.NewResponseController(w).Flush() != nil || r.FormValue("follow") == "false" {
			return
		}
		select {
		case <-added:
		case <-r.Context().Done():
			return
		}
	}
}
