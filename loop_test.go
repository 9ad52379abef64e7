package raft

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/transport"
)

// newStoppedLoop returns the loop of a node that does not turn, so that a test decides what is handed out.
func newStoppedLoop(t testing.TB, wrap func(Transport) Transport) *loop {
	config := NewConfig("a", "address", map[NodeID]string{"a": "address", "b": "other"})
	config.Storage = NewMemoryStorage()
	n, err := NewNode(config, testenv.NoMachine{}, wrap(NewMemoryNetwork().Transport("a")))
	require.NoError(t, err)
	err = n.start(t.Context())
	require.NoError(t, err)
	n.replica.Serve()
	return n.loop
}

func unwrapped(t Transport) Transport { return t }

// shutDown stops the replica, and waits for the goroutines.
func (l *loop) shutDown(cause error) {
	l.node.replica.Stop(cause)
	l.releaseDisk()
	l.closingViews.Wait()
}

// A callback may ask for the status, in the step in which the node fails too.
func TestStatusInACallbackOfAFailingStepIsAnswered(t *testing.T) {
	l := newStoppedLoop(t, unwrapped)
	l.node.serving = true
	var status Status
	l.node.ProposeAsync(nil, func(Result, error) { status = l.node.Status() })
	l.node.replica.Saved(errors.New("the disk is gone"))
	_, err := l.node.replica.Turn()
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
	s.ask(core.Request{Message: &VoteRequest{}})
	s.heartbeat(core.Request{To: s.peer, Message: &Heartbeat{}, Timeout: time.Second})
	s.append(&AppendEntries{}, time.Second)
	var lost, unanswered int
	require.Eventually(t, func() bool {
		for _, event := range l.node.replica.Probe().TakeEvents() {
			switch e := event.(type) {
			case *core.ResponseReceived:
				require.ErrorIs(t, e.Err, transport.ErrNoResponse)
				unanswered++
			case core.AppendLost:
				require.ErrorIs(t, e.Err, transport.ErrNoResponse)
				lost++
			}
		}
		return lost == 1 && unanswered == 2
	}, 5*time.Second, time.Millisecond)
	l.shutDown(nil)
}

// slowTransport has calls that end with their ctx, and reports each end.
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
func TestAbandonedCallPostsNoEvent(t *testing.T) {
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
	require.Empty(t, l.node.replica.Probe().TakeEvents())
}
