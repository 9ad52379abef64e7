package raft

import (
	"context"

	"github.com/raft/raft/internal/guard"
)

// guardTransport returns a transport that passes the panics of another to fail, which stops its owner. The call that has
// panicked ends with an error.
func guardTransport(transport Transport, fail func(error)) Transport {
	if _, isOurs := transport.(*TCPTransport); isOurs {
		return transport
	}
	guarded := &guardedTransport{transport, fail}
	if streamer, ok := transport.(AppendStreamer); ok {
		return guardedStreamer{guarded, streamer}
	}
	return guarded
}

type guardedTransport struct {
	transport Transport
	fail      func(error)
}

func (t *guardedTransport) do(f func()) error {
	err := guard.Do("the transport", f)
	if err != nil {
		t.fail(err)
	}
	return err
}

func guardCall[R any](t *guardedTransport, call func() (*R, error)) (response *R, err error) {
	if panicked := t.do(func() { response, err = call() }); panicked != nil {
		return nil, panicked
	}
	return response, guard.Error(err)
}

func (t *guardedTransport) tcp() *TCPTransport { return tcpIn(t.transport) }

func (t *guardedTransport) Serve(local Local, handler Handler) error {
	return guard.Call("the transport", func() error { return t.transport.Serve(local, handler) })
}

func (t *guardedTransport) Close() error { return guard.Call("the transport", t.transport.Close) }

func (t *guardedTransport) UpdatePeers(peers map[NodeID]string) {
	_ = t.do(func() { t.transport.UpdatePeers(peers) })
}

func (t *guardedTransport) CallVote(ctx context.Context, peer NodeID, r *VoteRequest) (*VoteResponse, error) {
	return guardCall(t, func() (*VoteResponse, error) { return t.transport.CallVote(ctx, peer, r) })
}

func (t *guardedTransport) CallHeartbeat(ctx context.Context, peer NodeID, r *Heartbeat) (*HeartbeatResponse, error) {
	return guardCall(t, func() (*HeartbeatResponse, error) { return t.transport.CallHeartbeat(ctx, peer, r) })
}

func (t *guardedTransport) CallAppend(ctx context.Context, peer NodeID, r *AppendEntries) (*AppendResponse, error) {
	return guardCall(t, func() (*AppendResponse, error) { return t.transport.CallAppend(ctx, peer, r) })
}

func (t *guardedTransport) CallSnapshot(ctx context.Context, peer NodeID, r *InstallSnapshot) (*SnapshotResponse, error) {
	return guardCall(t, func() (*SnapshotResponse, error) { return t.transport.CallSnapshot(ctx, peer, r) })
}

func (t *guardedTransport) CallTimeoutNow(ctx context.Context, peer NodeID, r *TimeoutNow) (*TimeoutNowResponse, error) {
	return guardCall(t, func() (*TimeoutNowResponse, error) { return t.transport.CallTimeoutNow(ctx, peer, r) })
}

func (t *guardedTransport) CallForward(ctx context.Context, peer NodeID, r *ForwardRequest) (*ForwardResponse, error) {
	return guardCall(t, func() (*ForwardResponse, error) { return t.transport.CallForward(ctx, peer, r) })
}

type guardedStreamer struct {
	*guardedTransport
	streamer AppendStreamer
}

func (t guardedStreamer) OpenAppendStream(peer NodeID, onResponse func(*AppendResponse), onClosed func(error)) AppendStream {
	s := &guardedStream{transport: t.guardedTransport}
	_ = t.do(func() {
		s.stream = t.streamer.OpenAppendStream(peer, onResponse, func(err error) { onClosed(guard.Error(err)) })
	})
	return s
}

type guardedStream struct {
	transport *guardedTransport
	stream    AppendStream // nil after a panic, so its use fails too
}

func (s *guardedStream) Send(r *AppendEntries) (isSent bool) {
	_ = s.transport.do(func() { isSent = s.stream.Send(r) })
	return isSent
}

func (s *guardedStream) Close() { _ = s.transport.do(func() { s.stream.Close() }) }
