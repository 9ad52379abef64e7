package raft

import (
	proto "github.com/raft/raft/internal/proto"
)

// Errors of a proposal that is certainly not in the log. All of them match [ErrNotAccepted], so a
// caller that only needs to know whether a retry is safe checks for ErrNotAccepted.
var (
	// ErrNotAccepted is matched by every error which means that the command is not in the log and
	// never will be. Proposing it again cannot apply it twice.
	ErrNotAccepted = proto.ErrNotAccepted

	// ErrNotLeader is matched by [*NotLeaderError], which is returned by a node that is not the
	// leader.
	ErrNotLeader = proto.ErrNotLeader

	// ErrOverloaded is returned by ProposeAsync when the queue of proposals already holds MaxPendingBytes. Propose
	// waits instead. ReadIndex and Resolve return ErrOverloaded when too many of their callers are waiting. A
	// leader also returns it while it serves too many forwarded calls of one member.
	ErrOverloaded = proto.ErrOverloaded

	// ErrDiskFull is returned for a command or a restore while no majority of the voters has disk space for it. It
	// is also returned for a read on a follower that has no disk space for the entries which the read must see.
	// A full witness causes it too, see Config.WitnessBytes. Calls succeed again as soon as there is space.
	ErrDiskFull = proto.ErrDiskFull

	// ErrWitness is returned by a witness for the calls that need a state: reads, commands, Backup, Commands and RetainLog.
	// It is also returned for a transfer of leadership to a witness. See Config.Witness.
	ErrWitness = proto.ErrWitness

	// ErrTooLarge is returned for a command of more than MaxCommandBytes.
	ErrTooLarge = proto.ErrTooLarge

	// ErrStopped is returned by every call on a node that has stopped, and for proposals that it
	// had not accepted when it stopped. Proposals forwarded to a leader that stops get it too.
	ErrStopped = proto.ErrStopped

	// ErrUnreachable is returned by a transport when a request was certainly not delivered to the
	// peer, because there was no connection or the queue was full.
	ErrUnreachable = proto.ErrUnreachable
)

// ErrOutcomeUnknown is matched by [*OutcomeUnknownError]. The command may have been accepted, and
// this node does not know whether it will be applied. Proposing it again may apply it twice.
var ErrOutcomeUnknown = proto.ErrOutcomeUnknown

// Errors of a [Session].
var (
	// ErrSessionExpired is returned for a command that was not executed because its session is closed, has
	// expired, or was ended by [Node.Restore]. The error may describe only the last attempt. An earlier attempt
	// whose outcome is unknown may have executed the command, and a new session knows nothing about such attempts.
	ErrSessionExpired = proto.ErrSessionExpired

	// ErrReplyDropped is returned for a command that was executed, once, but whose reply was discarded. Either
	// there were too many replies, or the state machine is a [DurableStateMachine] that executed the command
	// before this node was last started. The Result has the Index and Term of the command, and no response.
	//
	// If Index and Term are 0, the client had declared earlier that it does not wait for this command, see
	// SessionPlace.FirstAwaited. This call then does not execute the command, and it is not known whether an
	// earlier call did.
	ErrReplyDropped = proto.ErrReplyDropped
)

// Errors of starting a node.
var (
	// ErrConfig is matched by the error that NewNode returns for an invalid Config. Its text names
	// every problem. The error of Start matches it if the options of a [TCPTransport] are invalid, or do not allow the addresses.
	ErrConfig = proto.ErrConfig

	// ErrAlreadyRun is returned by Run when it was called before.
	ErrAlreadyRun = proto.ErrAlreadyRun

	// ErrDataDirInUse is returned by Run when another node, in this process or another, has the
	// data directory open.
	ErrDataDirInUse = proto.ErrDataDirInUse

	// ErrNoData is returned by Run when the storage is empty although Config.RequireExisting is
	// set.
	ErrNoData = proto.ErrNoData

	// ErrCorrupt is matched by [*CorruptError]. The storage does not hold what was written to it.
	// No file was changed. The error for a damaged backup matches it too.
	ErrCorrupt = proto.ErrCorrupt
)

// ErrDiverged is returned for reads and commands by a member whose state has differed from the majority's, until it agrees again.
// Ask another member. The error also matches [ErrNotAccepted], or [ErrOutcomeUnknown] if the command was in the log already.
// With Config.StopOnDivergence, Run and Start return it too. See [ChecksumStateMachine].
var ErrDiverged = proto.ErrDiverged

// CorruptError is returned by Run when a file in the data directory is missing or does not hold what was written
// to it. A vote or an acknowledged entry may be lost, so the node does not start, and leaves all files as they
// are. The damaged data must not be used to vote.
//
// If the cluster still has a majority, remove the member, then add it with Config.Join and an empty directory. For
// a replica on a [Host], keep the directory, and call [Host.Delete]. With Config.Repair the node takes these steps
// by itself.
//
// Its fields are:
//
//	File   string // the damaged file, or the directory if more than one file is affected
//	Offset int64  // the position of the damage in the file
//	Reason string // what is wrong, in words
type CorruptError = proto.CorruptError

