package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Each switch here asserts its last type, so a message without a rule panics with the name of its type.

// handleRequest dispatches a request to its rule. It returns the response to entries, a heartbeat or a vote request, if there is one yet.
func (c *Core) handleRequest(now time.Duration, e *RequestReceived) proto.PeerResponse {
	switch r := e.Request.(type) {
	case *proto.VoteRequest:
		before := len(c.held.replies)
		c.handleVoteRequest(now, r, e.Respond)
		if len(c.held.replies) > before {
			return c.held.replies[before].Response
		}
	case *proto.Heartbeat:
		c.handleHeartbeat(now, r, e.Respond)
		return c.held.replies[len(c.held.replies)-1].Response
	case *proto.AppendEntries:
		before := len(c.held.appendReplies)
		c.handleAppendEntries(now, r, e.Respond)
		if len(c.held.appendReplies) > before {
			return c.held.appendReplies[before].Response
		}
	case *proto.InstallSnapshot:
		c.handleInstallSnapshot(now, proto.SnapshotChunk{Request: r, Respond: e.Respond})
	default:
		c.handleTimeoutNow(now, r.(*proto.TimeoutNow), e.Respond)
	}
	return nil
}

// handleAnswer dispatches a response by the type of its request.
func (c *Core) handleAnswer(now time.Duration, e *ResponseReceived) {
	switch r := e.Request.(type) {
	case nil, *proto.AppendEntries:
		c.handleAppendResponse(now, e)
	case *proto.VoteRequest:
		c.handleVoteResponse(now, r, e)
	case *proto.Heartbeat:
		c.handleHeartbeatResponse(now, e)
	case *proto.TimeoutNow:
		c.handleTimeoutNowResponse(now, e)
	default:
		c.handleSnapshotResponse(now, r.(*proto.InstallSnapshot), e)
	}
}

// staleResponse returns the response that replaces one of an earlier term. It grants and acknowledges nothing.
func (c *Core) staleResponse(response proto.PeerResponse) proto.PeerResponse {
	switch r := response.(type) {
	case *proto.VoteResponse: // a leader that has asked for the incarnation takes this too, so it must say what this node is
		return &proto.VoteResponse{
			Term: c.currentTerm, PreVote: r.PreVote, Refusal: proto.RefusalStaleTerm, Incarnation: c.settings.Incarnation, Address: r.Address, Witness: r.Witness,
		}
	case *proto.HeartbeatResponse:
		return &proto.HeartbeatResponse{Term: c.currentTerm, Round: r.Round, Incarnation: c.settings.Incarnation}
	case *proto.TimeoutNowResponse:
		return &proto.TimeoutNowResponse{Term: c.currentTerm, Incarnation: c.settings.Incarnation}
	case *proto.SnapshotResponse:
		return &proto.SnapshotResponse{Term: c.currentTerm, Incarnation: c.settings.Incarnation}
	case *proto.ForwardResponse: // it states no term
		return r
	default:
		return &proto.AppendResponse{Term: c.currentTerm, PrevLogIndex: r.(*proto.AppendResponse).PrevLogIndex, Incarnation: c.settings.Incarnation}
	}
}
