package calls_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A panic in the code of an application, or in the errors that it returns, does not end the process.

type reasoned struct{ reason string }

func (r *reasoned) Error() string { return r.reason }

// suspicious takes each target for one of its own type.
type suspicious struct{}

func (suspicious) Error() string          { return "suspicious" }
func (s suspicious) Is(target error) bool { return s == target.(suspicious) }

// picky panics only when it is compared with an error of Config.ApplyErrors.
type picky struct{}

func (picky) Error() string { return "picky" }
func (picky) Is(target error) bool {
	if target == fixture.ErrMachine {
		panic("a bug")
	}
	return false
}

// forBrokenErrors runs a test for each of several errors with a method that panics, and a part of the text that it gets.
func forBrokenErrors(t *testing.T, test func(t *testing.T, broken error, text string)) {
	for text, broken := range map[string]error{"*calls_test.reasoned": (*reasoned)(nil), "suspicious": suspicious{}, "picky": picky{}} {
		t.Run(text[1:], func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, broken, text) }) })
	}
}

func TestBrokenErrorOfACommandIsARefusal(t *testing.T) {
	t.Parallel()
	forBrokenErrors(t, func(t *testing.T, broken error, text string) {
		c := fixture.StartCluster(t, 3, fixture.Options{
			Configure: func(config *raft.Config) { config.ForwardAll, config.ApplyErrors = true, []error{fixture.ErrMachine} },
			Machine:   fixture.Recorders(func(string) error { return broken }),
		})
		c.MakeLeader("a")
		for _, id := range []raft.NodeID{"a", "b"} {
			for _, propose := range []func(context.Context, []byte) (raft.Result, error){c.Node(id).Propose, c.Session(id).Propose} {
				_, err := propose(t.Context(), []byte("odd"))
				require.ErrorAs(t, err, new(*raft.ApplyError))
				require.ErrorContains(t, err, text)
				require.NotErrorIs(t, err, raft.ErrNotAccepted)
				require.NotErrorIs(t, err, fixture.ErrMachine)
			}
		}
		c.Restart(c.IDs...)
		_, err := c.Node(c.Leader()).ReadIndex(t.Context())
		require.NoError(t, err)
	})
}

func TestBrokenErrorIsNoApplyError(t *testing.T) {
	t.Parallel()
	for _, broken := range []error{(*reasoned)(nil), suspicious{}} {
		config := raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a"})
		config.ApplyErrors = []error{broken}
		_, err := raft.NewNode(config, fixture.NewRecorder(), raft.NewMemoryNetwork().Transport("a"))
		require.ErrorIs(t, err, raft.ErrConfig)
	}
}

// requirePanicked waits until a panic has stopped a node.
func requirePanicked(c *fixture.Cluster, id raft.NodeID, callee string) {
	c.T.Helper()
	c.AwaitEnd(id)
	require.ErrorContains(c.T, c.Node(id).Err(), callee+" panicked: a bug")
}

func TestPanicInACallbackStopsTheNode(t *testing.T) {
	t.Parallel()
	for _, id := range []raft.NodeID{"a", "b"} { // one applies the command, and the other refuses it
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartFilled(t, 3, fixture.Options{Ended: fixture.AnyExit})
			c.Node(id).ProposeAsync([]byte("command"), func(raft.Result, error) { panic("a bug") })
			requirePanicked(c, id, "a callback of ProposeAsync")
		})
	}
}

// tripwire makes one method of a storage or a transport fail.
type tripwire struct {
	method atomic.Value
	err    error // nil: it panics
}

func (w *tripwire) enter(method string) error {
	if w.method.Load() != method {
		return nil
	}
	if w.err == nil {
		panic("a bug")
	}
	return w.err
}

type trippedStorage struct {
	raft.Storage
	*tripwire
}

func (s trippedStorage) Load() (raft.StorageState, error) {
	if err := s.enter("Load"); err != nil {
		return raft.StorageState{}, err
	}
	return s.Storage.Load()
}

func (s trippedStorage) Save(batch raft.SaveBatch) error {
	if err := s.enter("Save"); err != nil {
		return err
	}
	return s.Storage.Save(batch)
}

