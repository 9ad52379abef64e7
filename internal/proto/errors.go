package raft

import (
	"errors"
	"fmt"
)

// These sentinels are documented in package raft.
var (
	ErrNotAccepted       = errors.New("raft: not accepted")
	ErrNotLeader   error = &notAccepted{"raft: not the leader"}
	ErrOverloaded  error = &notAccepted{"raft: overloaded: too many calls are waiting"}
	ErrTooLarge    error = &notAccepted{"raft: command too large"}
	ErrDiskFull    error = &notAccepted{"raft: disk full"}
	ErrStopped     error = &notAccepted{"raft: node stopped"}
	ErrUnreachable error = &notAccepted{"raft: peer unreachable"}
	ErrWitness     error = &notAccepted{"raft: a witness has no state"}
)

// ErrOutcomeUnknown is documented in package raft.
var ErrOutcomeUnknown = errors.New("raft: outcome unknown")

// These sentinels are documented in package raft.
var (
	ErrSessionExpired = errors.New("raft: session expired")
	ErrReplyDropped   = errors.New("raft: the reply to the command is not kept any more")
)

// These sentinels are documented in package raft.
var (
	ErrConfig       = errors.New("raft: invalid configuration")
	ErrAlreadyRun   = errors.New("raft: Run was called before")
	ErrDataDirInUse = errors.New("raft: data directory is in use")
	ErrNoData       = errors.New("raft: storage is empty")
	ErrCorrupt      = errors.New("raft: storage is damaged")
)

// ErrDiverged is documented in package raft.
var ErrDiverged = errors.New("raft: state differs from the majority's")

// CorruptError reports a missing or damaged file. The root package documents its fields.
type CorruptError struct {
	File   string
	Offset int64
	Reason string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("raft: storage is damaged: %s, at offset %d: %s", e.File, e.Offset, e.Reason)
}

// Is makes errors.Is(err, ErrCorrupt) hold.
func (e *CorruptError) Is(target error) bool { return target == ErrCorrupt }

// These sentinels are documented in package raft.
var (
	ErrChangeInProgress = errors.New("raft: another change is in progress")
	ErrUnknownMember    = errors.New("raft: unknown member")
	ErrMemberExists     = errors.New("raft: member exists")
	ErrInvalidChange    = errors.New("raft: invalid change of the members")
	ErrCannotFollow     = errors.New("raft: the new member cannot follow")
	ErrTransferFailed   = errors.New("raft: leadership was not handed over")
	ErrRemoved          = errors.New("raft: removed from the cluster")
)

// ErrWitnessRule is matched, beside ErrInvalidChange, by the refusal of a change because a member is a witness. Unlike
// ErrWitness it does not match ErrNotAccepted, which procedures take for a change that is still undecided.
var ErrWitnessRule = errors.New("raft: a member is a witness")

// NeedsForceError is the refusal of a change that MemberChange.Force overrides.
type NeedsForceError struct {
	Reason error // without advice, because each tool has its own word for Force
}

func (e *NeedsForceError) Error() string { return e.Reason.Error() + "; to do it anyway, set Force" }

// Unwrap returns the reason.
func (e *NeedsForceError) Unwrap() error { return e.Reason }

// ConfigurationMismatchError says that the members have changed since the expected configuration. Package raft
// documents its fields.
type ConfigurationMismatchError struct {
	Have Index
}

func (e *ConfigurationMismatchError) Error() string {
	return fmt.Sprintf("raft: the members have changed: the configuration in force is that of entry %d", e.Have)
}

// ErrAddressChanged ends the calls to a peer's previous address. It says nothing about the new one.
var ErrAddressChanged = errors.New("the peer's address has changed")

// ErrCompacted is documented in package raft.
var ErrCompacted = errors.New("raft: entries compacted")

// These sentinels are documented in package raft.
var (
	ErrUnsupported    = errors.New("raft: this node does not serve requests of that kind")
	ErrWrongCluster   = errors.New("raft: request from another cluster")
	ErrWrongNode      = errors.New("raft: request for another node")
	ErrOtherDisk      = errors.New("raft: incarnation mismatch")
	ErrInvalidMessage = errors.New("raft: invalid message")
)

// notAccepted is an error that matches ErrNotAccepted.
type notAccepted struct{ text string }

func (e *notAccepted) Error() string { return e.text }

func (e *notAccepted) Is(target error) bool { return target == ErrNotAccepted }

// NotLeaderError is returned by a node that is not the leader.
// The root package documents its fields.
type NotLeaderError struct {
	Leader  NodeID
	Address string
}

func (e *NotLeaderError) Error() string {
	if e.Leader == "" {
		return "raft: not the leader, and no leader is known"
	}
	return fmt.Sprintf("raft: not the leader: the leader is %s at %s", e.Leader, e.Address)
}

// Is makes errors.Is(err, ErrNotLeader) and errors.Is(err, ErrNotAccepted) hold.
func (e *NotLeaderError) Is(target error) bool {
	return target == ErrNotLeader || target == ErrNotAccepted
}

// OutcomeUnknownError is returned for a command, or a change of the members, that may have been accepted.
// The root package documents its fields.
type OutcomeUnknownError struct {
	Index Index
	Term  Term
	Cause error
}

func (e *OutcomeUnknownError) Error() string {
	if e.Index == 0 {
		return fmt.Sprintf("raft: outcome unknown: the command may have been accepted, then: %v", e.Cause)
	}
	return fmt.Sprintf("raft: outcome unknown: the command was accepted at index %d in term %d, then: %v", e.Index, e.Term, e.Cause)
}

// Is makes errors.Is(err, ErrOutcomeUnknown) hold.
func (e *OutcomeUnknownError) Is(target error) bool { return target == ErrOutcomeUnknown }

// Unwrap returns the cause, or nil if the cause would match ErrNotAccepted or say otherwise how a
// command ended: no error is of both classes.
func (e *OutcomeUnknownError) Unwrap() error { return Unclassified(e.Cause) }

// ApplyError is returned by Propose when the command was committed and the state machine refused it.
// The root package documents its fields.
type ApplyError struct {
	Index Index
	Err   error
}

func (e *ApplyError) Error() string {
	return fmt.Sprintf("raft: command at index %d was applied and refused by the state machine: %v", e.Index, e.Err)
}

// Unwrap returns the state machine's error, or nil if that would make an applied command look like
// one that is safe to retry.
func (e *ApplyError) Unwrap() error { return Unclassified(e.Err) }

// Unclassified returns err, or nil if err says how this or another command ended.
func Unclassified(err error) error {
	var apply *ApplyError
	if errors.Is(err, ErrNotAccepted) || errors.Is(err, ErrOutcomeUnknown) || errors.As(err, &apply) {
		return nil
	}
	return err
}

// WithSentinel returns an error that has the text of err, and also matches sentinel.
func WithSentinel(err, sentinel error) error { return matchingError{err, sentinel} }

type matchingError struct {
	error
	sentinel error
}

func (e matchingError) Unwrap() []error { return []error{e.error, e.sentinel} }
