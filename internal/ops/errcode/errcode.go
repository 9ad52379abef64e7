// Package errcode has the codes by which errors cross HTTP. Tools decide by a code, and never by the words beside it.
// The codes never change, and docs/reference/admin.md lists them.
package errcode

import (
	"context"
	"errors"
	"fmt"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// Code is a class of errors. It is also the sentinel of the errors that were given it, or that were received with it.
type Code string

func (c Code) Error() string { return string(c) }

// The codes.
const (
	BadRequest       Code = "bad_request"
	CannotFollow     Code = "cannot_follow"
	ChangeInProgress Code = "change_in_progress"
	Corrupt          Code = "corrupt"
	Diverged         Code = "diverged"
	Forbidden        Code = "forbidden"
	Foreign          Code = "foreign"
	InUse            Code = "in_use"
	Internal         Code = "internal"
	InvalidChange    Code = "invalid_change"
	InvalidConfig    Code = "invalid_config"
	MemberExists     Code = "member_exists"
	MembersChanged   Code = "members_changed"
	NeedsForce       Code = "needs_force"
	NoData           Code = "no_data"
	NoEndpoint       Code = "no_endpoint"
	NoLeader         Code = "no_leader"
	NoReplica        Code = "no_replica"
	NoState          Code = "no_state"
	NotAccepted      Code = "not_accepted"
	NotLeader        Code = "not_leader"
	NotRemoved       Code = "not_removed"
	OtherDisk        Code = "other_disk"
	OutcomeUnknown   Code = "outcome_unknown"
	ReadOnly         Code = "read_only"
	Removed          Code = "removed"
	RestoreRefused   Code = "restore_refused"
	Stale            Code = "stale"
	Stopped          Code = "stopped"
	Timeout          Code = "timeout"
	TooLarge         Code = "too_large"
	TransferFailed   Code = "transfer_failed"
	Unauthorized     Code = "unauthorized"
	UnknownMember    Code = "unknown_member"
	Unreachable      Code = "unreachable"
	Unsupported      Code = "unsupported"
	Witness          Code = "witness"
	WrongCluster     Code = "wrong_cluster"
	WrongMethod      Code = "wrong_method"
)

// row says with which HTTP status a code is sent. Package raft imports this one, and must not link net/http for the names.
type row struct {
	code     Code
	status   int
	sentinel error            // of the library, which a client's error matches; may be nil
	applies  func(error) bool // to an error of the library; nil if the code is only given by With
}

// table is in order of precedence, because an error may match several sentinels.
var table = []row{
	both(OutcomeUnknown, 504, proto.ErrOutcomeUnknown),
	{NoLeader, 503, proto.ErrNotLeader, knowsNoLeader}, // there may be no better node to ask
	both(NotLeader, 421, proto.ErrNotLeader),
	{MembersChanged, 409, nil, isOfType[*proto.ConfigurationMismatchError]},
	{NeedsForce, 400, proto.ErrInvalidChange, isOfType[*proto.NeedsForceError]},
	{Witness, 409, proto.ErrWitness, matches(proto.ErrWitness, proto.ErrWitnessRule)}, // not 503, because a retry cannot help
	both(InvalidChange, 400, proto.ErrInvalidChange),
	both(UnknownMember, 404, proto.ErrUnknownMember),
	both(InUse, 409, proto.ErrDataDirInUse),
	both(ChangeInProgress, 409, proto.ErrChangeInProgress),
	both(MemberExists, 409, proto.ErrMemberExists),
	both(CannotFollow, 409, proto.ErrCannotFollow),
	both(TransferFailed, 409, proto.ErrTransferFailed),
	both(Stopped, 503, proto.ErrStopped),
	both(Unreachable, 503, proto.ErrUnreachable),
	both(NotAccepted, 503, proto.ErrNotAccepted), // another node may do better, whatever the cause is here
	both(Corrupt, 422, proto.ErrCorrupt),
	both(Unsupported, 501, proto.ErrUnsupported),
	both(NoData, 409, proto.ErrNoData),
	both(InvalidConfig, 409, proto.ErrConfig),
	both(WrongCluster, 409, proto.ErrWrongCluster),
	both(OtherDisk, 409, proto.ErrOtherDisk),
	both(Removed, 409, proto.ErrRemoved),
	{Timeout, 504, nil, matches(context.DeadlineExceeded, context.Canceled)},

	{BadRequest, 400, nil, nil},
	{Unauthorized, 401, nil, nil},
	{Forbidden, 403, nil, nil},
	{ReadOnly, 403, nil, nil},
	{NoEndpoint, 404, nil, nil},
	{NoReplica, 404, nil, nil},
	{WrongMethod, 405, nil, nil},
	{Diverged, 409, proto.ErrDiverged, nil},
	{Foreign, 409, proto.ErrNotAccepted, nil},
	{NotRemoved, 409, nil, nil},
	{RestoreRefused, 409, proto.ErrNotAccepted, nil},
	{TooLarge, 413, nil, nil},
	{NoState, 503, proto.ErrNotAccepted, nil},
	{Stale, 503, proto.ErrNotAccepted, nil},
	{Internal, 500, nil, nil},
}

// both returns the row of a code that stands for one sentinel, in both directions.
func both(code Code, status int, sentinel error) row {
	return row{code, status, sentinel, matches(sentinel)}
}

func matches(sentinels ...error) func(error) bool {
	return func(err error) bool {
		return slices.ContainsFunc(sentinels, func(sentinel error) bool { return errors.Is(err, sentinel) })
	}
}

func isOfType[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

func knowsNoLeader(err error) bool {
	notLeader, ok := errors.AsType[*proto.NotLeaderError](err)
	return ok && notLeader.Leader == ""
}

// row takes the code of a later version for Internal.
func (c Code) row() row {
	if i := slices.IndexFunc(table, func(r row) bool { return r.code == c }); i >= 0 {
		return table[i]
	}
	return Internal.row()
}

// Status returns the HTTP status of the code.
func (c Code) Status() int { return c.row().status }

// With returns an error that has the text of err, and also matches the code and its sentinel in the library.
func (c Code) With(err error) error { return &codedError{err, c} }

// Errorf is [Code.With] for a new error.
func (c Code) Errorf(format string, args ...any) error { return c.With(fmt.Errorf(format, args...)) }

type codedError struct {
	error
	code Code
}

func (e *codedError) Unwrap() error { return e.error }

func (e *codedError) Is(target error) bool {
	return target == e.code || errors.Is(e.code.row().sentinel, target)
}

// Of returns the code of an error: the last that it was given, or else that of its sentinels. An unknown outcome prevails
// over the code of its cause.
func Of(err error) Code {
	if coded, ok := errors.AsType[*codedError](err); ok && coded.code != "" && !errors.Is(err, proto.ErrOutcomeUnknown) {
		return coded.code
	}
	for _, r := range table {
		if r.applies != nil && r.applies(err) {
			return r.code
		}
	}
	return Internal
}

// Among returns the first of the codes that err was given or that one of its sentinels has, or else "". It is for a
// call whose refusals all match ErrNotAccepted, which would hide their causes from [Of].
func Among(err error, codes ...Code) Code {
	for _, code := range codes {
		if applies := code.row().applies; errors.Is(err, code) || applies != nil && applies(err) {
			return code
		}
	}
	return ""
}

// Body is an error in JSON.
type Body struct {
	Words string `json:"error,omitempty"`
	Code  Code   `json:"code,omitempty"` // empty from version 0.4.0
}

// BodyOf returns the words and the code of err, or the zero value for nil. The words lack the advice for Go programs.
func BodyOf(err error) Body {
	if err == nil {
		return Body{}
	}
	code := Of(err)
	if force, ok := errors.AsType[*proto.NeedsForceError](err); ok && code == NeedsForce {
		err = force.Reason
	}
	return Body{err.Error(), code}
}

// Err returns an error with the words and the code, or nil for the zero value.
func (b Body) Err() error {
	if b == (Body{}) {
		return nil
	}
	return b.Code.With(errors.New(b.Words))
}
