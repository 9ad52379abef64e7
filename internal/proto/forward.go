package raft

import (
	"errors"
	"strings"

	"github.com/raft/raft/internal/wire"
)

// The arguments and outcomes of forwarded calls on the wire.

// IsKnownCall reports whether a kind is one of the calls that nodes forward to the leader.
func IsKnownCall(kind ForwardKind) bool {
	switch kind {
	case ForwardPropose, ForwardCommands, ForwardReadIndex, ForwardOpenSession, ForwardSessionCommand, ForwardCloseSession, ForwardJoin, ForwardRepair:
		return true
	default:
		return IsMembershipCall(kind)
	}
}

// IsMembershipCall reports whether a call changes the members or the leader.
func IsMembershipCall(k ForwardKind) bool {
	switch k {
	case ForwardChangeMembers, ForwardTransfer, ForwardAddVoter, ForwardAddLearner, ForwardEnsureMember, ForwardReplaceMember:
		return true
	default:
		return false
	}
}

// NewForwardResponse returns the response that carries an outcome.
func NewForwardResponse(result Result, err error) *ForwardResponse {
	r := &ForwardResponse{Code: CodeOf(err), Index: result.Index, Term: result.Term, Payload: result.Response}
	if err == nil {
		return r
	}
	var apply *ApplyError
	var unknown *OutcomeUnknownError
	var notLeader *NotLeaderError
	var mismatch *ConfigurationMismatchError
	var force *NeedsForceError
	text := err.Error()
	switch {
	case errors.As(err, &mismatch):
		r.Index = mismatch.Have
	case errors.As(err, &apply):
		r.Index, text = apply.Index, apply.Err.Error()
	case errors.As(err, &unknown):
		r.Index, r.Term, text = unknown.Index, unknown.Term, unknown.Cause.Error()
	case errors.As(err, &notLeader):
		r.Leader, r.Address = notLeader.Leader, notLeader.Address
	case errors.As(err, &force):
		r.NeedsForce, text = true, force.Reason.Error()
	}
	r.ForWitness = r.Code == CodeInvalidChange && errors.Is(err, ErrWitnessRule)
	r.DiskFull = r.Code == CodeNotAccepted && errors.Is(err, ErrDiskFull)
	r.Message = wire.Clip(text, maxForwardedText)
	return r
}

// NewCommandResponse is [NewForwardResponse] for a command, whose error may be that of the state machine.
func (known ApplyErrors) NewCommandResponse(result Result, err error) *ForwardResponse {
	r := NewForwardResponse(result, err)
	if refused, ok := err.(*ApplyError); ok {
		r.Wrapped = known.WrappedIn(refused.Err)
	}
	return r
}

// maxForwardedText bounds the text of an error in a response.
const maxForwardedText = 64 << 10

// ForwardedOutcome returns the outcome that NewForwardResponse was given, except for the types of errors that
// have no code.
func ForwardedOutcome(r *ForwardResponse, from NodeID) (Result, error) {
	result := Result{Index: r.Index, Term: r.Term, Response: r.Payload}
	switch r.Code {
	case CodeOK:
		return result, nil
	case CodeApply:
		return result, &ApplyError{Index: r.Index, Err: errors.New(r.Message)}
	case CodeOutcomeUnknown:
		return Result{}, &OutcomeUnknownError{Index: r.Index, Term: r.Term, Cause: errors.New(r.Message)}
	case CodeSessionExpired:
		return Result{}, ErrSessionExpired
	case CodeReplyDropped:
		return result, ErrReplyDropped
	case CodeNotLeader:
		return Result{}, &NotLeaderError{Leader: r.Leader, Address: r.Address}
	case CodeConfigurationMismatch:
		return Result{}, &ConfigurationMismatchError{Have: r.Index}
	}
	var err error = &RemoteError{Peer: from, Code: r.Code, Message: strings.Clone(wire.Clip(r.Message, maxRefusalBytes))}
	switch {
	case r.DiskFull && r.Code == CodeNotAccepted:
		err = WithSentinel(err, ErrDiskFull)
	case r.NeedsForce && r.Code == CodeInvalidChange:
		err = &NeedsForceError{Reason: err}
	case r.ForWitness && r.Code == CodeInvalidChange:
		err = WithSentinel(err, ErrWitnessRule)
	}
	return Result{}, err
}

// maxRefusalBytes bounds the text of a peer's refusal, which statuses and procedures keep.
const maxRefusalBytes = 4 << 10
