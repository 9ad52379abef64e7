package engine

import (
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	proto "github.com/raft/raft/internal/proto"
)

// Event is raft.Event.
type Event struct {
	Time    time.Time
	Node    proto.NodeID
	Level   string
	Action  string
	Because string
	Peer    proto.NodeID
	Term    proto.Term
	Fields  map[string]string
	Missed  uint64
}

// withEvents makes a logger send its lines to readers too.
func withEvents(readers *Watchers[Event]) zap.Option {
	return zap.WrapCore(func(core zapcore.Core) zapcore.Core { return zapcore.NewTee(core, eventCore{readers: readers}) })
}

// eventCore turns the lines of a logger into events.
type eventCore struct {
	readers *Watchers[Event]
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
			e.Node = proto.NodeID(text)
		case "peer":
			e.Peer = proto.NodeID(text)
		case "because":
			e.Because = text
		case "term":
			term, _ := value.(uint64)
			e.Term = proto.Term(term)
		default:
			e.Fields[key] = text
		}
	}
	c.readers.send(e)
	return nil
}
