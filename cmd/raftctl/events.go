package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft"
)

func (t *tool) events(ctx context.Context) error {
	if t.follow {
		t.timeout = max(t.timeout, 30*time.Second) // an idle stream has a comment every 15 seconds
	}
	if err := t.findNodes(ctx); err != nil {
		return err
	}
	first := t.usable()[0]
	if i := slices.IndexFunc(t.all, func(n node) bool { return n.err == nil }); i >= 0 && !t.follow {
		first = t.all[i] // the events of a stopped node show why it stopped
	}
	t.warnOfSkipped(first)
	for r := get(fmt.Sprint("/events?follow=", t.follow)); ; time.Sleep(time.Second) {
		if again, err := t.printEvents(ctx, first, &r); !again {
			return err
		}
	}
}

// printEvents prints one response, and records its last event in r. A handler that cannot stream
// tells its client to ask again.
func (t *tool) printEvents(ctx context.Context, n node, r *request) (again bool, err error) {
	response, err := t.send(ctx, n.base, *r)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, maxAnswerBytes)
	for lines.Scan() {
		switch field, value, _ := strings.Cut(lines.Text(), ":"); field {
		case "id":
			r.lastEventID = strings.TrimSpace(value)
		case "retry":
			again = t.follow
		case "data":
			if err := t.printEvent([]byte(value)); err != nil {
				return false, err
			}
		}
	}
	if lines.Err() != nil || t.follow && !again {
		return false, failf(exitUnreachable, "the node has stopped, or the connection is lost: %w", cmp.Or(lines.Err(), io.EOF))
	}
	return again, nil
}

func (t *tool) printEvent(data []byte) error {
	var e raft.Event
	if err := json.Unmarshal(data, &e); err != nil {
		return fmt.Errorf("cannot read an event: %w", err)
	}
	text := e.Action
	if e.Because != "" {
		text += ": " + e.Because
	}
	if e.Peer != "" {
		text += fmt.Sprint(" peer=", e.Peer)
	}
	if e.Term > 0 {
		text += fmt.Sprint(" term=", e.Term)
	}
	for _, key := range slices.Sorted(maps.Keys(e.Fields)) {
		text += " " + key + "=" + e.Fields[key]
	}
	if e.Missed > 0 {
		text += fmt.Sprintf(" (%d earlier events are missing)", e.Missed)
	}
	return t.printf(e, "%s  %-5s  %s  %s", e.Time.Format("2006-01-02T15:04:05.000Z07:00"), e.Level, e.Node, text)
}
