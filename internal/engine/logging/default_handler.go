package logging

import (
	"context"
	"log/slog"
	"slices"
)

// DefaultHandler gives each line to the handler that slog.Default has by then, because a program may set that after it has
// made its node.
type DefaultHandler struct {
	steps []func(slog.Handler) slog.Handler // the calls of WithAttrs and WithGroup
}

func (h DefaultHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return slog.Default().Enabled(ctx, level)
}

func (h DefaultHandler) Handle(ctx context.Context, record slog.Record) error {
	handler := slog.Default().Handler()
	for _, step := range h.steps {
		handler = step(handler)
	}
	return handler.Handle(ctx, record)
}

func (h DefaultHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return h.with(func(next slog.Handler) slog.Handler { return next.WithAttrs(slices.Clone(attrs)) })
}

func (h DefaultHandler) WithGroup(name string) slog.Handler {
	return h.with(func(next slog.Handler) slog.Handler { return next.WithGroup(name) })
}

func (h DefaultHandler) with(step func(slog.Handler) slog.Handler) slog.Handler {
	return DefaultHandler{append(slices.Clip(h.steps), step)}
}
