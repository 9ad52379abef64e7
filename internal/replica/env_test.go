package replica

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
)

// manualEnv is an [Env] that keeps the work until a test does it.
type manualEnv struct {
	RepairEnv // nil: no test runs the jobs of a repair
	CallerEnv // nil: none takes a backup

	clock time.Duration
	woken atomic.Bool

	sent    []core.Request
	saving  *proto.SaveBatch
	task    *driver.ApplyTask
	jobs    []Job
	actions []string // of the log
}

func (e *manualEnv) Now() time.Duration { return e.clock }

func (e *manualEnv) Wake() { e.woken.Store(true) }

// Wait has no limit, because the clock stands still.
func (e *manualEnv) Wait(_ time.Duration, a, b, c <-chan struct{}) <-chan struct{} {
	select {
	case <-a:
		return a
	case <-b:
		return b
	case <-c:
		return c
	}
}

func (e *manualEnv) Random() uint64 { return 7 }

func (e *manualEnv) NamePeers(map[proto.NodeID]proto.Candidates) {}
func (e *manualEnv) UpdatePeers(map[proto.NodeID]string)         {}

func (e *manualEnv) Send(r core.Request) { e.sent = append(e.sent, r) }

func (e *manualEnv) CloseStream(proto.NodeID) {}

func (e *manualEnv) BeginDisk() {}

func (e *manualEnv) DataDir() Directory { return Directory{FS: vfs.NewMemory(), Path: "data"} }

func (e *manualEnv) Call(context.Context, procedure.AskPeer, func(*proto.ForwardResponse, error)) {}

func (e *manualEnv) CloseStreams() {}

func (e *manualEnv) WatchLeader(proto.Term, proto.NodeID, uint64) {}

func (e *manualEnv) Save(batch proto.SaveBatch) { e.saving = &batch }

func (e *manualEnv) Apply(task driver.ApplyTask) { e.task = &task }

func (e *manualEnv) Run(j Job) { e.jobs = append(e.jobs, j) }

func (e *manualEnv) Log(n core.LogLine, _ error) { e.actions = append(e.actions, n.Action) }

func (e *manualEnv) Warn(action string, _ error) { e.actions = append(e.actions, action) }

func (e *manualEnv) PublishLeadership(Leadership) {}

func (e *manualEnv) CallBack(done Caller, result proto.Result, err error) { done.Complete(result, err) }

// runJob does the oldest job, and returns its result.
func (e *manualEnv) runJob() core.Event {
	j := e.jobs[0]
	e.jobs = e.jobs[1:]
	return j.Do()
}

// startManualReplica starts a, one of three founders with Config.Repair. It does not serve yet.
func startManualReplica(t testing.TB) (*Replica, *manualEnv) {
	const heartbeat, timeout = 100 * time.Millisecond, 500 * time.Millisecond
	peers := map[proto.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}
	settings := Settings{
		Core: core.Settings{ID: "a", Address: "a:1", Repairs: true, HeartbeatInterval: heartbeat,
			ElectionTimeout: timeout},
		Driver:          driver.Settings{SkipsProbes: true, Peers: peers, MaxApplyBytes: 1 << 20, MaxUnappliedBytes: 1 << 20, LogCacheBytes: 1 << 20, DiskStallLimit: 5 * timeout},
		Procedures:      procedure.Settings{Self: proto.Member{ID: "a", Address: "a:1"}, Peers: peers, HeartbeatInterval: heartbeat, ElectionTimeout: timeout},
		MaxPendingBytes: 1 << 20, MaxBatchBytes: 1 << 20,
	}
	e, machine := new(manualEnv), new(journal)
	r := New(settings, machine.Funcs(), e)
	storage := store.NewMemoryStorage()
	require.NoError(t, storage.Save(core.Bootstrap("a", "", 0, peers, 7)))
	err := r.Start(t.Context(), storage, nil)
	require.NoError(t, err)
	return r, e
}

func newManualReplica(t testing.TB) (*Replica, *manualEnv) {
	r, e := startManualReplica(t)
	r.Serve()
	return r, e
}

// executeNow hands out work that a test has made, as a turn would.
func (r *Replica) executeNow(w driver.Work) error {
	v := r.driver.View()
	return r.execute(&w, &v)
}

func mustTurn(t *testing.T, r *Replica) (alarm time.Duration) {
	t.Helper()
	alarm, err := r.Turn()
	require.NoError(t, err)
	return alarm
}

// heartbeatOf returns a heartbeat that b, the leader of term 2, sends to a replica.
func heartbeatOf(r *Replica) *proto.Heartbeat {
	header := proto.Header{Fingerprint: r.fingerprint, From: "b", To: r.ID(), Incarnation: 9, Disk: proto.AnyInitialMember}
	return &proto.Heartbeat{Header: header, Term: 2, LeaderAddress: "b:1", LeaderCommit: core.BootstrapIndex}
}

func ignoreAnswer(proto.PeerResponse, error) {}
