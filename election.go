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

// Leader returns which node leads, as far as this node knows. It is cheap enough for every request, and at least as
// recent as any earlier status or error. Use it for routing only, because a leader that is cut off or paused learns
// late that it was replaced. A current read needs [Node.View].
func (n *Node) Leader() Leadership { return Leadership(n.replica.Leader()) }

// WatchLeader returns a channel with the current leadership, which may have no leader, and then each change. A slow
// reader gets only the latest value and never delays the node. The channel is closed once ctx has ended or the node has
// stopped.
func (n *Node) WatchLeader(ctx context.Context) <-chan Leadership {
	return engine.WatchLeader(ctx, n.engine, func(l replica.Leadership) Leadership { return Leadership(l) })
}

// WaitForLeader returns the leadership once this node knows a leader. It fails with [ErrStopped] or the error of ctx.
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

// WhileLeading runs job in each term in which this node leads, once everything that earlier leaders committed is
// applied. The jobs of one call never overlap. When ctx ends or the node stops, WhileLeading waits for the job, and
// returns the error of ctx or [ErrStopped].
//
// The context of a job ends with its term. A command that is proposed on this node with that context, or one derived
// from it, enters the log in that term or fails with [ErrNotAccepted]. Jobs on two nodes may run at the same time,
// because a leader learns late that its term has ended. Only their commands exclude each other.
func (n *Node) WhileLeading(ctx context.Context, job func(context.Context)) error {
	return n.replica.WhileLeading(ctx, job)
}

// TransferLeadership hands leadership over to the voter to, and returns once that voter leads (thesis §3.10). Call it
// on the leader. If to is empty, the leader prefers a voter that can serve, then the highest Priority, then the longest
// log. A successor that cannot serve yet gets 4 s by default (8 election timeouts) to become ready. Commands wait
// during the handover itself.
//
// The error matches [ErrTransferFailed] if the successor does not take over, or cannot because it is a learner, has
// diverged or has lost its data, or if another handover is under way. It is [ErrUnknownMember] if to is no member, and
// an [*OutcomeUnknownError] if the successor may lead. If ctx ends, the transfer continues. The end of a job of
// [Node.WhileLeading] does not cancel the call.
func (n *Node) TransferLeadership(ctx context.Context, to NodeID) error {
	if ctx.Err() != nil {
		return replica.ContextError(ctx)
	}
	ctx, release := n.engine.OutlastJobs(ctx)
	defer release()
	return n.callLeader(ctx, ForwardTransfer, Member{ID: to})
}

// VoteRequest is a message for transports. It asks for a vote (thesis §3.4).
type VoteRequest = proto.VoteRequest

// VoteResponse is a message for transports. It answers a [VoteRequest].
type VoteResponse = proto.VoteResponse

// VoteRefusal is a part of a message for transports. It says why a vote was refused.
type VoteRefusal = proto.VoteRefusal

// The reasons for a refusal.
const (
	RefusalNone       VoteRefusal = proto.RefusalNone
	RefusalStaleTerm  VoteRefusal = proto.RefusalStaleTerm
	RefusalHasLeader  VoteRefusal = proto.RefusalHasLeader
	RefusalVoted      VoteRefusal = proto.RefusalVoted
	RefusalLongerLog  VoteRefusal = proto.RefusalLongerLog
	RefusalRestarted  VoteRefusal = proto.RefusalRestarted
	RefusalInstalling VoteRefusal = proto.RefusalInstalling
)

// Heartbeat is a message for transports. It tells a follower that its leader is alive.
type Heartbeat = proto.Heartbeat

// HeartbeatResponse is a message for transports. It answers a [Heartbeat].
type HeartbeatResponse = proto.HeartbeatResponse

// TimeoutNow is a message for transports. It asks the receiver to campaign at once (thesis §3.10).
type TimeoutNow = proto.TimeoutNow

// TimeoutNowResponse is a message for transports. It answers a [TimeoutNow].
type TimeoutNowResponse = proto.TimeoutNowResponse
