package main

import (
	"slices"
	"strings"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/raft/raft"
)

// newLogger returns a human-readable logger, with short times and the node's name first.
func newLogger(w zapcore.WriteSyncer) *zap.Logger {
	config := zap.NewDevelopmentEncoderConfig()
	config.EncodeTime = zapcore.TimeEncoderOfLayout("15:04:05.000")
	config.EncodeName = func(name string, e zapcore.PrimitiveArrayEncoder) {
		e.AppendString(strings.TrimSuffix(name, ".raft"))
	}
	config.CallerKey, config.StacktraceKey = zapcore.OmitKey, zapcore.OmitKey
	config.ConsoleSeparator = "  "
	return zap.New(withoutNodeField{zapcore.NewCore(zapcore.NewConsoleEncoder(config), w, zap.InfoLevel)})
}

// withoutNodeField drops the field "node", which repeats the logger's name.
type withoutNodeField struct{ zapcore.Core }

func (c withoutNodeField) With(fields []zap.Field) zapcore.Core {
	fields = slices.DeleteFunc(slices.Clone(fields), func(f zap.Field) bool { return f.Key == "node" })
	return withoutNodeField{c.Core.With(fields)}
}

func resultFields(command string, r raft.Result) []zap.Field {
	return []zap.Field{
		zap.String("command", command), zap.Uint64("index", uint64(r.Index)), zap.Uint64("term", uint64(r.Term)),
		zap.ByteString("response", r.Response),
	}
}
