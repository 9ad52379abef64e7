package engine

import (
	"slices"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// groupCore passes the lines of a replica to its queue, and to the events of its host. Those that the host omits
// become debug lines.
type groupCore struct {
	queue zapcore.Core
	home  *hostedHome
}

func (h *hostedHome) wrapLog(queue zapcore.Core) zapcore.Core { return groupCore{queue, h} }

func (c groupCore) hostEvents() eventCore { return eventCore{readers: &c.home.host.Events} }

func (c groupCore) Enabled(level zapcore.Level) bool {
	return c.queue.Enabled(level) || c.hostEvents().Enabled(level)
}

func (c groupCore) With(fields []zapcore.Field) zapcore.Core {
	return groupCore{c.queue.With(fields), c.home}
}

func (c groupCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !c.Enabled(entry.Level) {
		return checked
	}
	return checked.AddCore(entry, c)
}

func (c groupCore) Sync() error { return c.queue.Sync() }

func (c groupCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	h, group := c.home.host, uint64(c.home.tenant.Group)
	if entry.Level >= zap.InfoLevel && !h.logLimit.Admit(group, entry) {
		entry.Level = zap.DebugLevel
	}
	if events := c.hostEvents(); events.Enabled(entry.Level) {
		origin := []zapcore.Field{zap.String("node", string(h.settings.ID)), zap.Uint64("group", group)}
		_ = events.Write(entry, slices.Concat(origin, fields)) // it cannot fail
	}
	if !c.queue.Enabled(entry.Level) {
		return nil
	}
	return c.queue.Write(entry, fields)
}

// logRefusal logs why a replica has no node.
func (h *hostedHome) logRefusal(err error) {
	line, group := zapcore.Entry{Level: zap.WarnLevel, Message: "open no replica"}, uint64(h.tenant.Group)
	if !h.host.logLimit.Admit(group, line) {
		line.Level = zap.DebugLevel
	}
	h.host.log.Log(line.Level, line.Message, zap.Uint64("group", group), zap.Error(err))
}
