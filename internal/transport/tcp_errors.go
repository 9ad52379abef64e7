package transport

import (
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport/rpc"
)

// tcpErrors gives each error of a connection its class. The class decides whether a retry is
// safe, see [proto.ErrNotAccepted].
var tcpErrors = rpc.Errors{
	NotSent: func(peer, address string, cause error) error { return unreachable(proto.NodeID(peer), address, cause) },
	Lost: func(what string, cause error) error {
		return &lostError{"raft: " + what + ": " + proto.ErrorText(cause), cause}
	},
	Refused: func(peer string, code uint64, text string) error {
		return &proto.RemoteError{Peer: proto.NodeID(peer), Code: proto.CodeOnWire(code), Message: text}
	},
	Code: func(err error) uint64 { return uint64(proto.CodeOf(err)) },

	Config:         proto.ErrConfig,
	Unreachable:    proto.ErrUnreachable,
	InvalidMessage: proto.ErrInvalidMessage,
	Unsupported:    proto.ErrUnsupported,
	Overloaded:     proto.ErrOverloaded,
	TooLarge:       proto.ErrTooLarge,
	WrongNode:      proto.ErrWrongNode,
	WrongCluster:   proto.ErrWrongCluster,
	AddressChanged: proto.ErrAddressChanged,
}

// unreachable returns the error of a request that was not sent. Its text differs if the peer
// was reached and refused the handshake.
func unreachable(peer proto.NodeID, address string, cause error) error {
	text := fmt.Sprintf("%v: %s at %s: %s", proto.ErrUnreachable, peer, address, proto.ErrorText(cause))
	if refusal, ok := proto.AsRemoteError(cause); ok {
		text = fmt.Sprintf("raft: %s at %s refuses the connection: %s", peer, address, proto.RemoteText(refusal))
	}
	return &notSentError{lostError{text, cause}}
}

// lostError ends requests whose connection broke. The cause may concern another request, so
// lostError does not match it if it says how a command ended.
type lostError struct {
	text  string
	cause error
}

func (e *lostError) Error() string { return e.text }

func (e *lostError) Unwrap() error { return proto.Unclassified(e.cause) }

// notSentError is a lostError of requests that were not sent. It also matches ErrUnreachable.
type notSentError struct{ lostError }

func (e *notSentError) Is(target error) bool {
	return target == proto.ErrUnreachable || target == proto.ErrNotAccepted
}
