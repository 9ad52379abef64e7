package snapshots_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// hookedState is a streaming state machine, and its own view. A test supplies the steps.
type hookedState struct {
	fixture.Counter
	capture, close func() error
	write          func(context.Context, io.Writer) error
	restore        func(io.Reader) error
}

func (m *hookedState) CaptureSnapshot() (raft.SnapshotView, error)      { return m, m.capture() }
func (m *hookedState) WriteTo(ctx context.Context, w io.Writer) error   { return m.write(ctx, w) }
func (m *hookedState) Close() error                                     { return m.close() }
func (m *hookedState) RestoreFrom(_ context.Context, r io.Reader) error { return m.restore(r) }

// startHooked starts one node with a data directory and a state of size bytes.
func startHooked(t *testing.T, size int) (*fixture.Cluster, *hookedState) {
	succeed, state := func() error { return nil }, make([]byte, size)
	m := &hookedState{capture: succeed, close: succeed, write: func(_ context.Context, w io.Writer) error {
		_, err := w.Write(state)
		return err
	}}
	options := fixture.Directories(t)
	options.Machine = func(raft.NodeID) raft.StateMachine { return m }
	options.Configure = func(config *raft.Config) { config.CompareInterval = -1 }
	c := fixture.StartCluster(t, 1, options)
	c.Propose("a", "x")
	return c, m
}

func TestFailureOfTheStateMachineEndsBackupAndSnapshot(t *testing.T) {
	t.Parallel()
	faults := map[string]func() error{
		"panicked":            func() error { panic(io.EOF) },
		"ended the goroutine": func() error { runtime.Goexit(); return nil },
	}
	for _, err := range []error{io.EOF, fmt.Errorf("short file: %w", io.EOF), io.ErrUnexpectedEOF, io.ErrClosedPipe, context.Canceled} {
		faults[err.Error()] = func() error { return err }
	}
	for words, fail := range faults {
		for step, place := range map[string]func(*hookedState){
			"capture": func(m *hookedState) { m.capture = fail },
			"close":   func(m *hookedState) { m.close = fail },
			"write":   func(m *hookedState) { m.write = func(context.Context, io.Writer) error { return fail() } },
			"midway": func(m *hookedState) {
				half := m.write
				m.write = func(ctx context.Context, w io.Writer) error { return cmp.Or(half(ctx, w), fail()) }
			},
		} {
			t.Run(step+", "+words, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, m := startHooked(t, 300<<10)
					c.Options.Ended = fixture.AnyExit // a panic in a capture stops the node
					place(m)
					var copied bytes.Buffer
					_, err := c.Node("a").Backup(fixture.TimeoutContext(t), &copied)
					require.ErrorContains(t, err, words)
					_, _, err = raft.InspectBackup(&copied)
					require.ErrorIs(t, err, raft.ErrCorrupt)
					_, err = c.Node("a").TakeSnapshot(fixture.TimeoutContext(t))
					require.ErrorContains(t, err, words)
				})
			})
		}
	}
}

func TestViewThatGivesUpSilentlyMakesNoSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := startHooked(t, 0)
		m.write = func(ctx context.Context, _ io.Writer) error { <-ctx.Done(); return nil }
		go c.Node("a").TakeSnapshot(t.Context())
		synctest.Wait()
		c.Stop("a")
		require.Zero(t, c.Inspect("a").SnapshotIndex)
	})
}

func TestRestoreThatIgnoresAFailedReadStopsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := startHooked(t, 1000)
		_, err := c.Node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.Stop("a")
		name := c.NewestFile("a", fixture.SnapshotFiles)
		m.restore = func(r io.Reader) error {
			fixture.FlipAt(t, name, 900)
			_, _ = io.Copy(io.Discard, r)
			return nil
		}
		c.Options.Ended = func(t *testing.T, _ raft.NodeID, err error) { require.ErrorIs(t, err, raft.ErrCorrupt) }
		c.Start("a")
		c.AwaitEnd("a")
	})
}

func TestSlowBackupsUseOneTemporaryFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := startHooked(t, 17<<20)
		for range 2 { // the file is free again after the first round
			release, errs := make(chan struct{}), make([]error, 3)
			var clients sync.WaitGroup
			for i := range errs {
				clients.Go(func() {
					_, errs[i] = c.Node("a").Backup(t.Context(), writerFunc(func(p []byte) (int, error) { <-release; return len(p), nil }))
				})
				synctest.Wait()
			}
			_, fast := c.Node("a").Backup(t.Context(), io.Discard)
			files, _ := filepath.Glob(c.ReplicaDir("a") + "/snapshots/*.tmp")
			close(release)
			clients.Wait()
			require.NoError(t, fast)
			require.Len(t, files, 1)
			require.NoError(t, errs[0])
			require.ErrorIs(t, errs[1], raft.ErrOverloaded)
			require.ErrorIs(t, errs[2], raft.ErrOverloaded)
		}
	})
}
