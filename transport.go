package raft

import (
	"context"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport"
)

// Transport carries requests to peers, and requests from peers to the [Handler], which is the Node. Requests and
// responses are immutable once handed over. An in-process transport may pass on the same value. Any other
// transport encodes a message with AppendBinary, carries the bytes, and decodes them with UnmarshalBinary. A
// decoded message aliases these bytes, so they must not change afterwards.
//
// A transport may lose messages: a call may fail, or its ctx may end, at any time. It may also
// deliver late, because the Node recognizes stale messages. It must never answer for a peer, and
// never send a request twice.
//
// The Node calls Serve once, uses the transport from several goroutines, and calls Close once when
// it stops. A [Host] does the same, for all its groups.
type Transport interface {
	// Serve starts delivering requests to handler, and returns once the transport is listening.
	// Before that, calls to peers may fail.
	Serve(local Local, handler Handler) error

	// UpdatePeers replaces the addresses of peers. The map is an address book and never an allowlist: the Node
	// decides which nodes may take part. The Node does not wait for UpdatePeers, and makes one such call at a
	// time.
	UpdatePeers(peers map[NodeID]string)

	// The calls return the peer's response or an error: [ErrUnreachable] only if the request was
	// certainly not delivered, the peer's own error as a [*RemoteError], and the error of ctx if
	// that ended first.
	//
	// A transport carries every field of each message, and every ForwardKind.
	CallVote(ctx context.Context, peer NodeID, request *VoteRequest) (*VoteResponse, error)
	CallHeartbeat(ctx context.Context, peer NodeID, request *Heartbeat) (*HeartbeatResponse, error)
	CallAppend(ctx context.Context, peer NodeID, request *AppendEntries) (*AppendResponse, error)
	CallSnapshot(ctx context.Context, peer NodeID, request *InstallSnapshot) (*SnapshotResponse, error)
	CallTimeoutNow(ctx context.Context, peer NodeID, request *TimeoutNow) (*TimeoutNowResponse, error)
	CallForward(ctx context.Context, peer NodeID, request *ForwardRequest) (*ForwardResponse, error)

	// Close stops listening, closes connections, ends all calls and waits for the transport's
	// goroutines. When it returns, no call of the handler is running, and none starts later. Calls
	// on a closed transport fail with ErrUnreachable.
	Close() error
}

// Local describes the node that a transport serves, at the time of the node's start. Fingerprint and Incarnation
// may be zero, and may change when the node joins a cluster or repairs its storage.
type Local struct {
	ID          NodeID
	Address     string
	Cluster     string
	Fingerprint [16]byte    // of the cluster, see [Header]
	Incarnation uint64      // of this node's storage, see [Header]
	Logger      *zap.Logger // never nil, and never blocks; it encodes fields later, so they must not change
}

// Handler serves the requests of peers. The Node implements it. Its methods may be called from any
// number of goroutines, and own the request from then on. Errors are carried to the caller as codes
// (see [CodeOf] and [RemoteError]).
type Handler interface {
	HandleVote(ctx context.Context, request *VoteRequest) (*VoteResponse, error)
	HandleHeartbeat(ctx context.Context, request *Heartbeat) (*HeartbeatResponse, error)
	// HandleAppend returns once the entries are durable.
	HandleAppend(ctx context.Context, request *AppendEntries) (*AppendResponse, error)
	HandleSnapshot(ctx context.Context, request *InstallSnapshot) (*SnapshotResponse, error)
	HandleTimeoutNow(ctx context.Context, request *TimeoutNow) (*TimeoutNowResponse, error)
	HandleForward(ctx context.Context, request *ForwardRequest) (*ForwardResponse, error)

	// BeginAppend queues requests in the order of its calls, and returns without waiting for the
	// disk. It calls respond exactly once, before or after it returns, from any goroutine. respond
	// must not block. Responses to one sender come in the order of its requests.
	BeginAppend(request *AppendEntries, respond func(*AppendResponse, error))
}

// AppendStreamer is an optional extension of [Transport] that allows several AppendEntries in
// flight at once. Without it, the Node sends one at a time through CallAppend.
type AppendStreamer interface {
	// OpenAppendStream returns at once and connects in the background. onResponse is called once
	// for each answered request, in the order of Send. onClosed is called at most once, with the
	// cause, when the stream breaks, and no call follows it.
	//
	// The transport calls both from one of its goroutines, never from inside Send, Close or
	// OpenAppendStream. They do not block. When Close returns, such a call may still be running,
	// but no further one starts.
	OpenAppendStream(peer NodeID, onResponse func(*AppendResponse), onClosed func(error)) AppendStream
}

// AppendStream is an ordered stream of AppendEntries to one peer.
type AppendStream interface {
	// Send queues a request. It never blocks. It returns false if the request was not accepted
	// because the queue is full, the stream is broken, or the request is larger than the transport
	// can carry.
	Send(request *AppendEntries) bool
	// Close ends the stream without waiting for requests under way. It may also be called by
	// onClosed.
	Close()
}

