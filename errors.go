package raft

import (
	proto "github.com/raft/raft/internal/proto"
)

// Errors of a command that is certainly not in the log. All of them match [ErrNotAccepted].
var (
	// ErrNotAccepted means that the command is not in the log and never will be, so a retry cannot apply it twice.
	ErrNotAccepted = proto.ErrNotAccepted

	// ErrNotLeader is matched by [*NotLeaderError].
	ErrNotLeader = proto.ErrNotLeader

	// ErrOverloaded means that a queue is full, or that too many callers are waiting. Try again later.
	ErrOverloaded = proto.ErrOverloaded

	// ErrDiskFull means that no majority has disk space for a command or a restore, or that the witness is full. A read
	// returns it on a follower that cannot store the entries which the read must see. Calls succeed again once there is
	// space.
	ErrDiskFull = proto.ErrDiskFull

	// ErrWitness is returned by a witness for reads, commands, Backup, Commands and RetainLog, and for a transfer of
	// leadership to a witness.
	ErrWitness = proto.ErrWitness

	// ErrTooLarge means that a command exceeds Config.MaxCommandBytes. It matches ErrNotAccepted, but a retry cannot
	// succeed.
	ErrTooLarge = proto.ErrTooLarge

	// ErrStopped means that this node has stopped, or the leader to which it forwarded the call.
	ErrStopped = proto.ErrStopped

	// ErrUnreachable means that a transport has certainly not delivered a request.
	ErrUnreachable = proto.ErrUnreachable
)

// ErrOutcomeUnknown is matched by [*OutcomeUnknownError]. The command may be applied, so a retry may apply it twice.
var ErrOutcomeUnknown = proto.ErrOutcomeUnknown

// Errors of a [Session].
var (
	// ErrSessionExpired means that the session is closed, has expired, or was ended by a restore. This attempt did not
	// execute the command, but an earlier one with an unknown outcome may have.
	ErrSessionExpired = proto.ErrSessionExpired

	// ErrReplyDropped means that the command was executed once and its response is lost, because of
	// Config.SessionReplyBytes or a crash of a [DurableStateMachine]. The Result has its Index and Term. If those
	// are 0, the command was below SessionPlace.FirstAwaited, and may or may not have been executed earlier.
	ErrReplyDropped = proto.ErrReplyDropped
)

// Errors of starting a node.
var (
	// ErrConfig means that a Config or the options of a [TCPTransport] are invalid. Its text names every problem.
	ErrConfig = proto.ErrConfig

	// ErrAlreadyRun is returned by a second Start or Run.
	ErrAlreadyRun = proto.ErrAlreadyRun

	// ErrDataDirInUse means that another node, in any process, has the data directory open.
	ErrDataDirInUse = proto.ErrDataDirInUse

	// ErrNoData means that a storage is empty although data is needed, as with Config.RequireExisting.
	ErrNoData = proto.ErrNoData

	// ErrCorrupt is matched by [*CorruptError], and by the error for a damaged backup. No file was changed.
	ErrCorrupt = proto.ErrCorrupt
)

// ErrDiverged is returned for reads and commands by a member whose state differs from the majority's, see
// [ChecksumStateMachine]. Ask another member. The error also matches [ErrNotAccepted], or [ErrOutcomeUnknown] if the
// command was in the log already.
var ErrDiverged = proto.ErrDiverged

// CorruptError reports a missing or damaged file. A vote or an acknowledged entry may be lost, so the node does not
// start, and leaves its files as they are. Config.Repair heals it. Otherwise start the member with an empty directory
// and Config.Join, and it rejoins. On a [Host], keep the directory, call [Host.Delete], and add the member again.
//
// Its fields are:
//
//	File   string // or the directory, if several files are affected
//	Offset int64
//	Reason string
type CorruptError = proto.CorruptError

// Errors of changing the membership, and of handing over leadership.
var (
	// ErrChangeInProgress means that another change, a handover, a restore or the member's repair is under way. Try
	// again soon.
	ErrChangeInProgress = proto.ErrChangeInProgress

	// ErrUnknownMember means that no member has the ID.
	ErrUnknownMember = proto.ErrUnknownMember

	// ErrMemberExists means that the ID of a new member is taken.
	ErrMemberExists = proto.ErrMemberExists

	// ErrInvalidChange means an invalid role, ID or address, two changes of one member, or a change that leaves too few
	// working voters. MemberChange.Force overrides the last.
	ErrInvalidChange = proto.ErrInvalidChange

	// ErrCannotFollow means that a new member does not answer, or falls further and further behind.
	ErrCannotFollow = proto.ErrCannotFollow

	// ErrTransferFailed means that the successor did not take over. This node still leads, or a third one does.
	ErrTransferFailed = proto.ErrTransferFailed

	// ErrRemoved stops a node once it learns that it was removed, and at later starts without Config.Join.
	ErrRemoved = proto.ErrRemoved
)

