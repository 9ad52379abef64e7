package driver

import (
	"errors"
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// A leader of version 0.2.0 or earlier reports nothing in its heartbeats.

// oldLeader is how a follower deals with such a leader.
type oldLeader struct {
	isFollowed bool                  // the last heartbeat stated no commit index
	question   *proto.ForwardRequest // for that index; nil: none is under way
	askAt      time.Duration         // no further one before
}

// askForCommit asks a leader of an earlier release for its commit index, as a read does. Its
// heartbeats state no more than this node has acknowledged.
func (d *Driver) askForCommit(now time.Duration) {
	c, b := d.core, &d.oldLeader
	if !d.oldLeader.isFollowed || c.Role() != proto.Follower || c.Leader() == "" || b.question != nil || now < b.askAt {
		return
	}
	b.question, b.askAt = d.readRequest(proto.ReadLinearizable), now+c.ElectionTimeout()
	d.work.Requests = append(d.work.Requests, core.Request{To: c.Leader(), Message: b.question, Term: c.Term()})
}

// handleCommitAnswer records the leader's commit index. After a loss or a refusal the question is
// repeated. If the transport cannot forward at all, this node's own index has to do.
func (d *Driver) handleCommitAnswer(e *core.ResponseReceived) {
	c := d.core
	d.oldLeader.question = nil
	var timeout interface{ Timeout() bool }
	switch r, ok := e.Response.(*proto.ForwardResponse); {
	case ok && r.Code == proto.CodeOK:
		d.backlog.Confirm(r.Index)
	case !ok && !proto.IsRetryable(e.Err) && !errors.As(e.Err, &timeout):
		d.backlog.Confirm(c.Commit())
	}
}

// shortened returns a request that ends with an earlier entry. A leader of an earlier release pauses only after an error, so
// it gets one in place of the acknowledgement.
func (d *Driver) shortened(r *proto.AppendEntries, last proto.Index, respond proto.Responder) *core.RequestReceived {
	short := *r
	short.Entries = proto.EntriesUpTo(r.Entries, last)
	if !d.oldLeader.isFollowed {
		return &core.RequestReceived{Request: &short, Respond: respond}
	}
	refusal := fmt.Errorf("%w: node %s has no disk space for entry %d", proto.ErrDiskFull, d.core.ID(), last+1)
	return &core.RequestReceived{Request: &short, Respond: func(response proto.PeerResponse, err error) {
		if ack, _ := response.(*proto.AppendResponse); ack != nil && ack.DiskFull {
			response, err = nil, refusal
		}
		respond(response, err)
	}}
}
