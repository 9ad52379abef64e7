package raft

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/snapshot"
	"github.com/raft/raft/internal/vfs"
)

// newStoppedLoop returns the loop of a node that does not turn, so that a test decides what is handed out.
func newStoppedLoop(t testing.TB, wrap func(Transport) Transport) *loop {
	config := NewConfig("a", "address", map[NodeID]string{"a": "address"})
	config.Storage = NewMemoryStorage()
	n, err := NewNode(config, noMachine{}, wrap(NewMemoryNetwork().Transport("a")))
	require.NoError(t, err)
	err = n.start(t.Context())
	require.NoError(t, err)
	n.replica.serve()
	return n.loop
}

func unwrapped(t Transport) Transport { return t }

// shutDown stops the replica, and waits for the goroutines.
func (l *loop) shutDown(cause error) {
	l.node.replica.stop(cause)
	l.releaseDisk()
	l.closingViews.Wait()
}

type noMachine struct{}

func (noMachine) Apply([]byte) ([]byte, error) { return nil, nil }
func (noMachine) Snapshot() ([]byte, error)    { return nil, nil }
func (noMachine) Restore([]byte) error         { return nil }

// A callback may ask for the status, in the step in which the node fails too.
func TestStatusInACallbackOfAFailingStepIsAnswered(t *testing.T) {
	l := newStoppedLoop(t, unwrapped)
	l.node.serving = true
	var status Status
	run := waitingRun{proposals: []proposal{{caller: callback(func(Result, error) { status = l.node.Status() })}}}
	err := l.node.replica.carryOutNow(work{errands: errands{failure: errors.New("the disk is gone")}, failed: []failedRun{{run, ErrNotLeader}}})
	l.shutDown(err)
	l.node.callbacks.close()
	require.Contains(t, status.Reason, "the disk is gone")
}

// nothingTransport breaks the contract: it returns neither responses nor errors.
type nothingTransport struct{ Transport }

func (nothingTransport) CallVote(context.Context, NodeID, *VoteRequest) (*VoteResponse, error) {
	return nil, nil
}
func (nothingTransport) CallHeartbeat(context.Context, NodeID, *Heartbeat) (*HeartbeatResponse, error) {
	return nil, nil
}
func (nothingTransport) CallAppend(context.Context, NodeID, *AppendEntries) (*AppendResponse, error) {
	return nil, nil
}

func TestTransportThatReturnsNothingIsAnError(t *testing.T) {
	l := newStoppedLoop(t, func(t Transport) Transport { return nothingTransport{t} })
	s := l.sender("b")
	s.ask(request{message: &VoteRequest{}})
	s.heartbeat(request{to: s.peer, message: &Heartbeat{}, timeout: time.Second})
	s.append(&AppendEntries{}, time.Second)
	var lost, unanswered int
	require.Eventually(t, func() bool {
		for _, event := range l.node.replica.inbox.dequeue(nil, 0, true).events {
			switch e := event.(type) {
			case answered:
				require.ErrorIs(t, e.err, errNoResponse)
				unanswered++
			case appendLost:
				require.ErrorIs(t, e.err, errNoResponse)
				lost++
			}
		}
		return lost == 1 && unanswered == 2
	}, 5*time.Second, time.Millisecond)
	l.shutDown(nil)
}

// slowTransport has calls that end with their ctx, and says when.
type slowTransport struct {
	Transport
	ended chan *AppendEntries
}

func (s slowTransport) CallAppend(ctx context.Context, _ NodeID, m *AppendEntries) (*AppendResponse, error) {
	<-ctx.Done()
	defer func() { s.ended <- m }()
	return nil, ctx.Err()
}

// The end of a call that was given up must not disturb the one in its place.
func TestGivenUpCallIsNotHeardOfAgain(t *testing.T) {
	ended := make(chan *AppendEntries, 2)
	l := newStoppedLoop(t, func(t Transport) Transport { return slowTransport{t, ended} })
	s := l.sender("b")
	first, second := &AppendEntries{Term: 1}, &AppendEntries{Term: 2}
	s.append(first, time.Hour)
	s.append(second, time.Hour)
	require.Same(t, first, <-ended)
	s.reset()
	require.Same(t, second, <-ended)
	l.releaseDisk()
	require.Empty(t, l.node.replica.inbox.dequeue(nil, 0, true).events)
}

// slowToClose is a disk on which closing a file waits for a lock, as it may where the space of a
// large one is freed.
type slowToClose struct {
	vfs.FS
	closing chan struct{}
	freeing sync.Mutex
}

type fileSlowToClose struct {
	vfs.File
	disk *slowToClose
}

func (d *slowToClose) Open(name string) (vfs.File, error) {
	file, err := d.FS.Open(name)
	return fileSlowToClose{file, d}, err
}

func (f fileSlowToClose) Close() error {
	f.disk.closing <- struct{}{}
	f.disk.freeing.Lock()
	defer f.disk.freeing.Unlock()
	return f.File.Close()
}

// The loop closes no snapshot that was being sent, whatever ends that, nor does it wait for those
// who do.
func TestLoopDoesNotWaitUntilSnapshotsAreClosed(t *testing.T) {
	l := newStoppedLoop(t, unwrapped)
	r, store := l.node.replica, l.node.storage.Snapshots()
	id := EntryID{1, 1}
	require.NoError(t, store.write(t.Context(), snapshotJob{SnapshotMetadata{EntryID: id}, stateView("state"), nil, false}).err)
	disk := &slowToClose{FS: store.fs, closing: make(chan struct{}, 1)}
	store.fs = disk
	require.NoError(t, store.open(r.fingerprint))
	<-disk.closing
	send := func(peer NodeID) *snapshot.Raw {
		raw, err := store.files.Raw(fileID(id))
		require.NoError(t, err)
		store.keep(peer, raw, true)
		return raw
	}

	disk.freeing.Lock() // a loop that waits for it never comes to the end of this test
	send("a")
	r.leadership = Leadership{IsSelf: true}
	r.publish(new(view))
	<-disk.closing
	send("b")
	require.NoError(t, r.carryOutNow(work{errands: errands{closes: []NodeID{"b"}}}))
	<-disk.closing
	raw := send("c")
	l.workers.Go(func() { store.keep("d", raw, false) })
	<-disk.closing
	require.Same(t, raw, store.detach("c"))
	disk.freeing.Unlock()
	l.shutDown(nil)
}
