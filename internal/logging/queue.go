// Package logging connects a node to the logger of its user, which may block or belong to package slog.
package logging

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

const (
	maxLines = 1024        // that wait while the logger takes none
	timeout  = time.Second // for the logger to take a line when all are to be written
)

// Queue holds lines on their way to the user's logger. One goroutine writes them there, in order,
// and exists only while there are any. So a sink that blocks holds up the log and nothing else.
type Queue struct {
	errorOutput zapcore.WriteSyncer // for lines that cannot be written; nil: none is ever written
	written     atomic.Uint64       // counts lines
	batch       []queuedLine        // that the goroutine writes; only it uses this

	mu      sync.Mutex // guards what follows
	lines   []queuedLine
	dropped int           // lines that found no room behind these
	last    queuedLine    // the last of those
	done    chan struct{} // closed when every line is written; nil: every line is
}

// queuedLine is a line, and the part of the user's logger that takes it.
type queuedLine struct {
	core   zapcore.Core
	entry  zapcore.Entry
	fields []zapcore.Field
}

// lineCore is the front of a Queue for a zap.Logger.
type lineCore struct {
	zapcore.Core
	lines *Queue
}

// NewQueue returns a logger that never blocks, and the queue of its lines for the given one.
func NewQueue(logger *zap.Logger) (*zap.Logger, *Queue) {
	l := new(Queue)
	if checked := logger.Check(zap.ErrorLevel, ""); checked != nil {
		l.errorOutput = checked.ErrorOutput
	}
	return logger.WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core { return lineCore{core, l} })), l
}

func (c lineCore) With(fields []zapcore.Field) zapcore.Core {
	return lineCore{c.Core.With(fields), c.lines}
}

// Check looks at the level alone. What else the user's logger goes by, as a sampler does, it is
// asked when the line is written.
func (c lineCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !c.Enabled(entry.Level) {
		return checked
	}
	return checked.AddCore(entry, c)
}

func (c lineCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	c.lines.add(queuedLine{c.Core, entry, slices.Clone(fields)})
	if entry.Level > zap.ErrorLevel { // the process may end with it
		return c.Sync()
	}
	return nil
}

func (c lineCore) Sync() error {
	if !c.lines.Flush() {
		return errors.New("raft: the logger takes no lines")
	}
	return c.Core.Sync()
}

// add leaves a line for the goroutine, or counts it if too many wait.
func (l *Queue) add(line queuedLine) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.lines) == maxLines {
		l.dropped++
		l.last = line
		return
	}
	l.lines = append(l.lines, line)
	if l.done == nil {
		l.done = make(chan struct{})
		go l.write()
	}
}

// take has the goroutine go on with all lines that wait, and one about those that were dropped
// behind them. It reports false if there are none.
func (l *Queue) take() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.lines) == 0 {
		close(l.done)
		l.done = nil
		return false
	}
	l.batch, l.lines = l.lines, nil
	if l.dropped > 0 {
		about := zapcore.Entry{Level: zap.WarnLevel, Time: l.last.entry.Time, LoggerName: l.last.entry.LoggerName, Message: "drop log lines"}
		because := zap.String("because", "the logger did not take them in time")
		l.batch = append(l.batch, queuedLine{l.last.core, about, []zapcore.Field{because, zap.Int("lines", l.dropped)}})
		l.dropped, l.last = 0, queuedLine{}
	}
	return true
}

// write is the goroutine. If the logger ends it, as a failing assertion of a test does, another
// one goes on with the next line.
func (l *Queue) write() {
	ended := false
	defer func() {
		if !ended {
			go l.write()
		}
	}()
	for len(l.batch) > 0 || l.take() {
		line := l.batch[0]
		l.batch = l.batch[1:]
		if checked := line.core.Check(line.entry, nil); checked != nil {
			checked.ErrorOutput = l.errorOutput
			checked.Write(line.fields...)
		}
		l.written.Add(1)
	}
	ended = true
}

// Flush waits until every line is written, and gives up once the logger has taken none for
// timeout.
func (l *Queue) Flush() bool {
	for {
		written := l.written.Load()
		l.mu.Lock()
		done := l.done
		l.mu.Unlock()
		if done == nil {
			return true
		}
		select {
		case <-done:
			return true
		case <-time.After(timeout):
		}
		if l.written.Load() == written {
			return false
		}
	}
}
