package calls_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A slow or broken logger, and the slog adapter.

// logSink collects log lines, and can be made to block.
type logSink struct {
	hangs chan struct{} // Write blocks while it is full
	each  func()        // called for each line, if set

	mu    sync.Mutex
	lines []string // the messages
	last  map[string]any
}

func newLogSink() *logSink { return &logSink{hangs: make(chan struct{}, 1)} }

func (s *logSink) Write(line []byte) (int, error) {
	s.hangs <- struct{}{}
	<-s.hangs
	if s.each != nil {
		s.each()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = map[string]any{}
	if err := json.Unmarshal(line, &s.last); err != nil {
		return 0, err
	}
	s.lines = append(s.lines, s.last["msg"].(string))
	return len(line), nil
}

func (s *logSink) logger() *zap.Logger {
	return zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()), zapcore.AddSync(s), zap.InfoLevel))
}

// exposesLogger is a transport that hands its Local, which has the node's logger, to a test.
type exposesLogger struct {
	raft.Transport
	local chan raft.Local
}

func (l exposesLogger) Serve(local raft.Local, handler raft.Handler) error {
	l.local <- local
	return l.Transport.Serve(local, handler)
}

// logTo starts a node that logs to a sink, and returns its logger.
func logTo(t *testing.T, sink *logSink) (*fixture.Cluster, *zap.Logger) {
	local := make(chan raft.Local, 1)
	c := fixture.StartCluster(t, 1, fixture.Options{
		Configure: func(config *raft.Config) { config.Logger = sink.logger() },
		Transport: func(transport raft.Transport) raft.Transport { return exposesLogger{transport, local} },
	})
	return c, (<-local).Logger
}

func TestLogThatHangsHoldsUpNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sink := newLogSink()
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) { config.Logger = sink.logger() }})
		sink.hangs <- struct{}{}
		defer func() { <-sink.hangs }()
		first := c.Leader()
		_, err := c.Node(first).TakeSnapshot(t.Context()) // which logs a line
		require.NoError(t, err)
		c.Propose(first, "one")
		c.Stop(first)
		c.Propose(c.Leader(), "two")
	})
}

func TestDroppedLogLinesAreCounted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sink := newLogSink()
		c, logger := logTo(t, sink)
		synctest.Wait()
		before := len(sink.lines)
		sink.hangs <- struct{}{}
		for i := range 1 + 1024 + 7 {
			logger.Info(fmt.Sprint(i))
			synctest.Wait() // the first is with the sink
		}
		<-sink.hangs
		synctest.Wait()
		lines := sink.lines[before:]
		require.Len(t, lines, 1+1024+1)
		require.Equal(t, []string{"0", "1024", "drop log lines"}, []string{lines[0], lines[1024], lines[1025]})
		require.EqualValues(t, 7, sink.last["lines"])
		require.Equal(t, "a", sink.last["node"])
		c.Stop("a")
	})
}

func TestLoggerThatEndsItsGoroutineGetsTheNextLine(t *testing.T) {
	fixture.PlainOnly(t, "a host serves and closes the transport, and gives it its own logger")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sink := newLogSink()
		c, logger := logTo(t, sink)
		synctest.Wait()
		before := len(sink.lines)
		sink.each = func() {
			sink.each = nil
			runtime.Goexit()
		}
		logger.Info("one")
		logger.Info("two")
		c.Stop("a")
		require.Equal(t, []string{"two", "stopped"}, sink.lines[before:])
	})
}

func TestSlogLogger(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		n, _ := newSingleNode(t, func(c *raft.Config) {
			c.Logger = raft.NewSlogLogger(slog.New(slog.NewTextHandler(&b, &slog.HandlerOptions{AddSource: true})).With("app", "test"))
		})
		require.NoError(t, n.Start(t.Context()))
		_, err := n.WaitForLeader(t.Context())
		require.NoError(t, err)
		require.NoError(t, n.Stop(t.Context()))
	})
	require.Regexp(t, `(?m)^time=\S+ level=INFO source=\S+\.go:\d+ msg=started app=test node=a logger=raft .*members=0$`, b.String())
	require.NotNil(t, raft.NewSlogLogger(nil))
}