// Errors of changing the membership, and of handing over leadership.
var (
	// ErrChangeInProgress is returned while another change is under way: its entry is not
	// committed, its joint phase has not ended, or leadership is being handed over. Try again soon.
	// It is also returned for the promotion of a member that is about to repair its storage, and
	// while [Node.Restore] replaces the state.
	ErrChangeInProgress = proto.ErrChangeInProgress

	// ErrUnknownMember is returned for an id that no member has.
	ErrUnknownMember = proto.ErrUnknownMember

	// ErrMemberExists is returned when the id of a new member is already taken. There are two exceptions, both for
	// the same address: AddVoter accepts an existing member, and AddLearner an existing learner.
	ErrMemberExists = proto.ErrMemberExists

	// ErrInvalidChange is returned for changes that every leader refuses: two changes of the same member, an
	// invalid role, id or address, or a change that leaves too few working voters. MemberChange.Force overrides
	// the last check, see [MemberChange].
	ErrInvalidChange = proto.ErrInvalidChange

	// ErrCannotFollow is returned for a new member that does not answer. AddVoter also returns it for a new member
	// that falls further and further behind.
	ErrCannotFollow = proto.ErrCannotFollow

	// ErrTransferFailed is returned by TransferLeadership when the other voter did not take over:
	// this node still leads, or a third node does.
	ErrTransferFailed = proto.ErrTransferFailed

	// ErrRemoved is returned by Run once this node has learned that it is not a member any more,
	// and on later starts without [Config.Join].
	ErrRemoved = proto.ErrRemoved
)

// ConfigurationMismatchError is returned by [Node.ChangeMembers] when the members have changed
// since the configuration that the caller named.
//
// Its fields are:
//
//	Have Index // the index of the current configuration
type ConfigurationMismatchError = proto.ConfigurationMismatchError

// ErrCompacted is matched by the error of [Storage.Entries] for entries that were compacted. The error of
// [Node.Resolve] matches it if the entries that would show the outcome were compacted. That of [Node.Commands] and
// [Node.RetainLog] matches it if a command would be missed.
var ErrCompacted = proto.ErrCompacted

// Errors between nodes. A Handler returns them, and transports carry them to the caller as codes,
// so that errors.Is works on the other side.
var (
	// ErrUnsupported is returned for a kind of request that this node does not serve, and by Run if the log has an
	// entry that only a later version of this package understands. [Node.Restore] returns it without a
	// [BackupChecker], and until all members have the same Config.ApplicationVersion.
	ErrUnsupported = proto.ErrUnsupported

	// ErrWrongCluster is returned for a request with the fingerprint of another cluster. The two
	// nodes were bootstrapped with different names or members, or the cluster of one of them was
	// recovered, see [RecoverCluster].
	ErrWrongCluster = proto.ErrWrongCluster

	// ErrWrongNode is returned for a request that is addressed to another node, or does not name
	// its sender.
	ErrWrongNode = proto.ErrWrongNode

	// ErrOtherDisk is returned for a request that is addressed to another incarnation of the receiver. An
	// incarnation is the random number that identifies a data directory or [Storage], so a node that lost its data
	// has a new one.
	//
	// Run returns ErrOtherDisk when a member learns that its cluster knows it under another incarnation. The
	// member lacks the votes and entries of that incarnation, so it does not count. Either give the member its old
	// storage back, or remove it and then add it with Config.Join and an empty storage. On a [Host], discard only
	// that replica, with [Host.Delete].
	//
	// On a Host it also reports a [DurableStateMachine] whose log is missing, and whose group would begin anew.
	ErrOtherDisk = proto.ErrOtherDisk

	// ErrInvalidMessage is returned for bytes or fields that no correct peer sends.
	ErrInvalidMessage = proto.ErrInvalidMessage
)

// NotLeaderError is returned by a node that is not the leader. It matches [ErrNotLeader] and
// [ErrNotAccepted].
//
// Its fields are:
//
//	Leader  NodeID // the leader that this node knows; empty if none
//	Address string // where that leader listens; empty if not known
type NotLeaderError = proto.NotLeaderError

// OutcomeUnknownError is returned for a command, a membership change or a restore that may have been accepted. The
// caller's context ended, leadership was lost or the node stopped before the outcome was known. If Index is set,
// the leader has appended the command at that index. The error matches [ErrOutcomeUnknown] and never
// [ErrNotAccepted].
//
// Its fields are:
//
//	Index Index // the index of the command in the log; 0 if not known
//	Term  Term  // the term in which it was proposed; 0 if not known
//	Cause error // why the wait ended
type OutcomeUnknownError = proto.OutcomeUnknownError

// ApplyError is returned by Propose when the command was committed and the state machine refused
// it. The error is part of the command's result, and the same on every node.
//
// Its fields are:
//
//	Index Index // the index of the command in the log
//	Err   error // what Apply returned
type ApplyError = proto.ApplyError

// ErrorCode represents an error on the wire. The numbers are part of the protocol and never change.
type ErrorCode = proto.ErrorCode

// The codes. CodeInternal stands for every error that has no code.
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

// CodeOf returns the code of err: CodeOK for nil, and CodeInternal for an error without a code.
// Transports use it, and return [RemoteError] on the other side.
func CodeOf(err error) ErrorCode { return proto.CodeOf(err) }

// RemoteError is an error that a peer returned. It matches the sentinel of its code.
//
// Its fields are:
//
//	Peer    NodeID    // the node that returned the error
//	Code    ErrorCode // the code of the error, see CodeOf
//	Message string    // the text of the error
type RemoteError = proto.RemoteError
