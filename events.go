package raft

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Event is a line of a node's log: something rare, such as an election, a snapshot or a refused peer.
// Its words may change between releases.
type Event struct {
	Time    time.Time         `json:"time"`
	Node    NodeID            `json:"node"`
	Level   string            `json:"level"`             // "info", "warn" or "error"
	Action  string            `json:"action"`            // a constant text, such as "become leader"
	Because string            `json:"because,omitempty"` // the fact that led to it
	Peer    NodeID            `json:"peer,omitempty"`    // that it is about
	Term    Term              `json:"term,omitempty"`
	Fields  map[string]string `json:"fields,omitempty"` // the other fields of the line

	// Missed is how many earlier events the reader has lost since the last one that it got.
	Missed uint64 `json:"missed,omitempty"`
}

// maxEvents is how many events wait for one reader.
const maxEvents = 256

// Events returns a new channel with the events from now on, whatever Config.Logger is. A slow reader
// never delays the node: beyond 256 waiting events it loses the oldest, and a later one says how many.
// The channel is closed once ctx has ended or the node has stopped.
func (n *Node) Events(ctx context.Context) <-chan Event {
	return n.events.add(ctx, make(chan Event, maxEvents))
}

// withEvents makes a logger send its lines to readers too.
func withEvents(readers *watchers[Event]) zap.Option {
	return zap.WrapCore(func(core zapcore.Core) zapcore.Core { return zapcore.NewTee(core, eventCore{readers: readers}) })
}

// eventCore turns the lines of a logger into events.
type eventCore struct {
	readers *watchers[Event]
	fields  []zapcore.Field
}

func (c eventCore) Enabled(level zapcore.Level) bool {
	return level >= zapcore.InfoLevel && !c.readers.isEmpty()
}

func (c eventCore) With(fields []zapcore.Field) zapcore.Core {
	return eventCore{c.readers, slices.Concat(c.fields, fields)}
}

func (c eventCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !c.Enabled(entry.Level) {
		return checked
	}
	return checked.AddCore(entry, c)
}

func (eventCore) Sync() error { return nil }

func (c eventCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	values := zapcore.NewMapObjectEncoder()
	for _, field := range slices.Concat(c.fields, fields) {
		field.AddTo(values)
	}
	e := Event{Time: entry.Time, Level: entry.Level.String(), Action: entry.Message, Fields: map[string]string{}}
	for key, value := range values.Fields {
		switch text := fmt.Sprint(value); key {
		case "node":
			e.Node = NodeID(text)
		case "peer":
			e.Peer = NodeID(text)
		case "because":
			e.Because = text
		case "term":
			term, _ := value.(uint64)
			e.Term = Term(term)
		default:
			e.Fields[key] = text
		}
	}
	c.readers.send(func(dropped *Event) Event {
		own := e
		if own.Fields = maps.Clone(e.Fields); dropped != nil {
			own.Missed = dropped.Missed + 1
		}
		return own
	})
	return nil
}
