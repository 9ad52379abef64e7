package raft

import (
	"errors"
	"fmt"
)

// Errors of a proposal that is certainly not in the log. All of them match [ErrNotAccepted], so a
// caller that only needs to know whether a retry is safe checks for that one.
var (
	// ErrNotAccepted is matched by every error which means that the command is not in the log and
	// never will be. Proposing it again cannot apply it twice.
	ErrNotAccepted = errors.New("raft: not accepted")

	// ErrNotLeader is matched by [*NotLeaderError], which is returned by a node that is not the
	// leader.
	ErrNotLeader error = &notAccepted{"raft: not the leader"}

	// ErrOverloaded is returned by ProposeAsync when the queue of proposals already holds
	// MaxPendingBytes, where Propose waits instead. ReadIndex and Resolve return it when too many
	// of their callers are waiting. A leader also returns it while too many forwarded calls of one
	// member are under way.
	ErrOverloaded error = &notAccepted{"raft: overloaded: too many calls wait"}

	// ErrTooLarge is returned for a command of more than MaxCommandBytes.
	ErrTooLarge error = &notAccepted{"raft: command too large"}

	// ErrStopped is returned by every call on a node that has stopped, and for proposals that it
	// had not accepted when it stopped. Proposals forwarded to a leader that stops get it too.
	ErrStopped error = &notAccepted{"raft: node stopped"}

	// ErrUnreachable is returned by a transport when a request was certainly not delivered to the
	// peer, because there was no connection or the queue was full.
	ErrUnreachable error = &notAccepted{"raft: peer unreachable"}
)

// ErrOutcomeUnknown is matched by [*OutcomeUnknownError]. The command may have been accepted, and
// this node does not know whether it will be applied. Proposing it again may apply it twice.
var ErrOutcomeUnknown = errors.New("raft: outcome unknown")

// Errors of a [Session].
var (
	// ErrSessionExpired is returned for a command that was not executed because its session is
	// closed or has expired. This may concern only the last attempt: earlier ones without an
	// outcome may have executed the command, and a new session knows nothing about them.
	ErrSessionExpired = errors.New("raft: session expired")

	// ErrReplyDropped is returned for a command that was executed, once, but whose reply is not
	// kept any more. Either there were too many replies, or the state machine is a
	// [DurableStateMachine] that executed the command before this node was last started. The Result
	// has the Index and Term of the command, and no response.
	//
	// If Index and Term are 0, the client had said earlier that it does not wait for this command.
	// Then the command is not executed by this call, and it is not known whether it was executed
	// before.
	ErrReplyDropped = errors.New("raft: the reply to the command is not kept any more")
)

// Errors of starting a node.
var (
	// ErrConfig is matched by the error that NewNode returns for an invalid Config. Its text names
	// every problem.
	ErrConfig = errors.New("raft: invalid configuration")

	// ErrDataDirInUse is returned by Run when another node, in this process or another, has the
	// data directory open.
	ErrDataDirInUse = errors.New("raft: data directory is in use")

	// ErrNoData is returned by Run when the storage is empty although Config.RequireExisting is
	// set.
	ErrNoData = errors.New("raft: storage is empty")

	// ErrCorrupt is matched by [*CorruptError]. The storage does not hold what was written to it.
	// No file was changed.
	ErrCorrupt = errors.New("raft: storage is damaged")
)

// ErrDiverged is returned by Run and Start, with Config.StopOnDivergence, when the state of this node
// differs from that of a majority, or its storage says that it did.
var ErrDiverged = errors.New("raft: state differs from the majority's")

// CorruptError is returned by Run when a file in the data directory is missing or does not hold
// what was written to it. Something that this node has promised to keep may be lost, so the node
// does not start, and leaves all files as they are. If the cluster still has a majority, remove the
// member, then add it with Config.Join and an empty directory. The damaged data must not be used to
// vote. With Config.Repair the node takes these steps by itself.
type CorruptError struct {
	File   string // the file, or the directory if more than one file is concerned
	Offset int64  // of the damage in the file
	Reason string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("raft: storage is damaged: %s, at offset %d: %s", e.File, e.Offset, e.Reason)
}

// Is makes errors.Is(err, ErrCorrupt) hold.
func (e *CorruptError) Is(target error) bool { return target == ErrCorrupt }

