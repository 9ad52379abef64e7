package engine

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/transport"
	"github.com/raft/raft/internal/transport/memnet"
)

// newStoppedLoop returns the loop of a node that does not turn, so that a test decides what is handed out.
func newStoppedLoop(t testing.TB, client transport.Client) *loop {
	const interval, timeout, bytes = 100 * time.Millisecond, 500 * time.Millisecond, 1 << 20
	var sm testenv.NoMachine
	peers := map[proto.NodeID]string{"a": "address", "b": "other"}
	n := NewNode(Parts{
		Settings: Settings{
			ID: "a", Address: "address", Peers: peers, HeartbeatInterval: interval, ElectionTimeout: timeout,
			ScrubInterval: time.Hour, ScrubRate: bytes, Storage: store.NewMemoryStorage(), Logger: zap.NewNop(),
		},
		Replica: replica.Settings{
			Core:            replica.CoreSettings{ID: "a", Address: "address", HeartbeatInterval: interval, ElectionTimeout: timeout},
			Driver:          replica.DriverSettings{DiskStallLimit: time.Hour},
			MaxPendingBytes: bytes, MaxBatchBytes: bytes,
		},
		Machine: replica.NewMachineFuncs(sm.Apply, sm.Snapshot, sm.Restore),
	}, transport.New(transport.Parts{Client: client, Serve: func(transport.Endpoint, transport.Handler) error { return nil }}))
	require.NoError(t, n.start(t.Context()))
	n.Replica.Serve()
	return n.loop
}

func newClient() transport.Client { return new(memnet.Network).Transport("a") }

// caller gets the outcome of a command.
type caller func()

func (f caller) Complete(proto.Result, error) { f() }

// shutDown stops the replica, and waits for the goroutines.
func (l *loop) shutDown(cause error) {
	l.node.Replica.Stop(cause)
	l.releaseDisk()
	l.closingViews.Wait()
}

// A callback may ask for the status, in the step in which the node fails too.
func TestStatusInACallbackOfAFailingStepIsAnswered(t *testing.T) {
	l := newStoppedLoop(t, newClient())
	var status proto.Status
	require.NoError(t, l.replica.Inbox.Enqueue(proto.EntryCommand, nil, caller(func() { status = l.node.Status() })))
	l.node.Replica.Saved(errors.New("the disk is gone"))
	_, err := l.node.Replica.Turn()
	l.shutDown(err)
	l.node.callbacks.close()
	require.Contains(t, status.Reason, "the disk is gone")
}

// nothingTransport breaks the contract: it returns neither responses nor errors.
type nothingTransport struct{ transport.Client }

func (nothingTransport) CallVote(context.Context, proto.NodeID, *proto.VoteRequest) (*proto.VoteResponse, error) {
	return nil, nil
}
func (nothingTransport) CallHeartbeat(context.Context, proto.NodeID, *proto.Heartbeat) (*proto.HeartbeatResponse, error) {
	return nil, nil
}
func (nothingTransport) CallAppend(context.Context, proto.NodeID, *proto.AppendEntries) (*proto.AppendResponse, error) {
	return nil, nil
}

func TestTransportThatReturnsNothingIsAnError(t *testing.T) {
	l := newStoppedLoop(t, nothingTransport{newClient()})
	s := l.sender("b")
	s.ask(core.Request{Message: &proto.VoteRequest{}})
	s.heartbeat(core.Request{To: s.peer, Message: &proto.Heartbeat{}, Timeout: time.Second})
	l.Send(core.Request{To: s.peer, Message: &proto.AppendEntries{}, Timeout: time.Second})
	var lost, unanswered int
	require.Eventually(t, func() bool {
		for _, event := range l.node.Replica.Probe().TakeEvents() {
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

// slowTransport takes addresses and answers votes only when a test receives from it.
type slowTransport struct {
	transport.Client
	updates chan string // the address of b
	votes   chan struct{}
}

func (s slowTransport) UpdatePeers(peers map[proto.NodeID]string) { s.updates <- peers["b"] }

func (s slowTransport) CallVote(context.Context, proto.NodeID, *proto.VoteRequest) (*proto.VoteResponse, error) {
	s.votes <- struct{}{}
	return &proto.VoteResponse{Incarnation: 7}, nil
}

// The incarnation in an answer is taken to be at the address of the question. The table may turn to another one at any time.
func TestQuestionForAnIncarnationCountsOnlyForTheAddressThatItReaches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := slowTransport{newClient(), make(chan string), make(chan struct{})}
		l := newStoppedLoop(t, slow)
		r := l.node.Replica
		moveTo := func(address string) { r.Routes.Name(map[proto.NodeID]proto.Candidates{"b": {First: address}}) }
		ask := func() {
			l.newBook = nil // as in each turn
			question := proto.NewIdentify(proto.Header{From: "a", To: "b", Disk: proto.WhichIncarnation}, 1, "address")
			l.Send(core.Request{To: "b", Address: r.Routes.Address("b"), Message: question, Timeout: time.Hour})
			synctest.Wait()
		}
		answer := func() *core.ResponseReceived {
			<-slow.votes
			synctest.Wait()
			events := r.Probe().TakeEvents()
			require.Len(t, events, 1)
			return events[0].(*core.ResponseReceived)
		}

		moveTo("second")
		ask()
		select {
		case <-slow.votes:
			require.Fail(t, "the question went to the old address")
		default:
		}
		require.Equal(t, "second", <-slow.updates)
		first := answer()
		require.NoError(t, first.Err)
		require.Equal(t, "second", first.Address)

		ask()
		moveTo("third")
		require.Equal(t, "third", <-slow.updates)
		require.ErrorIs(t, answer().Err, proto.ErrAddressChanged)
		l.shutDown(nil)
		require.NoError(t, l.home.stopListening(t.Context(), nil))
	})
}
