// Package logging connects a node to the logger of its user. A [Queue] protects the node from a logger
// that blocks or panics, a [GroupLimit] bounds the lines of a host, and [NewSlogCore] adapts a handler of log/slog.
package logging

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/raft/raft/internal/guard"
)

const (
	maxLines     = 1024        // the capacity of a Queue
	flushTimeout = time.Second // how long Flush waits for the logger to take a line
)

// Queue holds lines on their way to the user's logger. One goroutine writes them in order, and exists only
// while there are any. So a blocked sink delays nothing but the log, and one that panics loses only that line.
type Queue struct {
	errorOutput zapcore.WriteSyncer // for lines that cannot be written; nil: none is ever written
	written     atomic.Uint64       // counts lines
	batch       []queuedLine        // owned by the writing goroutine

	mu      sync.Mutex // guards what follows
	lines   []queuedLine
	dropped int           // lines dropped after these, because the queue was full
	last    queuedLine    // the last dropped line
	done    chan struct{} // closed when every line is written; nil: the queue is idle
}

// queuedLine is a line, and the core of the user's logger that will write it.
type queuedLine struct {
	core   zapcore.Core
	entry  zapcore.Entry
	fields []zapcore.Field
}

// queueCore is a zapcore.Core that adds its lines to a Queue.
type queueCore struct {
	zapcore.Core
	lines *Queue
}

// NewQueue returns a logger that never blocks, and the queue that passes its lines to logger.
func NewQueue(logger *zap.Logger) (*zap.Logger, *Queue) {
	q := new(Queue)
	guard.Survives(func() {
		if checked := logger.Check(zap.ErrorLevel, ""); checked != nil {
			q.errorOutput = checked.ErrorOutput
		}
	})
	return logger.WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core { return queueCore{core, q} })), q
}

func (c queueCore) With(fields []zapcore.Field) zapcore.Core {
	guard.Survives(func() { c.Core = c.Core.With(fields) })
	return c
}

func (c queueCore) Enabled(level zapcore.Level) (isEnabled bool) {
	return guard.Survives(func() { isEnabled = c.Core.Enabled(level) }) && isEnabled
}

// Check tests only the level. Other filters of the user's logger, such as a sampler, apply when the line
// is written.
func (c queueCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !c.Enabled(entry.Level) {
		return checked
	}
	return checked.AddCore(entry, c)
}

func (c queueCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	c.lines.add(queuedLine{c.Core, entry, slices.Clone(fields)})
	if entry.Level > zap.ErrorLevel { // the process may end with it
		return c.Sync()
	}
	return nil
}

func (c queueCore) Sync() error {
	if !c.lines.Flush() {
		return errors.New("raft: the logger accepts no lines")
	}
	return guard.Call("the logger", c.Core.Sync)
}

// add queues a line, or counts it as dropped if the queue is full.
func (q *Queue) add(line queuedLine) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) == maxLines {
		q.dropped++
		q.last = line
		return
	}
	q.lines = append(q.lines, line)
	if q.done == nil {
		q.done = make(chan struct{})
		go q.write()
	}
}

// nextBatch moves the queued lines to batch, followed by a warning if any were dropped. It reports false
// if the queue is empty.
func (q *Queue) nextBatch() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) == 0 {
		close(q.done)
		q.done = nil
		return false
	}
	q.batch, q.lines = q.lines, nil
	if q.dropped > 0 {
		warning := zapcore.Entry{Level: zap.WarnLevel, Time: q.last.entry.Time, LoggerName: q.last.entry.LoggerName, Message: "drop log lines"}
		because := zap.String("because", "the logger did not accept them in time")
		q.batch = append(q.batch, queuedLine{q.last.core, warning, []zapcore.Field{because, zap.Int("lines", q.dropped)}})
		q.dropped, q.last = 0, queuedLine{}
	}
	return true
}

// write is the writing goroutine. If the logger exits it, as a failed test assertion does, a new one
// continues with the next line.
func (q *Queue) write() {
	ended := false
	defer func() {
		if !ended {
			go q.write()
		}
	}()
	for len(q.batch) > 0 || q.nextBatch() {
		line := q.batch[0]
		q.batch = q.batch[1:]
		guard.Survives(func() {
			if checked := line.core.Check(line.entry, nil); checked != nil {
				checked.ErrorOutput = q.errorOutput
				checked.Write(line.fields...)
			}
		})
		q.written.Add(1)
	}
	ended = true
}

// Flush waits until every line is written. It returns false if the logger takes no line for flushTimeout.
func (q *Queue) Flush() bool {
	for {
		written := q.written.Load()
		q.mu.Lock()
		done := q.done
		q.mu.Unlock()
		if done == nil {
			return true
		}
		select {
		case <-done:
			return true
		case <-time.After(flushTimeout):
		}
		if q.written.Load() == written {
			return false
		}
	}
}
