package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/raft/raft"
)

const keptEvents = 500

// eventLog has the recent events of all nodes, across their restarts.
type eventLog struct {
	prefix string // of its ids, so that those of an earlier run match nothing

	mu     sync.Mutex // guards what follows
	recent []raft.Event
	total  int
	added  chan struct{} // closed and replaced with each event
}

func newEventLog() *eventLog { return &eventLog{prefix: rand.Text() + "-", added: make(chan struct{})} }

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

// ServeHTTP sends the recent events that the client lacks, and then new ones.
func (l *eventLog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	sent, _ := strconv.Atoi(strings.TrimPrefix(r.Header.Get("Last-Event-ID"), l.prefix)) // 0 if it is none of ours
	for {
		l.mu.Lock()
		events, added := l.recent[max(0, len(l.recent)-max(0, l.total-sent)):], l.added
		sent = l.total
		l.mu.Unlock()
		for i, event := range events {
			data, _ := json.Marshal(event) // cannot fail for strings, numbers and the current time
			fmt.Fprintf(w, "id: %s%d\ndata: %s\n\n", l.prefix, sent-len(events)+i+1, data)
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