func (s trippedStorage) Entries(first, last raft.Index, maxBytes int) (raft.Entries, error) {
	if err := s.enter("Entries"); err != nil {
		return raft.Entries{}, err
	}
	return s.Storage.Entries(first, last, maxBytes)
}

func (s trippedStorage) Snapshots() *raft.SnapshotStore {
	_ = s.enter("Snapshots")
	return s.Storage.Snapshots()
}

func TestBrokenStorageStopsTheNode(t *testing.T) {
	fixture.PlainOnly(t, "a host takes no Storage")
	t.Parallel()
	requireStop := func(t *testing.T, method string, broken error, text string) {
		wire := &tripwire{err: broken}
		c := fixture.StartFilled(t, 1, fixture.Options{Ended: fixture.AnyExit, Configure: func(config *raft.Config) {
			config.Storage = trippedStorage{config.Storage, wire}
		}})
		c.Stop("a")
		wire.method.Store(method)
		c.Start("a")
		c.AwaitEnd("a")
		require.ErrorContains(t, c.Node("a").Err(), text)
	}
	for _, method := range []string{"Load", "Save", "Entries", "Snapshots"} {
		t.Run(method, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { requireStop(t, method, nil, "Storage."+method+" panicked: a bug") })
			if method != "Snapshots" {
				forBrokenErrors(t, func(t *testing.T, broken error, text string) { requireStop(t, method, broken, text) })
			}
		})
	}
}

type trippedTransport struct {
	raft.Transport
	*tripwire
}

func (w trippedTransport) UpdatePeers(peers map[raft.NodeID]string) {
	_ = w.enter("UpdatePeers")
	w.Transport.UpdatePeers(peers)
}

func (w trippedTransport) CallHeartbeat(ctx context.Context, peer raft.NodeID, r *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	if err := w.enter("CallHeartbeat"); err != nil {
		return nil, err
	}
	return w.Transport.CallHeartbeat(ctx, peer, r)
}

func (w trippedTransport) OpenAppendStream(peer raft.NodeID, onResponse func(*raft.AppendResponse), onClosed func(error)) raft.AppendStream {
	_ = w.enter("OpenAppendStream")
	return trippedStream{w.Transport.(raft.AppendStreamer).OpenAppendStream(peer, onResponse, onClosed), w.tripwire}
}

type trippedStream struct {
	raft.AppendStream
	*tripwire
}

func (s trippedStream) Send(r *raft.AppendEntries) bool {
	return s.enter("Send") == nil && s.AppendStream.Send(r)
}

// startTripped starts a cluster that a leads, whose transport has a tripwire.
func startTripped(t *testing.T, wire *tripwire) *fixture.Cluster {
	isFirst := true
	return fixture.StartFilled(t, 3, fixture.Options{Ended: fixture.AnyExit, Transport: func(transport raft.Transport) raft.Transport {
		if isFirst {
			isFirst, transport = false, trippedTransport{transport, wire}
		}
		return transport
	}})
}

func TestPanicInTheTransportStopsTheNode(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"UpdatePeers", "CallHeartbeat", "OpenAppendStream", "Send"} {
		t.Run(method, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				wire := new(tripwire)
				c := startTripped(t, wire)
				wire.method.Store(method)
				c.Join("d")
				_ = c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("d"))
				requirePanicked(c, "a", "the transport")
			})
		})
	}
}

// trippedCore is the core of a logger that takes all lines.
type trippedCore struct{ *tripwire }

func (c trippedCore) Enabled(zapcore.Level) bool { return c.enter("Enabled") == nil }
func (c trippedCore) Sync() error                { return nil }

func (c trippedCore) With([]zapcore.Field) zapcore.Core {
	_ = c.enter("With")
	return c
}

func (c trippedCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return checked.AddCore(entry, c)
}

func (c trippedCore) Write(zapcore.Entry, []zapcore.Field) error { return c.enter("Write") }

func TestPanicInTheLoggerLosesOnlyLines(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Enabled", "With", "Write"} {
		synctest.Test(t, func(t *testing.T) {
			wire := new(tripwire)
			wire.method.Store(method)
			c := fixture.StartFilled(t, 1, fixture.Options{Configure: func(config *raft.Config) { config.Logger = zap.New(trippedCore{wire}) }})
			require.Len(t, c.Applied("a"), 30)
		})
	}
}
