package logging

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// loggedLines returns the lines that a function logs, as a JSON handler writes them.
func loggedLines(t *testing.T, options *slog.HandlerOptions, write func(*zap.Logger)) []map[string]any {
	var b bytes.Buffer
	write(zap.New(NewSlogCore(slog.NewJSONHandler(&b, options), zap.DebugLevel), zap.AddCaller()))
	var lines []map[string]any
	for decoder := json.NewDecoder(&b); decoder.More(); {
		var line map[string]any
		require.NoError(t, decoder.Decode(&line))
		delete(line, "time")
		lines = append(lines, line)
	}
	return lines
}

func TestFieldsArriveAsAttributes(t *testing.T) {
	object := zapcore.ObjectMarshalerFunc(func(e zapcore.ObjectEncoder) error {
		e.AddString("b", "x")
		e.AddInt("a", 1)
		return e.AddObject("c", zapcore.ObjectMarshalerFunc(func(e zapcore.ObjectEncoder) error { e.AddBool("d", true); return nil }))
	})
	lines := loggedLines(t, nil, func(l *zap.Logger) {
		l.Info("all kinds", zap.String("text", "a \"b\""), zap.Int("number", -5), zap.Uint64("large", 1<<63), zap.Bool("flag", true),
			zap.Duration("took", 1500*time.Millisecond), zap.Error(errors.New("why")), zap.Stringer("address", netip.MustParseAddr("::1")),
			zap.Strings("list", []string{"a", "b"}), zap.Object("object", object), zap.Skip())
	})
	require.Equal(t, []map[string]any{{
		"level": "INFO", "msg": "all kinds", "text": "a \"b\"", "number": -5.0, "large": float64(1 << 63), "flag": true,
		"took": 1.5e9, "error": "why", "address": "::1", "list": []any{"a", "b"},
		"object": map[string]any{"a": 1.0, "b": "x", "c": map[string]any{"d": true}},
	}}, lines)
}

func TestNamespacesAreGroups(t *testing.T) {
	lines := loggedLines(t, nil, func(l *zap.Logger) {
		l = l.Named("raft").With(zap.String("node", "a"), zap.Namespace("outer"), zap.Int("one", 1))
		l.Warn("nested", zap.Int("two", 2), zap.Namespace("inner"), zap.Int("three", 3))
	})
	require.Equal(t, []map[string]any{{
		"level": "WARN", "msg": "nested", "node": "a",
		"outer": map[string]any{"logger": "raft", "one": 1.0, "two": 2.0, "inner": map[string]any{"three": 3.0}},
	}}, lines)
}

func TestLevelsAndCallersArrive(t *testing.T) {
	lines := loggedLines(t, &slog.HandlerOptions{Level: slog.LevelDebug, AddSource: true}, func(l *zap.Logger) {
		for _, level := range []zapcore.Level{zap.DebugLevel, zap.InfoLevel, zap.WarnLevel, zap.ErrorLevel} {
			l.Log(level, "line")
		}
	})
	var levels []any
	for _, line := range lines {
		levels = append(levels, line["level"])
		require.Contains(t, line["source"].(map[string]any)["file"], "slog_test.go")
	}
	require.Equal(t, []any{"DEBUG", "INFO", "WARN", "ERROR"}, levels)
	require.Empty(t, loggedLines(t, &slog.HandlerOptions{Level: slog.LevelError}, func(l *zap.Logger) { l.Warn("not wanted") }))
}
