package logging

import (
	"context"
	"log/slog"
	"maps"
	"slices"

	"go.uber.org/zap/zapcore"
)

// slogCore is a zapcore.Core over a handler.
type slogCore struct {
	handler slog.Handler
	least   zapcore.Level
}

// NewSlogCore returns a core that gives the handler the lines from a level on.
func NewSlogCore(handler slog.Handler, least zapcore.Level) zapcore.Core {
	return slogCore{handler, least}
}

// slogLevel converts a level. Those of zap count up from -1 for debug, and those of slog are four times as
// large.
func slogLevel(level zapcore.Level) slog.Level { return slog.Level(4 * level) }

func (c slogCore) Enabled(level zapcore.Level) bool {
	return level >= c.least && c.handler.Enabled(context.Background(), slogLevel(level))
}

func (c slogCore) With(fields []zapcore.Field) zapcore.Core {
	for len(fields) > 0 {
		attrs, rest := attrsOf(fields)
		if len(attrs) > 0 {
			c.handler = c.handler.WithAttrs(attrs)
		}
		if len(rest) > 0 { // a namespace, which holds what follows
			c.handler, rest = c.handler.WithGroup(rest[0].Key), rest[1:]
		}
		fields = rest
	}
	return c
}

func (c slogCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.Enabled(entry.Level) {
		return checked.AddCore(entry, c)
	}
	return checked
}

func (c slogCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	pc := entry.Caller.PC
	if pc != 0 {
		pc++ // slog wants a return address, and the PC of a runtime.Frame is one less
	}
	record := slog.NewRecord(entry.Time, slogLevel(entry.Level), entry.Message, pc)
	if entry.LoggerName != "" {
		record.AddAttrs(slog.String("logger", entry.LoggerName))
	}
	record.AddAttrs(nestedAttrs(fields)...)
	if entry.Stack != "" {
		record.AddAttrs(slog.String("stacktrace", entry.Stack))
	}
	return c.handler.Handle(context.Background(), record)
}

func (c slogCore) Sync() error { return nil }

// nestedAttrs converts fields to attributes. The fields after a namespace become a group.
func nestedAttrs(fields []zapcore.Field) []slog.Attr {
	attrs, rest := attrsOf(fields)
	if len(rest) > 0 {
		attrs = append(attrs, slog.Attr{Key: rest[0].Key, Value: slog.GroupValue(nestedAttrs(rest[1:])...)})
	}
	return attrs
}

// attrsOf returns attributes for the fields before a namespace, and the rest.
func attrsOf(fields []zapcore.Field) (attrs []slog.Attr, rest []zapcore.Field) {
	for i, f := range fields {
		switch f.Type {
		case zapcore.NamespaceType:
			return attrs, fields[i:]
		case zapcore.ErrorType: // unconverted, so that a handler can inspect it
			attrs = append(attrs, slog.Any(f.Key, f.Interface))
		default:
			encoder := zapcore.NewMapObjectEncoder()
			f.AddTo(encoder)
			attrs = append(attrs, sortedAttrs(encoder.Fields)...)
		}
	}
	return attrs, nil
}

// sortedAttrs converts the fields of a map encoder to attributes, sorted by key.
func sortedAttrs(fields map[string]any) []slog.Attr {
	var attrs []slog.Attr
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		value := slog.AnyValue(fields[key])
		if object, ok := fields[key].(map[string]any); ok {
			value = slog.GroupValue(sortedAttrs(object)...)
		}
		attrs = append(attrs, slog.Attr{Key: key, Value: value})
	}
	return attrs
}
