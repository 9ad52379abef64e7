package raft

import "time"

// Each switch here asserts its last type, so a message without a rule panics with the name of its type.

// handleRequest dispatches a request to its rule.
func (c *core) handleRequest(now time.Duration, e arrived) {
	switch r := e.request.(type) {
	case *VoteRequest:
		c.handleVoteRequest(now, r, e.respond)
	case *Heartbeat:
		c.handleHeartbeat(now, r, e.respond)
	case *AppendEntries:
		c.handleAppendEntries(now, r, e.respond)
	case *InstallSnapshot:
		c.handleInstallSnapshot(now, snapshotChunk{r, e.respond})
	default:
		c.handleTimeoutNow(now, r.(*TimeoutNow), e.respond)
	}
}

// handleAnswer dispatches an answer by what was asked.
func (c *core) handleAnswer(now time.Duration, e answered) {
	switch r := e.request.(type) {
	case nil, *AppendEntries:
		c.handleAppendResponse(now, e)
	case *VoteRequest:
		c.handleVoteResponse(now, r, e)
	case *Heartbeat:
		c.handleHeartbeatResponse(now, e)
	case *TimeoutNow:
		c.handleTimeoutNowResponse(now, e)
	default:
		c.handleSnapshotResponse(now, r.(*InstallSnapshot), e)
	}
}

// outdated returns the answer that replaces one of an earlier term: it grants and acknowledges
// nothing.
func (c *core) outdated(response peerResponse) peerResponse {
	switch r := response.(type) {
	case *VoteResponse:
		return &VoteResponse{Term: c.currentTerm, PreVote: r.PreVote, Refusal: RefusalStaleTerm, Incarnation: c.settings.incarnation}
	case *HeartbeatResponse:
		return &HeartbeatResponse{Term: c.currentTerm, Round: r.Round, Incarnation: c.settings.incarnation}
	case *TimeoutNowResponse:
		return &TimeoutNowResponse{Term: c.currentTerm, Incarnation: c.settings.incarnation}
	case *SnapshotResponse:
		return &SnapshotResponse{Term: c.currentTerm, Incarnation: c.settings.incarnation}
	default:
		return &AppendResponse{Term: c.currentTerm, PrevLogIndex: r.(*AppendResponse).PrevLogIndex, Incarnation: c.settings.incarnation}
	}
}
