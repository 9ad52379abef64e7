package raft

import (
	"errors"
	"fmt"
	"math"
	"strings"
)

// ErrorCode represents an error on the wire. The numbers are part of the protocol and never change.
type ErrorCode uint16

// The codes. CodeInternal stands for every error that has no code.
const (
	CodeOK             ErrorCode = 0
	CodeInternal       ErrorCode = 1
	CodeNotAccepted    ErrorCode = 2
	CodeNotLeader      ErrorCode = 3
	CodeOverloaded     ErrorCode = 4
	CodeTooLarge       ErrorCode = 5
	CodeStopped        ErrorCode = 6
	CodeUnreachable    ErrorCode = 7
	CodeOutcomeUnknown ErrorCode = 8
	CodeApply          ErrorCode = 9
	CodeUnsupported    ErrorCode = 10
	CodeWrongCluster   ErrorCode = 11
	CodeWrongNode      ErrorCode = 12
	CodeOtherDisk      ErrorCode = 13
	CodeInvalidMessage ErrorCode = 14
	CodeWitness        ErrorCode = 15
	CodeSessionExpired ErrorCode = 20
	CodeReplyDropped   ErrorCode = 21

	CodeChangeInProgress      ErrorCode = 30
	CodeUnknownMember         ErrorCode = 31
	CodeMemberExists          ErrorCode = 32
	CodeInvalidChange         ErrorCode = 33
	CodeCannotFollow          ErrorCode = 34
	CodeTransferFailed        ErrorCode = 35
	CodeConfigurationMismatch ErrorCode = 36
)

// codes pairs each code with its sentinel. The most specific come first, because CodeOf takes the
// first that matches.
var codes = []struct {
	code     ErrorCode
	sentinel error
}{
	{CodeNotLeader, ErrNotLeader},
	{CodeOverloaded, ErrOverloaded},
	{CodeTooLarge, ErrTooLarge},
	{CodeStopped, ErrStopped},
	{CodeUnreachable, ErrUnreachable},
	{CodeWitness, ErrWitness},
	{CodeNotAccepted, ErrNotAccepted},
	{CodeOutcomeUnknown, ErrOutcomeUnknown},
	{CodeUnsupported, ErrUnsupported},
	{CodeWrongCluster, ErrWrongCluster},
	{CodeWrongNode, ErrWrongNode},
	{CodeOtherDisk, ErrOtherDisk},
	{CodeInvalidMessage, ErrInvalidMessage},
	{CodeSessionExpired, ErrSessionExpired},
	{CodeReplyDropped, ErrReplyDropped},
	{CodeChangeInProgress, ErrChangeInProgress},
	{CodeUnknownMember, ErrUnknownMember},
	{CodeMemberExists, ErrMemberExists},
	{CodeInvalidChange, ErrInvalidChange},
	{CodeCannotFollow, ErrCannotFollow},
	{CodeTransferFailed, ErrTransferFailed},
}

// CodeOnWire returns the code that a peer sent. A number out of range becomes CodeInternal, so that
// it is not cut down to another code.
func CodeOnWire(n uint64) ErrorCode {
	if n > math.MaxUint16 {
		return CodeInternal
	}
	return ErrorCode(n)
}

// CodeOf returns the code of err: CodeOK for nil, and CodeInternal for an error without a code.
// Transports use it, and return [RemoteError] on the other side.
func CodeOf(err error) ErrorCode {
	var apply *ApplyError
	var mismatch *ConfigurationMismatchError
	switch {
	case err == nil:
		return CodeOK
	case errors.As(err, &mismatch):
		return CodeConfigurationMismatch
	case errors.As(err, &apply): // whatever error the state machine returned
		return CodeApply
	}
	for _, c := range codes {
		if errors.Is(err, c.sentinel) {
			return c.code
		}
	}
	return CodeInternal
}

// RemoteError is an error that a peer returned.
// The root package documents its fields.
type RemoteError struct {
	Peer    NodeID
	Code    ErrorCode
	Message string
}

func (e *RemoteError) Error() string {
	return fmt.Sprintf("raft: peer %s answered: %s", e.Peer, RemoteText(e))
}

// Unwrap returns the sentinel of the error's code, or nil if this version knows none.
func (e *RemoteError) Unwrap() error {
	for _, c := range codes {
		if c.code == e.Code {
			return c.sentinel
		}
	}
	return nil
}

// RemoteText returns the peer's text without its prefix, for use in a longer sentence.
func RemoteText(e *RemoteError) string { return strings.TrimPrefix(e.Message, errorPrefix) }

// errorPrefix starts the text of errors of this package.
const errorPrefix = "raft: "

// AsRemoteError returns the error that a peer returned in place of a response, if err contains one.
func AsRemoteError(err error) (*RemoteError, bool) {
	var refusal *RemoteError
	ok := errors.As(err, &refusal)
	return refusal, ok
}

// ErrorText returns the text of err without its prefix, for use in a longer sentence.
func ErrorText(err error) string { return strings.TrimPrefix(err.Error(), errorPrefix) }