// Errors of changing the membership, and of handing over leadership.
var (
	// ErrChangeInProgress is returned while another change is under way: its entry is not
	// committed, its joint phase has not ended, or leadership is being handed over. Try again soon.
	// It is also returned for the promotion of a member that is about to repair its storage.
	ErrChangeInProgress = errors.New("raft: another change is in progress")

	// ErrUnknownMember is returned for an id that no member has.
	ErrUnknownMember = errors.New("raft: unknown member")

	// ErrMemberExists is returned when the id of a new member is already taken. Only AddVoter
	// accepts an existing member with the same address, and AddLearner an existing learner.
	ErrMemberExists = errors.New("raft: member exists")

	// ErrInvalidChange is returned for changes that no leader makes: two changes of one member, an
	// invalid role, id or address, or too few working voters left. The last can be forced, see
	// [MemberChange].
	ErrInvalidChange = errors.New("raft: invalid change of the members")

	// ErrCannotFollow is returned for a new member that does not answer, and by AddVoter for one
	// that falls ever further behind.
	ErrCannotFollow = errors.New("raft: the new member cannot follow")

	// ErrTransferFailed is returned by TransferLeadership when the other voter did not take over:
	// this node still leads, or a third one does.
	ErrTransferFailed = errors.New("raft: leadership was not handed over")

	// ErrRemoved is returned by Run once this node has learned that it is not a member any more,
	// and on later starts without [Config.Join].
	ErrRemoved = errors.New("raft: removed from the cluster")
)

// ConfigurationMismatchError is returned by [Node.ChangeMembers] when the members have changed
// since the configuration that the caller named.
type ConfigurationMismatchError struct {
	Have Index // of the configuration in force
}

func (e *ConfigurationMismatchError) Error() string {
	return fmt.Sprintf("raft: the members have changed: the configuration in force is that of entry %d", e.Have)
}

// ErrCompacted is matched by the error of [Storage.Entries] for entries that were compacted, and by
// that of [Node.Resolve] if the entries that would show the outcome were.
var ErrCompacted = errors.New("raft: entries compacted")

// Errors between nodes. A Handler returns them, and transports carry them to the caller as codes,
// so that errors.Is works on the other side.
var (
	// ErrUnsupported is returned for a kind of request that this node does not serve, and by Run if
	// the log has an entry of a later version of this package.
	ErrUnsupported = errors.New("raft: this node does not serve requests of that kind")

	// ErrWrongCluster is returned for a request with the fingerprint of another cluster. The two
	// nodes were founded with different names or members, or the cluster of one of them was
	// recovered, see [RecoverCluster].
	ErrWrongCluster = errors.New("raft: request from another cluster")

	// ErrWrongNode is returned for a request that is addressed to another node, or does not name
	// its sender.
	ErrWrongNode = errors.New("raft: request for another node")

	// ErrOtherDisk is returned for a request to another disk than that of the receiver. Run returns
	// it when a member learns that its cluster knows it with another disk. What the member promised
	// with that disk is lost, so it does not count. Either give it that storage back, or remove the
	// member, then add it with Config.Join and an empty storage.
	ErrOtherDisk = errors.New("raft: peer came back with another disk")

	// ErrInvalidMessage is returned for bytes or fields that no correct peer sends.
	ErrInvalidMessage = errors.New("raft: invalid message")
)

// notAccepted is an error that matches ErrNotAccepted.
type notAccepted struct{ text string }

func (e *notAccepted) Error() string { return e.text }

func (e *notAccepted) Is(target error) bool { return target == ErrNotAccepted }

// NotLeaderError is returned by a node that is not the leader. It matches [ErrNotLeader] and
// [ErrNotAccepted].
type NotLeaderError struct {
	Leader  NodeID // the leader that this node knows; empty if none
	Address string // where that leader listens; empty if not known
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

// OutcomeUnknownError is returned for a command, or a change of the members, that may have been
// accepted. The context of the caller ended, leadership was lost or the node stopped before the
// outcome was known. If Index is set, the leader has accepted the command there. The error matches
// [ErrOutcomeUnknown] and never [ErrNotAccepted].
type OutcomeUnknownError struct {
	Index Index // the place of the command in the log; 0 if not known
	Term  Term  // the term in which it was proposed; 0 if not known
	Cause error // why the wait ended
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
func (e *OutcomeUnknownError) Unwrap() error { return unclassified(e.Cause) }

// ApplyError is returned by Propose when the command was committed and the state machine refused
// it. The error is part of the command's result, and the same on every node.
type ApplyError struct {
	Index Index
	Err   error // what Apply returned
}

func (e *ApplyError) Error() string {
	return fmt.Sprintf("raft: command at index %d was applied and refused by the state machine: %v", e.Index, e.Err)
}

// Unwrap returns the state machine's error, or nil if that would make an applied command look like
// one that is safe to retry.
func (e *ApplyError) Unwrap() error { return unclassified(e.Err) }

// unclassified returns err, or nil if err says how this or another command ended.
func unclassified(err error) error {
	var apply *ApplyError
	if errors.Is(err, ErrNotAccepted) || errors.Is(err, ErrOutcomeUnknown) || errors.As(err, &apply) {
		return nil
	}
	return err
}

// matchingError also matches a sentinel whose words would not fit.
type matchingError struct {
	error
	sentinel error
}

func (e matchingError) Unwrap() []error { return []error{e.error, e.sentinel} }