// ConfigurationMismatchError is returned by [Node.ChangeMembers] if the configuration is not the expected one.
//
// Its fields are:
//
//	Have Index // the current configuration
type ConfigurationMismatchError = proto.ConfigurationMismatchError

// ErrCompacted means that the entries which a call needs have left the log.
var ErrCompacted = proto.ErrCompacted

// Errors between nodes.
var (
	// ErrUnsupported means that a node does not know a request, or an entry that a later release wrote. See also
	// [Node.Restore].
	ErrUnsupported = proto.ErrUnsupported

	// ErrWrongCluster means that two nodes were bootstrapped with different names or members, or that one of them was
	// recovered.
	ErrWrongCluster = proto.ErrWrongCluster

	// ErrWrongNode means that a request is addressed to another node, or does not name its sender.
	ErrWrongNode = proto.ErrWrongNode

	// ErrOtherDisk means that the cluster knows a member under another incarnation, so the member has lost its data and
	// does not count. Give it its old storage back, or start it empty with Config.Join and call [Node.EnsureMember]. On
	// a [Host], discard only that replica, with [Host.Delete]. There the error also reports a [DurableStateMachine]
	// whose log is missing.
	ErrOtherDisk = proto.ErrOtherDisk

	// ErrInvalidMessage reports bytes or fields that no correct peer sends.
	ErrInvalidMessage = proto.ErrInvalidMessage
)

// NotLeaderError is returned by a node that does not lead. It matches [ErrNotLeader] and [ErrNotAccepted].
//
// Its fields are:
//
//	Leader  NodeID // empty if not known
//	Address string // of that leader; empty if not known
type NotLeaderError = proto.NotLeaderError

// OutcomeUnknownError is returned for a command, a membership change or a restore that may take effect. The context
// ended, leadership was lost or the node stopped first. It matches [ErrOutcomeUnknown] and never [ErrNotAccepted].
// [Node.Resolve] can find the outcome.
//
// Its fields are:
//
//	Index Index // of the entry; 0 if not known
//	Term  Term  // likewise
//	Cause error // why the wait ended
type OutcomeUnknownError = proto.OutcomeUnknownError

// ApplyError means that the command was committed and the state machine refused it, on every node alike.
//
// Its fields are:
//
//	Index Index // of the command
//	Err   error // what Apply returned
type ApplyError = proto.ApplyError

// ErrorCode is a part of a message for transports. It stands for an error, and its numbers never change.
type ErrorCode = proto.ErrorCode

// The codes of errors.
const (
	CodeOK             ErrorCode = proto.CodeOK
	CodeInternal       ErrorCode = proto.CodeInternal
	CodeNotAccepted    ErrorCode = proto.CodeNotAccepted
	CodeNotLeader      ErrorCode = proto.CodeNotLeader
	CodeOverloaded     ErrorCode = proto.CodeOverloaded
	CodeTooLarge       ErrorCode = proto.CodeTooLarge
	CodeStopped        ErrorCode = proto.CodeStopped
	CodeUnreachable    ErrorCode = proto.CodeUnreachable
	CodeOutcomeUnknown ErrorCode = proto.CodeOutcomeUnknown
	CodeApply          ErrorCode = proto.CodeApply
	CodeUnsupported    ErrorCode = proto.CodeUnsupported
	CodeWrongCluster   ErrorCode = proto.CodeWrongCluster
	CodeWrongNode      ErrorCode = proto.CodeWrongNode
	CodeOtherDisk      ErrorCode = proto.CodeOtherDisk
	CodeInvalidMessage ErrorCode = proto.CodeInvalidMessage
	CodeWitness        ErrorCode = proto.CodeWitness
	CodeSessionExpired ErrorCode = proto.CodeSessionExpired
	CodeReplyDropped   ErrorCode = proto.CodeReplyDropped

	CodeChangeInProgress      ErrorCode = proto.CodeChangeInProgress
	CodeUnknownMember         ErrorCode = proto.CodeUnknownMember
	CodeMemberExists          ErrorCode = proto.CodeMemberExists
	CodeInvalidChange         ErrorCode = proto.CodeInvalidChange
	CodeCannotFollow          ErrorCode = proto.CodeCannotFollow
	CodeTransferFailed        ErrorCode = proto.CodeTransferFailed
	CodeConfigurationMismatch ErrorCode = proto.CodeConfigurationMismatch
)

// CodeOf returns the code by which a transport carries err: CodeOK for nil, and CodeInternal for an error without a
// code.
func CodeOf(err error) ErrorCode { return proto.CodeOf(err) }

// RemoteError is what a transport returns for the error of a peer's [Handler]. It matches the sentinel of its code.
//
// Its fields are:
//
//	Peer    NodeID
//	Code    ErrorCode // see CodeOf
//	Message string
type RemoteError = proto.RemoteError
