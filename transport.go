package raft

import (
	"context"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport"
)

// Transport carries requests between nodes. Most programs use [TCPTransport]. Your own encodes each message with its
// method AppendBinary, carries the bytes, and decodes them with UnmarshalBinary. Within a process it may pass on the
// value. Neither messages nor their bytes may change afterwards.
//
// A transport may lose or delay messages. It must never answer for a peer, and never send a request twice. A node or
// host calls Serve once, uses the transport from several goroutines, and calls Close once. Calls must be independent, so that
// no heartbeat waits behind a large append. A host makes the calls of all its groups at once.
type Transport interface {
	// Serve starts delivering requests to handler, and returns once the transport is listening.
	Serve(local Local, handler Handler) error

	// UpdatePeers replaces the addresses of peers. The map is an address book, never an allowlist. Calls come one at a
	// time, and the node does not wait for them.
	UpdatePeers(peers map[NodeID]string)

	// The calls carry every field and every ForwardKind. They return the peer's response, its error as a
	// [*RemoteError], the error of ctx, or [ErrUnreachable] only if the request was certainly not delivered.
	CallVote(ctx context.Context, peer NodeID, request *VoteRequest) (*VoteResponse, error)
	CallHeartbeat(ctx context.Context, peer NodeID, request *Heartbeat) (*HeartbeatResponse, error)
	CallAppend(ctx context.Context, peer NodeID, request *AppendEntries) (*AppendResponse, error)
	CallSnapshot(ctx context.Context, peer NodeID, request *InstallSnapshot) (*SnapshotResponse, error)
	CallTimeoutNow(ctx context.Context, peer NodeID, request *TimeoutNow) (*TimeoutNowResponse, error)
	CallForward(ctx context.Context, peer NodeID, request *ForwardRequest) (*ForwardResponse, error)

	// Close ends all calls, and waits for the transport's goroutines and the handler. Later calls fail with
	// ErrUnreachable.
	Close() error
}

// Local describes the node that a transport serves. Fingerprint and Incarnation may be zero, and may change after the
// start.
type Local struct {
	ID          NodeID
	Address     string
	Cluster     string
	Fingerprint [16]byte // of the cluster
	Incarnation uint64
	Logger      *zap.Logger // never nil, and never blocks; it encodes fields later, so they must not change
}

// Handler is the node as a [Transport] sees it. Its methods may be called concurrently, and own the request from then
// on. A transport carries their errors by [CodeOf] and [RemoteError].
type Handler interface {
	HandleVote(ctx context.Context, request *VoteRequest) (*VoteResponse, error)
	HandleHeartbeat(ctx context.Context, request *Heartbeat) (*HeartbeatResponse, error)
	// HandleAppend returns once the entries are durable.
	HandleAppend(ctx context.Context, request *AppendEntries) (*AppendResponse, error)
	HandleSnapshot(ctx context.Context, request *InstallSnapshot) (*SnapshotResponse, error)
	HandleTimeoutNow(ctx context.Context, request *TimeoutNow) (*TimeoutNowResponse, error)
	// HandleForward returns an error only if nothing was accepted.
	HandleForward(ctx context.Context, request *ForwardRequest) (*ForwardResponse, error)

	// BeginAppend is HandleAppend without waiting, in the order of its calls. It calls respond exactly once, from any
	// goroutine, and in order for each sender. respond must not block.
	BeginAppend(request *AppendEntries, respond func(*AppendResponse, error))
}

// AppendStreamer is an optional extension of [Transport] that allows several AppendEntries in flight. Without it, the
// node sends one at a time.
type AppendStreamer interface {
	// OpenAppendStream returns at once and connects in the background. It calls onResponse for each answer, in the
	// order of Send, and onClosed last and at most once, when the stream breaks. Neither blocks. The transport never
	// calls them from inside Send, Close or OpenAppendStream, and starts no call after Close has returned.
	OpenAppendStream(peer NodeID, onResponse func(*AppendResponse), onClosed func(error)) AppendStream
}

// AppendStream is an ordered stream of AppendEntries to one peer.
type AppendStream interface {
	// Send queues a request without blocking. It returns false if the queue is full, the stream is broken, or the
	// request is too large.
	Send(request *AppendEntries) bool
	// Close ends the stream without waiting. onClosed may call it.
	Close()
}

// Header is a part of a message for transports. It begins every request, and names the cluster, the sender and the
// receiver. The node checks it, so safety never depends on a transport's handshake.
type Header = proto.Header

