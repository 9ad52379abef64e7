package raft

import (
	"context"

	"github.com/raft/raft/internal/engine"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// Leadership as users see it, and the messages of elections. The rules, which say when a vote is refused,
// are in internal/core/election.go.

// Role is the role of a node in its cluster (thesis §3.3).
type Role = proto.Role

// The roles. A PreCandidate asks whether it could win an election before it starts a new term
// (§9.6).
const (
	Follower     Role = proto.Follower
	PreCandidate Role = proto.PreCandidate
	Candidate    Role = proto.Candidate
	Leader       Role = proto.Leader
)

// Leadership says which node leads, as far as one node knows.
type Leadership struct {
	Term    Term
	Leader  NodeID // empty if not known
	Address string // of the leader; empty if not known
	IsSelf  bool   // this node leads
}

// Leader returns which node leads, as far as this node knows. It takes no lock and allocates nothing, so a program
// may call it for every request. The answer is at least as recent as any status or error that this node has
// returned before. A node that is not running knows no leader.
//
// Use the answer for routing only. A leader that is cut off still considers itself the leader for about an
// election timeout, and longer if its process is paused. A read that must be current needs [Node.ReadIndex].
func (n *Node) Leader() Leadership { return Leadership(n.replica.Leader()) }

// WatchLeader returns a new channel that reports the leadership. The first value is available at once and is the
// current leadership, which may be "no leader": its field Leader is then empty. Each later value is a change. To
// wait until there is a leader, use [Node.WaitForLeader].
//
// A slow reader gets only the latest value and never delays the node. The channel is closed once ctx has ended or
// the node has stopped.
func (n *Node) WatchLeader(ctx context.Context) <-chan Leadership {
	return engine.WatchLeader(ctx, n.engine, func(l replica.Leadership) Leadership { return Leadership(l) })
}

// WaitForLeader returns the leadership once this node knows a leader. If the node stops first, the error matches
// [ErrStopped]. If ctx ends first, WaitForLeader returns the error of ctx.
func (n *Node) WaitForLeader(ctx context.Context) (Leadership, error) {
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	for leadership := range n.WatchLeader(watching) {
		if leadership.Leader != "" {
			return leadership, nil
		}
	}
	if ctx.Err() != nil {
		return Leadership{}, replica.ContextError(ctx)
	}
	return Leadership{}, proto.StoppedError(n.config.ID, n.Err())
}

// WhileLeading runs job in each term in which this node leads. It starts job once the state machine has applied
// everything that earlier leaders have committed. Two jobs of one call never overlap: the next job waits until the
// previous one has returned. WhileLeading blocks until ctx ends or the node stops, and until the running job has
// returned. It then returns the error of ctx, or an error that matches [ErrStopped].
//
// The context of a job ends with the job's term, or with ctx. A command that is proposed on this node with that
// context, or with one derived from it, enters the log in that term or never. The command is not forwarded, and a
// [Session] does not retry it. After the term it fails with an error that matches [ErrNotAccepted].
//
// A leader that is cut off learns late that its term has ended, so jobs on two nodes may run at the same time.
// Only their commands exclude each other.
//
// A [Node.Restore] that succeeds begins a new term, so the job starts again on the new state.
func (n *Node) WhileLeading(ctx context.Context, job func(context.Context)) error {
	return n.replica.WhileLeading(ctx, job)
}

// TransferLeadership hands leadership over to the voter to, and returns once that voter leads (thesis §3.10). Call
// it on the leader. Proposals wait in their queue during the handover. If to is the leader itself, the call does
// nothing.
//
// If to is empty, the leader chooses its successor: it prefers a voter that can serve, then the highest Priority,
// then the longest log. The call then returns once any other voter leads.
//
// If this node can serve and the successor cannot, the call first waits for the successor to become ready, for up
// to 4 s by default (8 election timeouts). Commands continue during that wait, and a later transfer replaces this
// one.
//
// The error matches [ErrTransferFailed] if the successor does not become ready, or does not take over within an
// election timeout. This node then continues to lead. The error also matches ErrTransferFailed while another
// handover is under way, and if to is a learner, has diverged or has returned with another incarnation. If no
// member has the ID to, the error is [ErrUnknownMember].
//
// The error is an [*OutcomeUnknownError] if this node stops, or hears from no majority, once it has asked the
// successor. That may lead by then.
//
// If ctx ends, the call returns the error of ctx, and the transfer continues. If ctx belongs to a job of
// [Node.WhileLeading] on this node, the end of that job does not cancel the call.
func (n *Node) TransferLeadership(ctx context.Context, to NodeID) error {
	if ctx.Err() != nil {
		return replica.ContextError(ctx)
	}
	ctx, release := n.engine.OutlastJobs(ctx)
	defer release()
	return n.callLeader(ctx, ForwardTransfer, Member{ID: to})
}

// VoteRequest asks for a vote (thesis §3.4). With PreVote it asks whether a vote would be granted (§9.6). The
// candidate is Header.From. A leader also sends a pre-vote to ask a node for its incarnation, before it adds that
// node.
//
// Its fields are:
//
//	Header             // the cluster, the candidate and the receiver
//	Term         Term  // the candidate's term; in a pre-vote, the term in which it would campaign
//	LastLogIndex Index // the index of the last entry in the candidate's log
//	LastLogTerm  Term  // the term of that entry
//	PreVote      bool  // the request is a pre-vote, which changes no term and no vote
//	Transfer     bool  // the leader asked for this election, so contact with it is no reason to refuse (§3.10)
//
//	// Added is set in a question for the receiver's incarnation, if the leader wants only the one that it has admitted
//	// as a replacement. It is then the index of the entry that reserved the member's ID for that incarnation.
//	Added Index
//
//	// Address is where the sender listens.
//	Address string
//
//	// Cluster is the sender's Config.Cluster, if the sender asks for the receiver's incarnation or may be a copy
//	// of a member. Otherwise it is empty.
//	Cluster string
//
//	// Early marks a pre-vote that is sent before the election timeout, because the sender has seen the leader's
//	// process end.
//	Early bool
//
//	// Members lists the members that the sender knows, with their incarnations. A pre-vote carries it for a
//	// receiver that has lost its log. It is nil if there are none, and a pointer so that requests stay comparable.
//	Members *[]Contact
//
//	// KnowsWitnesses is set in a question for the receiver's incarnation. A witness of version 0.4.0 requires that.
//	KnowsWitnesses bool
type VoteRequest = proto.VoteRequest

// VoteResponse answers a VoteRequest.
//
// Its fields are:
//
//	Term          Term        // the responder's current term
//	VoteGranted   bool        // the responder grants the vote; in a pre-vote, it would grant it
//	PreVote       bool        // the request was a pre-vote
//	Refusal       VoteRefusal // why VoteGranted is false
//	Leader        NodeID      // the leader that the responder follows; empty if none
//	Incarnation   uint64      // the responder's incarnation
//	Address       string      // where the responder listens
//	LeaderAddress string      // where Leader listens
//
//	// Dismissal is the commit index of a leader whose members do not include the sender of a pre-vote. Otherwise it
//	// is 0.
//	Dismissal Index
//
//	// Witness answers a question for the responder's incarnation: it is that of a witness.
//	Witness bool
type VoteResponse = proto.VoteResponse

// VoteRefusal says why a vote was refused. The numbers are part of the protocol.
type VoteRefusal = proto.VoteRefusal

// The reasons for a refusal.
const (
	RefusalNone       VoteRefusal = proto.RefusalNone       // granted, or no reason given
	RefusalStaleTerm  VoteRefusal = proto.RefusalStaleTerm  // the responder is in a later term
	RefusalHasLeader  VoteRefusal = proto.RefusalHasLeader  // the responder hears from a leader (§4.2.3)
	RefusalVoted      VoteRefusal = proto.RefusalVoted      // the responder voted for another candidate in this term
	RefusalLongerLog  VoteRefusal = proto.RefusalLongerLog  // the responder's log is more up-to-date (§3.6.1)
	RefusalRestarted  VoteRefusal = proto.RefusalRestarted  // the responder restarted less than an election timeout ago
	RefusalInstalling VoteRefusal = proto.RefusalInstalling // a snapshot is replacing the responder's log
)

// Heartbeat tells a follower that its leader, Header.From, is alive. It carries no entries.
//
// Its fields are:
//
//	Header      // the cluster, the leader and the receiver
//	Term   Term // the leader's term
//
//	// Commit is the index up to which the receiver may commit. It never exceeds what the receiver has acknowledged
//	// in this term.
//	Commit Index
//
//	// Round counts the leader's rounds of heartbeats. The response repeats it.
//	Round uint64
//
//	// LeaderAddress is where the leader listens.
//	LeaderAddress string
//
//	// Contacts holds the receiver's ID and Header.Disk, if a configuration of the leader has named that incarnation.
//	Contacts []Contact
//
//	// Configuration is the index of the leader's configuration.
//	Configuration Index
//
//	// Match is the last entry that the leader has counted as acknowledged by the receiver's incarnation. A
//	// receiver whose log ends earlier runs on an older copy of its data.
//	Match Index
//
//	// NoLease says that the leader uses no lease in this term, so the receiver need not promise to refuse votes,
//	// see HeartbeatResponse.Quiet.
//	NoLease bool
//
//	// LeaderCommit is the leader's commit index, by which the receiver measures its lag. It is 1 until the leader
//	// has committed an entry of its term.
//	LeaderCommit Index
//
//	// OtherCluster says that the leader has discovered another cluster, so the receiver checks its Peers too.
//	OtherCluster bool
//
//	// DiffersAt is the last index at which the receiver's state was found to differ, if the leader's Comparison
//	// names the receiver. Otherwise it is 0.
//	DiffersAt Index
//
//	// Members lists the members that the leader knows, with their incarnations. It is set only if the receiver was
//	// removed, has another incarnation, or has not answered the last heartbeat.
//	Members []Contact
//
//	// Cluster is the leader's Config.Cluster. It is set only together with Members.
//	Cluster string
//
//	// Interval and Timeout are the leader's HeartbeatInterval and ElectionTimeout, in nanoseconds.
//	Interval uint64
//	Timeout  uint64
//
//	// CommonKind is the highest EntryKind that all members of Configuration are known to understand, or 0.
//	CommonKind uint64
//
//	// CommonVersion is the HeartbeatResponse.Version that all these members share, or 1 if their versions differ.
//	CommonVersion uint64
//
//	// OthersHaveSpace says that the receiver has reported a full disk, and that the leader accepts commands without it.
//	OthersHaveSpace bool
type Heartbeat = proto.Heartbeat

// HeartbeatResponse answers a Heartbeat.
//
// Its fields are:
//
//	Term        Term   // the responder's current term
//	Round       uint64 // the Round of the heartbeat
//	Incarnation uint64 // the responder's incarnation
//
//	// Quiet is for how many nanoseconds after a heartbeat, at least, the responder refuses votes. The leader's
//	// lease relies on it. It is 0 if the heartbeat has NoLease.
//	Quiet uint64
//
//	// Address is where the responder listens.
//	Address string
//
//	// LastKind is the highest kind of entry that the responder understands.
//	LastKind EntryKind
//
//	// Handicap is the responder's fitness to lead. 0 means that it could serve as leader at once, and higher
//	// numbers are worse.
//	Handicap uint8
//
//	// DiffersAt is the last index at which the responder has found the leader's state to differ, or 0.
//	DiffersAt Index
//
//	// Interval and Timeout are the responder's HeartbeatInterval and ElectionTimeout, as in a Heartbeat.
//	Interval uint64
//	Timeout  uint64
//
//	// DiskFull says that the responder has no disk space for commands.
//	DiskFull bool
//
//	// Room is the responder's disk space for commands, in bytes. It is at least 1, or 0 if the responder knows no
//	// limit.
//	Room uint64
//
//	// Version is a digest of the responder's Config.ApplicationVersion, or 0 if that is empty.
//	Version uint64
//
//	// Reach is how many nanoseconds the responder needs to probe a majority, or the largest int64 if it cannot.
//	Reach uint64
//
//	// SaveWait and ApplyWait are how many nanoseconds entries have lately waited for its disk and its state machine.
//	SaveWait  uint64
//	ApplyWait uint64
//
//	// CannotCall says that the responder's probes of the leader fail.
//	CannotCall bool
//
//	// TakesStreams says that the responder takes several chunks of a snapshot at once, in any order, and a snapshot
//	// whose size is not known before its end. It is always set.
//	TakesStreams bool
//
//	// LacksState says that the responder's state machine has yet to restore a snapshot.
//	LacksState bool
//
//	// RestoreRoom is like Room, for the state of a backup.
//	RestoreRoom uint64
//
//	// A witness takes WitnessRoom bytes of entries after WitnessLast, the end of its log, until it is full. From then on
//	// it takes WitnessWindow bytes beyond what it may forget. Other members send 0.
//	WitnessLast                Index
//	WitnessRoom, WitnessWindow uint64
type HeartbeatResponse = proto.HeartbeatResponse

// TimeoutNow asks the receiver to campaign at once (thesis §3.10).
//
// Its fields are:
//
//	Header      // the cluster, the leader and the receiver
//	Term   Term // the leader's term
//
//	// Named says that a caller chose the receiver as successor. The receiver then keeps the leadership even if it
//	// has a backlog of entries to apply.
//	Named bool
//
//	// HasFailed says that the leader hands over because it serves badly, so it should not get the leadership back soon.
//	HasFailed bool
//
//	// LeaderLast is where the leader's log ends. A receiver that has later entries ignores the request, which the leader has given up.
//	LeaderLast Index
type TimeoutNow = proto.TimeoutNow

// TimeoutNowResponse answers a TimeoutNow.
//
// Its fields are:
//
//	Term        Term   // the responder's current term
//	Started     bool   // the responder has started an election
//	Incarnation uint64 // the responder's incarnation
type TimeoutNowResponse = proto.TimeoutNowResponse
