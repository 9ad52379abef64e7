package raft

import (
	"fmt"
	"time"
)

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
	case *TimeoutNow:
		c.handleTimeoutNow(now, r, e.respond)
	default:
		panic(fmt.Sprintf("raft: core has no rule for a %T", r))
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
	case *InstallSnapshot:
		c.handleSnapshotResponse(now, r, e)
	case *TimeoutNow:
		c.handleTimeoutNowResponse(now, e)
	default:
		panic(fmt.Sprintf("raft: core has no rule for the answer to a %T", r))
	}
}

// outdated returns the answer that replaces one of an earlier term: it grants and acknowledges
// nothing.
func (c *core) outdated(response any) any {
	switch r := response.(type) {
	case *VoteResponse:
		return &VoteResponse{Term: c.currentTerm, PreVote: r.PreVote, Refusal: RefusalStaleTerm, Incarnation: c.settings.incarnation}
	case *HeartbeatResponse:
		return &HeartbeatResponse{Term: c.currentTerm, Round: r.Round, Incarnation: c.settings.incarnation}
	case *AppendResponse:
		return &AppendResponse{Term: c.currentTerm, PrevLogIndex: r.PrevLogIndex, Incarnation: c.settings.incarnation}
	case *TimeoutNowResponse:
		return &TimeoutNowResponse{Term: c.currentTerm, Incarnation: c.settings.incarnation}
	case *SnapshotResponse:
		return &SnapshotResponse{Term: c.currentTerm, Incarnation: c.settings.incarnation}
	default:
		panic(fmt.Sprintf("raft: no rule for an outdated %T", response))
	}
}
