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

// Leader returns which node leads, as far as this node knows. It takes no lock and allocates nothing, so a
// program may call it for every request. It is at least as new as any status or error that this node has
// returned before. A node that does not run knows no leader.
//
// The answer is good for routing, and proves nothing: a leader that is cut off takes itself for the leader
// for about an election timeout, and longer if its process is paused. A read that must be current needs
// [Node.ReadIndex].
func (n *Node) Leader() Leadership { return Leadership(n.engine.Leader()) }

// WatchLeader returns a new channel that holds the current leadership and then receives every
// change. A slow reader gets only the latest value and never delays the node. The channel is closed
// once ctx has ended or the node has stopped.
func (n *Node) WatchLeader(ctx context.Context) <-chan Leadership {
	return engine.WatchLeader(ctx, n.engine, func(l replica.Leadership) Leadership { return Leadership(l) })
}

// WaitForLeader returns the leadership once this node knows a leader. The error matches [ErrStopped]
// if the node stops first. If ctx ends, it is that of ctx.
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

// WhileLeading runs job in each term that this node leads. It starts job once the state machine has applied
// all that earlier leaders have committed. Two jobs of one call never overlap: the next waits until the last has
// returned. WhileLeading blocks until ctx ends or the node stops, and its job has returned. It then returns the
// error of ctx, or one that matches [ErrStopped].
//
// The context of a job ends with its term, or with ctx. A command that is proposed on this node with that context,
// or with one derived from it, enters the log in that term or never. It is not forwarded, and a [Session] does
// not retry it. After the term it fails with an error that matches [ErrNotAccepted].
//
// [Node.Restore] ends the job in the same way before the state machine tries a backup. If the restore fails, the job
// starts again in the same term. Only a job that calls Restore on its own goroutine goes on.
//
// A leader that is cut off learns late that its term has ended, so jobs on two nodes may run at the same time.
// Only their commands exclude each other.
func (n *Node) WhileLeading(ctx context.Context, job func(context.Context)) error {
	return n.engine.WhileLeading(ctx, job)
}

// TransferLeadership hands leadership over to another voter. If to is empty, it prefers a voter that
// can serve, then the highest Priority, then the longest log.
// It returns once that voter leads (thesis §3.10), or any other if to is empty. Proposals wait in their queue meanwhile.
// Call it on the leader. If to is the leader itself, it does nothing.
//
// If this node can serve and the other voter cannot, the call first waits up to 8 election timeouts
// for that to change. Commands go on meanwhile, and a later transfer replaces this one.
//
// The error matches [ErrTransferFailed] if the other voter does not become ready, or does not take
// over within an election timeout, and this node continues to lead. It also does if to is a learner,
// has diverged or has returned with another disk, and while another handover is under way. If no
// member has the id, the error is [ErrUnknownMember]. If ctx ends, its error is returned, and the
// transfer continues. The end of a job of [Node.WhileLeading] on this node does not end the call.
func (n *Node) TransferLeadership(ctx context.Context, to NodeID) error {
	if ctx.Err() != nil {
		return replica.ContextError(ctx)
	}
	ctx, release := n.engine.OutlastJobs(ctx)
	defer release()
	return n.callLeader(ctx, ForwardTransfer, Member{ID: to})
}

// VoteRequest asks for a vote (thesis §3.4). With PreVote it asks whether a vote would be granted
// (§9.6). The candidate is Header.From.
//
// Its fields are:
//
//	Header
//	Term         Term
//	LastLogIndex Index
//	LastLogTerm  Term
//	PreVote      bool
//	Transfer     bool
//	Added        Index
//	Address      string
//	Cluster      string
//	Early        bool
//	Members      *[]Contact
type VoteRequest = proto.VoteRequest

// VoteResponse answers a VoteRequest.
//
// Its fields are:
//
//	Term          Term
//	VoteGranted   bool
//	PreVote       bool
//	Refusal       VoteRefusal
//	Leader        NodeID
//	Incarnation   uint64
//	Address       string
//	LeaderAddress string
type VoteResponse = proto.VoteResponse

// VoteRefusal says why a vote was refused. The numbers are part of the protocol.
type VoteRefusal = proto.VoteRefusal

// The reasons of a refusal.
const (
	RefusalNone       VoteRefusal = proto.RefusalNone       // granted, or no reason given
	RefusalStaleTerm  VoteRefusal = proto.RefusalStaleTerm  // the responder is in a later term
	RefusalHasLeader  VoteRefusal = proto.RefusalHasLeader  // the responder hears from a leader (§4.2.3)
	RefusalVoted      VoteRefusal = proto.RefusalVoted      // the responder voted for another candidate in this term
	RefusalLongerLog  VoteRefusal = proto.RefusalLongerLog  // the responder's log is more up-to-date (§3.6.1)
	RefusalRestarted  VoteRefusal = proto.RefusalRestarted  // the responder restarted less than an election timeout ago
	RefusalInstalling VoteRefusal = proto.RefusalInstalling // a snapshot is taking the place of the responder's log
)

// Heartbeat proves contact with the leader, Header.From. Commit never exceeds what the receiver has
// acknowledged in this term.
//
// Its fields are:
//
//	Header
//	Term          Term
//	Commit        Index
//	Round         uint64
//	LeaderAddress string
//	Contacts      []Contact
//	Configuration Index
//	Match         Index
//	NoLease       bool
//	LeaderCommit  Index
//	OtherCluster  bool
//	DiffersAt     Index
//	Members       []Contact
//	Cluster       string
//	Interval      uint64
//	Timeout       uint64
//	CommonKind    uint64
//	CommonVersion uint64
type Heartbeat = proto.Heartbeat

// HeartbeatResponse answers a Heartbeat.
//
// Its fields are:
//
//	Term        Term
//	Round       uint64
//	Incarnation uint64
//	Quiet       uint64
//	Address     string
//	LastKind    EntryKind
//	Handicap    uint8
//	DiffersAt   Index
//	Interval    uint64
//	Timeout     uint64
//	DiskFull    bool
//	Room        uint64
//	Version     uint64
type HeartbeatResponse = proto.HeartbeatResponse

// TimeoutNow asks the receiver to campaign at once (thesis §3.10).
//
// Its fields are:
//
//	Header
//	Term  Term
//	Named bool
type TimeoutNow = proto.TimeoutNow

// TimeoutNowResponse answers a TimeoutNow.
//
// Its fields are:
//
//	Term        Term
//	Started     bool
//	Incarnation uint64
type TimeoutNowResponse = proto.TimeoutNowResponse
