package memnet

import (
	"context"
	"fmt"
	"sync"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport"
)

// Transport connects one run of a node to a [Network]. The fields below running are
// guarded by the network's lock.
type Transport struct {
	network *Network
	id      proto.NodeID
	ctx     context.Context // of the handler's calls; ends with Close
	cancel  context.CancelFunc

	// running counts the goroutines that call this node: its handler and the callbacks of its
	// streams. It grows only under the lock and only until closed is set, so that Close can wait
	// for it.
	running sync.WaitGroup

	handler transport.Handler
	closed  bool
	calls   map[*call]struct{}   // that the handler is serving
	inbound map[*stream]struct{} // opened by peers to this node
	streams map[*stream]struct{} // opened by this node
}

// Transport returns a new transport for a node.
func (n *Network) Transport(id proto.NodeID) *Transport {
	ctx, cancel := context.WithCancel(context.Background())
	return &Transport{
		network: n,
		id:      id,
		ctx:     ctx,
		cancel:  cancel,
		calls:   make(map[*call]struct{}),
		inbound: make(map[*stream]struct{}),
		streams: make(map[*stream]struct{}),
	}
}

// Serve has the requests for a node delivered to handler.
func (t *Transport) Serve(id proto.NodeID, handler transport.Handler) error {
	n := t.network
	n.Links.Lock()
	defer n.Links.Unlock()
	switch {
	case id != t.id:
		return fmt.Errorf("raft: the memory transport of %s is asked to serve %s", t.id, id)
	case t.closed:
		return fmt.Errorf("raft: the memory transport of %s is closed", t.id)
	case t.handler != nil:
		return fmt.Errorf("raft: the memory transport of %s is serving already", t.id)
	}
	t.handler = handler
	if before := n.serving[t.id]; before != nil {
		before.hangUp()
	}
	if n.serving == nil {
		n.serving = map[proto.NodeID]*Transport{}
	}
	n.serving[t.id] = t
	return nil
}

// UpdatePeers does nothing, because the network finds nodes by their ids.
func (t *Transport) UpdatePeers(map[proto.NodeID]string) {}

func (t *Transport) CallVote(ctx context.Context, peer proto.NodeID, request *proto.VoteRequest) (*proto.VoteResponse, error) {
	return roundTrip[proto.VoteResponse](ctx, t, peer, request)
}

func (t *Transport) CallHeartbeat(ctx context.Context, peer proto.NodeID, request *proto.Heartbeat) (*proto.HeartbeatResponse, error) {
	return roundTrip[proto.HeartbeatResponse](ctx, t, peer, request)
}

func (t *Transport) CallAppend(ctx context.Context, peer proto.NodeID, request *proto.AppendEntries) (*proto.AppendResponse, error) {
	return roundTrip[proto.AppendResponse](ctx, t, peer, request)
}

func (t *Transport) CallSnapshot(ctx context.Context, peer proto.NodeID, request *proto.InstallSnapshot) (*proto.SnapshotResponse, error) {
	return roundTrip[proto.SnapshotResponse](ctx, t, peer, request)
}

func (t *Transport) CallTimeoutNow(ctx context.Context, peer proto.NodeID, request *proto.TimeoutNow) (*proto.TimeoutNowResponse, error) {
	return roundTrip[proto.TimeoutNowResponse](ctx, t, peer, request)
}

func (t *Transport) CallForward(ctx context.Context, peer proto.NodeID, request *proto.ForwardRequest) (*proto.ForwardResponse, error) {
	return roundTrip[proto.ForwardResponse](ctx, t, peer, request)
}

func (t *Transport) Close() error {
	n := t.network
	n.Links.Lock()
	if !t.closed {
		t.closed = true
		if n.serving[t.id] == t {
			delete(n.serving, t.id)
		}
		t.hangUp()
		for s := range t.streams {
			s.fail(t.closedError())
		}
	}
	n.Links.Unlock()
	t.cancel()
	t.running.Wait()
	return nil
}

// hangUp ends the calls and streams of peers to this transport. The peers notice at once, unless
// the link to them is cut. Then calls wait for their ctx, and streams break at their next use.
func (t *Transport) hangUp() {
	n := t.network
	for c := range t.calls {
		if t.closed && !n.Links.IsCut(c.back) {
			c.finish(nil, resetError(t.id))
		}
	}
	for s := range t.inbound {
		if !n.Links.IsCut(s.back) {
			s.fail(resetError(t.id))
		}
	}
}

func (t *Transport) closedError() error {
	return fmt.Errorf("raft: the memory transport of %s was closed", t.id)
}

// resetError does not match ErrUnreachable, because requests may have been delivered before.
func resetError(peer proto.NodeID) error {
	return fmt.Errorf("raft: %s closed the connection", peer)
}

func unreachableError(peer proto.NodeID) error {
	return fmt.Errorf("%w: %s is not serving", proto.ErrUnreachable, peer)
}

// answer returns the message that carries a handler's results back.
func answer(peer proto.NodeID, response proto.PeerResponse, err error) any {
	if err == nil {
		return response
	}
	return &proto.RemoteError{Peer: peer, Code: proto.CodeOf(err), Message: err.Error()}
}