// ForwardRequest is a message for transports. It carries a call to another node, usually the leader.
type ForwardRequest = proto.ForwardRequest

// ForwardResponse is a message for transports. It answers a [ForwardRequest].
type ForwardResponse = proto.ForwardResponse

// ForwardKind is a part of a message for transports. It says which call a [ForwardRequest] carries.
type ForwardKind = proto.ForwardKind

// The kinds of calls. ForwardPulse and ForwardProbe are as urgent as a [Heartbeat].
const (
	ForwardPropose        ForwardKind = proto.ForwardPropose
	ForwardReadIndex      ForwardKind = proto.ForwardReadIndex
	ForwardChangeMembers  ForwardKind = proto.ForwardChangeMembers
	ForwardTransfer       ForwardKind = proto.ForwardTransfer
	ForwardOpenSession    ForwardKind = proto.ForwardOpenSession
	ForwardSessionCommand ForwardKind = proto.ForwardSessionCommand
	ForwardCloseSession   ForwardKind = proto.ForwardCloseSession
	ForwardAddVoter       ForwardKind = proto.ForwardAddVoter
	ForwardAddLearner     ForwardKind = proto.ForwardAddLearner
	ForwardEnsureMember   ForwardKind = proto.ForwardEnsureMember
	ForwardJoin           ForwardKind = proto.ForwardJoin
	ForwardRepair         ForwardKind = proto.ForwardRepair
	ForwardChecksum       ForwardKind = proto.ForwardChecksum
	ForwardStatus         ForwardKind = proto.ForwardStatus
	ForwardFound          ForwardKind = proto.ForwardFound
	ForwardPulse          ForwardKind = proto.ForwardPulse
	ForwardProbe          ForwardKind = proto.ForwardProbe
	ForwardReplaceMember  ForwardKind = proto.ForwardReplaceMember
	ForwardRoster         ForwardKind = proto.ForwardRoster
	ForwardCommands       ForwardKind = proto.ForwardCommands
	ForwardOutcomes       ForwardKind = proto.ForwardOutcomes
	ForwardServed         ForwardKind = proto.ForwardServed
)

// adaptTransport returns a transport in the form in which a node or a host uses it.
func adaptTransport(t Transport) *transport.Transport {
	parts := transport.Parts{
		Client: t,
		Serve:  func(local transport.Endpoint, handler transport.Handler) error { return t.Serve(Local(local), handler) },
	}
	if streamer, ok := t.(AppendStreamer); ok {
		parts.OpenStream = func(peer NodeID, onResponse func(*AppendResponse), onClosed func(error)) transport.Stream {
			return streamer.OpenAppendStream(peer, onResponse, onClosed)
		}
	}
	if embedding, ok := t.(interface{ tcp() *transport.TCP }); ok {
		parts.TCP = embedding.tcp()
	}
	_, parts.IsBareTCP = t.(*TCPTransport)
	return transport.New(parts)
}

// HandleVote implements [Handler].
func (n *Node) HandleVote(ctx context.Context, request *VoteRequest) (*VoteResponse, error) {
	return transport.Await[*VoteResponse](ctx, n.replica.Receive, request)
}

// HandleHeartbeat implements [Handler].
func (n *Node) HandleHeartbeat(ctx context.Context, request *Heartbeat) (*HeartbeatResponse, error) {
	return transport.Await[*HeartbeatResponse](ctx, n.replica.Receive, request)
}

// HandleAppend implements [Handler].
func (n *Node) HandleAppend(ctx context.Context, request *AppendEntries) (*AppendResponse, error) {
	return transport.Await[*AppendResponse](ctx, n.replica.Receive, request)
}

// BeginAppend implements [Handler].
func (n *Node) BeginAppend(request *AppendEntries, respond func(*AppendResponse, error)) {
	n.replica.Receive(request, func(response proto.PeerResponse, err error) {
		r, _ := response.(*AppendResponse)
		respond(r, err)
	})
}

// HandleSnapshot implements [Handler].
func (n *Node) HandleSnapshot(ctx context.Context, request *InstallSnapshot) (*SnapshotResponse, error) {
	return transport.Await[*SnapshotResponse](ctx, n.replica.Receive, request)
}

// HandleTimeoutNow implements [Handler].
func (n *Node) HandleTimeoutNow(ctx context.Context, request *TimeoutNow) (*TimeoutNowResponse, error) {
	return transport.Await[*TimeoutNowResponse](ctx, n.replica.Receive, request)
}