// Header is the first part of every request. The Node checks it, so safety never depends on a transport's
// handshake.
//
// Its fields are:
//
//	// Fingerprint identifies the cluster. It is the first bytes of a SHA-256 hash of the cluster's name and first
//	// configuration, or random once the cluster was recovered.
//	Fingerprint [16]byte
//
//	Group       uint64 // the GroupID by which a Host routes the request; 0 without a host
//	From, To    NodeID // the sender and the receiver
//	Incarnation uint64 // the random number that identifies the sender's storage; 0 if not stated
//
//	// Disk is the incarnation that the sender's configuration records for the receiver, or a special value if it
//	// records none. Only that incarnation handles the request.
//	Disk uint64
//
//	// Founding is the random number that the cluster drew when it was bootstrapped, or 0 if it is not known.
//	Founding uint64
type Header = proto.Header

// ForwardRequest is a call that a node forwards to its leader. A request is never sent twice. Calls that
// are safe to repeat are repeated in a new request.
//
// Its fields are:
//
//	Header              // the cluster, the sender and the receiver
//	Kind    ForwardKind // which call this is
//	Payload []byte      // the command for ForwardPropose; otherwise the arguments, in an encoding of this package
//
//	// SenderTerm is set for ForwardReadIndex. It is the sender's term after all the reads that the request stands
//	// for had begun, or 0 if it is not sent.
//	SenderTerm Term
//
//	// Stamp is set for a call that changes the members or the leader. It lets the leader refuse a request that
//	// arrives late, after another such call may have succeeded. It is empty if it is not sent.
//	Stamp []byte
type ForwardRequest = proto.ForwardRequest

// ForwardResponse answers a ForwardRequest.
//
// Its fields are:
//
//	Code     ErrorCode // CodeOK, or the code of the error
//	Index    Index     // the index that the call returns, or that its error names; 0 if there is none
//	Term     Term      // the term that the call returns, or that its error names; 0 if there is none
//	Leader   NodeID    // with CodeNotLeader: the leader that the responder knows
//	Address  string    // where that leader listens
//	Message  string    // the text of the error
//	Payload  []byte    // the state machine's response to a command, or the encoded answer to another call
//	Wrapped  []string  // with CodeApply: the texts of the errors in Config.ApplyErrors that the error wraps
//	DiskFull bool      // with CodeNotAccepted: the error matches ErrDiskFull
type ForwardResponse = proto.ForwardResponse

// ForwardKind says what a ForwardRequest asks the leader to do. The numbers are part of the protocol.
type ForwardKind = proto.ForwardKind

// The calls that a node forwards to its leader.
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
	ForwardChecksum       ForwardKind = proto.ForwardChecksum // to any member
	ForwardStatus         ForwardKind = proto.ForwardStatus   // to any member
	ForwardFound          ForwardKind = proto.ForwardFound    // to a node that waits to be bootstrapped, see Node.Found
	ForwardPulse          ForwardKind = proto.ForwardPulse    // a host heartbeat, from host to host; as urgent as a Heartbeat
	ForwardProbe          ForwardKind = proto.ForwardProbe    // a test of the link to any member or host; as urgent as a Heartbeat
	ForwardReplaceMember  ForwardKind = proto.ForwardReplaceMember
	ForwardRoster         ForwardKind = proto.ForwardRoster   // a list of groups, from host to host
	ForwardCommands       ForwardKind = proto.ForwardCommands // several commands, with or without sessions
	ForwardOutcomes       ForwardKind = proto.ForwardOutcomes // from the leader: outcomes of those that do not fit into its response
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

// HandleVote answers a peer's request for a vote. It is for the transport.
func (n *Node) HandleVote(ctx context.Context, request *VoteRequest) (*VoteResponse, error) {
	return transport.Await[*VoteResponse](ctx, n.replica.Receive, request)
}

// HandleHeartbeat answers a leader's heartbeat. It is for the transport.
func (n *Node) HandleHeartbeat(ctx context.Context, request *Heartbeat) (*HeartbeatResponse, error) {
	return transport.Await[*HeartbeatResponse](ctx, n.replica.Receive, request)
}

// HandleAppend answers a leader's entries once they are durable. It is for the transport.
func (n *Node) HandleAppend(ctx context.Context, request *AppendEntries) (*AppendResponse, error) {
	return transport.Await[*AppendResponse](ctx, n.replica.Receive, request)
}

// BeginAppend queues a leader's entries and returns. It is for the transport.
func (n *Node) BeginAppend(request *AppendEntries, respond func(*AppendResponse, error)) {
	n.replica.Receive(request, func(response proto.PeerResponse, err error) {
		r, _ := response.(*AppendResponse)
		respond(r, err)
	})
}

// HandleSnapshot answers a chunk of a leader's snapshot once it is stored. It is for the transport.
func (n *Node) HandleSnapshot(ctx context.Context, request *InstallSnapshot) (*SnapshotResponse, error) {
	return transport.Await[*SnapshotResponse](ctx, n.replica.Receive, request)
}

// HandleTimeoutNow answers a leader that hands over leadership. It is for the transport.
func (n *Node) HandleTimeoutNow(ctx context.Context, request *TimeoutNow) (*TimeoutNowResponse, error) {
	return transport.Await[*TimeoutNowResponse](ctx, n.replica.Receive, request)
}
