package rpc

// Errors makes the errors that this package returns. The calling package defines them, because their class
// decides whether a retry is safe. Only this package knows whether a request was sent, so it chooses the
// class itself.
type Errors struct {
	// NotSent makes the error of a request that certainly did not reach the peer.
	NotSent func(peer, address string, cause error) error
	// Lost makes the error of a request that may have reached the peer. The cause may
	// concern another request, and then says nothing about the outcome of this one.
	Lost func(what string, cause error) error
	// Refused makes the error that a peer answered with.
	Refused func(peer string, code uint64, text string) error

	// Code returns the code of an error on the wire.
	Code func(error) uint64

	// Errors of this package wrap these.
	Config, Unreachable, InvalidMessage, Unsupported, Overloaded, TooLarge, WrongNode, WrongCluster, AddressChanged error
}

// codeInternal is the code of errors without a specific one.
const codeInternal = 1
