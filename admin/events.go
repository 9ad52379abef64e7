package admin

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/raft/raft"
)

const (
	keptEvents = 256
	keepAlive  = 15 * time.Second // proxies close silent connections
)

// eventHistory keeps the recent events of a node, numbered from 1, and serves them as server-sent events.
type eventHistory struct {
	prefix string // starts each event id, so that an id from before a restart matches no event

	mu      sync.Mutex // guards what follows
	events  []raft.Event
	last    uint64        // the number of the newest event
	changed chan struct{} // closed at the next change; nil once the node has stopped
}

func newEventHistory() *eventHistory {
	return &eventHistory{prefix: rand.Text()[:8] + "-", changed: make(chan struct{})}
}

func (h *eventHistory) record(events <-chan raft.Event) {
	for event := range events {
		h.add(event)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.changed)
	h.changed = nil
}

func (h *eventHistory) add(event raft.Event) {
	h.mu.Lock()
	h.events = append(h.events[max(0, len(h.events)+1-keptEvents):], event)
	h.last++
	close(h.changed)
	h.changed = make(chan struct{})
	h.mu.Unlock()
}

// after returns the kept events after the number seen, and the number of the newest.
func (h *eventHistory) after(seen uint64) (events []raft.Event, last uint64, changed <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	unseen, kept := h.last-min(seen, h.last), uint64(len(h.events))
	events = slices.Clone(h.events[kept-min(unseen, kept):])
	if unseen > kept {
		events[0].Missed += unseen - kept
	}
	return events, h.last, h.changed
}

func (h *eventHistory) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var seen uint64
	if number, ok := strings.CutPrefix(r.Header.Get("Last-Event-ID"), h.prefix); ok {
		seen, _ = strconv.ParseUint(number, 10, 64) // a malformed one counts as none
	}
	follow, err := boolParameter(r.URL.Query(), "follow", true)
	if err != nil {
		writeError(w, r, err)
		return
	}
	follow = follow && r.Method != http.MethodHead
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no")
	body := &stream{response: w}
	for {
		events, last, changed := h.after(seen)
		if _, err := body.Write(h.encode(events, last)); err != nil || !follow || changed == nil {
			return
		}
		if body.isBuffered {
			fmt.Fprint(body, "retry: 1000\n\n") // the client asks again, from the last id on
			return
		}
		seen = last
		select {
		case <-changed:
		case <-time.After(keepAlive):
		case <-r.Context().Done():
			return
		}
	}
}

// encode returns events that end with the number last, or a comment if there are none.
func (h *eventHistory) encode(events []raft.Event, last uint64) (text []byte) {
	if len(events) == 0 {
		return []byte(":\n\n")
	}
	for i, event := range events {
		data, _ := json.Marshal(event) // cannot fail for strings, numbers and the current time
		text = fmt.Appendf(text, "id: %s%d\ndata: %s\n\n", h.prefix, last-uint64(len(events)-1-i), data)
	}
	return text
}
